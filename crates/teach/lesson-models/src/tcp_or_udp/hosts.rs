//! The camera and the viewer.

use super::frame::FrameCopy;
use super::{FRAME_BYTES, FRAMES, RunLog, Sim, TCP, TCP_BUFFERED, VIEWER};
use crate::simulation_helpers::{host_id, sleep_until};
use crate::tcp::{TcpHandle, TcpSettings};
use schism_sim::host::Host;
use std::rc::Rc;
use std::time::Duration;

const PORT: u16 = 5000;

/// Returns the bytes of a frame, which start with its number.
fn encode_frame(number: u32) -> Vec<u8> {
    let mut bytes = number.to_be_bytes().to_vec();
    bytes.resize(FRAME_BYTES, 0);
    bytes
}

fn decode_number(frame: &[u8]) -> u32 {
    let number = frame.first_chunk().expect("a frame is longer than its number");
    u32::from_be_bytes(*number)
}

impl RunLog {
    /// Adds each captured TCP segment to the frames whose last byte it carries.
    pub(super) fn add_captured_copies(&mut self) {
        let hops = self.capture.hops();
        let mut data = hops.iter().filter(|hop| hop.segment.bytes > 0).peekable();
        let Some(stream_start) = data.peek().map(|hop| hop.segment.seq) else {
            return;
        };

        for hop in data {
            let offset = hop.segment.seq - stream_start;
            let completed = offset / FRAME_BYTES..(offset + hop.segment.bytes) / FRAME_BYTES;
            for frame in &mut self.frames[completed] {
                frame.copies.push(FrameCopy {
                    sent_at: hop.sent_at,
                    due_at: hop.due_at,
                    has_arrived: hop.has_arrived(),
                });
            }
        }
    }
}

impl Sim {
    /// Starts the host's TCP stack, in the variants that use TCP.
    fn start_stack(&self, host: &Host) -> Option<TcpHandle> {
        if !matches!(self.variant, TCP | TCP_BUFFERED) {
            return None;
        }

        let settings = TcpSettings {
            no_delay: true,
            capture: Some(self.log().capture.clone()),
            ..TcpSettings::default()
        };
        let tcp = TcpHandle::start(host, settings).expect("each process starts only one TCP stack");
        Some(tcp)
    }

    pub(super) async fn camera(self: Rc<Self>, host: Host) {
        match self.start_stack(&host) {
            Some(tcp) => self.send_over_tcp(&host, &tcp).await,
            None => self.send_datagrams(&host).await,
        }
        std::future::pending().await
    }

    async fn send_over_tcp(&self, host: &Host, tcp: &TcpHandle) {
        let connection = tcp.connect(host_id(host, VIEWER), PORT).await;
        let connection = connection.expect("the viewer is listening and there is no loss yet");

        for number in 0..FRAMES {
            sleep_until(host, self.params.capture_time(number)).await;
            let written = connection.write(&encode_frame(number)).await;
            written.expect("the connection stays open");
        }
    }

    async fn send_datagrams(&self, host: &Host) {
        let socket = host.bind_datagram_socket(None).expect("an ephemeral port is free");
        let viewer = host_id(host, VIEWER);

        for number in 0..FRAMES {
            sleep_until(host, self.params.capture_time(number)).await;
            socket.send(&encode_frame(number), (viewer, PORT));

            let sent_at = host.scenario_time();
            self.log().frames[number as usize].copies.push(FrameCopy {
                sent_at,
                due_at: sent_at + Duration::from_millis(self.params.latency_ms),
                has_arrived: false,
            });
        }
    }

    pub(super) async fn viewer(self: Rc<Self>, host: Host) {
        host.spawn(self.clone().play(host.clone()));
        match self.start_stack(&host) {
            Some(tcp) => self.receive_over_tcp(&host, &tcp).await,
            None => self.receive_datagrams(&host).await,
        }
        std::future::pending().await
    }

    /// Shows each frame when it is due, if it was delivered before.
    async fn play(self: Rc<Self>, host: Host) {
        let playout_delay = Duration::from_millis(self.params.playout_delay_ms(self.variant));
        for number in 0..FRAMES {
            sleep_until(&host, self.params.capture_time(number) + playout_delay).await;

            let now = host.scenario_time();
            let frame = &mut self.log().frames[number as usize];
            if frame.delivered.is_some_and(|delivered| delivered < now) {
                frame.shown = Some(now);
            }
        }
    }

    async fn receive_over_tcp(&self, host: &Host, tcp: &TcpHandle) {
        let connection = tcp.listen(PORT).accept().await;

        let mut pending = Vec::new();
        while let Ok(bytes) = connection.read().await
            && !bytes.is_empty()
        {
            pending.extend(bytes);
            let (frames, rest) = pending.as_chunks::<FRAME_BYTES>();
            for frame in frames {
                self.log().frames[decode_number(frame) as usize].delivered = Some(host.scenario_time());
            }
            pending = rest.to_vec();
        }
    }

    async fn receive_datagrams(&self, host: &Host) {
        let socket = host.bind_datagram_socket(Some(PORT)).expect("the port is free");
        loop {
            let datagram = socket.receive().await;
            let frame = &mut self.log().frames[decode_number(&datagram.bytes) as usize];
            frame.delivered = Some(host.scenario_time());
            frame.copies[0].has_arrived = true;
        }
    }
}
