//! The ticket sale workload, in which each client receives an operation only when it is due.
//!
//! Purchases come from the script or from [`InteractiveCustomers`]. In both cases, an operation is handed to its client
//! before any host runs at the instant when the operation is due. Replaying the recorded script therefore reproduces an
//! interactive run exactly.

use schism_checks::history::Operation;
use schism_scenario::ScriptedOp;
use schism_sim::host::sim_state::SimState;
use schism_trace::kv::Key;
use schism_trace::time::ScenarioTime;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::mpsc;

/// A source of purchases made by people while a run is in progress.
pub trait InteractiveCustomers {
    /// Returns the purchases requested since the last call, as (client, key) pairs.
    ///
    /// Called every simulated millisecond until the workload ends. Simulated time does not advance during the call, so
    /// an implementation can block to keep pace with real time. If an implementation injects faults, it must end them
    /// during or before the last call.
    fn poll_purchases(&self, now: ScenarioTime, sim_state: &SimState) -> Vec<(u32, Key)>;

    /// Called when a purchase completes or times out.
    fn on_purchase_completed(&self, operation: &Operation);
}

/// The interval at which interactive customers are polled.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Dispatches purchases to clients when they are due.
pub(super) struct SaleDispatcher {
    customers: Option<Rc<dyn InteractiveCustomers>>,
    /// The time of the last poll.
    last_poll: Cell<Option<ScenarioTime>>,
    /// The scripted purchases that are not yet due.
    planned: RefCell<VecDeque<ScriptedOp>>,
    /// The purchases dispatched so far.
    dispatched: RefCell<Vec<ScriptedOp>>,
    /// The channel to each client. Cleared when the workload ends.
    senders: RefCell<BTreeMap<u32, mpsc::UnboundedSender<ScriptedOp>>>,
}

impl SaleDispatcher {
    /// Creates a dispatcher that takes purchases from `customers` if given, and otherwise from the script.
    pub(crate) fn new(script: &[ScriptedOp], customers: Option<Rc<dyn InteractiveCustomers>>) -> SaleDispatcher {
        let planned = if customers.is_some() {
            VecDeque::new()
        } else {
            script.iter().copied().collect()
        };
        SaleDispatcher {
            customers,
            last_poll: Cell::default(),
            planned: RefCell::new(planned),
            dispatched: RefCell::default(),
            senders: RefCell::default(),
        }
    }

    /// Returns the channel on which `client` receives its operations.
    pub(crate) fn subscribe(&self, client: u32) -> mpsc::UnboundedReceiver<ScriptedOp> {
        let (sender, receiver) = mpsc::unbounded_channel();
        self.senders.borrow_mut().insert(client, sender);
        receiver
    }

    /// Dispatches the purchases that are due, and returns the next time at which one may be due.
    pub(crate) fn dispatch_due(
        &self,
        now: ScenarioTime,
        quiet_from: ScenarioTime,
        sim_state: &SimState,
    ) -> Option<ScenarioTime> {
        let purchases = self.poll_customers(now, sim_state);
        if now >= quiet_from {
            // The sale is over. Closing the channels ends the clients' scripts.
            self.senders.borrow_mut().clear();
            return None;
        }

        for (client, key) in purchases {
            let id = self.dispatched.borrow().len() as u32 + 1;
            self.dispatch(ScriptedOp::purchase(id, client, now.as_micros(), key));
        }
        while let Some(op) = self.next_due(now) {
            self.dispatch(op);
        }

        if self.customers.is_some() {
            Some(now + POLL_INTERVAL)
        } else {
            self.planned.borrow().front().map(ScriptedOp::at)
        }
    }

    /// Returns the new purchases of the interactive customers, each as a client and a key.
    fn poll_customers(&self, now: ScenarioTime, sim_state: &SimState) -> Vec<(u32, Key)> {
        // If a process crashes, this method is called again for the same instant. Poll the customers only on the first
        // call, because a replay dispatches all of an instant's purchases on that call.
        let previous_poll = self.last_poll.replace(Some(now));
        match &self.customers {
            Some(customers) if previous_poll != Some(now) => customers.poll_purchases(now, sim_state),
            _ => Vec::new(),
        }
    }

    /// Notifies the interactive customers if `operation` is one of their purchases.
    pub(crate) fn on_completed(&self, operation: &Operation) {
        let is_purchase = operation.id as usize <= self.dispatched.borrow().len();
        if is_purchase && let Some(customers) = &self.customers {
            customers.on_purchase_completed(operation);
        }
    }

    /// Takes the dispatched purchases.
    pub(crate) fn take_script(&self) -> Vec<ScriptedOp> {
        self.dispatched.take()
    }

    fn next_due(&self, now: ScenarioTime) -> Option<ScriptedOp> {
        let mut planned = self.planned.borrow_mut();
        if planned.front()?.at() > now {
            return None;
        }
        planned.pop_front()
    }

    fn dispatch(&self, op: ScriptedOp) {
        self.dispatched.borrow_mut().push(op);
        if let Some(sender) = self.senders.borrow().get(&op.client) {
            // Sending fails only if the client panicked, which ends the run.
            let _ = sender.send(op);
        }
    }
}
