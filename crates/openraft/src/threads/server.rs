//! The process of a storage: it opens the application's stores, and makes the calls that the simulator requests.
//!
//! As in openraft, the calls of one object follow each other, and those of different objects are concurrent tasks of a
//! multi-threaded runtime. Neither the application nor its futures need to be `Send`, so the main thread reads the states. A
//! third kind of thread reads the requests. It never waits for the storage, which may in turn be waiting for a later request.

use super::outbox::{self, encode, reject};
use super::protocol::{
    self, Codec, EncodingError, Event, Id, Inspection, LogCall, OPEN_ID, ReaderCall, Request, StateMachineCall,
};
use crate::application::Application;
use crate::disk::{Disk, Location};
use crate::members::FIRST_NUMBER;
use crate::responders::Responders;
use crate::state_machine::{OwnBuilder, Snapshot};
use futures_util::{TryStreamExt, stream};
use openraft::storage::{ApplyResponder, IOFlushed, RaftLogStorage, RaftStateMachine};
use openraft::type_config::TypeConfigExt;
use openraft::type_config::alias::{NodeIdOf, NodeOf};
use openraft::{RaftLogReader, RaftSnapshotBuilder, RaftTypeConfig};
use schism_openraft_node::immediate_task;
use schism_sim::host::lock;
use serde_bytes::ByteBuf;
use std::collections::BTreeMap;
use std::io::{self, Read};
use std::sync::{Arc, Mutex, mpsc};
use tokio::runtime::{self, Handle, Runtime};

/// The function that clones the state machine of the application `A`.
pub(super) type CloneFunction<A> = fn(&<A as Application>::StateMachine) -> <A as Application>::StateMachine;

type LogReader<A> = <<A as Application>::Log as RaftLogStorage<<A as Application>::Config>>::LogReader;

/// The number of processors of a simulated host. By default, tokio would also read an environment variable.
const WORKER_THREADS: usize = 2;

/// An object that one call at a time may use.
type Shared<T> = Arc<tokio::sync::Mutex<T>>;

/// The log readers or the snapshot builders, by the ID of the request that has created them.
type Objects<T> = Arc<Mutex<BTreeMap<Id, Shared<T>>>>;

/// The thread that reads the requests.
struct Dispatcher<A: Application> {
    codec: Codec<A>,
    runtime: Handle,
    log: Shared<A::Log>,
    readers: Objects<LogReader<A>>,
    machine: Shared<A::StateMachine>,
    builders: Objects<OwnBuilder<A>>,
    inspections: mpsc::Sender<(Id, Inspection)>,
    /// Any member, for the source of responders.
    member: (NodeIdOf<A::Config>, NodeOf<A::Config>),
    /// The source of responders and its runtime, once the node has needed one.
    responders: Option<(Responders<A::Config>, Runtime)>,
}

/// The main thread, after `open`.
struct Inspector<A: Application> {
    application: A,
    codec: Codec<A>,
    clone: Option<CloneFunction<A>>,
    machine: Shared<A::StateMachine>,
    shared_machine: Option<A::StateMachine>,
}

/// Opens the storage of the application that `factory` returns, and serves requests until the process is killed.
pub(super) fn serve<A: Application>(
    factory: fn() -> A,
    subdirectory: Option<&str>,
    codec: Codec<A>,
    clone: Option<CloneFunction<A>>,
) -> ! {
    outbox::connect().expect("the standard output should be a pipe");
    let application = factory();
    let mut builder = runtime::Builder::new_multi_thread();
    let runtime = builder.worker_threads(WORKER_THREADS).enable_all().build();
    let runtime = runtime.expect("the simulator should support tokio");

    let disk = Disk::new(Location::OwnProcess, subdirectory);
    let (log, machine) = match runtime.block_on(application.open(&disk)) {
        Ok(stores) => stores,
        Err(error) => {
            outbox::complete(OPEN_ID, Err(error));
            wait_for_end()
        }
    };
    outbox::complete(OPEN_ID, Ok(encode(&disk.usage().has_files)));

    let machine: Shared<_> = Arc::new(machine.into());
    let (inspections, requested_inspections) = mpsc::channel();
    let dispatcher = Dispatcher::<A> {
        codec,
        runtime: runtime.handle().clone(),
        log: Arc::new(log.into()),
        readers: Objects::default(),
        machine: machine.clone(),
        builders: Objects::default(),
        inspections,
        member: application.node(FIRST_NUMBER),
        responders: None,
    };
    let thread = std::thread::Builder::new().spawn(|| dispatcher.run());
    thread.expect("the simulator should support threads");

    let mut inspector = Inspector {
        application,
        codec,
        clone,
        machine,
        shared_machine: None,
    };
    for (id, inspection) in requested_inspections {
        outbox::complete(id, runtime.block_on(inspector.inspect(inspection)));
    }
    wait_for_end()
}

fn read_message() -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    io::stdin().read_exact(&mut length)?;

    let mut message = vec![0; u32::from_be_bytes(length) as usize];
    io::stdin().read_exact(&mut message)?;
    Ok(message)
}

/// Waits for the simulator to kill this process. It would report an exit as a failure of the storage.
fn wait_for_end() -> ! {
    loop {
        std::thread::park();
    }
}

impl<A: Application> Inspector<A> {
    async fn inspect(&mut self, inspection: Inspection) -> io::Result<ByteBuf> {
        match inspection {
            Inspection::AppliedState => Ok(encode(&self.machine.lock().await.applied_state().await?)),
            Inspection::State => self.read_state(&*self.machine.lock().await).await,
            Inspection::Share => {
                let clone = self
                    .clone
                    .unwrap_or_else(|| reject("the test function must return a concrete type"));
                self.shared_machine = Some(clone(&*self.machine.lock().await));
                Ok(encode(&()))
            }
            Inspection::SharedState => {
                let machine = self.shared_machine.as_ref().expect("`Share` comes first");
                self.read_state(machine).await
            }
        }
    }

    async fn read_state(&self, machine: &A::StateMachine) -> io::Result<ByteBuf> {
        let state = self.application.state(machine).await?;
        let bytes = (self.codec.encode_state)(&state).unwrap_or_else(|error| reject(error));

        // What the encoding drops could differ between the nodes unnoticed.
        let copy = (self.codec.decode_state)(&bytes).unwrap_or_else(|error| reject(error));
        if copy != state {
            reject(EncodingError::changed::<A::State>(&copy, &state));
        }
        Ok(encode(&bytes))
    }
}

impl<A: Application> Dispatcher<A> {
    fn run(mut self) {
        // The destructor of a reader or a builder may use the runtime.
        let runtime = self.runtime.clone();
        let _context = runtime.enter();

        while let Ok(message) = read_message() {
            let (id, request) = protocol::decode(&message).unwrap_or_else(|error| reject(error));
            self.handle(id, request);
        }
        wait_for_end()
    }

    fn handle(&mut self, id: Id, request: Request<A::Config>) {
        match request {
            Request::Log(call) => self.spawn(id, call_log::<A>(self.log.clone(), self.readers.clone(), id, call)),
            Request::Reader(reader, call) => {
                let reader = lock(&self.readers)[&reader].clone();
                self.spawn(id, call_reader(reader, call));
            }
            Request::StateMachine(call) => {
                let responders = self.create_responders(&call);
                let machine = self.machine.clone();
                let builders = self.builders.clone();
                self.spawn(id, call_machine(machine, builders, self.codec, responders, id, call));
            }
            Request::BuildSnapshot(builder) => {
                let builder = lock(&self.builders)[&builder].clone();
                let codec = self.codec;
                self.spawn(id, async move {
                    let snapshot = builder.lock().await.build_snapshot().await?;
                    Ok(encode(&encode_snapshot(codec, snapshot)))
                });
            }
            Request::Inspect(inspection) => self
                .inspections
                .send((id, inspection))
                .expect("the main thread never ends"),
            Request::Release(object) => {
                let _reader = lock(&self.readers).remove(&object);
                let _builder = lock(&self.builders).remove(&object);
            }
        }
    }

    /// Runs `call` in a task, and sends its result.
    fn spawn(&self, id: Id, call: impl Future<Output = io::Result<ByteBuf>> + Send + 'static) {
        self.runtime.spawn(async move { outbox::complete(id, call.await) });
    }

    /// Returns the responders that `call` refers to, by their IDs.
    fn create_responders(&mut self, call: &StateMachineCall<A::Config>) -> BTreeMap<Id, ApplyResponder<A::Config>> {
        let StateMachineCall::Apply(entries) = call else {
            return BTreeMap::new();
        };
        let ids = entries.iter().filter_map(|(_, id)| *id);
        ids.map(|id| (id, self.create_responder(id))).collect()
    }

    fn create_responder(&mut self, id: Id) -> ApplyResponder<A::Config> {
        let (responders, runtime) = self.responders.get_or_insert_with(|| {
            // Without other threads, this takes no system calls, each of which the simulator would have to handle.
            let runtime = runtime::Builder::new_current_thread().enable_time().build();
            let runtime = runtime.expect("this runtime needs no resources");
            (runtime.block_on(Responders::start(self.member.clone())), runtime)
        });

        let (responder, response) = runtime.block_on(responders.next());
        immediate_task::spawn(async move {
            match response.await {
                Some(response) => {
                    let bytes = protocol::encode_checked(&response).unwrap_or_else(|error| reject(error));
                    outbox::complete(id, Ok(bytes));
                }
                None => outbox::send(&Event::Dropped(id)),
            }
        });
        responder
    }
}

async fn call_log<A: Application>(
    log: Shared<A::Log>,
    readers: Objects<LogReader<A>>,
    id: Id,
    call: LogCall<A::Config>,
) -> io::Result<ByteBuf> {
    let mut log = log.lock().await;
    Ok(match call {
        LogCall::GetLogState => {
            let state = log.get_log_state().await?;
            encode(&(state.last_purged_log_id, state.last_log_id))
        }
        LogCall::GetLogReader => {
            let reader = log.get_log_reader().await;
            lock(&readers).insert(id, Arc::new(reader.into()));
            encode(&())
        }
        LogCall::SaveVote(vote) => encode(&log.save_vote(&vote).await?),
        LogCall::SaveCommitted(committed) => encode(&log.save_committed(committed).await?),
        LogCall::ReadCommitted => encode(&log.read_committed().await?),
        LogCall::Append { entries, callback } => encode(&log.append(entries, flush_callback(callback)).await?),
        LogCall::TruncateAfter(last) => encode(&log.truncate_after(last).await?),
        LogCall::Purge(upto) => encode(&log.purge(upto).await?),
    })
}

/// Returns a callback that completes the one with this `id` in the simulator.
fn flush_callback<C: RaftTypeConfig>(id: Id) -> IOFlushed<C> {
    let (sender, receiver) = C::oneshot::<io::Result<()>>();
    immediate_task::spawn(async move {
        match receiver.await {
            Ok(result) => outbox::complete(id, result.map(|()| encode(&()))),
            Err(_) => outbox::send(&Event::Dropped(id)),
        }
    });
    IOFlushed::signal(sender)
}

async fn call_reader<C: RaftTypeConfig>(
    reader: Shared<impl RaftLogReader<C>>,
    call: ReaderCall<C>,
) -> io::Result<ByteBuf> {
    let mut reader = reader.lock().await;
    let entries = match call {
        ReaderCall::TryGetLogEntries(indexes) => reader.try_get_log_entries(indexes).await?,
        ReaderCall::LimitedGetLogEntries { start, end } => reader.limited_get_log_entries(start, end).await?,
        ReaderCall::EntriesStream(indexes) => reader.entries_stream(indexes).await.try_collect().await?,
        ReaderCall::GetKeyLogIds(range) => return Ok(encode(&reader.get_key_log_ids(range).await?)),
        ReaderCall::ReadVote => return Ok(encode(&reader.read_vote().await?)),
    };
    Ok(encode(&entries))
}

async fn call_machine<A: Application>(
    machine: Shared<A::StateMachine>,
    builders: Objects<OwnBuilder<A>>,
    codec: Codec<A>,
    mut responders: BTreeMap<Id, ApplyResponder<A::Config>>,
    id: Id,
    call: StateMachineCall<A::Config>,
) -> io::Result<ByteBuf> {
    let keep_builder = |builder: Option<OwnBuilder<A>>| {
        let is_created = builder.is_some();
        lock(&builders).extend(builder.map(|builder| (id, Arc::new(builder.into()))));
        encode(&is_created)
    };

    let mut machine = machine.lock().await;
    Ok(match call {
        StateMachineCall::Apply(entries) => {
            let with_responder =
                move |(entry, id): (_, Option<Id>)| Ok((entry, id.and_then(|id| responders.remove(&id))));
            encode(
                &machine
                    .apply(stream::iter(entries.into_iter().map(with_responder)))
                    .await?,
            )
        }
        StateMachineCall::TryCreateSnapshotBuilder { force } => {
            keep_builder(machine.try_create_snapshot_builder(force).await)
        }
        StateMachineCall::GetSnapshotBuilder => keep_builder(Some(machine.get_snapshot_builder().await)),
        StateMachineCall::InstallSnapshot((meta, bytes)) => {
            let data = (codec.decode_snapshot)(&bytes).unwrap_or_else(|error| reject(error));
            encode(&machine.install_snapshot(&meta, data).await?)
        }
        StateMachineCall::GetCurrentSnapshot => {
            let snapshot = machine.get_current_snapshot().await?;
            encode(&snapshot.map(|snapshot| encode_snapshot(codec, snapshot)))
        }
    })
}

fn encode_snapshot<A: Application>(codec: Codec<A>, snapshot: Snapshot<A>) -> protocol::EncodedSnapshot<A::Config> {
    let bytes = (codec.encode_snapshot)(&snapshot.snapshot).unwrap_or_else(|error| reject(error));
    (snapshot.meta, bytes)
}
