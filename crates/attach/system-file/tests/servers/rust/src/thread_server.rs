//! Serves each connection on its own thread.

use crate::engine::Engine;
use crate::store::Store;
use crate::{ADDRESS, Result};
use std::io::{self, BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;

pub fn serve(store: Store<impl Engine>) -> Result<()> {
    let store = Arc::new(store);
    let listener = TcpListener::bind(ADDRESS)?;
    loop {
        let (stream, _) = listener.accept()?;
        let store = store.clone();
        thread::spawn(move || serve_connection(&stream, &store));
    }
}

fn serve_connection(mut stream: &TcpStream, store: &Store<impl Engine>) -> io::Result<()> {
    let mut lines = BufReader::new(stream).lines();
    let Some(request_line) = lines.next().transpose()? else {
        return Ok(());
    };
    // Closing a socket with unread headers would reset the connection.
    while lines.next().transpose()?.is_some_and(|header| !header.is_empty()) {}

    stream.write_all(store.respond(&request_line).as_bytes())
}
