//! Lets libraries such as rustls and hyper use a connection through tokio's I/O traits.

use super::TcpStream;
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream};

/// The most that one write of the application passes to the stack at once.
const BUFFER_BYTES: usize = 65_536;

impl TcpStream {
    /// Returns a stream that reads from and writes to this connection, which is closed when that stream is dropped. The
    /// stream reports a failure of the connection as its end.
    pub(crate) fn into_async_io(self) -> DuplexStream {
        let (application_end, stack_end) = tokio::io::duplex(BUFFER_BYTES);
        let (reader, writer) = tokio::io::split(stack_end);

        let host = self.tcp.shared.host.clone();
        host.spawn(async move {
            tokio::select! {
                biased;
                _ = self.send_from(reader) => {}
                _ = self.receive_into(writer) => {}
            }
        });
        application_end
    }

    async fn send_from(&self, mut application: impl AsyncRead + Unpin) -> io::Result<()> {
        let mut buffer = vec![0; BUFFER_BYTES];
        loop {
            let length = application.read(&mut buffer).await?;
            if length == 0 {
                return Ok(());
            }
            self.write(&buffer[..length]).await.map_err(io::Error::other)?;
        }
    }

    async fn receive_into(&self, mut application: impl AsyncWrite + Unpin) -> io::Result<()> {
        loop {
            let bytes = self.read().await.map_err(io::Error::other)?;
            if bytes.is_empty() {
                return Ok(());
            }
            application.write_all(&bytes).await?;
        }
    }
}
