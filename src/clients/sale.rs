//! A sale: customers come when they come, and each client learns of an operation when it is due.
//!
//! They come by the script, or they are [`People`] who act while the run goes on. Either way a client is told before any host does
//! something at that instant. So the repetition of a run with people, by the script that was made of it, is the same to the bit.

use crate::history::Operation;
use crate::host::fabric::Fabric;
use crate::kv::Key;
use crate::scenario::ScriptedOp;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::mpsc;

/// People who take part in a run while it goes on.
pub trait People {
    /// Who wants to buy what, since it was last asked: a client, and a key. It is asked every simulated millisecond; time stands still
    /// for as long as this takes, so that simulated time can keep pace with theirs. Faults that they begin in the fabric must be
    /// ended when this is called at the end of the load's time.
    fn buy(&self, now: Duration, fabric: &Fabric) -> Vec<(u32, Key)>;

    /// One of their purchases has ended: it was answered, or given up.
    fn ended(&self, operation: &Operation);
}

/// How often people are asked what they do.
const LOOK: Duration = Duration::from_millis(1);

/// Where clients learn what they are to do.
pub(super) struct Sale {
    people: Option<Rc<dyn People>>,
    /// When they were last asked.
    asked: Cell<Option<Duration>>,
    /// What is to come, by the script.
    planned: RefCell<VecDeque<ScriptedOp>>,
    /// What has come.
    came: RefCell<Vec<ScriptedOp>>,
    /// By client; none once the world is quiet.
    counters: RefCell<BTreeMap<u32, mpsc::UnboundedSender<ScriptedOp>>>,
}

impl Sale {
    /// A sale by this script; of people, if there are some, in its place.
    pub(crate) fn new(script: &[ScriptedOp], people: Option<Rc<dyn People>>) -> Sale {
        let planned = if people.is_some() { VecDeque::new() } else { script.iter().copied().collect() };
        Sale {
            people,
            asked: Cell::default(),
            planned: RefCell::new(planned),
            came: RefCell::default(),
            counters: RefCell::default(),
        }
    }

    /// Where this client learns what it is to do.
    pub(crate) fn opens(&self, client: u32) -> mpsc::UnboundedReceiver<ScriptedOp> {
        let (counter, orders) = mpsc::unbounded_channel();
        self.counters.borrow_mut().insert(client, counter);
        orders
    }

    /// Tells clients what is due. Returns when something may be due again.
    pub(crate) fn begin_instant(&self, now: Duration, quiet_from_ns: u64, fabric: &Fabric) -> Option<Duration> {
        // An instant may begin again, if a process dies at it. In a repetition all that comes then comes at its first beginning.
        let is_first = self.asked.replace(Some(now)) != Some(now);
        let people = self.people.as_ref().filter(|_| is_first);
        let purchases = people.map(|people| people.buy(now, fabric)).unwrap_or_default();
        if now.as_nanos() as u64 >= quiet_from_ns {
            self.counters.borrow_mut().clear();
            return None;
        }
        let at_us = now.as_micros() as u64;
        for (client, key) in purchases {
            let id = self.came.borrow().len() as u32 + 1;
            self.comes(ScriptedOp::purchase(id, client, at_us, key));
        }
        while let Some(op) = self.next_due(at_us) {
            self.comes(op);
        }
        let planned = self.planned.borrow().front().map(|op| Duration::from_micros(op.at_us));
        if self.people.is_some() { Some(now + LOOK) } else { planned }
    }

    /// One of their operations has ended.
    pub(crate) fn ended(&self, operation: &Operation) {
        if let Some(people) = self.people.as_ref().filter(|_| self.came.borrow().len() >= operation.id as usize) {
            people.ended(operation);
        }
    }

    /// The script that the run had.
    pub(crate) fn script(&self) -> Vec<ScriptedOp> {
        self.came.take()
    }

    fn next_due(&self, now_us: u64) -> Option<ScriptedOp> {
        let mut planned = self.planned.borrow_mut();
        if planned.front()?.at_us > now_us {
            return None;
        }
        planned.pop_front()
    }

    fn comes(&self, op: ScriptedOp) {
        self.came.borrow_mut().push(op);
        if let Some(counter) = self.counters.borrow().get(&op.client) {
            // A client that has panicked ends the run.
            let _ = counter.send(op);
        }
    }
}
