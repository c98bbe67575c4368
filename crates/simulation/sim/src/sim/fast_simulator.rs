//! The `fast` simulator. All hosts share one runtime, whose clock jumps from event to event, so idle time costs
//! nothing. [`crate::network::link_model`] delivers the messages.
//!
//! Each host has a `LocalSet`. A crash drops the set, and with it all tasks started by `Host::spawn`. A task started by
//! `tokio::spawn` would outlive its node. At each instant, faults and external input are applied first. The ready hosts
//! are then polled in an order determined by the seed.

use super::owned_runtime::OwnedRuntime;
use super::process_control::{ProcessControl, new_local_set, start_process};
use super::run_controller::RunController;
use super::simulation_error::SimulationError;
use super::simulation_spec::SimulationSpec;
use super::workload::SimWorkload;
use crate::host::Host;
use crate::mutex::lock;
use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use schism_trace::HostId;
use schism_trace::rng::{self, RngStream};
use schism_trace::time::{ScenarioTime, TrueTime};
use std::cell::RefCell;
use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;
use tokio::task::{LocalSet, spawn_local};
use tokio::time::{Instant, sleep_until};

/// The executor for all hosts except `HostId::WORLD`.
pub(crate) struct SharedRuntimeExecutor {
    slots: Vec<HostSlot>,
    workload: Rc<dyn SimWorkload>,
}

struct HostSlot {
    host: Host,
    /// The tasks of the host's process, or `None` while it is down.
    tasks: Option<LocalSet>,
    waker: Arc<HostWaker>,
}

/// A waker that marks a host as ready.
struct HostWaker {
    is_ready: AtomicBool,
    /// The waker of the task that polls all hosts.
    executor_waker: Arc<Mutex<Option<Waker>>>,
}

impl HostWaker {
    /// Returns whether the host is ready, and clears the flag.
    fn take_is_ready(&self) -> bool {
        // Most hosts are idle, so load the flag before paying for an atomic swap.
        self.is_ready.load(Ordering::Relaxed) && self.is_ready.swap(false, Ordering::Relaxed)
    }
}

impl Wake for HostWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let was_ready = self.is_ready.swap(true, Ordering::Relaxed);
        if was_ready {
            return;
        }

        if let Some(waker) = lock(&self.executor_waker).take() {
            waker.wake();
        }
    }
}

impl SharedRuntimeExecutor {
    /// Starts the process of each host. A host that becomes ready wakes `executor_waker`.
    fn start_all(hosts: Vec<Host>, workload: Rc<dyn SimWorkload>, executor_waker: &Arc<Mutex<Option<Waker>>>) -> Self {
        let slot = |host| HostSlot {
            host,
            tasks: None,
            waker: Arc::new(HostWaker {
                is_ready: AtomicBool::new(false),
                executor_waker: executor_waker.clone(),
            }),
        };
        let mut executor = SharedRuntimeExecutor {
            slots: hosts.into_iter().map(slot).collect(),
            workload,
        };

        for id in 1..=executor.slots.len() as u16 {
            executor.start(HostId(id));
        }

        executor
    }

    fn slot(&mut self, id: HostId) -> &mut HostSlot {
        &mut self.slots[id.index() - 1]
    }

    /// Polls each ready host once. Returns `true` if any was ready.
    fn poll_ready_hosts(&mut self, order: &mut RngStream) -> bool {
        let mut ready = Vec::new();
        for (index, slot) in self.slots.iter().enumerate() {
            let is_ready = slot.waker.take_is_ready();
            if is_ready {
                ready.push(index);
            }
        }
        if ready.len() > 1 {
            ready.shuffle(order);
        }

        for index in &ready {
            let slot = &mut self.slots[*index];
            let Some(tasks) = &mut slot.tasks else { continue };

            let waker = Waker::from(slot.waker.clone());
            // The host stays up even if all of its tasks have finished.
            let _ = Pin::new(tasks).poll(&mut Context::from_waker(&waker));
        }

        !ready.is_empty()
    }
}

impl ProcessControl for SharedRuntimeExecutor {
    fn crash(&mut self, id: HostId) {
        let HostSlot { host, tasks, .. } = self.slot(id);
        host.enter(|| drop(tasks.take()));
    }

    fn start(&mut self, id: HostId) {
        let workload = self.workload.clone();
        let slot = self.slot(id);

        let tasks = new_local_set();
        {
            let _tasks = tasks.enter();
            start_process(&slot.host, &*workload);
        }

        slot.tasks = Some(tasks);
        slot.waker.is_ready.store(true, Ordering::Relaxed);
    }
}

/// The simulated time between checks for cancellation.
const CANCEL_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Runs the hosts until the controller ends the run.
pub(crate) fn run(
    spec: &SimulationSpec,
    hosts: Vec<Host>,
    workload: &Rc<dyn SimWorkload>,
    controller: RunController,
    check_continue: &dyn Fn() -> Result<(), SimulationError>,
) -> Result<RunController, SimulationError> {
    let runtime = OwnedRuntime::new(&runtime_seed(spec.seed));
    let controller = Rc::new(RefCell::new(controller));

    // Skip `HostId::WORLD`, which has no process.
    let run = event_loop(hosts[1..].to_vec(), workload.clone(), controller.clone(), spec.seed);
    runtime.enter(|| drop(spawn_local(run)));

    while controller.borrow().ended_at == ScenarioTime::NEVER {
        runtime.with_clock(check_continue)?;
        runtime.run_for(CANCEL_CHECK_INTERVAL);
    }

    drop(runtime);
    Ok(Rc::into_inner(controller)
        .expect("the simulation should have dropped its references")
        .into_inner())
}

/// Derives the runtime's seed as turmoil does on 64-bit targets, on which existing recordings depend. turmoil itself
/// uses another generator on 32-bit targets, so runs in WebAssembly would differ from native ones.
fn runtime_seed(seed: u64) -> [u8; 32] {
    Xoshiro256PlusPlus::from_seed(Xoshiro256PlusPlus::seed_from_u64(seed).random()).random()
}

/// Runs the main event loop: applies due faults, polls ready hosts in seeded order, and then sleeps until the next
/// event. Returns when the run ends.
async fn event_loop(
    hosts: Vec<Host>,
    workload: Rc<dyn SimWorkload>,
    controller: Rc<RefCell<RunController>>,
    seed: u64,
) {
    let executor_waker: Arc<Mutex<Option<Waker>>> = Arc::default();
    let mut executor = SharedRuntimeExecutor::start_all(hosts, workload, &executor_waker);
    let mut order = rng::stream(seed, "hosts");

    let start = Instant::now();
    controller.borrow().sim_state.recorder().set_shared_runtime_start(start);
    let mut next_wakeup = TrueTime::ZERO;
    let mut timer = pin!(sleep_until(start));

    poll_fn(|context| {
        let now = TrueTime::ZERO + start.elapsed();
        let mut controller = controller.borrow_mut();
        if now >= next_wakeup {
            let has_ended = controller.begin_instant(&mut executor, now);
            if has_ended {
                return Poll::Ready(());
            }
        }

        let has_ended = run_until_idle(&mut executor, &mut controller, &mut order, now);
        if has_ended {
            return Poll::Ready(());
        }

        // Sleep until the controller's next wakeup, or until a host becomes ready and calls `executor_waker`.
        next_wakeup = controller.next_wakeup(now);
        *lock(&executor_waker) = Some(context.waker().clone());
        let deadline = start + next_wakeup.since_start();
        if timer.deadline() != deadline {
            timer.as_mut().reset(deadline);
        }

        // The deadline is in the future, because the current instant ends only when all hosts are idle.
        let _ = timer.as_mut().poll(context);
        Poll::Pending
    })
    .await;
}

/// Polls the hosts until none has anything left to do at `now`. Returns whether the run has ended.
fn run_until_idle(
    executor: &mut SharedRuntimeExecutor,
    controller: &mut RunController,
    order: &mut RngStream,
    now: TrueTime,
) -> bool {
    loop {
        while executor.poll_ready_hosts(order) {}

        // A process that panicked or lost power crashes within the same instant.
        let has_updates = controller.sim_state.processes().take_has_updates();
        if !has_updates {
            return false;
        }

        let has_ended = controller.continue_instant(executor, now);
        if has_ended {
            return true;
        }
    }
}
