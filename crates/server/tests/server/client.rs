//! A blocking HTTP client that can also send what no well-behaved client would.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

#[derive(Debug)]
pub(crate) struct Response {
    pub status: u16,
    headers: Vec<String>,
    pub body: Vec<u8>,
}

impl Response {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers
            .iter()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }

    pub(crate) fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }
}

pub(crate) struct Connection(BufReader<TcpStream>);

impl Connection {
    /// Opens a connection that outlasts every timeout of the server.
    pub(crate) fn open(port: u16) -> io::Result<Connection> {
        Connection::open_with_timeout(port, Duration::from_secs(90))
    }

    pub(crate) fn open_with_timeout(port: u16, read_timeout: Duration) -> io::Result<Connection> {
        let stream = TcpStream::connect(("127.0.0.1", port))?;
        stream.set_read_timeout(Some(read_timeout))?;
        Ok(Connection(BufReader::new(stream)))
    }

    /// Sends a request. `head` is its method and its path, followed by a line for each header.
    pub(crate) fn request(&mut self, head: &str, body: impl AsRef<[u8]>) -> io::Result<Response> {
        let mut lines = head.lines();
        let target = lines.next().unwrap();
        let headers: String = lines.map(|line| format!("{line}\r\n")).collect();
        let body = body.as_ref();

        let head = format!(
            "{target} HTTP/1.1\r\nHost: test\r\nContent-Length: {}\r\n{headers}\r\n",
            body.len()
        );
        self.send(&[head.as_bytes(), body].concat())
    }

    /// Sends `bytes`, and reads one response.
    pub(crate) fn send(&mut self, bytes: &[u8]) -> io::Result<Response> {
        self.0.get_mut().write_all(bytes)?;

        let mut headers = Vec::new();
        for line in self.0.by_ref().lines() {
            match line? {
                line if line.is_empty() => break,
                line => headers.push(line),
            }
        }
        let status_line = headers.first().ok_or(io::ErrorKind::UnexpectedEof)?;

        let mut response = Response {
            status: status_line.split(' ').nth(1).unwrap().parse().unwrap(),
            headers,
            body: Vec::new(),
        };
        let length = response
            .header("content-length")
            .map_or(0, |length| length.parse().unwrap());
        response.body.resize(length, 0);
        self.0.read_exact(&mut response.body)?;
        Ok(response)
    }
}

/// Sends one request on a new connection. See [`Connection::request`].
pub(crate) fn request(port: u16, head: &str, body: impl AsRef<[u8]>) -> Response {
    Connection::open(port).unwrap().request(head, body).unwrap()
}
