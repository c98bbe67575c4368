//! Capture of node panics.
//!
//! A panic ends the node's process, as an abort would, but not the run, so that the checkers see the state that the
//! process left behind. A panic in a process that has already ended, for example through a power loss, is ignored.

use super::process_table::PanicOrigin;
use super::task_owner::current_owner;
use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, PanicHookInfo, catch_unwind};
use std::pin::pin;
use std::sync::Once;
use std::task::Poll;

/// Explanations for the panics of code that cannot run in a simulation, each with a part of the original message. The
/// original messages suggest remedies that do not apply.
const EXPLANATIONS: [(&[&str], &str); 4] = [
    (
        &["cannot access a scoped thread local variable"],
        "a scoped thread-local is not set, as when `turmoil::net` is used outside a turmoil host; use `schism::net` \
         instead, see docs/reference/rust-tests.md#equivalents-of-turmoils-api",
    ),
    (
        &["but IO is disabled"],
        "a simulation has no real sockets, signals or child processes; use `schism::net` instead of `tokio::net`, and \
         keep `tokio::signal` and `tokio::process` out of the code under test",
    ),
    (
        &[
            "global default trace dispatcher",
            "SetLoggerError",
            "after logger initialized",
        ],
        "all nodes and their restarts share one process, which can have only one global logger; install it in `main`, \
         or use `try_init`",
    ),
    (
        &["start a runtime from within a runtime"],
        "a node runs on the simulator's runtime; use `.await` instead of `block_on`",
    ),
];

/// A part of the message with which `block_in_place` panics on a runtime without worker threads, in new and old releases of
/// tokio.
pub(crate) const BLOCK_IN_PLACE_PANICS: [&str; 2] = [
    "cannot call `block_in_place` from",
    "blocking only when running on the multi-threaded runtime",
];

thread_local! {
    /// Whether this thread is inside [`catch_panic`].
    static IS_CATCHING: Cell<bool> = const { Cell::new(false) };
    /// The first panic that has not been reported. Later ones are usually its consequences.
    static FIRST_PANIC: RefCell<Option<CaughtPanic>> = const { RefCell::new(None) };
}

/// A caught panic.
#[derive(Debug, Clone, Default, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct CaughtPanic {
    /// The description, formatted as `location: message`. Empty if the process had already ended.
    pub message: String,
    /// The code that panicked.
    pub origin: PanicOrigin,
}

/// Calls `f` and catches any panic without printing it.
///
/// # Errors
/// Returns an error if `f` panics. Data borrowed by `f` may be left in an inconsistent state.
pub fn catch_panic<T>(f: impl FnOnce() -> T) -> Result<T, CaughtPanic> {
    static ONCE: Once = Once::new();
    ONCE.call_once(install_hook);

    let was_catching = IS_CATCHING.replace(true);
    if !was_catching {
        FIRST_PANIC.take();
    }

    let result = catch_unwind(AssertUnwindSafe(f));
    IS_CATCHING.set(was_catching);
    result.map_err(|_| FIRST_PANIC.take().unwrap_or_default())
}

/// Installs a panic hook that ignores the panics of halted processes, and stores those inside [`catch_panic`].
fn install_hook() {
    let previous_hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        if is_current_host_halted() {
            return;
        }

        if IS_CATCHING.get() {
            store_panic(describe(info));
        } else {
            previous_hook(info);
        }
    }));
}

/// Like [`catch_panic`], but for a future.
///
/// # Errors
/// Returns an error if `future` panics.
pub async fn catch_future_panic<F: Future>(future: F) -> Result<F::Output, CaughtPanic> {
    let mut future = pin!(future);
    poll_fn(|context| match catch_panic(|| future.as_mut().poll(context)) {
        Ok(poll) => poll.map(Ok),
        Err(panic) => Poll::Ready(Err(panic)),
    })
    .await
}

/// Like [`catch_panic`], but also reports panics that were caught inside `f`, such as those of tokio tasks.
pub(crate) fn catch_panic_including_nested<T>(f: impl FnOnce() -> T) -> Result<T, CaughtPanic> {
    FIRST_PANIC.take();
    let result = catch_panic(f)?;
    match FIRST_PANIC.take() {
        None => Ok(result),
        Some(panic) => Err(panic),
    }
}

/// Returns whether the running code belongs to a process that has ended.
fn is_current_host_halted() -> bool {
    current_owner().is_some_and(|owner| owner.processes().is_halted(owner.id()))
}

/// Stores a panic, unless there is an earlier one.
fn store_panic(panic: CaughtPanic) {
    FIRST_PANIC.with_borrow_mut(|first| {
        first.get_or_insert(panic);
    });
}

/// Formats a panic's location and message as one machine-independent line.
fn describe(info: &PanicHookInfo<'_>) -> CaughtPanic {
    let text = info.payload_as_str().unwrap_or("no message");
    let text = explanation(text).unwrap_or(text).replace('\n', " ");
    let Some(location) = info.location() else {
        return CaughtPanic {
            message: text,
            origin: PanicOrigin::Unknown,
        };
    };

    let location = format!("{}:{}", portable_path(location.file()), location.line());
    CaughtPanic {
        message: format!("{location}: {text}"),
        origin: PanicOrigin::Source(location),
    }
}

fn explanation(message: &str) -> Option<&'static str> {
    EXPLANATIONS
        .iter()
        .find(|(parts, _)| parts.iter().any(|part| message.contains(part)))
        .map(|(_, explanation)| *explanation)
}

/// Strips the machine-specific prefix from a source path.
fn portable_path(file: &str) -> &str {
    // `~/.cargo/registry/src/INDEX/CRATE-VERSION/src/...` and `/rustc/COMMIT/library/...`
    let after = |root: &str| {
        file.split_once(root)
            .and_then(|(_, rest)| rest.split_once(['/', '\\']))
            .map(|(_, rest)| rest)
    };
    after("/registry/src/")
        .or_else(|| after("\\registry\\src\\"))
        .or_else(|| after("/rustc/"))
        .unwrap_or(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn panic_is_returned_as_its_message() {
        assert_eq!(catch_panic(|| 7), Ok(7));

        let message = catch_panic(|| panic!("sixty is\ntoo much")).unwrap_err().message;
        assert!(message.starts_with(file!()), "{message}");
        assert!(message.ends_with(": sixty is too much"), "{message}");

        let message = catch_panic(|| Vec::<u8>::new()[1]).unwrap_err().message;
        assert!(message.contains("index out of bounds"));
    }

    #[test]
    fn first_panic_is_reported() {
        let swallow_panic = || drop(catch_unwind(|| panic!("cause")));
        let panic_twice = || {
            swallow_panic();
            panic!("consequence")
        };

        let caught = catch_panic(panic_twice).unwrap_err();
        assert!(caught.message.ends_with(": cause"));
        let caught = catch_panic_including_nested(panic_twice).unwrap_err();
        assert!(caught.message.ends_with(": cause"));

        // A swallowed panic alone is no error, and the next call does not report it.
        assert_eq!(catch_panic(swallow_panic), Ok(()));
        let caught = catch_panic(|| panic!("unrelated")).unwrap_err();
        assert!(caught.message.ends_with(": unrelated"));
    }

    #[test]
    fn paths_are_the_same_on_every_machine() {
        let crates = "/home/me/.cargo/registry/src/index.crates.io-1949/openraft-0.10.2/src/raft.rs";
        assert_eq!(portable_path(crates), "openraft-0.10.2/src/raft.rs");
        assert_eq!(
            portable_path("/rustc/59807616/library/alloc/src/vec.rs"),
            "library/alloc/src/vec.rs"
        );
        assert_eq!(
            portable_path("crates/simulation/sim/src/executor/panic_capture.rs"),
            "crates/simulation/sim/src/executor/panic_capture.rs"
        );
    }
}
