//! Usage: `meter serve ADDRESS` or `meter gateway ADDRESS METER_ADDRESS`.

use meter::gateway::{RetryPolicy, forward};
use meter::serve;
use meter::usage_accounts::UsageAccounts;
use std::sync::Arc;
use tokio::net::{TcpListener, TcpStream};

#[tokio::main(flavor = "current_thread")]
async fn main() -> std::io::Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match args[..] {
        ["serve", address] => {
            let (listener, accounts) = (TcpListener::bind(address).await?, Arc::new(UsageAccounts::default()));
            loop {
                let (connection, accounts) = (listener.accept().await?.0, accounts.clone());
                tokio::spawn(async move { serve(connection, async |request| accounts.handle(&request)).await });
            }
        }
        ["gateway", address, meter] => {
            let (listener, meter) = (TcpListener::bind(address).await?, meter.to_owned());
            loop {
                let (connection, meter) = (listener.accept().await?.0, meter.clone());
                tokio::spawn(async move {
                    let dial = || TcpStream::connect(meter.clone());
                    serve(connection, async |request| forward(&request, RetryPolicy::IfIdempotent, dial).await).await
                });
            }
        }
        _ => Err(std::io::Error::other("usage: meter serve ADDRESS | meter gateway ADDRESS METER_ADDRESS")),
    }
}
