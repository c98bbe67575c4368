//! A replicated key-value store: `quorum-kv LISTEN_ADDRESS DATA_DIR REPLICA_URL,... [--no-sync]`.
//!
//! Clients send `GET`, `PUT` and `DELETE` requests for `/keys/KEY` to any node. Each key is a linearizable register
//! (Attiya, Bar-Noy and Dolev, "Sharing Memory Robustly in Message-Passing Systems", JACM 1995): an operation reads the
//! newest record from a majority of the replicas, and then stores a record on a majority.
//!
//! `--no-sync` injects a bug: a replica acknowledges a record that it has not synced.

mod replica;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::get;
use axum::{Json, Router};
use replica::{Record, Replica};
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, mpsc};

const REPLICA_TIMEOUT: Duration = Duration::from_millis(300);

struct Node {
    replica: Mutex<Replica>,
    /// The URLs of all replicas, including this one.
    urls: Vec<String>,
    client: reqwest::Client,
}

impl Node {
    /// Offers `record` to all replicas, and returns the records that a majority then holds for `key`.
    async fn exchange(&self, key: &str, record: &Record) -> Option<Vec<Record>> {
        let (sender, mut responses) = mpsc::unbounded_channel();
        for url in &self.urls {
            let (request, sender) = (
                self.client.post(format!("{url}/replica/{key}")).json(record),
                sender.clone(),
            );
            tokio::spawn(async move { sender.send(request.send().await.ok()?.json().await.ok()?).ok() });
        }
        drop(sender);
        let mut records = Vec::new();
        while records.len() <= self.urls.len() / 2 {
            records.push(responses.recv().await?);
        }
        Some(records)
    }

    /// Responds with 503 if the write had no effect, and with 504 if it may have one.
    async fn write(&self, key: &str, value: Option<String>) -> Result<(), StatusCode> {
        let records = self
            .exchange(key, &Record::default())
            .await
            .ok_or(StatusCode::SERVICE_UNAVAILABLE)?;
        let version = records.iter().map(|record| record.version).max().unwrap_or(0) + 1;
        self.exchange(key, &Record { version, value })
            .await
            .map(drop)
            .ok_or(StatusCode::GATEWAY_TIMEOUT)
    }
}

async fn read(State(node): State<Arc<Node>>, Path(key): Path<String>) -> Result<String, StatusCode> {
    let records = node
        .exchange(&key, &Record::default())
        .await
        .ok_or(StatusCode::SERVICE_UNAVAILABLE)?;
    let newest = records.iter().max().expect("a majority is not empty");
    // A later read must not return an older record, so a majority must hold this one first.
    if records.iter().any(|record| record != newest) {
        node.exchange(&key, newest)
            .await
            .ok_or(StatusCode::SERVICE_UNAVAILABLE)?;
    }
    newest.value.clone().ok_or(StatusCode::NOT_FOUND)
}

async fn put(State(node): State<Arc<Node>>, Path(key): Path<String>, value: String) -> Result<(), StatusCode> {
    node.write(&key, Some(value)).await
}

async fn delete(State(node): State<Arc<Node>>, Path(key): Path<String>) -> Result<(), StatusCode> {
    node.write(&key, None).await
}

async fn merge(State(node): State<Arc<Node>>, Path(key): Path<String>, Json(record): Json<Record>) -> Json<Record> {
    Json(
        node.replica
            .lock()
            .await
            .merge(key, record)
            .await
            .unwrap_or_else(|error| {
                // After a failed write or sync, the contents of the log are unknown.
                eprintln!("cannot write the log: {error}");
                std::process::exit(1)
            }),
    )
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [address, data_dir, urls, flags @ ..] = &args[..] else {
        return Err("usage: quorum-kv LISTEN_ADDRESS DATA_DIR REPLICA_URL,... [--no-sync]".into());
    };
    let node = Node {
        replica: Mutex::new(Replica::open(data_dir.as_ref(), flags != ["--no-sync"]).await?),
        urls: urls.split(',').map(str::to_owned).collect(),
        client: reqwest::Client::builder().timeout(REPLICA_TIMEOUT).build()?,
    };
    let app = Router::new()
        .route("/keys/{key}", get(read).put(put).delete(delete))
        .route("/replica/{key}", axum::routing::post(merge))
        .with_state(Arc::new(node));
    let listener = tokio::net::TcpListener::bind(address).await?;
    println!("listening on {address}");
    Ok(axum::serve(listener, app).await?)
}
