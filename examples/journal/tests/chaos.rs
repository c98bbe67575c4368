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

/// Serves one connection. Each request and each response is one line.
async fn serve(stream: TcpStream, log: Arc<Mutex<Vec<u64>>>) -> io::Result<()> {
    let (requests, mut responses) = stream.into_split();
    let mut requests = BufReader::new(requests).lines();
    while let Some(line) = requests.next_line().await? {
        let response = {
            let mut log = log.lock().unwrap();
            match serde_json::from_str(&line)? {
                LogOp::Append(record) => {
                    log.push(record);
                    LogResponse::Appended(Some(log.len() as u64 - 1))
                }
                LogOp::Read { from } => LogResponse::Records(log.iter().copied().skip(from as usize).collect()),
            }
        };
        responses
            .write_all(format!("{}\n", serde_json::to_string(&response)?).as_bytes())
            .await?;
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
        let (request, mut response) = (serde_json::to_string(call.op).unwrap() + "\n", String::new());
        match stream.write_all(request.as_bytes()).await {
            Ok(()) if stream.read_line(&mut response).await.is_ok_and(|length| length > 0) => {
                CallResult::Ok(serde_json::from_str(&response).unwrap())
            }
            _ => CallResult::Unknown,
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
    assert_eq!(
        cluster.call_any(LogOp::Read { from: 0 }).await?,
        LogResponse::Records(vec![7])
    );
    Ok(())
}
