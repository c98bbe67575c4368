//! The hosts of store clients in a simulation: simulated sockets, and adapters that run as simulated processes.

use crate::clients::adapter::{AdapterPipes, python_path};
use crate::clients::{ByteStream, ClientHosts, LocalBoxFuture};
use crate::spec::AdapterConfig;
use schism_linux::{Command, TEMP_DIR};
use schism_scenario::stores::PYTHON_MODULES;
use schism_service::Program;
use schism_sim::host::{SimStateAccess, current_host};
use schism_sim::net::TcpStream;
use schism_sim::network::ip_address::host_address;
use schism_trace::HostId;
use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The simulated hosts. Each method acts on the host of the calling task.
pub(crate) struct SimulatedHosts {
    /// The directory of the system file, unless that is embedded.
    pub project_dir: Option<PathBuf>,
    /// The path of the data directory, if the system file sets it.
    pub data_dir: Option<String>,
}

impl ClientHosts for SimulatedHosts {
    fn connect(&self, _from: HostId, to: HostId, port: u16) -> LocalBoxFuture<'_, io::Result<Box<dyn ByteStream>>> {
        Box::pin(async move {
            let stream = TcpStream::connect(SocketAddr::from((host_address(to), port))).await?;
            stream.set_nodelay(true)?;
            Ok(Box::new(stream) as _)
        })
    }

    fn spawn(&self, task: LocalBoxFuture<'static, ()>) {
        current_host().spawn(task);
    }

    /// The adapter does not use the data directory, so disk faults do not affect it.
    fn start_adapter(&self, _host: HostId, config: &AdapterConfig) -> io::Result<AdapterPipes> {
        let dir = config.directory.as_deref().unwrap_or(Path::new(TEMP_DIR));
        let mut command = build_command(&config.command, dir)?.current_dir(dir).piped();
        if let Some(project_dir) = &self.project_dir {
            command = command.project_dir(project_dir);
        }
        if let Some(data_dir) = &self.data_dir {
            command = command.data_dir(data_dir);
        }
        for (name, source) in PYTHON_MODULES {
            command = command.file(format!("{TEMP_DIR}/{name}.py"), *source);
        }
        let command = command
            .with_user_home()
            .env("PYTHONPATH", python_path(Path::new(TEMP_DIR)));

        let mut child = command.spawn(&current_host());
        Ok(AdapterPipes {
            input: Box::new(child.stdin.take().expect("stdin is piped")),
            output: Box::new(child.stdout.take().expect("stdout is piped")),
            read_stderr: Box::new(move || child.output()),
        })
    }

    fn run_program<'a>(
        &'a self,
        _node: HostId,
        program: &'a Program,
        timeout: Duration,
    ) -> LocalBoxFuture<'a, Result<(), Box<dyn Error>>> {
        Box::pin(async move { Ok(program.run_once(&current_host(), timeout).await?) })
    }

    fn log(&self, node: HostId, line: &str) {
        current_host().sim_state().record_output(node, None, line.to_owned());
    }
}

/// Returns the command for a program and its arguments. A relative path is relative to `dir`.
fn build_command(words: &[String], dir: &Path) -> io::Result<Command> {
    let name = &words[0];
    let not_found = |_| io::Error::new(io::ErrorKind::NotFound, format!("program `{name}` not found"));
    let program = which::which_in(name, std::env::var_os("PATH"), dir).map_err(not_found)?;
    Ok(Command::new(program).args(&words[1..]))
}
