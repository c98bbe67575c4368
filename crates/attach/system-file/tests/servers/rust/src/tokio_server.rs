//! Serves each connection in a task of tokio's multi-threaded runtime, and calls the engine in the blocking pool.

use crate::engine::Engine;
use crate::store::Store;
use crate::{ADDRESS, Result};
use std::io;
use std::sync::Arc;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::task::spawn_blocking;

pub fn serve(store: Store<impl Engine>) -> Result<()> {
    let store = Arc::new(store);
    Runtime::new()?.block_on(async {
        let listener = TcpListener::bind(ADDRESS).await?;
        loop {
            let (stream, _) = listener.accept().await?;
            tokio::spawn(serve_connection(stream, store.clone()));
        }
    })
}

async fn serve_connection(mut stream: TcpStream, store: Arc<Store<impl Engine>>) -> io::Result<()> {
    let mut lines = BufReader::new(&mut stream).lines();
    let Some(request_line) = lines.next_line().await? else {
        return Ok(());
    };
    // Closing a socket with unread headers would reset the connection.
    while lines.next_line().await?.is_some_and(|header| !header.is_empty()) {}

    let response = spawn_blocking(move || store.respond(&request_line)).await?;
    stream.write_all(response.as_bytes()).await
}
