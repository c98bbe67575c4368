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
            let request = self.client.post(format!("{url}/replica/{key}")).json(record);
            let sender = sender.clone();
            tokio::spawn(async move {
                if let Ok(record) = fetch_record(request).await {
                    // The receiver is gone once a majority has responded.
                    let _ = sender.send(record);
                }
            });
        }
        // Close the channel when the last request ends.
        drop(sender);

        let majority = self.urls.len() / 2 + 1;
        let mut records = Vec::new();
        while records.len() < majority {
            let record = responses.recv().await?;
            records.push(record);
        }
        Some(records)
    }

    /// Returns the records that a majority holds for `key`.
    async fn read_majority(&self, key: &str) -> Result<Vec<Record>, StatusCode> {
        // No record is older than the default, so offering it changes nothing.
        let records = self.exchange(key, &Record::default()).await;
        records.ok_or(StatusCode::SERVICE_UNAVAILABLE)
    }

    /// Responds with 503 if the write had no effect, and with 504 if it may have one.
    async fn write(&self, key: &str, value: Option<String>) -> Result<(), StatusCode> {
        let records = self.read_majority(key).await?;
        let version = records.iter().map(|record| record.version).max().unwrap_or(0) + 1;

        match self.exchange(key, &Record { version, value }).await {
            Some(_) => Ok(()),
            None => Err(StatusCode::GATEWAY_TIMEOUT),
        }
    }
}

async fn fetch_record(request: reqwest::RequestBuilder) -> reqwest::Result<Record> {
    let response = request.send().await?;
    response.json().await
}

async fn read(State(node): State<Arc<Node>>, Path(key): Path<String>) -> Result<String, StatusCode> {
    let records = node.read_majority(&key).await?;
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
    let mut replica = node.replica.lock().await;
    match replica.merge(key, record).await {
        Ok(newest) => Json(newest),
        Err(error) => {
            // After a failed write or sync, the contents of the log are unknown.
            eprintln!("cannot write the log: {error}");
            std::process::exit(1)
        }
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [address, data_dir, urls, flags @ ..] = &args[..] else {
        return Err("usage: quorum-kv LISTEN_ADDRESS DATA_DIR REPLICA_URL,... [--no-sync]".into());
    };
    let syncs = flags != ["--no-sync"];

    let replica = Replica::open(data_dir.as_ref(), syncs).await?;
    let node = Node {
        replica: Mutex::new(replica),
        urls: urls.split(',').map(str::to_owned).collect(),
        client: reqwest::Client::builder().timeout(REPLICA_TIMEOUT).build()?,
    };
    let app = Router::new()
        .route("/keys/{key}", get(read).put(put).delete(delete))
        .route("/replica/{key}", axum::routing::post(merge))
        .with_state(Arc::new(node));

    let listener = tokio::net::TcpListener::bind(address).await?;
    println!("listening on {address}");
    axum::serve(listener, app).await?;
    Ok(())
}
