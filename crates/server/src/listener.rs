//! A TCP listener with a limit on its connections.

use crate::error::Error;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio_io_timeout::TimeoutStream;

/// The pause after an error, such as a lack of file descriptors, which would otherwise repeat at once.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The time after which a connection is closed if the other side accepts no data.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// A connection whose writes time out.
pub(crate) type Stream = Pin<Box<TimeoutStream<TcpStream>>>;

/// Prepares a new connection.
pub(crate) fn configure(stream: TcpStream) -> Stream {
    // This fails only if the connection has ended, which its first read notices too.
    let _ = stream.set_nodelay(true);
    let mut stream = TimeoutStream::new(stream);
    stream.set_write_timeout(Some(WRITE_TIMEOUT));
    Box::pin(stream)
}

pub(crate) struct Listener {
    socket: TcpListener,
    max_connections: u32,
    /// One permit for each further connection that may be open.
    slots: Arc<Semaphore>,
}

impl Listener {
    pub(crate) async fn bind(host: &str, port: u16, max_connections: u32) -> Result<Listener, Error> {
        let socket = TcpListener::bind((host, port)).await.map_err(|error| {
            let remedy = "choose a free port on an address of this machine";
            Error::Failure(format!("cannot listen on port {port} of {host}: {error}; {remedy}"))
        })?;

        Ok(Listener {
            socket,
            max_connections,
            slots: Arc::new(Semaphore::new(max_connections as usize)),
        })
    }

    /// Returns whether only this machine can connect.
    pub(crate) fn is_loopback(&self) -> bool {
        self.socket.local_addr().is_ok_and(|address| address.ip().is_loopback())
    }

    /// Runs `serve` in a task for each connection. At the limit, further ones wait in the backlog of the operating system.
    pub(crate) async fn accept<F: Future<Output = ()> + 'static>(&self, serve: impl Fn(Stream) -> F) {
        while let Ok(slot) = self.slots.clone().acquire_owned().await {
            let stream = match self.socket.accept().await {
                Ok((stream, _)) => stream,
                Err(error) => {
                    tracing::warn!("cannot accept a connection: {error}");
                    tokio::time::sleep(RETRY_DELAY).await;
                    continue;
                }
            };

            let connection = serve(configure(stream));
            tokio::task::spawn_local(async move {
                connection.await;
                drop(slot);
            });
        }
    }

    /// Stops listening, and waits until all connections have ended.
    pub(crate) async fn close(self) {
        drop(self.socket);
        // The semaphore is never closed.
        let _ = self.slots.acquire_many(self.max_connections).await;
    }
}
