//! A seeded tokio runtime whose clock advances only on request.

use super::process_control::new_local_set;
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};
use tokio::task::LocalSet;

/// A runtime and its local tasks. The runtime is dropped first.
pub(super) struct OwnedRuntime {
    runtime: Runtime,
    tasks: LocalSet,
}

impl OwnedRuntime {
    /// Creates a runtime in which `seed` determines the branch that `select!` polls first, and the order in which a
    /// `watch` channel wakes its receivers.
    ///
    /// With `tokio_unstable`, a panic in a task ends the run.
    pub(super) fn new(seed: &[u8]) -> OwnedRuntime {
        #[cfg_attr(not(tokio_unstable), expect(unused_mut))]
        let mut builder = Builder::new_current_thread();
        #[cfg(tokio_unstable)]
        builder.unhandled_panic(tokio::runtime::UnhandledPanic::ShutdownRuntime);

        OwnedRuntime::build(builder, new_local_set(), seed)
    }

    /// Like [`OwnedRuntime::new`], but a panic ends only its task, with or without `tokio_unstable`. The executor learns
    /// of it from the panic hook, and then crashes the node.
    pub(super) fn for_node(seed: &[u8]) -> OwnedRuntime {
        OwnedRuntime::build(Builder::new_current_thread(), LocalSet::new(), seed)
    }

    fn build(mut builder: Builder, tasks: LocalSet, seed: &[u8]) -> OwnedRuntime {
        #[cfg(tokio_unstable)]
        builder.rng_seed(tokio::runtime::RngSeed::from_bytes(seed));
        // Without `tokio_unstable`, the runtime cannot be seeded directly. tokio then gets its randomness from libc,
        // whose entropy functions the simulator overrides.
        let _ = seed;

        let runtime = builder
            .enable_time()
            .start_paused(true)
            .build()
            .expect("a runtime without I/O should build");
        let owned = OwnedRuntime { runtime, tasks };

        // Align the clock to a whole millisecond, or timers would fire late.
        owned.run_for(Duration::from_millis(1));
        owned
    }

    /// Calls `function` inside the runtime, where it can spawn tasks.
    pub(super) fn enter<T>(&self, function: impl FnOnce() -> T) -> T {
        self.runtime.block_on(self.tasks.run_until(async { function() }))
    }

    /// Calls `function` with the runtime's clock. Unlike [`Self::enter`], this runs no tasks.
    pub(super) fn with_clock<T>(&self, function: impl FnOnce() -> T) -> T {
        let _context = self.runtime.enter();
        function()
    }

    /// Advances the clock after a pause or stall. All timers that expired in the meantime fire immediately.
    pub(super) fn advance_clock(&self, elapsed: Duration) {
        // Unlike the runtime itself, its handle runs no tasks.
        self.runtime.handle().block_on(tokio::time::advance(elapsed));
    }

    /// Runs the tasks for `duration` of simulated time.
    pub(super) fn run_for(&self, duration: Duration) {
        // A timer must be created inside the runtime.
        self.runtime
            .block_on(self.tasks.run_until(async { tokio::time::sleep(duration).await }));
    }
}
