//! A byte stream that splits its data into packets, as a kernel does: a full packet is sent immediately, and a partial
//! one on flush. Without this, every write would be one segment, whatever its size.

use super::PacketCallback;
use schism_sim::network::stream::Stream;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A stream that buffers writes into packets.
pub struct PacketizedStream {
    stream: Stream,
    max_packet_bytes: usize,
    buffer: Vec<u8>,
    on_sent: PacketCallback,
}

impl PacketizedStream {
    /// Wraps `stream` so that data is written in packets of at most `max_packet_bytes` bytes. `on_sent` is called for
    /// each packet.
    pub fn new(stream: Stream, max_packet_bytes: u16, on_sent: PacketCallback) -> PacketizedStream {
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
