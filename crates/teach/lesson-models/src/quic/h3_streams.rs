//! Implements h3's stream traits for QUIC connections.

use super::endpoint_driver::{Interest, QuicConnection};
use super::error_code;
use bytes::{Buf, Bytes};
use h3::quic::{self, ConnectionErrorIncoming, StreamErrorIncoming, WriteBuf};
use quinn_proto::{ConnectionError, Dir, ReadError, ReadableError, StreamId, WriteError};
use std::sync::Arc;
use std::task::{Context, Poll, ready};

/// The sending half of a stream.
pub struct SendHalf<B: Buf> {
    connection: QuicConnection,
    id: StreamId,
    /// The data that has not been written to the stream yet.
    pending: Option<WriteBuf<B>>,
}

/// The receiving half of a stream.
pub struct RecvHalf {
    connection: QuicConnection,
    id: StreamId,
    has_ended: bool,
}

/// A bidirectional stream.
pub struct DuplexStream<B: Buf> {
    send: SendHalf<B>,
    recv: RecvHalf,
}

fn send_half<B: Buf>(connection: &QuicConnection, id: StreamId) -> SendHalf<B> {
    SendHalf {
        connection: connection.clone(),
        id,
        pending: None,
    }
}

fn recv_half(connection: &QuicConnection, id: StreamId) -> RecvHalf {
    RecvHalf {
        connection: connection.clone(),
        id,
        has_ended: false,
    }
}

fn duplex_stream<B: Buf>(connection: &QuicConnection, id: StreamId) -> DuplexStream<B> {
    DuplexStream {
        send: send_half(connection, id),
        recv: recv_half(connection, id),
    }
}

/// Converts a connection error to h3's type.
fn to_h3_connection_error(error: ConnectionError) -> ConnectionErrorIncoming {
    match error {
        ConnectionError::ApplicationClosed(close) => ConnectionErrorIncoming::ApplicationClose {
            error_code: close.error_code.into(),
        },
        ConnectionError::TimedOut => ConnectionErrorIncoming::Timeout,
        other => ConnectionErrorIncoming::Undefined(Arc::new(other)),
    }
}

fn to_h3_stream_error(error: ConnectionError) -> StreamErrorIncoming {
    StreamErrorIncoming::ConnectionErrorIncoming {
        connection_error: to_h3_connection_error(error),
    }
}

fn to_h3_write_error(error: WriteError) -> StreamErrorIncoming {
    match error {
        WriteError::Stopped(code) => StreamErrorIncoming::StreamTerminated {
            error_code: code.into(),
        },
        other => StreamErrorIncoming::Unknown(Box::new(other)),
    }
}

/// Reads the next chunk of a stream. Returns `None` if the read would block, and `Ok(None)` at the end of the stream.
fn try_read(proto: &mut quinn_proto::Connection, id: StreamId) -> Option<Result<Option<Bytes>, StreamErrorIncoming>> {
    let mut stream = proto.recv_stream(id);
    let mut chunks = match stream.read(true) {
        Ok(chunks) => chunks,
        Err(ReadableError::ClosedStream) => return Some(Ok(None)),
        Err(ReadableError::IllegalOrderedRead) => unreachable!("every read is ordered"),
    };

    let next = chunks.next(usize::MAX);
    // `QuicConnection::poll` already wakes the driver, which sends any flow-control update.
    let _ = chunks.finalize();

    match next {
        Err(ReadError::Blocked) => None,
        Err(ReadError::Reset(code)) => Some(Err(StreamErrorIncoming::StreamTerminated {
            error_code: code.into(),
        })),
        Ok(chunk) => Some(Ok(chunk.map(|chunk| chunk.bytes))),
    }
}

impl QuicConnection {
    fn poll_accept(&self, context: &Context<'_>, dir: Dir) -> Poll<Result<StreamId, ConnectionErrorIncoming>> {
        self.poll(context, Interest::Accept(dir), |proto| proto.streams().accept(dir))
            .map_err(to_h3_connection_error)
    }

    fn poll_open(&self, context: &Context<'_>, dir: Dir) -> Poll<Result<StreamId, StreamErrorIncoming>> {
        self.poll(context, Interest::Open(dir), |proto| proto.streams().open(dir))
            .map_err(to_h3_stream_error)
    }
}

impl<B: Buf> quic::OpenStreams<B> for QuicConnection {
    type BidiStream = DuplexStream<B>;
    type SendStream = SendHalf<B>;

    fn poll_open_bidi(&mut self, context: &mut Context<'_>) -> Poll<Result<DuplexStream<B>, StreamErrorIncoming>> {
        self.poll_open(context, Dir::Bi).map_ok(|id| duplex_stream(self, id))
    }

    fn poll_open_send(&mut self, context: &mut Context<'_>) -> Poll<Result<SendHalf<B>, StreamErrorIncoming>> {
        self.poll_open(context, Dir::Uni).map_ok(|id| send_half(self, id))
    }

    fn close(&mut self, code: h3::error::Code, reason: &[u8]) {
        QuicConnection::close(self, code.value(), reason);
    }
}

impl<B: Buf> quic::Connection<B> for QuicConnection {
    type RecvStream = RecvHalf;
    type OpenStreams = QuicConnection;

    fn poll_accept_recv(&mut self, context: &mut Context<'_>) -> Poll<Result<RecvHalf, ConnectionErrorIncoming>> {
        self.poll_accept(context, Dir::Uni).map_ok(|id| recv_half(self, id))
    }

    fn poll_accept_bidi(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Result<DuplexStream<B>, ConnectionErrorIncoming>> {
        self.poll_accept(context, Dir::Bi).map_ok(|id| duplex_stream(self, id))
    }

    fn opener(&self) -> QuicConnection {
        self.clone()
    }
}

impl<B: Buf> quic::SendStream<B> for SendHalf<B> {
    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), StreamErrorIncoming>> {
        while let Some(rest) = &mut self.pending
            && rest.has_remaining()
        {
            let poll_result = self.connection.poll(context, Interest::Write(self.id), |proto| {
                match proto.send_stream(self.id).write(rest.chunk()) {
                    Err(WriteError::Blocked) => None,
                    written => Some(written),
                }
            });
            let write_result = ready!(poll_result).map_err(to_h3_stream_error)?;
            let written = write_result.map_err(to_h3_write_error)?;
            rest.advance(written);
        }

        self.pending = None;
        Poll::Ready(Ok(()))
    }

    fn send_data<T: Into<WriteBuf<B>>>(&mut self, data: T) -> Result<(), StreamErrorIncoming> {
        let before = self.pending.replace(data.into());
        assert!(before.is_none(), "h3 calls `send_data` only when the stream is ready");
        Ok(())
    }

    fn poll_finish(&mut self, _: &mut Context<'_>) -> Poll<Result<(), StreamErrorIncoming>> {
        let finished = self.connection.proto().send_stream(self.id).finish();
        Poll::Ready(finished.map_err(|error| StreamErrorIncoming::Unknown(Box::new(error))))
    }

    fn reset(&mut self, reset_code: u64) {
        // The stream may already be closed.
        let _ = self
            .connection
            .proto()
            .send_stream(self.id)
            .reset(error_code(reset_code));
    }

    fn send_id(&self) -> quic::StreamId {
        to_h3_stream_id(self.id)
    }
}

/// Finishes the stream. Data that has already been written is still sent.
impl<B: Buf> Drop for SendHalf<B> {
    fn drop(&mut self) {
        // The stream may already be finished.
        let _ = self.connection.proto().send_stream(self.id).finish();
    }
}

impl quic::RecvStream for RecvHalf {
    type Buf = Bytes;

    fn poll_data(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Bytes>, StreamErrorIncoming>> {
        if self.has_ended {
            return Poll::Ready(Ok(None));
        }

        let id = self.id;
        let read = self
            .connection
            .poll(context, Interest::Read(id), |proto| try_read(proto, id));
        let read = ready!(read).map_err(to_h3_stream_error)?;
        self.has_ended = !matches!(read, Ok(Some(_)));
        Poll::Ready(read)
    }

    fn stop_sending(&mut self, code: u64) {
        self.has_ended = true;
        // The stream may already be closed.
        let _ = self.connection.proto().recv_stream(self.id).stop(error_code(code));
    }

    fn recv_id(&self) -> quic::StreamId {
        to_h3_stream_id(self.id)
    }
}

/// Asks the peer to stop sending.
impl Drop for RecvHalf {
    fn drop(&mut self) {
        if !self.has_ended {
            quic::RecvStream::stop_sending(self, 0);
        }
    }
}

impl<B: Buf> quic::SendStream<B> for DuplexStream<B> {
    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), StreamErrorIncoming>> {
        self.send.poll_ready(context)
    }

    fn send_data<T: Into<WriteBuf<B>>>(&mut self, data: T) -> Result<(), StreamErrorIncoming> {
        self.send.send_data(data)
    }

    fn poll_finish(&mut self, context: &mut Context<'_>) -> Poll<Result<(), StreamErrorIncoming>> {
        self.send.poll_finish(context)
    }

    fn reset(&mut self, reset_code: u64) {
        self.send.reset(reset_code);
    }

    fn send_id(&self) -> quic::StreamId {
        self.send.send_id()
    }
}

impl<B: Buf> quic::RecvStream for DuplexStream<B> {
    type Buf = Bytes;

    fn poll_data(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Bytes>, StreamErrorIncoming>> {
        self.recv.poll_data(context)
    }

    fn stop_sending(&mut self, error_code: u64) {
        self.recv.stop_sending(error_code);
    }

    fn recv_id(&self) -> quic::StreamId {
        self.recv.recv_id()
    }
}

impl<B: Buf> quic::BidiStream<B> for DuplexStream<B> {
    type SendStream = SendHalf<B>;
    type RecvStream = RecvHalf;

    fn split(self) -> (SendHalf<B>, RecvHalf) {
        (self.send, self.recv)
    }
}

/// Converts a stream ID to h3's type.
fn to_h3_stream_id(id: StreamId) -> quic::StreamId {
    u64::from(id)
        .try_into()
        .expect("both crates number streams as in RFC 9000")
}
