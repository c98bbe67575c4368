//! The subcommand `kv`: a client that finds the leader, and retries a write so that it is applied once.

use crate::address::Address;
use crate::error::Error;
use crate::http::{REQUEST_ID, encode, entity_tag};
use crate::http_client::{SendError, send};
use bytes::Bytes;
use hyper::header::{IF_MATCH, IF_NONE_MATCH, LOCATION};
use hyper::http::request::Builder;
use hyper::{Request, Response, StatusCode, Uri};
use std::io::{self, Write};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The pause before the next node is tried.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The arguments of `kv`.
#[derive(clap::Args)]
#[command(after_help = "Example:\n  schism kv put seat-14c Ana --if-absent")]
pub struct KvArgs {
    /// The nodes to try, as HOST:PORT.
    #[arg(
        long,
        global = true,
        value_name = "ADDRESS,...",
        value_delimiter = ',',
        default_value = "127.0.0.1:7401,127.0.0.1:7402,127.0.0.1:7403"
    )]
    peers: Vec<Address>,
    /// The time after which no further attempt is made.
    #[arg(long, global = true, value_name = "DURATION", default_value = "15s", value_parser = humantime::parse_duration)]
    timeout: Duration,
    #[command(subcommand)]
    operation: Operation,
}

#[derive(clap::Subcommand)]
enum Operation {
    /// Print the value of a key.
    Get {
        #[command(flatten)]
        key: Key,
    },
    /// Set the value of a key.
    Put {
        #[command(flatten)]
        key: Key,
        /// The new value.
        value: String,
        #[command(flatten)]
        condition: Condition,
    },
    /// Remove a key.
    Delete {
        #[command(flatten)]
        key: Key,
        #[command(flatten)]
        condition: Condition,
    },
}

#[derive(clap::Args)]
struct Key {
    /// The key.
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    key: String,
}

impl Key {
    fn path(&self) -> String {
        format!("/kv/{}", encode(self.key.as_bytes()))
    }
}

#[derive(clap::Args)]
#[group(multiple = false)]
struct Condition {
    /// Write only if the key has no value.
    #[arg(long)]
    if_absent: bool,
    /// Write only if the key has this value.
    #[arg(long, value_name = "VALUE")]
    if_value: Option<String>,
}

impl Condition {
    fn add_to(self, request: Builder) -> Builder {
        match self.if_value {
            Some(value) => request.header(IF_MATCH, entity_tag(&value.into())),
            None if self.if_absent => request.header(IF_NONE_MATCH, "*"),
            None => request,
        }
    }
}

impl KvArgs {
    /// Performs the operation, and prints the value that a get has read.
    ///
    /// # Errors
    /// Returns an error if the key is absent, if the condition does not hold, or if no node has served the request in time.
    pub async fn run(self) -> Result<(), Error> {
        let mut client = Client {
            nodes: self.peers,
            attempts: 0,
            leader: None,
            started: Instant::now(),
            timeout: self.timeout,
        };

        match self.operation {
            Operation::Get { key } => {
                let value = client.repeat(Request::get(key.path()), Bytes::new()).await?;
                let line = [&value[..], b"\n"].concat();
                io::stdout()
                    .write_all(&line)
                    .map_err(|error| Error::failure("cannot print the value", error))
            }
            Operation::Put { key, value, condition } => {
                client
                    .write(condition.add_to(Request::put(key.path())), value.into())
                    .await
            }
            Operation::Delete { key, condition } => {
                client
                    .write(condition.add_to(Request::delete(key.path())), Bytes::new())
                    .await
            }
        }
    }
}

struct Client {
    nodes: Vec<Address>,
    /// The number of attempts that have gone to the `nodes` in turn.
    attempts: usize,
    /// The node that has served the last request.
    leader: Option<Address>,
    started: Instant,
    timeout: Duration,
}

impl Client {
    /// Sends a write as the first command of a new session. All its attempts have the same ID, by which the store recognizes
    /// them.
    async fn write(&mut self, request: Builder, value: Bytes) -> Result<(), Error> {
        let session = self.repeat(Request::post("/sessions"), Bytes::new()).await?;
        let request_id = [session.trim_ascii(), b"-1"].concat();

        self.repeat(request.header(REQUEST_ID, request_id), value).await?;
        Ok(())
    }

    /// Sends a request until a node gives a final response, and returns the body of a successful one.
    async fn repeat(&mut self, request: Builder, body: Bytes) -> Result<Bytes, Error> {
        let request = request
            .body(body)
            .map_err(|error| Error::failure("cannot build the request", error))?;
        let is_write = request.headers().contains_key(REQUEST_ID);
        let mut is_in_doubt = false;

        loop {
            let (node, result) = self.attempt(&request).await;
            let problem = match result {
                Err(error) => {
                    is_in_doubt |= is_write && matches!(error, SendError::NoResponse(_));
                    error.to_string()
                }
                Ok(response) if response.status().is_success() => {
                    self.leader = Some(node);
                    return Ok(response.into_body());
                }
                Ok(response) => {
                    let text = String::from_utf8_lossy(response.body()).trim().to_owned();
                    match response.status() {
                        StatusCode::NOT_FOUND | StatusCode::PRECONDITION_FAILED => return Err(Error::Mismatch(text)),
                        StatusCode::GONE => return Err(Error::UnknownOutcome(text)),
                        // A stale leader does not know the newest sessions.
                        StatusCode::CONFLICT => {}
                        status if status.is_client_error() => return Err(Error::Usage(text)),
                        status => is_in_doubt |= status == StatusCode::GATEWAY_TIMEOUT,
                    }
                    text
                }
            };

            if self.started.elapsed() >= self.timeout {
                let last = format!("the last attempt went to {node}: {problem}");
                return Err(if is_in_doubt {
                    Error::UnknownOutcome(format!("the write may have taken effect; {last}"))
                } else {
                    Error::Unavailable(format!(
                        "no node has served the request, so it has had no effect; {last}"
                    ))
                });
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// Sends `request` to the next node, and returns the node that it has gone to last. Only one redirect is followed, because
    /// two nodes may name each other.
    async fn attempt(&mut self, request: &Request<Bytes>) -> (Address, Result<Response<Bytes>, SendError>) {
        let node = self.leader.take().unwrap_or_else(|| {
            self.attempts += 1;
            self.nodes[(self.attempts - 1) % self.nodes.len()].clone()
        });

        let result = send(&node, request.clone()).await;
        match result.as_ref().ok().and_then(redirect_target) {
            Some(leader) => {
                let result = send(&leader, request.clone()).await;
                (leader, result)
            }
            None => (node, result),
        }
    }
}

fn redirect_target(response: &Response<Bytes>) -> Option<Address> {
    let location: Uri = response.headers().get(LOCATION)?.as_bytes().try_into().ok()?;
    location.authority()?.as_str().parse().ok()
}
