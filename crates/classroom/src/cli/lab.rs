//! `cargo classroom lab`: the playground, served to the browsers of this machine.

use crate::class;
use crate::lab::serve::{serve, serve_bounded};
use axum::Router;
use clap::Args;
use schism::report::json;
use schism_cli::{Exit, Failure, Jobs, Terminal};
use serde::Serialize;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use tokio::net::{TcpListener, UdpSocket};

/// Arguments of `lab`.
#[derive(Args)]
pub struct Lab {
    /// The port on 127.0.0.1; 0: any that is free.
    #[arg(long, default_value_t = 7878)]
    port: u16,
    /// Let the phones in the room buy seats from a simulated store: they use the next port, on the room's network.
    #[arg(long)]
    class: bool,
    /// How many seconds a sale takes.
    #[arg(long, value_name = "SECONDS", requires = "class", default_value_t = 60,
        value_parser = clap::value_parser!(u64).range(5..=120))]
    sale: u64,
    /// The address of this machine that phones can reach, if it has several.
    #[arg(long, value_name = "ADDRESS", requires = "class")]
    address: Option<IpAddr>,
    #[command(flatten)]
    jobs: Jobs,
}

#[derive(Serialize)]
struct Address {
    address: String,
    /// Where phones go.
    #[serde(skip_serializing_if = "Option::is_none")]
    phones: Option<String>,
}

impl Lab {
    /// Serves until the process is ended.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<Exit, Failure> {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let jobs = self.jobs.count();
        runtime.block_on(async {
            let listener = bind(Ipv4Addr::LOCALHOST, self.port).await?;
            let port = listener.local_addr()?.port();
            let address = format!("http://{}", listener.local_addr()?);
            let phones = if self.class { Some(self.open(port).await?) } else { None };
            if terminal.json {
                let phones = phones.as_ref().map(|(_, class)| class.address.clone());
                terminal.line(&json::line("lab", Address { address, phones }))?;
            } else {
                terminal.line(&format!("playground: {address} (end with Ctrl-C)"))?;
                if let Some((_, class)) = &phones {
                    terminal
                        .line(&format!("the class:  {address}/class, to be projected; phones: {}", class.address))?;
                }
            }
            let Some((room, class)) = phones else { match serve(listener, jobs, Router::new()).await {} };
            tokio::select! {
                never = serve(listener, jobs, class.teacher) => match never {},
                never = serve_bounded(room, class.phones, &class::CONNECTIONS) => match never {},
            }
        })
    }

    /// Opens the phones' port: the one after the playground's, or any if that was left open.
    async fn open(&self, port: u16) -> Result<(TcpListener, class::Opened), Failure> {
        let next = if self.port == 0 { 0 } else { port.checked_add(1).unwrap_or(0) };
        let room = bind(Ipv4Addr::UNSPECIFIED, next).await?;
        let host = match self.address {
            Some(address) => address,
            None => own_address().await.ok_or_else(|| {
                Failure::Usage("this machine is in no network: join one, or name its address with --address".into())
            })?,
        };
        let address = SocketAddr::new(host, room.local_addr()?.port());
        Ok((room, class::open(address, self.sale * 1000)))
    }
}

async fn bind(address: Ipv4Addr, port: u16) -> Result<TcpListener, Failure> {
    TcpListener::bind((address, port))
        .await
        .map_err(|error| Failure::Usage(format!("port {port} cannot be had: {error}; choose another with --port")))
}

/// The address from which this machine would send to others. Nothing is sent.
async fn own_address() -> Option<IpAddr> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).await.ok()?;
    // An address for documentation (RFC 5737).
    socket.connect((Ipv4Addr::new(192, 0, 2, 1), 9)).await.ok()?;
    socket.local_addr().ok().map(|address| address.ip())
}
