//! The executable to which `schism serve` and `schism kv` hand over.

use clap::Parser;
use schism_server::error::{EXIT_FAILURE, EXIT_USAGE, Error};
use schism_server::{kv, serve};
use std::io::{self, IsTerminal};
use std::process::{self, ExitCode};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::prelude::*;

/// Run the Raft store or dual-primary on real machines.
#[derive(Parser)]
#[command(version)]
enum Command {
    /// Run a real cluster of a store on this machine, or one node of a cluster on several.
    Serve(serve::ServeArgs),
    /// Read or write a key of a real cluster, and retry so that a write is applied once.
    Kv(kv::KvArgs),
}

fn main() -> ExitCode {
    let command = match Command::try_parse() {
        Ok(command) => command,
        Err(error) => {
            // Nothing can be done if the terminal is gone.
            let _ = error.print();
            return ExitCode::from(if error.use_stderr() { EXIT_USAGE } else { 0 });
        }
    };

    match run(command) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::from(error.exit_code())
        }
    }
}

fn run(command: Command) -> Result<(), Error> {
    start_logging()?;

    // tokio would only end the task. A node in which an invariant is broken must not go on serving.
    let print_panic = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        print_panic(panic);
        process::exit(EXIT_FAILURE.into());
    }));

    let runtime = tokio::runtime::LocalRuntime::new().map_err(|error| Error::failure("cannot start tokio", error))?;
    match command {
        Command::Serve(args) => runtime.block_on(args.run()),
        Command::Kv(args) => runtime.block_on(args.run()),
    }
}

fn start_logging() -> Result<(), Error> {
    let filter = match std::env::var("RUST_LOG") {
        Ok(text) if !text.is_empty() => text
            .parse()
            .map_err(|error| Error::Usage(format!("RUST_LOG is invalid: {error}; try `debug` or `openraft=info`")))?,
        _ => Targets::new().with_target("schism_server", LevelFilter::INFO),
    };

    let output = tracing_subscriber::fmt::layer()
        .with_writer(io::stderr)
        .with_ansi(io::stderr().is_terminal())
        .with_target(false)
        .log_internal_errors(false);
    tracing_subscriber::registry().with(filter).with(output).init();
    Ok(())
}
