//! `schism playground`: serves the playground on localhost.

use crate::class::phone_api::CONNECTION_LIMITS;
use crate::class::routes::ClassRoutes;
use crate::class::shared_class::SharedClass;
use crate::class::state::{Ports, Record};
use crate::complete_executable::run_worker;
use crate::engine::Engine;
use crate::http_server::{Backend, RequestQueue, first_class, serve, serve_with_limits};
use axum::http::Uri;
use clap::Args;
use schism_commands::hand_over::{Executable, hand_over};
use schism_commands::help::example;
use schism_commands::{CliError, CommandStatus, JobsArg, Terminal, load_deck};
use schism_report::json_lines;
use schism_report::slides::Deck;
use serde::Serialize;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::time::Duration;
use tokio::net::{TcpListener, TcpSocket, UdpSocket};

const ANY_FREE_PORT: u16 = 0;
/// The number of connections that can wait to be accepted. All phones connect at once when a question appears.
const LISTEN_BACKLOG: u32 = 2048;

/// Serve the interactive playground on localhost.
#[derive(Args)]
#[command(after_help = example("playground --port 7878"))]
pub struct PlaygroundArgs {
    /// Port to listen on at 127.0.0.1, or 0 for any free port.
    #[arg(long, default_value_t = 7878)]
    port: u16,
    /// Host a class, whose students vote on slides and play a game. Phones on the local network connect to PORT + 1.
    #[arg(long)]
    class: bool,
    /// Path to a file of slides [default: the first class, on Raft and dual-primary].
    #[arg(long, value_name = "FILE", requires = "class")]
    slides: Option<String>,
    /// File that stores the students and their votes. An existing file continues its class, and a new one starts a class.
    #[arg(long, value_name = "FILE", requires = "class", default_value = "class.votes")]
    votes: PathBuf,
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
    #[serde(flatten)]
    class: Option<ClassSummary>,
}

#[derive(Serialize)]
struct ClassSummary {
    /// The join URL for phones.
    phones: String,
    /// The path of the file of votes.
    votes: String,
    /// The number of students who joined before this start.
    #[serde(skip)]
    students: usize,
}

impl ClassSummary {
    fn print(&self, address: &str, terminal: &mut Terminal) {
        let ClassSummary {
            phones,
            votes,
            students,
        } = self;
        terminal.line(&format!("class:      {address}/class (project this page)"));
        terminal.line(&format!("game:       {address}/game"));
        terminal.line(&format!("phones:     {phones}"));

        if *students == 0 {
            terminal.line(&format!("votes:      {votes} (a new class)"));
        } else {
            terminal.line(&format!("votes:      {votes} (continues a class of {students})"));
            terminal.line("            For a new class, name another file, as in --votes week-2.votes");
        }
    }
}

impl ServerAddresses {
    fn print(&self, site_url: &str, terminal: &mut Terminal) {
        if terminal.json {
            terminal.line(&json_lines::to_json_line("playground", self));
            return;
        }

        let address = &self.address;
        terminal.line(&format!("playground: {address} (press Ctrl-C to stop)"));
        if let Some(class) = &self.class {
            class.print(address, terminal);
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
    /// Returns an error if an address or a port is unavailable, or if the files of a class are unusable.
    pub fn run(&self, engine: Engine, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        if self.worker {
            run_worker(engine)?;
            return Ok(CommandStatus::Expected);
        }

        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()?;

        let backend = Backend::new(engine, || Executable::Complete.build());
        if !self.class {
            return runtime.block_on(self.serve_playground(backend, terminal));
        }

        let deck = load_deck(self.slides.as_deref())?;
        if deck.system_names().any(|name| engine.lacks_system(name)) {
            hand_over(Executable::Complete);
        }
        #[cfg(unix)]
        raise_open_file_limit()?;
        runtime.block_on(self.serve_class(backend, deck, terminal))
    }

    async fn serve_playground(&self, backend: Backend, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        let listener = bind(Ipv4Addr::LOCALHOST.into(), self.port)?;
        let address = format!("http://{}", listener.local_addr()?);
        let site_url = self.site_url.as_deref().unwrap_or_default();
        ServerAddresses { address, class: None }.print(site_url, terminal);

        let queue = RequestQueue::new(self.jobs.count());
        serve(listener, backend, queue, site_url, first_class::router()).await
    }

    async fn serve_class(
        &self,
        backend: Backend,
        deck: Deck,
        terminal: &mut Terminal,
    ) -> Result<CommandStatus, CliError> {
        let host = self.phone_host().await?;
        let votes = std::path::absolute(&self.votes)?.display().to_string();
        let shared = SharedClass::open(&self.votes, &deck, Duration::from_secs(self.sale))
            .map_err(|error| CliError::input(format!("cannot use {votes}: {error}")))?;

        let (teacher_listener, phone_listener) = self.bind_class(host, shared.with(|class| class.ports))?;
        let teacher_address = teacher_listener.local_addr()?;
        let phone_address = phone_listener.local_addr()?;
        let ports = Ports {
            teacher: teacher_address.port(),
            phones: phone_address.port(),
        };
        shared
            .commit(Record::Listen(ports))
            .await
            .map_err(|error| CliError::Harness(error.to_string()))?;

        let routes = ClassRoutes::new(&shared, deck, backend.clone(), phone_address, self.site_url.as_deref());
        let addresses = ServerAddresses {
            address: format!("http://{teacher_address}"),
            class: Some(ClassSummary {
                phones: routes.join_url,
                votes,
                students: shared.with(|class| class.roster.count()),
            }),
        };
        addresses.print(&routes.site_url, terminal);

        let queue = RequestQueue::new(self.jobs.count());
        tokio::select! {
            never = serve(teacher_listener, backend, queue, &routes.site_url, routes.teacher) => never,
            never = serve_with_limits(phone_listener, routes.phones, &CONNECTION_LIMITS) => never,
        }
    }

    /// Listens for the teacher, and for phones at `host`. If any port will do, prefers the `previous` ones, to which
    /// open pages reconnect.
    fn bind_class(&self, host: IpAddr, previous: Ports) -> Result<(TcpListener, TcpListener), CliError> {
        let localhost = Ipv4Addr::LOCALHOST.into();
        if self.port == ANY_FREE_PORT {
            let prefer = |address, port| bind(address, port).or_else(|_| bind(address, ANY_FREE_PORT));
            return Ok((prefer(localhost, previous.teacher)?, prefer(host, previous.phones)?));
        }

        let phone_port = self.port.checked_add(1).unwrap_or(ANY_FREE_PORT);
        Ok((bind(localhost, self.port)?, bind(host, phone_port)?))
    }

    /// Returns the address in the join URL, which is the only one on which the server listens for phones.
    async fn phone_host(&self) -> Result<IpAddr, CliError> {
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
        Ok(host)
    }
}

/// Allows a socket for every connection of a class. The default limit can be as low as 256 files.
#[cfg(unix)]
fn raise_open_file_limit() -> io::Result<()> {
    use rustix::process::{Resource, getrlimit, setrlimit};

    let mut limit = getrlimit(Resource::Nofile);
    let wanted = 2 * CONNECTION_LIMITS.max_total as u64;
    let allowed = wanted.min(limit.maximum.unwrap_or(u64::MAX));
    limit.current = limit.current.map(|current| current.max(allowed));
    Ok(setrlimit(Resource::Nofile, limit)?)
}

#[derive(Debug, thiserror::Error)]
#[error("expected an http or https URL without `#`, such as https://example.edu/schism/")]
struct InvalidSiteUrl;

/// Returns the URL of the playground's page in the static site at `text`.
fn parse_site_url(text: &str) -> Result<String, InvalidSiteUrl> {
    let is_absolute = |uri: Uri| matches!(uri.scheme_str(), Some("http" | "https")) && uri.host() != Some("");
    if text.contains('#') || !text.parse().is_ok_and(is_absolute) {
        return Err(InvalidSiteUrl);
    }

    let directory = text.trim_end_matches("/index.html").trim_end_matches('/');
    Ok(format!("{directory}/playground/index.html"))
}

fn listen(address: IpAddr, port: u16) -> io::Result<TcpListener> {
    let socket = match address {
        IpAddr::V4(_) => TcpSocket::new_v4()?,
        IpAddr::V6(_) => TcpSocket::new_v6()?,
    };
    // A restart must not wait for old connections to expire. On Windows, this option would share the port instead.
    socket.set_reuseaddr(cfg!(unix))?;
    socket.bind((address, port).into())?;
    socket.listen(LISTEN_BACKLOG)
}

fn bind(address: IpAddr, port: u16) -> Result<TcpListener, CliError> {
    listen(address, port).map_err(|error| match error.kind() {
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
