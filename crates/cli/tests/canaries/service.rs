//! A canary that runs in the test's process. n1 owns the data, and the other nodes redirect clients to it.

use crate::{Defect, GARBAGE, PERIOD};
use schism::model::ConvergentModel;
use schism::prelude::*;
use schism_run::RunTarget;
use schism_run::systems::PromisedConsistency;
use schism_scenario::RunSettings;
use schism_service::run_target_for_service;
use schism_sim::host::lock;
use schism_trace::time::TrueTime;
use serde::{Serialize, de::DeserializeOwned};
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

const PORT: u16 = 7000;
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(100);
const LEASE: Duration = Duration::from_millis(1000);

pub(crate) fn create(settings: &RunSettings, model: crate::Model, defect: Defect) -> RunTarget {
    match model {
        crate::Model::KeyValue => Canary::new(KeyValue, Store::execute_on_key, defect).into_target(settings),
        crate::Model::Queue => Canary::new(Queue, Store::execute_on_queue, defect).into_target(settings),
        crate::Model::Log => Canary::new(Log, Store::execute_on_log, defect).into_target(settings),
        crate::Model::Set => Canary::new(Set, Store::execute_on_set, defect).into_target(settings),
        crate::Model::Counter => Canary::new(Counter, Store::execute_on_counter, defect).into_target(settings),
        crate::Model::Lock => {
            let model = Lock { lease: Some(LEASE) };
            Canary::new(model, Store::execute_on_lock, defect).into_target(settings)
        }
        crate::Model::EventualSet => {
            let canary = Canary::new(Set, Store::execute_on_set, defect);
            canary.with_eventual_consistency().into_target(settings)
        }
        crate::Model::EventualCounter => {
            let canary = Canary::new(Counter, Store::execute_on_counter, defect);
            canary.with_eventual_consistency().into_target(settings)
        }
    }
}

/// The durable state of one node.
#[derive(Default)]
struct Store {
    defect: Option<Defect>,
    opportunities: u64,
    now: TrueTime,
    /// The current and the previous value of each key.
    values: BTreeMap<kv::Key, (Option<u64>, Option<u64>)>,
    items: VecDeque<u64>,
    token: u64,
    held_until: TrueTime,
}

impl Store {
    /// Counts an opportunity for `defect`, and returns `true` if the defect occurs this time.
    fn triggers(&mut self, defect: Defect) -> bool {
        if self.defect != Some(defect) {
            return false;
        }

        self.opportunities += 1;
        self.opportunities.is_multiple_of(PERIOD)
    }

    fn execute_on_key(&mut self, op: Op) -> Response {
        let (found, previous) = self.values.get(&op.key()).copied().unwrap_or_default();
        let (value, response) = match op {
            Op::Get { .. } if self.triggers(Defect::StaleRead) => return Response::Value(previous),
            Op::Get { .. } if self.triggers(Defect::Garbage) => return Response::Value(Some(GARBAGE)),
            Op::Get { .. } if self.triggers(Defect::AppliedTwice) => (previous, Response::Value(previous)),
            Op::Get { .. } => return Response::Value(found),
            Op::Cas { expected, .. } if expected != found => return Response::Mismatch { found },
            Op::Cas { new, .. } => (Some(new), Response::Swapped),
            Op::Put { .. } | Op::Delete { .. } => (op.written_value(), Response::Done),
        };

        if !self.triggers(Defect::LostWrite) {
            self.values.insert(op.key(), (value, found));
        }
        response
    }

    fn push(&mut self, item: u64) {
        if self.triggers(Defect::AppliedTwice) {
            self.items.extend([item, item]);
        } else if !self.triggers(Defect::DroppedItem) {
            self.items.push_back(item);
        }
    }

    fn execute_on_queue(&mut self, op: QueueOp) -> QueueResponse {
        match op {
            QueueOp::Dequeue if self.triggers(Defect::Garbage) => QueueResponse::Item(GARBAGE),
            QueueOp::Dequeue => self.items.pop_front().map_or(QueueResponse::Empty, QueueResponse::Item),
            QueueOp::Enqueue(item) => {
                self.push(item);
                QueueResponse::Enqueued
            }
        }
    }

    fn execute_on_log(&mut self, op: LogOp) -> LogResponse {
        match op {
            LogOp::Read { .. } => LogResponse::Records(self.items.clone().into()),
            LogOp::Append(record) => {
                self.push(record);
                LogResponse::Appended(None)
            }
        }
    }

    fn execute_on_set(&mut self, op: SetOp) -> SetResponse {
        match op {
            SetOp::Read => SetResponse::Elements(self.items.clone().into()),
            SetOp::Add(element) => {
                self.push(element);
                SetResponse::Added
            }
        }
    }

    fn execute_on_counter(&mut self, op: CounterOp) -> Option<u64> {
        match op {
            CounterOp::Read => Some(self.items.iter().sum()),
            CounterOp::Add(amount) => {
                self.push(amount);
                None
            }
        }
    }

    fn execute_on_lock(&mut self, op: LockOp) -> LockResponse {
        let is_held = self.now < self.held_until;
        match op {
            LockOp::Acquire if is_held && !self.triggers(Defect::DoubleGrant) => LockResponse::Busy,
            LockOp::Acquire => {
                self.token += 1;
                self.held_until = self.now + LEASE;
                LockResponse::Granted { token: self.token }
            }
            LockOp::Release { token } if is_held && token == self.token => {
                self.held_until = TrueTime::ZERO;
                LockResponse::Released
            }
            LockOp::Release { .. } => LockResponse::NotHeld,
        }
    }
}

struct Canary<M: Model> {
    model: M,
    consistency: fn() -> Consistency<M>,
    execute: fn(&mut Store, M::Op) -> M::Ret,
    defect: Defect,
    /// The store of each node that has started.
    stores: Arc<Mutex<BTreeMap<String, Store>>>,
}

impl<M: WorkloadModel> Canary<M> {
    fn new(model: M, execute: fn(&mut Store, M::Op) -> M::Ret, defect: Defect) -> Canary<M> {
        Canary {
            model,
            consistency: Consistency::linearizable,
            execute,
            defect,
            stores: Arc::default(),
        }
    }

    fn with_eventual_consistency(self) -> Canary<M>
    where
        M: ConvergentModel,
    {
        Canary {
            consistency: || Consistency::eventual(Duration::ZERO),
            ..self
        }
    }

    fn into_target(self, settings: &RunSettings) -> RunTarget
    where
        Self: Service,
    {
        run_target_for_service("canary", self, settings)
    }

    /// Gives `node` an empty store.
    fn reset_store(&self, node: &str) {
        let store = Store {
            defect: Some(self.defect),
            ..Store::default()
        };
        lock(&self.stores).insert(node.to_owned(), store);
    }
}

impl<M: WorkloadModel + Copy> Service for Canary<M>
where
    M::Op: Serialize + DeserializeOwned,
    M::Ret: Serialize + DeserializeOwned,
{
    type Model = M;

    fn model(&self) -> M {
        self.model
    }

    fn consistency(&self) -> Consistency<M> {
        (self.consistency)()
    }

    /// Serves one request per connection. Only n1 has data, unless the defect gives n3 its own.
    async fn run_node(self: Arc<Self>, host: Host) {
        let name = host.name().to_owned();
        let defect = self.defect;
        let execute = self.execute;

        // The stores outlive the processes, like disks.
        let is_restart = lock(&self.stores).contains_key(&name);
        if !is_restart || defect == Defect::EmptyDisk {
            self.reset_store(&name);
        }
        if defect == Defect::DeadNode && name == "n3" && is_restart {
            return;
        }

        let is_owner = name == "n1" || (defect == Defect::Divergence && name == "n3");
        // Every replica must answer its final reads, so these nodes use the data of n1 instead of redirecting.
        let is_eventual = self.consistency().promise() != PromisedConsistency::Linearizable;
        let owner = if is_owner { name.clone() } else { "n1".to_owned() };
        // A partition has an effect only on nodes that talk to each other.
        if name != "n1" {
            host.spawn(send_heartbeats(host.clone()));
        }

        let listener = host.listen(PORT).unwrap();
        for connection_number in 1..=u32::MAX {
            let mut stream = listener.accept().await;
            if defect == Defect::Crash && name == "n2" && connection_number >= 2 {
                panic!("the planted crash");
            }

            let stores = self.stores.clone();
            let node = host.clone();
            let owner = owner.clone();
            host.spawn(async move {
                let Some(request) = read_line(&mut stream).await else {
                    return;
                };

                let response = if is_owner || is_eventual {
                    let mut stores = lock(&stores);
                    let store = stores.get_mut(&owner).unwrap();
                    store.now = node.now();
                    Ok(execute(store, serde_json::from_str(&request).unwrap()))
                } else {
                    Err(owner)
                };

                let line = serde_json::to_string(&response).unwrap() + "\n";
                stream.write_all(line.as_bytes()).await.unwrap_or_default();
            });
        }
    }

    async fn call(&self, client: &Host, call: CallRequest<'_, M::Op>) -> CallResult<M::Ret> {
        let Ok(mut stream) = client.connect(call.node, PORT).await else {
            return CallResult::refused();
        };

        let request = serde_json::to_string(call.op).unwrap() + "\n";
        stream.write_all(request.as_bytes()).await.unwrap_or_default();
        let Some(response) = read_line(&mut stream).await else {
            return CallResult::Unknown;
        };

        let response: Result<M::Ret, String> = serde_json::from_str(&response).unwrap();
        match response {
            Ok(response) => CallResult::Ok(response),
            Err(owner) => CallResult::Refused {
                leader_hint: Some(owner),
            },
        }
    }
}

impl<M: Model> SystemUnderTest for Canary<M> {}

/// Keeps opening a connection to n1, and closing it without a request.
async fn send_heartbeats(host: Host) {
    loop {
        drop(tokio::time::timeout(HEARTBEAT_INTERVAL, host.connect("n1", PORT)).await);
        host.sleep(HEARTBEAT_INTERVAL).await;
    }
}

async fn read_line(stream: &mut Stream) -> Option<String> {
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line).await.ok()?;
    line.ends_with('\n').then_some(line)
}
