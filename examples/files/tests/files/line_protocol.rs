//! The protocol of these examples: each request and each response is one line of JSON.

use schism::net::{TcpListener, TcpStream};
use schism::prelude::CallResult;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::error::Error;
use std::sync::{Arc, Mutex};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

/// Serves requests until the process ends. An error closes the connection, leaving the outcome unknown to the client.
pub async fn serve<Op, Ret>(handler: impl FnMut(Op) -> Result<Ret, Box<dyn Error>> + Send + 'static)
where
    Op: DeserializeOwned,
    Ret: Serialize,
{
    let listener = TcpListener::bind("0.0.0.0:80").await.unwrap();
    let handler = Arc::new(Mutex::new(handler));

    while let Ok((stream, _)) = listener.accept().await {
        let handler = handler.clone();
        tokio::spawn(async move {
            let (requests, mut responses) = stream.into_split();
            let mut requests = BufReader::new(requests).lines();

            while let Ok(Some(line)) = requests.next_line().await {
                let op = serde_json::from_str(&line).unwrap();
                let response = match handler.lock().unwrap()(op) {
                    Ok(ret) => serde_json::to_string(&ret).unwrap() + "\n",
                    Err(_) => return,
                };
                if responses.write_all(response.as_bytes()).await.is_err() {
                    return;
                }
            }
        });
    }
}

/// Sends a request to a node and returns its result.
pub async fn send_request<Ret: DeserializeOwned>(node: &str, op: &impl Serialize) -> CallResult<Ret> {
    let mut stream = match TcpStream::connect(format!("{node}:80")).await {
        Ok(stream) => BufReader::new(stream),
        Err(error) => return error.into(),
    };

    let request = serde_json::to_string(op).unwrap() + "\n";
    if stream.write_all(request.as_bytes()).await.is_err() {
        return CallResult::Unknown;
    }

    let mut response = String::new();
    match stream.read_line(&mut response).await {
        Ok(0) | Err(_) => CallResult::Unknown,
        Ok(_) => CallResult::Ok(serde_json::from_str(&response).unwrap()),
    }
}
