//! The storage's end of the pipe that carries its events to the simulator.

use super::protocol::{self, Event, GREETING, Id};
use schism_sim::host::lock;
use serde::Serialize;
use serde_bytes::ByteBuf;
use std::fmt::Display;
use std::fs::File;
use std::io::{self, Write};
use std::panic::PanicHookInfo;
use std::sync::{Mutex, OnceLock};

static PIPE: OnceLock<Mutex<File>> = OnceLock::new();

/// Takes over the standard output, and reports panics from now on. What the storage prints goes to the standard error.
pub(super) fn connect() -> io::Result<()> {
    io::stdout().flush()?;
    let mut pipe = redirect_stdout()?;
    pipe.write_all(GREETING.as_bytes())?;

    PIPE.set(Mutex::new(pipe)).expect("a process has one storage");
    std::panic::set_hook(Box::new(|panic| end_with(&Event::Panicked(describe_panic(panic)))));
    Ok(())
}

#[cfg(unix)]
fn redirect_stdout() -> io::Result<File> {
    use std::os::fd::AsFd;

    let pipe = io::stdout().as_fd().try_clone_to_owned()?;
    rustix::stdio::dup2_stdout(io::stderr())?;
    Ok(pipe.into())
}

#[cfg(not(unix))]
fn redirect_stdout() -> io::Result<File> {
    Err(io::ErrorKind::Unsupported.into())
}

fn describe_panic(panic: &PanicHookInfo<'_>) -> String {
    let message = panic.payload_as_str().unwrap_or("a value that is not a string");
    match panic.location() {
        Some(location) => format!("{}:{}: {message}", location.file(), location.line()),
        None => message.to_owned(),
    }
}

/// Sends the result of the call, the flush callback or the responder with this `id`.
pub(super) fn complete(id: Id, result: io::Result<ByteBuf>) {
    send(&Event::Completed(id, result.map_err(|error| error.to_string())));
}

/// Encodes a value for [`complete`].
pub(super) fn encode(value: &impl Serialize) -> ByteBuf {
    protocol::encode(value).unwrap_or_else(|error| reject(error))
}

/// Ends the run without a verdict.
pub(crate) fn reject(reason: impl Display) -> ! {
    end_with(&Event::Rejected(reason.to_string()))
}

pub(super) fn send(event: &Event) {
    let message = protocol::encode(event).expect("an event has only strings and bytes");
    let pipe = PIPE.get().expect("the process should be connected");

    // Nobody is left to tell. A panic would come back here.
    if lock(pipe).write_all(&protocol::frame(&message)).is_err() {
        std::process::abort();
    }
}

fn end_with(event: &Event) -> ! {
    send(event);
    // `exit` would run the destructors of C++ libraries while their threads are still running.
    std::process::abort()
}
