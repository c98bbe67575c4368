//! Serves processes of the operating system: by the machine's clock, and syncs take their time.

use super::server::{Server, Then};
use super::wire::{Answer, Request};
use super::{Shared, lock, next, reply, room};
use rustix::time::{ClockId, clock_gettime};
use std::collections::BTreeMap;
use std::fs::File;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::{JoinHandle, spawn};
use std::time::{Duration, Instant};

/// A sync that takes its time.
struct Syncing {
    until: Instant,
    unique: u64,
    then: Then,
}

pub(crate) fn now_ns() -> u64 {
    let now = clock_gettime(ClockId::Realtime);
    now.tv_sec as u64 * 1_000_000_000 + now.tv_nsec as u64
}

/// Starts the threads that answer until the disk is unmounted.
pub(crate) fn serve(shared: &Arc<Shared>, device: File) -> Vec<JoinHandle<()>> {
    let (device, (later, syncs)) = (Arc::new(device), channel());
    let (one, other) = ((shared.clone(), device.clone()), shared.clone());
    vec![spawn(move || answer(&one.0, &one.1, &later)), spawn(move || finish(&other, &device, &syncs))]
}

fn answer(shared: &Shared, device: &File, later: &Sender<Syncing>) {
    let (mut server, mut answer, mut bytes) = (Server::default(), Answer(Vec::new()), room());
    while let Some(length) = next(device, &mut bytes) {
        let mut request = Request::new(&bytes[..length]);
        answer.begin();
        let mut files = lock(&shared.files);
        files.at(now_ns());
        let mut served = server.serve(&mut files, &mut request, &mut answer);
        let takes = files.sync_takes();
        if let Ok(then @ Then::Sync { id, data_only }) = served {
            if !takes.is_zero() {
                // If nobody finishes it any more, the disk is being unmounted.
                let _ = later.send(Syncing { until: Instant::now() + takes, unique: request.unique, then });
                continue;
            }
            served = files.sync(id, data_only).map(|()| Then::Answer);
        }
        // A disk without power says nothing.
        if files.is_off() || served == Ok(Then::Nothing) {
            continue;
        }
        drop(files);
        reply(device, &mut answer, request.unique, served.map(drop));
    }
}

/// Makes each sync when its time has come.
fn finish(shared: &Shared, device: &File, syncs: &Receiver<Syncing>) {
    let mut waiting = BTreeMap::new();
    let mut answer = Answer(Vec::new());
    loop {
        let wait = waiting
            .keys()
            .next()
            .map_or(Duration::MAX, |(until, _): &(Instant, u64)| until.duration_since(Instant::now()));
        match syncs.recv_timeout(wait) {
            Ok(Syncing { until, unique, then }) => drop(waiting.insert((until, unique), then)),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
        let now = Instant::now();
        while let Some(due) = waiting.first_entry().filter(|first| first.key().0 <= now) {
            let ((_, unique), then) = due.remove_entry();
            let Then::Sync { id, data_only } = then else { continue };
            let mut files = lock(&shared.files);
            files.at(now_ns());
            let done = files.sync(id, data_only);
            if !files.is_off() {
                drop(files);
                answer.begin();
                reply(device, &mut answer, unique, done);
            }
        }
    }
}
