//! `schism playground`: serves the playground on localhost.

use crate::complete_executable::run_worker;
use crate::engine::Engine;
use crate::game;
use crate::http_server::{Backend, serve, serve_with_limits};
use axum::Router;
use axum::http::Uri;
use clap::Args;
use schism_commands::hand_over::Executable;
use schism_commands::help::example;
use schism_commands::{CliError, CommandStatus, JobsArg, Terminal};
use schism_core::report::json_lines;
use serde::Serialize;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;
use tokio::net::{TcpListener, UdpSocket};

/// Serve the interactive playground on localhost.
#[derive(Args)]
#[command(after_help = example("playground --port 7878"))]
pub struct PlaygroundArgs {
    /// Port to listen on at 127.0.0.1, or 0 for any free port.
    #[arg(long, default_value_t = 7878)]
    port: u16,
    /// Host a game in which students buy seats from a simulated store. Phones on the local network connect to PORT + 1.
    #[arg(long)]
    class: bool,
    /// Duration of a sale, in seconds.
    #[arg(long, value_name = "SECONDS", requires = "class", default_value_t = 60,
        value_parser = clap::value_parser!(u64).range(5..=120))]
    sale: u64,
    /// IP address to listen on for phones [default: this machine's address on its default route].
    #[arg(long, value_name = "ADDRESS", requires = "class")]
    address: Option<IpAddr>,
    /// URL at which you host the static site. Copied links point there [default: with --class, the phones' address].
    #[arg(long, value_name = "URL", value_parser = parse_site_url)]
    site_url: Option<String>,
    #[command(flatten)]
    jobs: JobsArg,
    /// Answer one request on standard input (used internally by the server).
    #[arg(long, hide = true)]
    worker: bool,
}

#[derive(Serialize)]
struct ServerAddresses {
    address: String,
    /// The join URL for phones.
    #[serde(skip_serializing_if = "Option::is_none")]
    phones: Option<String>,
}

impl ServerAddresses {
    fn print(&self, site_url: &str, terminal: &mut Terminal) {
        if terminal.json {
            terminal.line(&json_lines::to_json_line("playground", self));
            return;
        }

        let address = &self.address;
        terminal.line(&format!("playground: {address} (press Ctrl-C to stop)"));
        if let Some(phones) = &self.phones {
            terminal.line(&format!(
                "class:      {address}/class (project this page); phones: {phones}"
            ));
        }
        if !site_url.is_empty() {
            terminal.line(&format!("links:      {site_url}"));
        }
    }
}

impl PlaygroundArgs {
    /// Serves `engine` until the process is terminated.
    ///
    /// # Errors
    /// Returns an error if an address or a port is unavailable.
    pub fn run(&self, engine: Engine, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        if self.worker {
            run_worker(engine)?;
            return Ok(CommandStatus::Expected);
        }

        let backend = Backend::new(engine, || Executable::Complete.build());
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()?;
        runtime.block_on(self.listen_and_serve(backend, terminal))
    }

    async fn listen_and_serve(&self, backend: Backend, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        let jobs = self.jobs.count();
        let listener = bind(Ipv4Addr::LOCALHOST.into(), self.port).await?;
        let port = listener.local_addr()?.port();
        let address = format!("http://{}", listener.local_addr()?);

        if !self.class {
            let site_url = self.site_url.as_deref().unwrap_or_default();
            ServerAddresses { address, phones: None }.print(site_url, terminal);

            let never = serve(listener, backend, jobs, site_url, Router::new()).await;
            match never {}
        }

        let (phone_listener, game) = self.open_game(backend.clone(), port).await?;
        let phones = Some(game.join_url);
        ServerAddresses { address, phones }.print(&game.site_url, terminal);

        tokio::select! {
            never = serve(listener, backend, jobs, &game.site_url, game.teacher) => match never {},
            never = serve_with_limits(phone_listener, game.phones, &game::CONNECTION_LIMITS) => match never {},
        }
    }

    /// Listens for phones, only on the address in the join URL. The port is the playground's plus one, or any free port
    /// if `--port` is 0.
    async fn open_game(
        &self,
        backend: Backend,
        playground_port: u16,
    ) -> Result<(TcpListener, game::GameSession), CliError> {
        const ANY_FREE_PORT: u16 = 0;
        let phone_port = if self.port == ANY_FREE_PORT {
            ANY_FREE_PORT
        } else {
            playground_port.checked_add(1).unwrap_or(ANY_FREE_PORT)
        };

        let host = match self.address {
            Some(address) => address.to_canonical(),
            None => local_address().await.ok_or_else(|| {
                CliError::Usage(
                    "cannot determine this machine's network address; connect to a network or pass --address".into(),
                )
            })?,
        };
        // The operating system accepts these addresses, but a join URL cannot contain them.
        if host.is_unspecified() || host.is_multicast() || host == Ipv4Addr::BROADCAST {
            return Err(not_a_local_address(host));
        }

        let phone_listener = bind(host, phone_port).await?;
        let address = phone_listener.local_addr()?;
        let session = game::create_session(
            backend,
            address,
            Duration::from_secs(self.sale),
            self.site_url.as_deref(),
        );
        Ok((phone_listener, session))
    }
}

#[derive(Debug, thiserror::Error)]
#[error("expected an http or https URL without `#`, such as https://example.edu/schism/")]
struct InvalidSiteUrl;

fn parse_site_url(text: &str) -> Result<String, InvalidSiteUrl> {
    let is_absolute = |uri: Uri| matches!(uri.scheme_str(), Some("http" | "https")) && uri.host() != Some("");
    if text.contains('#') || !text.parse().is_ok_and(is_absolute) {
        return Err(InvalidSiteUrl);
    }
    Ok(text.to_owned())
}

async fn bind(address: IpAddr, port: u16) -> Result<TcpListener, CliError> {
    TcpListener::bind((address, port))
        .await
        .map_err(|error| match error.kind() {
            ErrorKind::AddrInUse | ErrorKind::PermissionDenied => CliError::Usage(format!(
                "cannot listen on port {port}: {error}; choose another with --port"
            )),
            ErrorKind::AddrNotAvailable => not_a_local_address(address),
            _ => CliError::Usage(format!("cannot listen on {address}: {error}")),
        })
}

fn not_a_local_address(address: IpAddr) -> CliError {
    CliError::Usage(format!(
        "{address} is not an address of this machine; pass its address on the phones' network, or omit --address"
    ))
}

/// Returns the source address of this machine's default route. Sends no packets.
async fn local_address() -> Option<IpAddr> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).await.ok()?;
    // This address is reserved for documentation (RFC 5737).
    socket.connect((Ipv4Addr::new(192, 0, 2, 1), 9)).await.ok()?;
    socket.local_addr().ok().map(|address| address.ip())
}
