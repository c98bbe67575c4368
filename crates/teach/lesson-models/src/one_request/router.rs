//! The router between the browser and the balancer. Packets to the site share its link with other traffic.

use super::{HTTPS_PORT, LOST_DATA, LOST_SYN, PACKET_TIME, Sim};
use crate::components::FifoQueue;
use crate::request_tracing;
use crate::simulation_helpers::sleep_until;
use crate::tcp::segment::Segment;
use crate::tcp::{CARRIER_PORT, MTU, PacketCapture};
use schism_sim::host::Host;
use schism_sim::network::datagram_socket::DatagramSocket;
use schism_sim::network::ip_address::host_at_address;
use schism_trace::HostId;
use schism_trace::time::ScenarioTime;
use std::rc::Rc;
use tokio::sync::mpsc;

struct QueuedPacket {
    /// The time at which the link has sent everything ahead of this packet.
    turn: ScenarioTime,
    to: HostId,
    packet: Vec<u8>,
}

struct Router {
    host: Host,
    socket: DatagramSocket,
    capture: PacketCapture,
}

impl Router {
    fn forward(&self, to: HostId, packet: &[u8]) {
        self.capture.record_departure(&self.host, to, packet);
        self.socket.send(packet, (to, CARRIER_PORT));
    }

    /// Forwards the queued packets. One task does this, so that those which leave in the same tick stay in order.
    async fn forward_in_turn(self: Rc<Self>, mut queue: mpsc::UnboundedReceiver<QueuedPacket>) {
        while let Some(QueuedPacket { turn, to, packet }) = queue.recv().await {
            sleep_until(&self.host, turn).await;
            self.forward(to, &packet);
        }
    }
}

impl Sim {
    /// Returns whether the variant loses the first segment of this kind.
    fn is_of_lost_kind(&self, segment: &Segment, packet: &[u8]) -> bool {
        match self.variant {
            LOST_SYN => segment.is_initial_syn(),
            // Only the response fills a packet.
            LOST_DATA => packet.len() == MTU,
            _ => false,
        }
    }

    pub(super) async fn router(self: Rc<Self>, host: Host) {
        let socket = host.bind_datagram_socket(Some(CARRIER_PORT));
        let router = Rc::new(Router {
            host: host.clone(),
            socket: socket.expect("the router has no TCP stack"),
            capture: self.capture(),
        });

        let link = Rc::new(FifoQueue::for_link());
        for _ in 0..self.params.queued_packets {
            host.spawn(send_other_traffic(host.clone(), link.clone()));
        }
        let (queue, queued) = mpsc::unbounded_channel();
        host.spawn(router.clone().forward_in_turn(queued));

        let mut has_lost_packet = false;
        loop {
            let packet = router.socket.receive().await.bytes;
            let segment = Segment::parse(&packet).expect("the stacks send only TCP");
            if !has_lost_packet && self.is_of_lost_kind(&segment, &packet) {
                has_lost_packet = true;
                continue;
            }
            router.capture.record_arrival(&host, &packet);

            let to = host_at_address(segment.to.address);
            if segment.to.port == HTTPS_PORT {
                let transmission = PACKET_TIME.mul_f64(packet.len() as f64 / MTU as f64);
                let turn = link.enqueue(&host, transmission) - transmission;
                let queued = QueuedPacket { turn, to, packet };
                queue.send(queued).expect("the forwarding task never ends");
            } else {
                router.forward(to, &packet);
            }
        }
    }
}

/// Keeps one packet in the queue, as an upload does for each packet of its window.
async fn send_other_traffic(host: Host, link: Rc<FifoQueue>) {
    let _slot = request_tracing::hold_slot(&host, host.name(), "other users");
    loop {
        link.work(&host, PACKET_TIME).await;
    }
}
