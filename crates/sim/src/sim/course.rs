//! What happens in a world beside what its hosts do: faults, what comes from outside, and the end.

use super::Machines;
use super::inject::Injector;
use super::workload::Workload;
use super::world::World;
use crate::host::Host;
use crate::host::fabric::Fabric;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// How often it is asked whether the workload is done, once the world is quiet.
const LOOK: Duration = Duration::from_millis(20);

/// The course of a run.
pub(crate) struct Course<W> {
    pub fabric: Arc<Fabric>,
    pub injector: Injector,
    workload: Rc<W>,
    quiet_from: Duration,
    /// When it was last asked whether the workload is done.
    looked: Duration,
    /// When the workload wants to be called.
    wanted: Option<Duration>,
    /// When it was over; [`Duration::MAX`]: it is not.
    pub ended: Duration,
}

impl<W: Workload> Course<W> {
    pub(crate) fn new(world: &World, fabric: Arc<Fabric>, hosts: Vec<Host>, workload: Rc<W>) -> Course<W> {
        let injector = Injector::new(world, fabric.clone(), hosts);
        let quiet_from = Duration::from_nanos(world.quiet_from_ns());
        Course { fabric, injector, workload, quiet_from, looked: Duration::ZERO, wanted: None, ended: Duration::MAX }
    }

    /// What happens at an instant before the hosts go on. Returns whether the run is over.
    pub(crate) fn begin_instant(&mut self, machines: &mut impl Machines, now: Duration) -> bool {
        let now_ns = now.as_nanos() as u64;
        self.fabric.begin_instant(now_ns);
        self.wanted = self.workload.begin_instant(now, &self.fabric);
        self.injector.apply_due(machines, now);
        self.looked = now;
        let is_late = now >= self.quiet_from + self.workload.patience();
        if is_late || now >= self.quiet_from && self.workload.is_done(now_ns) {
            self.ended = now;
            return true;
        }
        self.fabric.recorder().start_step();
        false
    }

    /// When something happens next that no host does.
    pub(crate) fn next(&self, now: Duration) -> Duration {
        let quiet = if now < self.quiet_from { self.quiet_from } else { self.looked + LOOK };
        let others = [self.wanted, self.injector.next(now), self.fabric.next_departure()];
        others.into_iter().flatten().fold(quiet, Duration::min).max(now + Duration::from_millis(1))
    }
}
