//! Support for `axum::serve(TcpListener::bind("0.0.0.0:80").await?, app)`.

use super::{TcpListener, TcpStream};
use std::io;
use std::net::SocketAddr;

impl axum::serve::Listener for TcpListener {
    type Io = TcpStream;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (TcpStream, SocketAddr) {
        TcpListener::accept(self)
            .await
            .expect("a simulated accept should not fail")
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        TcpListener::local_addr(self)
    }
}
