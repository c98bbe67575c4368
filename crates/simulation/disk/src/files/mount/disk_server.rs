//! Serves the disks of a simulation in another process, which is connected through a Unix socket.
//!
//! The server depends on that process for nothing, so it replies to the kernel's requests while the process dies. If the
//! server dies instead, its FUSE devices close, and the kernel fails all requests.

#![allow(clippy::disallowed_methods, reason = "the server is not part of a simulation")]

use super::commands::Command;
use super::lock;
use super::served_disk::{self, ServedDisk};
use super::shared_state::SharedState;
use crate::crash_model::CrashModel;
use crate::files::file_system::SimFileSystem;
use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, recvmsg};
use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, sendmsg};
use rustix::process::{Resource, getrlimit, setrlimit};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io::{self, IoSlice, IoSliceMut, Read, Write};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;

/// The position of a disk among those of its connection.
pub(super) type DiskIndex = usize;

/// A request to the server. Each has one reply.
#[derive(Serialize, Deserialize)]
pub(super) enum Request {
    /// Creates a disk, and returns its index. The file of its [`SharedState`] follows.
    Create {
        crash_model: CrashModel,
        bytes: u64,
    },
    /// Serves a mount, as [`served_disk::serve`] does. Its FUSE device follows.
    Serve {
        disk: DiskIndex,
        simulation_thread: Option<u32>,
    },
    /// Waits until the last request of the simulation's own mount has been handled, after it was unmounted.
    AwaitUnmount {
        disk: DiskIndex,
    },
    Execute {
        disk: DiskIndex,
        command: Command,
    },
}

/// Starts a thread that serves disks, and returns the socket for a [`DiskConnection`] to it. The thread ends when that
/// socket is closed.
///
/// # Errors
/// Returns an error if the socket or the thread cannot be created.
pub fn start_disk_server() -> io::Result<OwnedFd> {
    // Each disk of each parallel run needs two descriptors, so the usual soft limit of 1024 is too low for a large machine.
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    let _ = setrlimit(Resource::Nofile, limit);

    let (server, client) = UnixStream::pair()?;
    std::thread::Builder::new()
        .name("schism disks".into())
        .spawn(move || serve_connection(&server))?;
    Ok(client.into())
}

/// A disk of a connection.
struct ServerEntry {
    disk: Arc<Mutex<ServedDisk>>,
    /// The thread that serves the simulation's own mount.
    mount_thread: Option<JoinHandle<()>>,
}

/// Replies to requests until the connection fails, which it does when the simulation's process ends.
fn serve_connection(socket: &UnixStream) -> io::Result<()> {
    let mut entries: Vec<ServerEntry> = Vec::new();
    loop {
        let reply = match receive(socket)? {
            Request::Create { crash_model, bytes } => {
                let shared = SharedState(receive_file(socket)?);
                let disk = ServedDisk::new(SimFileSystem::new(crash_model, bytes), Some(shared));
                let index: DiskIndex = entries.len();
                entries.push(ServerEntry {
                    disk: Arc::new(Mutex::new(disk)),
                    mount_thread: None,
                });
                encode(&index)
            }
            Request::Serve {
                disk,
                simulation_thread,
            } => {
                let entry = &mut entries[disk];
                let thread = served_disk::serve(entry.disk.clone(), receive_file(socket)?, simulation_thread);
                if simulation_thread.is_some() {
                    entry.mount_thread = Some(thread);
                }
                encode(&())
            }
            Request::AwaitUnmount { disk } => {
                let thread = entries[disk].mount_thread.take().expect("the disk should be mounted");
                // A thread that panicked has already printed its message.
                let _ = thread.join();
                encode(&())
            }
            Request::Execute { disk, command } => lock(&entries[disk].disk).perform(|disk| command.execute(disk)),
        };
        send(socket, &reply)?;
    }
}

/// A simulation's connection to the server of its disks.
#[derive(Clone)]
pub struct DiskConnection(Arc<Mutex<UnixStream>>);

impl DiskConnection {
    /// Takes the socket that [`start_disk_server`] has returned. That must have been in another process, unless this one
    /// neither maps files of the disks nor ends while it uses them.
    pub fn new(socket: OwnedFd) -> DiskConnection {
        DiskConnection(Arc::new(Mutex::new(socket.into())))
    }

    /// Sends `request`, followed by `file`, and returns the reply.
    pub(super) fn call<T: DeserializeOwned>(&self, request: &Request, file: Option<&File>) -> io::Result<T> {
        let socket = lock(&self.0);
        send(&socket, &encode(request))?;
        if let Some(file) = file {
            send_file(&socket, file)?;
        }
        receive(&socket)
    }
}

pub(super) fn encode(message: &impl Serialize) -> Vec<u8> {
    postcard::to_vec(message).expect("a message should serialize")
}

/// Sends an encoded message, preceded by its length.
fn send(mut socket: &UnixStream, message: &[u8]) -> io::Result<()> {
    socket.write_all(&[&message.len().to_ne_bytes(), message].concat())
}

fn receive<T: DeserializeOwned>(mut socket: &UnixStream) -> io::Result<T> {
    let mut length = [0; size_of::<usize>()];
    socket.read_exact(&mut length)?;

    let mut message = vec![0; usize::from_ne_bytes(length)];
    socket.read_exact(&mut message)?;
    postcard::from_bytes(&message).map_err(io::Error::other)
}

/// Sends a descriptor, with the one byte of data that this requires.
fn send_file(socket: &UnixStream, file: &File) -> io::Result<()> {
    let descriptors = [file.as_fd()];
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    assert!(control.push(SendAncillaryMessage::ScmRights(&descriptors)));

    sendmsg(socket, &[IoSlice::new(&[0])], &mut control, SendFlags::empty())?;
    Ok(())
}

fn receive_file(socket: &UnixStream) -> io::Result<File> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    rustix::io::retry_on_intr(|| {
        recvmsg(
            socket,
            &mut [IoSliceMut::new(&mut [0])],
            &mut control,
            RecvFlags::CMSG_CLOEXEC,
        )
    })?;

    let descriptor = control.drain().find_map(|message| match message {
        RecvAncillaryMessage::ScmRights(mut descriptors) => descriptors.next(),
        _ => None,
    });
    let descriptor = descriptor.ok_or_else(|| io::Error::other("a descriptor was expected"))?;
    Ok(descriptor.into())
}
