//! A process of `playground --class`, and its clients.

use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use tempfile::TempDir;

pub(crate) const SLIDES: &str = include_str!("slides.toml");

/// Returns a working directory that contains `slides.toml`.
pub(crate) fn class_directory() -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("slides.toml"), SLIDES).unwrap();
    directory
}

/// A running server. Dropping it kills the process without warning.
#[derive(Debug)]
pub(crate) struct Server {
    process: Child,
    pub teacher: Client,
    /// A phone that knows the join URL, and has not joined.
    pub visitor: Client,
}

impl Server {
    /// Starts a server, or returns its error message.
    pub(crate) fn start(directory: &TempDir) -> Result<Server, String> {
        let mut process = Command::new(env!("CARGO_BIN_EXE_schism"))
            .args("playground --class --port 0 --address 127.0.0.1 --slides slides.toml --format json".split(' '))
            .current_dir(directory)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();

        let mut line = String::new();
        BufReader::new(process.stdout.as_mut().unwrap())
            .read_line(&mut line)
            .unwrap();
        let printed: Value = serde_json::from_str(&line).unwrap_or_default();
        let Some(join_url) = printed["phones"].as_str() else {
            let message = String::from_utf8(process.wait_with_output().unwrap().stderr).unwrap();
            return Err(message.split_whitespace().collect::<Vec<_>>().join(" "));
        };

        Ok(Server {
            process,
            teacher: Client::new(printed["address"].as_str().unwrap()),
            visitor: Client::new(join_url),
        })
    }

    /// Starts a server, and opens its slides.
    pub(crate) fn present(directory: &TempDir) -> Server {
        let server = Server::start(directory).unwrap();
        assert_eq!(server.teacher.get("/class").status, 200);
        server
    }

    pub(crate) fn show(&self, slide: u32, stage: &str) {
        let join_code = self.visitor.prefix.trim_start_matches('/');
        let request = json!({"join_code": join_code, "step": {"slide": slide, "stage": stage}});
        assert_eq!(self.teacher.post("/class/show", &request).body, "{}");
    }

    pub(crate) fn join(&self, name: &str) -> Client {
        let response = self.visitor.post("/join", &json!({"name": name}));
        let (_, cookie) = response.head.split_once("set-cookie: ").expect(&response.body);
        Client {
            cookie: cookie.split(';').next().unwrap().to_owned(),
            ..self.visitor.clone()
        }
    }

    pub(crate) fn csv(&self) -> String {
        self.teacher.get("/class/votes.csv").body
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}

/// A browser that never repeats a request.
#[derive(Debug, Clone)]
pub(crate) struct Client {
    pub address: String,
    /// The start of every path.
    pub prefix: String,
    pub cookie: String,
}

impl Client {
    pub(crate) fn new(url: &str) -> Client {
        let url = url.trim_start_matches("http://");
        let (address, prefix) = url.split_at(url.find('/').unwrap_or(url.len()));
        Client {
            address: address.to_owned(),
            prefix: prefix.to_owned(),
            cookie: String::new(),
        }
    }

    fn send(&self, method: &str, path: &str, body: &str) -> TcpStream {
        let Client {
            address,
            prefix,
            cookie,
        } = self;
        let length = body.len();
        let request = format!(
            "{method} {prefix}{path} HTTP/1.1\r\nhost: {address}\r\ncookie: {cookie}\r\n\
             content-type: application/json\r\ncontent-length: {length}\r\n\r\n{body}"
        );

        let mut stream = TcpStream::connect(address).unwrap();
        stream.write_all(request.as_bytes()).unwrap();
        stream
    }

    pub(crate) fn get(&self, path: &str) -> Response {
        Response::read(self.send("GET", path, ""))
    }

    pub(crate) fn post(&self, path: &str, body: &Value) -> Response {
        Response::read(self.send("POST", path, &body.to_string()))
    }

    pub(crate) fn view(&self) -> Value {
        self.get("/news").json()["view"].take()
    }

    /// Returns the connection of a poll that waits for the next view.
    pub(crate) fn start_poll(&self) -> TcpStream {
        let update = self.get("/news").json();
        self.send("GET", &format!("/news?{}", update["version"].as_str().unwrap()), "")
    }

    /// Returns the status of the response.
    pub(crate) fn vote(&self, slide: u32, choice: usize) -> u16 {
        self.post("/vote", &json!({"slide": slide, "choice": choice})).status
    }
}

pub(crate) struct Response {
    pub status: u16,
    head: String,
    pub body: String,
}

impl Response {
    pub(crate) fn read(mut stream: TcpStream) -> Response {
        let mut text = String::new();
        stream.read_to_string(&mut text).unwrap();

        let (head, body) = text.split_once("\r\n\r\n").expect("the server responds");
        Response {
            status: head.split(' ').nth(1).unwrap().parse().unwrap(),
            head: head.to_owned(),
            body: body.to_owned(),
        }
    }

    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap()
    }
}
