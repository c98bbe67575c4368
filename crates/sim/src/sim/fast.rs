//! The `fast` simulator. All hosts share a runtime, and so its clock, which jumps from one event to the next: an idle minute costs
//! nothing. turmoil supplies only that seeded runtime; [`crate::host::link`] delivers the messages.
//!
//! Each host has a seat with a `LocalSet`, with which all tasks of its process die. That holds for tasks that were started with
//! `Host::spawn`; one of `tokio::spawn` would outlive its node. At each instant the world acts first (faults, and whatever else comes
//! from outside), and then the hosts that have something to do, in an order that the seed draws.

use super::course::Course;
use super::workload::Workload;
use super::world::World;
use super::{Machines, SimulationError, begin, tasks};
use crate::host::{Host, lock, task};
use rand::seq::SliceRandom;
use schism_trace::HostId;
use schism_trace::rng::{self, Stream};
use std::cell::RefCell;
use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;
use tokio::task::LocalSet;
use tokio::time::{Instant, sleep_until};

/// All hosts but the world.
pub(crate) struct Seats<W> {
    seats: Vec<Seat>,
    workload: Rc<W>,
}

struct Seat {
    host: Host,
    /// The tasks of its process; `None`: it is dead.
    tasks: Option<LocalSet>,
    bell: Arc<Bell>,
}

/// Rung when a host has something to do.
struct Bell {
    is_rung: AtomicBool,
    /// Wakes the task in which all hosts run.
    all: Arc<Mutex<Option<Waker>>>,
}

impl Wake for Bell {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !self.is_rung.swap(true, Ordering::Relaxed)
            && let Some(waker) = lock(&self.all).take()
        {
            waker.wake();
        }
    }
}

impl<W: Workload> Seats<W> {
    fn seat(&mut self, id: HostId) -> &mut Seat {
        &mut self.seats[id.index() - 1]
    }

    /// Lets the hosts that have something to do go on, each once. Returns whether there were any.
    fn go_on(&mut self, order: &mut Stream) -> bool {
        // Most are not: a look costs less than a swap.
        let rung = |Seat { bell, .. }: &Seat| {
            bell.is_rung.load(Ordering::Relaxed) && bell.is_rung.swap(false, Ordering::Relaxed)
        };
        let mut busy: Vec<usize> = (0..self.seats.len()).filter(|at| rung(&self.seats[*at])).collect();
        if busy.len() > 1 {
            busy.shuffle(order);
        }
        for at in &busy {
            let Seat { tasks: Some(tasks), bell, .. } = &mut self.seats[*at] else { continue };
            let waker = Waker::from(bell.clone());
            // A process without tasks has ended, and its host is up nevertheless.
            let _ = Pin::new(tasks).poll(&mut Context::from_waker(&waker));
        }
        !busy.is_empty()
    }
}

impl<W: Workload> Machines for Seats<W> {
    fn kill(&mut self, id: HostId) {
        let Seat { host, tasks, .. } = self.seat(id);
        task::inside(host, || drop(tasks.take()));
    }

    fn start(&mut self, id: HostId) {
        let workload = self.workload.clone();
        let seat = self.seat(id);
        let (tasks, host) = (tasks(), seat.host.clone());
        {
            let _tasks = tasks.enter();
            begin(&host, &*workload);
        }
        seat.tasks = Some(tasks);
        seat.bell.is_rung.store(true, Ordering::Relaxed);
    }
}

/// The simulator goes on for this long before it is asked whether the run is still wanted.
const SPAN: Duration = Duration::from_millis(100);

/// Runs these hosts until the course of the run is over.
pub(crate) fn run<W: Workload + 'static>(
    world: &World,
    hosts: Vec<Host>,
    workload: &Rc<W>,
    course: Course<W>,
    goes_on: &dyn Fn() -> Result<(), SimulationError>,
) -> Result<Course<W>, SimulationError> {
    let mut sim = turmoil::Builder::new()
        .simulation_duration(Duration::from_secs(1 << 32))
        .tick_duration(SPAN)
        .rng_seed(world.seed)
        .build();
    let course = Rc::new(RefCell::new(course));
    let (held, seed) = (course.clone(), world.seed);
    sim.host("world", move || {
        // It has no seat.
        let run = hold(hosts[1..].to_vec(), workload.clone(), held.clone(), seed);
        async {
            run.await;
            Ok(())
        }
    });
    while course.borrow().ended == Duration::MAX {
        goes_on()?;
        sim.step().map_err(|error| SimulationError::Host(error.to_string()))?;
    }
    drop(sim);
    Ok(Rc::into_inner(course).expect("its hosts are gone").into_inner())
}

/// Holds the seats, until the course of the run is over: then nothing happens any more.
async fn hold<W: Workload>(hosts: Vec<Host>, workload: Rc<W>, course: Rc<RefCell<Course<W>>>, seed: u64) {
    let all: Arc<Mutex<Option<Waker>>> = Arc::default();
    let seat =
        |host| Seat { host, tasks: None, bell: Arc::new(Bell { is_rung: AtomicBool::new(false), all: all.clone() }) };
    let mut seats = Seats { seats: hosts.into_iter().map(seat).collect(), workload };
    (1..=seats.seats.len() as u16).for_each(|id| seats.start(HostId(id)));
    let (began, mut order) = (Instant::now(), rng::stream(seed, "hosts"));
    let mut next = Duration::ZERO;
    let mut alarm = pin!(sleep_until(began));
    poll_fn(|context| {
        let now = began.elapsed();
        let mut course = course.borrow_mut();
        let mut is_due = now >= next;
        loop {
            if is_due && course.begin_instant(&mut seats, now) {
                return Poll::Ready(());
            }
            while seats.go_on(&mut order) {}
            // A process that panicked or lost its power dies at once.
            is_due = course.fabric.processes().have_news();
            if !is_due {
                break;
            }
        }
        next = course.next(now);
        *lock(&all) = Some(context.waker().clone());
        if alarm.deadline() != began + next {
            alarm.as_mut().reset(began + next);
        }
        // Later than now: an instant is over when nobody has anything to do.
        let _ = alarm.as_mut().poll(context);
        Poll::Pending
    })
    .await;
}
