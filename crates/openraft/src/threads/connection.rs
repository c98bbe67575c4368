//! The simulator's end of the pipes to a storage.

use super::protocol::{self, EncodingError, Event, GREETING, Id, OPEN_ID, Request};
use openraft::RaftTypeConfig;
use schism_linux::{Child, Command, PipeReader, PipeWriter};
use schism_sim::host::{Host, SimStateAccess, lock};
use schism_sim::sim::AbortCause;
use serde::de::DeserializeOwned;
use serde_bytes::ByteBuf;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::future::pending;
use std::io;
use std::sync::{Arc, Mutex};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::sync::{mpsc, oneshot};

/// Receives the encoded result of a call, a flush callback or a responder.
type Handler = Box<dyn FnOnce(io::Result<ByteBuf>) + Send>;

/// The connection to the process of a storage. Both end with the node's process.
#[derive(Clone)]
pub(super) struct Connection {
    host: Host,
    frames: mpsc::UnboundedSender<Vec<u8>>,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    next_id: Id,
    handlers: BTreeMap<Id, Handler>,
    /// The reason why the storage of a client's host has ended. On a node, openraft ends with it.
    failure: Option<String>,
}

/// A request whose result has not arrived.
pub(super) struct PendingCall {
    pub id: Id,
    result: oneshot::Receiver<io::Result<ByteBuf>>,
}

impl Connection {
    /// Starts `command` on `host`, and waits for its `open`. Also returns whether that has asked for a directory.
    pub(super) async fn open(host: &Host, command: &Command) -> io::Result<(Connection, bool)> {
        let (frames, unsent) = mpsc::unbounded_channel();
        let connection = Connection {
            host: host.clone(),
            frames,
            state: Arc::default(),
        };
        let opening = connection.expect_result();
        assert_eq!(opening.id, OPEN_ID);

        let mut child = command.spawn(host);
        let stdin = child.stdin.take().expect("the command is piped");
        let stdout = child.stdout.take().expect("the command is piped");
        host.spawn(write_requests(unsent, stdin));
        host.spawn(connection.clone().read_events(stdout, child));

        let has_files = connection.wait(opening).await?;
        Ok((connection, has_files))
    }

    /// Sends `request`, and waits for its result.
    pub(super) async fn call<C: RaftTypeConfig, T: DeserializeOwned>(&self, request: Request<C>) -> io::Result<T> {
        self.wait(self.start(&request)).await
    }

    /// Sends `request`, which must have a result.
    pub(super) fn start<C: RaftTypeConfig>(&self, request: &Request<C>) -> PendingCall {
        let call = self.expect_result();
        self.send(call.id, request);
        call
    }

    /// Waits for the result of `call`.
    pub(super) async fn wait<T: DeserializeOwned>(&self, call: PendingCall) -> io::Result<T> {
        let bytes = call.result.await.expect("only callbacks are dropped")?;
        Ok(self.unwrap(protocol::decode(&bytes)).await)
    }

    /// Drops the log reader or the snapshot builder that the request `id` has created, if any.
    pub(super) fn release<C: RaftTypeConfig>(&self, id: Id) {
        self.send(id, &Request::<C>::Release(id));
    }

    /// Returns the ID of a new callback, which calls `handler` unless the storage drops it.
    pub(super) fn register<T: DeserializeOwned>(&self, handler: impl FnOnce(io::Result<T>) + Send + 'static) -> Id {
        let connection = self.clone();
        self.insert_handler(Box::new(move |result| {
            match result.map(|bytes| protocol::decode(&bytes)) {
                Ok(Ok(value)) => handler(Ok(value)),
                Ok(Err(error)) => connection.abort(error),
                Err(error) => handler(Err(error)),
            }
        }))
    }

    /// Returns the value in `result`, or ends the run without a verdict.
    pub(super) async fn unwrap<T>(&self, result: Result<T, EncodingError>) -> T {
        match result {
            Ok(value) => return value,
            Err(error) => self.abort(error),
        }
        pending().await
    }

    /// Ends the run without a verdict.
    pub(super) fn abort(&self, reason: impl Display) {
        let sim_state = self.host.sim_state();
        sim_state.abort(AbortCause::UnusableSystem, reason.to_string());
    }

    fn expect_result(&self) -> PendingCall {
        let (sender, result) = oneshot::channel();
        // openraft may cancel a call, which the storage then completes anyway.
        let id = self.insert_handler(Box::new(|result| drop(sender.send(result))));
        PendingCall { id, result }
    }

    fn insert_handler(&self, handler: Handler) -> Id {
        let mut state = lock(&self.state);
        let id = state.next_id;
        state.next_id += 1;

        match state.failure.clone() {
            Some(reason) => {
                drop(state);
                handler(Err(io::Error::other(reason)));
            }
            None => drop(state.handlers.insert(id, handler)),
        }
        id
    }

    fn send<C: RaftTypeConfig>(&self, id: Id, request: &Request<C>) {
        match protocol::encode(&(id, request)) {
            // The receiver is gone if the process has ended.
            Ok(message) => drop(self.frames.send(protocol::frame(&message))),
            Err(error) => self.abort(error),
        }
    }

    /// Handles the events of the process until it ends.
    async fn read_events(self, stdout: PipeReader, child: Child) {
        let mut stdout = BufReader::new(stdout);
        if skip_to_greeting(&mut stdout).await.is_err() {
            let exit = child.describe_exit(child.wait().await);
            let reason = format!("the process of the storage cannot start: {exit}");
            return self.host.sim_state().abort_for_program(reason);
        }

        let is_node = self.host.sim_state().is_node(self.host.id());
        let failure = loop {
            match read_event(&mut stdout).await {
                Ok(Event::Completed(id, result)) => self.take_handler(id)(result.map_err(io::Error::other)),
                Ok(Event::Dropped(id)) => drop(self.take_handler(id)),
                Ok(Event::Rejected(reason)) => return self.abort(reason),
                Ok(Event::Panicked(message)) if is_node => break message,
                Ok(Event::Panicked(message)) => break format!("it panicked at {message}"),
                Err(_) if is_node => child.supervise(&[], "KILL").await,
                Err(_) => break child.describe_exit(child.wait().await),
            }
        };

        if is_node {
            self.host.sim_state().report_program_panic(self.host.id(), failure);
        } else {
            self.fail_calls(failure);
        }
    }

    fn take_handler(&self, id: Id) -> Handler {
        let handler = lock(&self.state).handlers.remove(&id);
        handler.expect("the storage should use each ID once")
    }

    fn fail_calls(&self, reason: String) {
        lock(&self.state).failure = Some(reason.clone());

        let handlers = std::mem::take(&mut lock(&self.state).handlers);
        for handler in handlers.into_values() {
            handler(Err(io::Error::other(reason.clone())));
        }
    }
}

async fn write_requests(mut frames: mpsc::UnboundedReceiver<Vec<u8>>, mut stdin: PipeWriter) {
    while let Some(frame) = frames.recv().await {
        // The reader of the events finds out why the process has ended.
        if stdin.write_all(&frame).await.is_err() {
            return;
        }
    }
}

async fn skip_to_greeting(stdout: &mut BufReader<PipeReader>) -> io::Result<()> {
    let mut output = Vec::new();
    while !output.ends_with(GREETING.as_bytes()) {
        if stdout.read_until(b'\n', &mut output).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(())
}

async fn read_event(stdout: &mut BufReader<PipeReader>) -> io::Result<Event> {
    let length = stdout.read_u32().await?;
    let mut message = vec![0; length as usize];
    stdout.read_exact(&mut message).await?;
    Ok(protocol::decode(&message).expect("only events should reach this pipe"))
}
