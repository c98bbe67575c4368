//! Serves FUSE requests from OS processes, using the real clock and real sync delays.

use super::fuse_protocol::{FuseReply, FuseRequest};
use super::fuse_server::{FuseServer, RequestDisposition};
use super::{SharedDiskState, lock, read_request, request_buffer, send_reply};
use rustix::time::{ClockId, clock_gettime};
use std::collections::BTreeMap;
use std::fs::File;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::{JoinHandle, spawn};
use std::time::{Duration, Instant};

/// A sync that completes after a delay.
struct PendingSync {
    deadline: Instant,
    unique: u64,
    disposition: RequestDisposition,
}

pub(crate) fn now_ns() -> u64 {
    let now = clock_gettime(ClockId::Realtime);
    now.tv_sec as u64 * 1_000_000_000 + now.tv_nsec as u64
}

/// Starts the threads that serve requests until the disk is unmounted.
pub(crate) fn serve(shared: &Arc<SharedDiskState>, device: File) -> Vec<JoinHandle<()>> {
    let (device, (sync_sender, syncs)) = (Arc::new(device), channel());
    let (request_state, sync_state) = ((shared.clone(), device.clone()), shared.clone());
    vec![
        spawn(move || serve_requests(&request_state.0, &request_state.1, &sync_sender)),
        spawn(move || complete_syncs(&sync_state, &device, &syncs)),
    ]
}

fn serve_requests(shared: &SharedDiskState, device: &File, sync_sender: &Sender<PendingSync>) {
    let (mut server, mut reply_buffer, mut bytes) = (FuseServer::default(), FuseReply(Vec::new()), request_buffer());
    while let Some(length) = read_request(device, &mut bytes) {
        let mut request = FuseRequest::new(&bytes[..length]);
        reply_buffer.reset();
        let mut files = lock(&shared.files);
        files.set_time(now_ns());
        let mut served = server.serve(&mut files, &mut request, &mut reply_buffer);
        let delay = files.sync_latency();
        if let Ok(disposition @ RequestDisposition::Sync { id, data_only }) = served {
            if !delay.is_zero() {
                // Sending fails only while the disk is being unmounted.
                let _ = sync_sender.send(PendingSync {
                    deadline: Instant::now() + delay,
                    unique: request.unique,
                    disposition,
                });
                continue;
            }
            served = files.sync(id, data_only).map(|()| RequestDisposition::Reply);
        }
        // A disk without power does not respond.
        if files.is_powered_off() || served == Ok(RequestDisposition::NoReply) {
            continue;
        }
        drop(files);
        send_reply(device, &mut reply_buffer, request.unique, served.map(drop));
    }
}

/// Completes each pending sync at its deadline.
fn complete_syncs(shared: &SharedDiskState, device: &File, syncs: &Receiver<PendingSync>) {
    let mut waiting = BTreeMap::new();
    let mut reply_buffer = FuseReply(Vec::new());
    loop {
        let wait = waiting
            .keys()
            .next()
            .map_or(Duration::MAX, |(deadline, _): &(Instant, u64)| deadline.duration_since(Instant::now()));
        match syncs.recv_timeout(wait) {
            Ok(PendingSync { deadline, unique, disposition }) => drop(waiting.insert((deadline, unique), disposition)),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
        let now = Instant::now();
        while let Some(due) = waiting.first_entry().filter(|first| first.key().0 <= now) {
            let ((_, unique), disposition) = due.remove_entry();
            let RequestDisposition::Sync { id, data_only } = disposition else { continue };
            let mut files = lock(&shared.files);
            files.set_time(now_ns());
            let result = files.sync(id, data_only);
            if !files.is_powered_off() {
                drop(files);
                reply_buffer.reset();
                send_reply(device, &mut reply_buffer, unique, result);
            }
        }
    }
}
