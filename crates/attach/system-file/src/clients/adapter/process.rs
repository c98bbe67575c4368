//! An adapter process. It exchanges JSON lines on standard input and output, and responses are matched to requests by
//! ID.

use crate::clients::LocalBoxFuture;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::sync::{mpsc, oneshot};

/// The maximum length of a response line, in bytes.
const MAX_LINE_BYTES: u64 = 64 << 10;

/// The outcome of a request, in Jepsen's terms.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum CompletionStatus {
    /// The request took effect.
    Ok,
    /// The request did not and will not take effect.
    Fail,
    /// The request may have taken effect, or may do so later.
    Info,
}

/// A response: one line of an adapter's output.
#[derive(Debug, Deserialize)]
pub(crate) struct AdapterResponse {
    id: u64,
    #[serde(rename = "type")]
    pub status: CompletionStatus,
    /// The remaining fields, which depend on the request.
    #[serde(flatten)]
    pub fields: Map<String, Json>,
}

/// The standard streams of an adapter.
pub struct AdapterPipes {
    /// Its standard input.
    pub input: Box<dyn AsyncWrite + Unpin>,
    /// Its standard output.
    pub output: Box<dyn AsyncRead + Unpin>,
    /// Returns what it has written to standard error so far.
    pub read_stderr: Box<dyn Fn() -> String>,
}

/// A running adapter process.
pub(crate) struct AdapterProcess {
    /// See [`AdapterPipes::read_stderr`].
    pub read_stderr: Box<dyn Fn() -> String>,
    /// The queue of the writer task. Writing from a separate task ensures that a cancelled request never leaves a
    /// partial line in the pipe.
    requests: mpsc::UnboundedSender<String>,
    next_id: Cell<u64>,
    dispatcher: Rc<ResponseDispatcher>,
}

#[derive(Default)]
struct ResponseDispatcher {
    /// The requests that have not received a response. Requests stay here after they time out, so that a late response
    /// can be distinguished from an unsolicited one.
    pending: RefCell<BTreeMap<u64, oneshot::Sender<AdapterResponse>>>,
    failure: OnceCell<String>,
}

async fn write_requests(mut queue: mpsc::UnboundedReceiver<String>, mut input: impl AsyncWrite + Unpin) {
    while let Some(line) = queue.recv().await {
        let written = input.write_all(line.as_bytes()).await;
        // A broken pipe means that the adapter has exited, which the reader reports.
        if written.is_err() {
            return;
        }
    }
}

impl AdapterProcess {
    /// Connects to an adapter. `spawn` runs the tasks that write and read its pipes.
    pub(crate) fn new(pipes: AdapterPipes, spawn: impl Fn(LocalBoxFuture<'static, ()>)) -> AdapterProcess {
        let (requests, queue) = mpsc::unbounded_channel();
        spawn(Box::pin(write_requests(queue, pipes.input)));

        let dispatcher = Rc::new(ResponseDispatcher::default());
        spawn(Box::pin(dispatcher.clone().read(pipes.output)));

        AdapterProcess {
            read_stderr: pipes.read_stderr,
            requests,
            next_id: Cell::new(0),
            dispatcher,
        }
    }

    /// Sends a request, which must be a JSON object, and waits for its response. Returns `None` if the adapter has failed.
    pub(crate) async fn call(&self, request: Json) -> Option<AdapterResponse> {
        self.send(request).await.ok()
    }

    /// Sends a request without waiting for its response.
    pub(crate) fn send(&self, mut request: Json) -> oneshot::Receiver<AdapterResponse> {
        let (sender, response) = oneshot::channel();
        if self.failure().is_none() {
            let id = self.next_id.get();
            self.next_id.set(id + 1);

            request["id"] = id.into();
            self.dispatcher.pending.borrow_mut().insert(id, sender);
            let _ = self.requests.send(format!("{request}\n"));
        }
        response
    }

    /// Marks the adapter as failed: no pending or later request gets a response.
    pub(crate) fn fail(&self, problem: String) {
        self.dispatcher.fail(problem);
    }

    /// Returns the first reason why the adapter failed, as a verb phrase such as "exited".
    pub(crate) fn failure(&self) -> Option<&str> {
        self.dispatcher.failure.get().map(String::as_str)
    }
}

impl ResponseDispatcher {
    fn fail(&self, problem: String) {
        let _ = self.failure.set(problem);
        self.pending.borrow_mut().clear();
    }

    /// Delivers responses until the output ends or breaks the protocol.
    async fn read(self: Rc<Self>, output: impl AsyncRead + Unpin) {
        let mut output = BufReader::new(output);
        let problem = loop {
            let mut line = Vec::new();
            let read = (&mut output).take(MAX_LINE_BYTES).read_until(b'\n', &mut line).await;
            if matches!(read, Ok(0) | Err(_)) {
                break "exited".to_owned();
            }

            let text = String::from_utf8_lossy(&line);
            let completion: AdapterResponse = match serde_json::from_slice(&line) {
                Ok(completion) => completion,
                Err(error) => break format!("printed `{:.200}`, which is not a response ({error})", text.trim_end()),
            };

            let Some(caller) = self.pending.borrow_mut().remove(&completion.id) else {
                break format!(
                    "responded to request {}, which either was never sent or had already received a response",
                    completion.id
                );
            };
            // Ignore a send error, which means that the caller has timed out.
            let _ = caller.send(completion);
        };
        self.fail(problem);
    }
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;
    use serde_json::json;
    use std::process::{Command, Stdio};
    use std::time::Duration;
    use tokio::net::unix::pipe;
    use tokio::task::LocalSet;
    use tokio::time::timeout;

    fn shell(script: &str) -> AdapterProcess {
        let child = Command::new("sh")
            .args(["-c", script])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn();
        let pipes = child.map(|child| AdapterPipes {
            input: Box::new(pipe::Sender::from_owned_fd(child.stdin.unwrap().into()).unwrap()),
            output: Box::new(pipe::Receiver::from_owned_fd(child.stdout.unwrap().into()).unwrap()),
            read_stderr: Box::new(String::new),
        });
        AdapterProcess::new(pipes.unwrap(), |task| drop(tokio::task::spawn_local(task)))
    }

    #[tokio::test]
    async fn late_response_is_not_matched_to_the_next_request() {
        let script = r#"read a; read b; echo '{"id":0,"type":"ok"}'; echo '{"id":1,"type":"fail"}'; read c"#;
        let test = async {
            let adapter = shell(script);
            let first = timeout(Duration::from_millis(20), adapter.call(json!({}))).await;
            assert!(first.is_err());

            assert_eq!(adapter.call(json!({})).await.unwrap().status, CompletionStatus::Fail);
            assert_eq!(adapter.failure(), None);
        };
        LocalSet::new().run_until(test).await;
    }

    #[tokio::test]
    async fn failed_adapter_completes_no_requests() {
        let cases = [
            ("exit", "exited"),
            ("echo hello", "printed `hello`"),
            (r#"echo '{"id":0,"type":"maybe"}'"#, "is not a response"),
            (r#"echo '{"id":7,"type":"ok"}'"#, "responded to request 7"),
            ("head -c 70000 /dev/zero", "is not a response"),
        ];

        for (fault, problem) in cases {
            let test = async {
                let adapter = shell(&format!(r#"read a; {fault}; echo '{{"id":0,"type":"ok"}}'; read b"#));
                assert!(adapter.call(json!({})).await.is_none(), "the pending request");
                assert!(adapter.call(json!({})).await.is_none(), "a later request");
                assert!(adapter.failure().unwrap().contains(problem), "{:?}", adapter.failure());
            };
            LocalSet::new().run_until(test).await;
        }
    }
}
