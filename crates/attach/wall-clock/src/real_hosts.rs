//! The hosts of store clients in a run on real processes: sockets and adapters in network namespaces.

use crate::network_namespaces::NetworkNamespaces;
use crate::node_mounts::spawn_with_mounts;
use crate::node_processes::{data_dir, read_lossy, spawn};
use schism_linux::TEMP_DIR;
use schism_scenario::stores::PYTHON_MODULES;
use schism_service::{ClusterLayout, Program};
use schism_system_file::clients::adapter::{AdapterPipes, python_path};
use schism_system_file::clients::{ByteStream, ClientHosts, LocalBoxFuture};
use schism_system_file::spec::AdapterConfig;
use schism_trace::HostId;
use std::error::Error;
use std::fs::{self, File};
use std::io;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::net::unix::pipe;

/// The interval at which a step of the set-up is checked for its end.
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The network namespaces in which store clients run.
pub(crate) struct RealHosts {
    /// The namespace of each host.
    pub networks: Arc<NetworkNamespaces>,
    /// The directory for the built-in Python modules and each adapter's standard error. All adapters share its `/tmp`
    /// and `/run`.
    pub adapter_dir: PathBuf,
    /// The nodes of the run.
    pub layout: ClusterLayout,
}

impl ClientHosts for RealHosts {
    fn connect(&self, from: HostId, to: HostId, port: u16) -> LocalBoxFuture<'_, io::Result<Box<dyn ByteStream>>> {
        Box::pin(async move { Ok(Box::new(self.networks.connect(from, to, port).await?) as _) })
    }

    fn spawn(&self, task: LocalBoxFuture<'static, ()>) {
        tokio::task::spawn_local(task);
    }

    /// Starts an adapter in the network namespace of `host`. It is killed with the other processes of the run, when the
    /// supervisor exits.
    fn start_adapter(&self, host: HostId, config: &AdapterConfig) -> io::Result<AdapterPipes> {
        for (name, source) in PYTHON_MODULES {
            let path = self.adapter_dir.join(format!("{name}.py"));
            // Another adapter may be reading it.
            if !path.exists() {
                fs::write(path, source)?;
            }
        }

        let log = self.adapter_dir.join(format!("{}.log", host.0));
        let mut command = Command::new(&config.command[0]);
        command
            .args(&config.command[1..])
            .env("TMPDIR", TEMP_DIR)
            .env("PYTHONPATH", python_path(&self.adapter_dir));
        command.current_dir(config.directory.as_ref().unwrap_or(&self.adapter_dir));
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(File::create(&log)?);
        let start = || spawn_with_mounts(&mut command, &self.adapter_dir, None);
        let child = self.networks.run_in_namespace(host, start)??;

        let stdin = child.stdin.expect("stdin is piped");
        let stdout = child.stdout.expect("stdout is piped");
        Ok(AdapterPipes {
            input: Box::new(pipe::Sender::from_owned_fd(stdin.into())?),
            output: Box::new(pipe::Receiver::from_owned_fd(stdout.into())?),
            read_stderr: Box::new(move || read_lossy(&log)),
        })
    }

    fn run_program<'a>(
        &'a self,
        node: HostId,
        program: &'a Program,
        timeout: Duration,
    ) -> LocalBoxFuture<'a, Result<(), Box<dyn Error>>> {
        Box::pin(async move {
            let program = program
                .expand(node, &self.layout, data_dir)
                .expect("placeholders were validated");
            let dir = PathBuf::from(data_dir(node));
            let deadline = Instant::now() + timeout;
            let log = dir.with_extension("setup.log");

            let start = || {
                self.networks
                    .run_in_namespace(node, || spawn(&program, &dir, File::create(&log)?))?
            };
            let mut child = start().map_err(|error| format!("{error}: {}", program.missing_message))?;
            while matches!(child.try_wait(), Ok(None)) && Instant::now() < deadline {
                tokio::time::sleep(EXIT_POLL_INTERVAL).await;
            }
            // This ends a program that has timed out, and has no effect on one that has exited.
            child.kill()?;

            let status = child.wait()?;
            if !status.success() {
                return Err(schism_linux::describe_exit(&program.command[0], status, &read_lossy(&log)).into());
            }
            Ok(())
        })
    }
}
