//! Carries the one-way messages of raft-rs over the host's request-response transport.
//!
//! A message that starts an exchange is sent as a request. The response contains all messages that the receiving node
//! sends back before processing its next batch of input. A node therefore sends the same number of frames as an
//! RPC-based node, and the transport can detect a broken connection from a missing response.

use schism_sim::host::Host;
use schism_sim::network::rpc_transport::RpcRequest;
use schism_trace::postcard_encoding::{decode, encode};
use schism_trace::{HostId, MessageKind};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::{Notify, oneshot};

/// The part that a message plays in an exchange, with the kind of that exchange's request in the trace.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum MessageClass {
    Request(MessageKind),
    /// A response to a message from the destination node.
    Response(MessageKind),
}

impl MessageClass {
    fn kind(self) -> MessageKind {
        match self {
            MessageClass::Request(kind) | MessageClass::Response(kind) => kind,
        }
    }
}

/// A message from raft-rs to a peer.
pub(crate) struct OutgoingMessage {
    /// The destination node.
    pub to: HostId,
    pub class: MessageClass,
    /// The encoded message.
    pub bytes: Vec<u8>,
    /// The fields as a JSON object, if the trace should hold them.
    pub fields: Option<String>,
}

impl OutgoingMessage {
    /// Adds the fields to the trace, for a message that is sent on its own.
    pub(crate) fn describe(&self, host: &Host) {
        if let Some(fields) = &self.fields {
            host.describe_message(&self.bytes, || fields.clone());
        }
    }
}

/// A network input for raft-rs.
pub(crate) enum NetworkInput {
    /// A message from a peer.
    Message {
        /// The encoded message.
        bytes: Vec<u8>,
    },
    /// The completion of an outgoing call.
    CallCompleted {
        /// The node that was called.
        peer: HostId,
        /// The kind of the request.
        kind: MessageKind,
        /// Whether the peer responded.
        has_response: bool,
    },
}

/// A peer that is waiting for a response.
struct Caller {
    peer: HostId,
    reply: oneshot::Sender<Vec<u8>>,
}

/// The message queues between a node's network tasks and raft-rs.
pub(crate) struct Mailbox {
    host: Host,
    /// The timeout for outgoing calls.
    call_timeout: Duration,
    inputs: RefCell<Vec<NetworkInput>>,
    callers: RefCell<Vec<Caller>>,
    /// Notified when raft-rs has work to do.
    wake: Notify,
    is_closed: Cell<bool>,
}

impl Mailbox {
    /// Creates the mailbox for a process on `host`.
    pub(crate) fn new(host: Host, call_timeout: Duration) -> Rc<Mailbox> {
        Rc::new(Mailbox {
            host,
            call_timeout,
            inputs: RefCell::default(),
            callers: RefCell::default(),
            wake: Notify::new(),
            is_closed: Cell::new(false),
        })
    }

    /// Waits until raft-rs has work to do.
    pub(crate) async fn wait_for_work(&self) {
        self.wake.notified().await;
    }

    /// Signals that raft-rs has work to do.
    pub(crate) fn wake(&self) {
        self.wake.notify_one();
    }

    /// Discards queued messages and rejects new ones. Called when the process fails.
    pub(crate) fn close(&self) {
        self.is_closed.set(true);
        self.inputs.take();
        self.callers.take();
    }

    /// Returns `true` if the process has failed.
    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.get()
    }

    /// Queues a peer's request and waits until raft-rs has processed it. Returns the response, or `None` if the
    /// mailbox is closed.
    pub(crate) async fn receive(&self, incoming: RpcRequest) -> Option<Vec<u8>> {
        if self.is_closed() {
            return None;
        }

        let (reply, response) = oneshot::channel();
        self.callers.borrow_mut().push(Caller {
            peer: incoming.from,
            reply,
        });
        self.inputs.borrow_mut().push(NetworkInput::Message {
            bytes: incoming.payload,
        });
        self.wake();

        response.await.ok()
    }

    /// Takes the queued inputs, together with the calls that await a response.
    pub(crate) fn take_batch(&self) -> (Vec<NetworkInput>, ResponseBatch) {
        let batch = ResponseBatch {
            callers: self.callers.take(),
            responses: BTreeMap::new(),
        };
        (self.inputs.take(), batch)
    }

    /// Sends `message` as a request and queues the response as input.
    fn call(self: &Rc<Self>, message: OutgoingMessage) {
        message.describe(&self.host);
        let OutgoingMessage { to, class, bytes, .. } = message;
        let kind = class.kind();

        let this = self.clone();
        self.host.spawn(async move {
            let reply = this
                .host
                .transport()
                .call(to, kind, bytes, this.call_timeout, None)
                .await;
            if !this.is_closed() {
                let messages = reply.ok().and_then(|reply| decode(&reply));
                this.queue_response(to, kind, messages);
            }
        });
    }

    /// Queues the completion of a call to `peer`, followed by the messages in its response, if there was one.
    fn queue_response(&self, peer: HostId, kind: MessageKind, messages: Option<Vec<Vec<u8>>>) {
        let mut inputs = self.inputs.borrow_mut();
        inputs.push(NetworkInput::CallCompleted {
            peer,
            kind,
            has_response: messages.is_some(),
        });
        for bytes in messages.unwrap_or_default() {
            inputs.push(NetworkInput::Message { bytes });
        }
        self.wake();
    }
}

/// The responses being collected for one batch of input.
pub(crate) struct ResponseBatch {
    callers: Vec<Caller>,
    responses: BTreeMap<HostId, Vec<OutgoingMessage>>,
}

impl ResponseBatch {
    /// Sends `message`. If the destination has a request pending, the message is added to the response. Otherwise, it
    /// is sent as a new request.
    pub(crate) fn send(&mut self, mailbox: &Rc<Mailbox>, message: OutgoingMessage) {
        let is_response = matches!(message.class, MessageClass::Response(_));
        if is_response && self.callers.iter().any(|caller| caller.peer == message.to) {
            self.responses.entry(message.to).or_default().push(message);
        } else {
            mailbox.call(message);
        }
    }

    /// Responds to every pending call. If a peer has several calls pending, the first response carries all messages for
    /// that peer.
    pub(crate) fn reply(mut self, host: &Host) {
        for Caller { peer, reply } in self.callers {
            let responses = self.responses.remove(&peer).unwrap_or_default();
            let messages: Vec<&Vec<u8>> = responses.iter().map(|response| &response.bytes).collect();
            let payload = encode(&messages);

            let fields: Vec<&str> = responses
                .iter()
                .filter_map(|response| response.fields.as_deref())
                .collect();
            match fields[..] {
                [] => {}
                [only] => host.describe_message(&payload, || only.to_owned()),
                _ => host.describe_message(&payload, || format!(r#"{{"messages":[{}]}}"#, fields.join(","))),
            }

            // The receiver is gone if the process has stopped.
            let _ = reply.send(payload);
        }
    }
}
