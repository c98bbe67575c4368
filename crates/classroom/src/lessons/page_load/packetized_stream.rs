//! A byte stream that splits its data into packets, as a kernel does: a full packet is sent immediately, and a partial
//! one on flush. Without this, every write would be one segment, whatever its size.

use super::PacketCallback;
use schism_core::network::stream::Stream;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A stream that buffers writes into packets.
pub(crate) struct PacketizedStream {
    stream: Stream,
    max_packet_bytes: usize,
    buffer: Vec<u8>,
    on_sent: PacketCallback,
}

impl PacketizedStream {
    /// Wraps `stream` so that data is written in packets of at most `max_packet_bytes` bytes. `on_sent` is called for
    /// each packet.
    pub(crate) fn new(stream: Stream, max_packet_bytes: u16, on_sent: PacketCallback) -> PacketizedStream {
        // TCP merges the packets that wait for a full window, and they would then be lost together.
        stream.configure(|options| options.receive_buffer_bytes = usize::MAX);
        PacketizedStream {
            stream,
            max_packet_bytes: usize::from(max_packet_bytes),
            buffer: Vec::new(),
            on_sent,
        }
    }

    /// Sends buffered data until fewer than `threshold` bytes remain.
    fn poll_send(&mut self, context: &mut Context<'_>, threshold: usize) -> Poll<io::Result<()>> {
        while self.buffer.len() >= threshold {
            let packet = &self.buffer[..self.buffer.len().min(self.max_packet_bytes)];
            let written = ready!(Pin::new(&mut self.stream).poll_write(context, packet))?;
            (self.on_sent)(written);
            self.buffer.drain(..written);
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncRead for PacketizedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for PacketizedStream {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let max_packet_bytes = self.max_packet_bytes;
        ready!(self.poll_send(context, max_packet_bytes))?;

        let room = max_packet_bytes - self.buffer.len();
        let taken = &bytes[..bytes.len().min(room)];
        self.buffer.extend_from_slice(taken);

        // If the window is full, the packet stays buffered and blocks the next write.
        if let Poll::Ready(sent) = self.poll_send(context, max_packet_bytes) {
            sent?;
        }
        Poll::Ready(Ok(taken.len()))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_send(context, 1))?;
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.as_mut().poll_flush(context))?;
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::super::super::simulation_helpers::{SharedValue, SimulationBuilder, Timing};
    use super::*;
    use Step::{Flush, Write};
    use schism_core::host::Host;
    use std::sync::Arc;
    use std::time::Duration;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    enum Step {
        /// A write of this many bytes.
        Write(usize),
        Flush,
    }

    #[derive(Clone, Default)]
    struct Transfer {
        packet_lengths: Vec<usize>,
        received_bytes: usize,
    }

    async fn send(host: Host, steps: &[Step], log: SharedValue<Transfer>) {
        let stream = host.connect("to", 1).await.unwrap();
        let sent = Arc::new(move |length| log.with(|log| log.packet_lengths.push(length)));
        let mut packets = PacketizedStream::new(stream, 1000, sent);

        for step in steps {
            match step {
                Write(length) => packets.write_all(&vec![7; *length]).await.unwrap(),
                Flush => packets.flush().await.unwrap(),
            }
        }

        packets.shutdown().await.unwrap();
        std::future::pending().await
    }

    async fn receive(host: Host, log: SharedValue<Transfer>) {
        let listener = host.listen(1).unwrap();
        let mut stream = listener.accept().await;

        let mut all = Vec::new();
        stream.read_to_end(&mut all).await.unwrap();
        log.with(|log| log.received_bytes = all.len());
        std::future::pending().await
    }

    /// Performs `steps` on a stream with packets of 1,000 bytes, and shuts it down.
    fn packetize(steps: &'static [Step]) -> Transfer {
        let log = SharedValue::new(Transfer::default());
        let sender_log = log.clone();
        let receiver_log = log.clone();

        let timing = Timing {
            tick: Duration::from_millis(1),
            duration: Duration::from_secs(5),
            latency: Duration::from_millis(2),
        };
        let sim = SimulationBuilder::new(1, timing)
            .with_host("from", move |host| send(host, steps, sender_log.clone()))
            .with_host("to", move |host| receive(host, receiver_log.clone()));
        sim.run().unwrap();
        log.take()
    }

    #[test]
    fn partial_packets_are_sent_on_flush() {
        let transfer = packetize(&[Write(10), Write(20), Write(5), Flush]);
        assert_eq!(transfer.packet_lengths, [35]);
        assert_eq!(transfer.received_bytes, 35);

        let transfer = packetize(&[Write(2500), Write(10), Flush, Write(10), Flush]);
        assert_eq!(transfer.packet_lengths, [1000, 1000, 510, 10]);
        assert_eq!(transfer.received_bytes, 2520);

        let transfer = packetize(&[Write(999), Write(1), Write(1)]);
        assert_eq!(transfer.packet_lengths, [1000, 1], "shutdown must flush");
        assert_eq!(transfer.received_bytes, 1001);
    }

    #[test]
    fn large_write_arrives_completely() {
        let transfer = packetize(&[Write(200_000), Flush]);

        assert_eq!(transfer.packet_lengths.iter().sum::<usize>(), 200_000);
        assert_eq!(transfer.received_bytes, 200_000);
        assert!(transfer.packet_lengths.iter().all(|length| *length <= 1000));
    }
}
