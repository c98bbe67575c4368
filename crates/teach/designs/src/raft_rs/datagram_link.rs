//! Carries the one-way messages of raft-rs as datagrams, so that each of them is one message in the trace and can be
//! lost on its own. Only the `fast` simulator supports datagrams.

use super::peer_mailbox::{MessageClass, OutgoingMessage};
use schism_sim::host::Host;
use schism_sim::network::datagram_socket::DatagramSocket;
use schism_trace::{MessageId, MessageKind};
use std::cell::Cell;
use std::rc::Rc;

const PORT: u16 = 2380;

/// The socket of one process.
pub(crate) struct DatagramLink {
    host: Host,
    socket: DatagramSocket,
    /// The message that raft-rs received last.
    received: Cell<Option<MessageId>>,
}

impl DatagramLink {
    /// Binds the socket and starts passing datagrams to the process's RPC handler. Each is handled completely before
    /// the next is received, so the trace shows the effects of a message directly after its delivery.
    pub(crate) fn start(host: &Host) -> Rc<DatagramLink> {
        let socket = host
            .bind_datagram_socket(Some(PORT))
            .expect("the node's port should be free");
        let link = Rc::new(DatagramLink {
            host: host.clone(),
            socket,
            received: Cell::new(None),
        });

        let this = link.clone();
        host.spawn(async move {
            loop {
                let datagram = this.socket.receive().await;
                this.received.set(Some(datagram.message));
                this.host
                    .transport()
                    .call_local(MessageKind::Other, datagram.bytes)
                    .await;
            }
        });
        link
    }

    /// Sends `message`.
    pub(crate) fn send(&self, message: OutgoingMessage) {
        message.describe(&self.host);

        let (kind, cause) = match message.class {
            MessageClass::Request(kind) => (kind, None),
            MessageClass::Response(kind) => (kind.reply(), self.received.get()),
        };
        self.socket.send_as(kind, cause, &message.bytes, (message.to, PORT));
    }
}
