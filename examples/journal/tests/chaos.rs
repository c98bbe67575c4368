//! A single-node log, and a test that it never loses a record.

use schism::net::{TcpListener, TcpStream};
use schism::prelude::*;
use std::io;
use std::sync::{Arc, Mutex};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

/// The log service. Its fields survive process restarts, like a disk.
#[derive(Default)]
struct Journal {
    disk: Arc<Mutex<Vec<u64>>>,
    is_volatile: bool,
}

fn apply(log: &mut Vec<u64>, op: LogOp) -> LogResponse {
    match op {
        LogOp::Append(record) => {
            let index = log.len() as u64;
            log.push(record);
            LogResponse::Appended(Some(index))
        }
        LogOp::Read { from } => LogResponse::Records(log.iter().copied().skip(from as usize).collect()),
    }
}

/// Serves one connection. Each request and each response is one line.
async fn serve(stream: TcpStream, log: Arc<Mutex<Vec<u64>>>) -> io::Result<()> {
    let (requests, mut responses) = stream.into_split();
    let mut requests = BufReader::new(requests).lines();

    while let Some(line) = requests.next_line().await? {
        let op = serde_json::from_str(&line)?;
        let response = apply(&mut log.lock().unwrap(), op);
        let response_line = serde_json::to_string(&response)? + "\n";
        responses.write_all(response_line.as_bytes()).await?;
    }
    Ok(())
}

impl Service for Journal {
    type Model = Log;

    fn model(&self) -> Log {
        Log
    }

    async fn run_node(self: Arc<Self>, _: Host) {
        let log = if self.is_volatile {
            Arc::default()
        } else {
            self.disk.clone()
        };

        let listener = TcpListener::bind("0.0.0.0:80").await.unwrap();
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve(stream, log.clone()));
        }
    }

    async fn call(&self, _: &Host, call: CallRequest<'_, LogOp>) -> CallResult<LogResponse> {
        if call.node != "n1" {
            return CallResult::Refused {
                leader_hint: Some("n1".into()),
            };
        }

        let mut stream = match TcpStream::connect("n1:80").await {
            Ok(stream) => BufReader::new(stream),
            Err(error) => return error.into(),
        };

        let request = serde_json::to_string(call.op).unwrap() + "\n";
        if stream.write_all(request.as_bytes()).await.is_err() {
            return CallResult::Unknown;
        }

        let mut response = String::new();
        match stream.read_line(&mut response).await {
            Ok(0) | Err(_) => CallResult::Unknown,
            Ok(_) => CallResult::Ok(serde_json::from_str(&response).unwrap()),
        }
    }
}

impl SystemUnderTest for Journal {}

#[schism::test]
fn every_record_is_kept() -> Journal {
    Journal::default()
}

#[schism::test]
#[ignore = "expected to fail"]
fn kept_in_memory() -> Journal {
    Journal {
        is_volatile: true,
        ..Journal::default()
    }
}

#[schism::test(nodes = 3)]
async fn crash_loses_no_record(cluster: Cluster<Journal>) -> Result<(), ClientError> {
    cluster.call("n1", LogOp::Append(7)).await?;

    cluster.crash("n1");
    assert!(cluster.call("n1", LogOp::Append(8)).await.is_err());

    cluster.restart("n1");
    let response = cluster.call_any(LogOp::Read { from: 0 }).await?;
    assert_eq!(response, LogResponse::Records(vec![7]));
    Ok(())
}
