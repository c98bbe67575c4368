//! The usual ways in which a store writes to a file without blocking its runtime. Each needs threads.
//!
//! The file has one line with the whole state for each flush. The last line that is complete counts.

#![expect(clippy::disallowed_methods, reason = "applications use them")]

use crate::store::{Flush, Flusher, PersistentState};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::Path;
use std::sync::{Arc, Mutex, mpsc};
use tokio::io::AsyncWriteExt;

/// A way to flush.
#[derive(Debug, Clone, Copy, strum::Display, strum::EnumString, strum::VariantArray)]
pub(crate) enum FlusherKind {
    FlushThread,
    SpawnBlocking,
    TokioFs,
    BlockInPlace,
}

impl FlusherKind {
    /// Returns the state in `dir`, and a flusher that saves later ones.
    pub(crate) fn open(self, dir: &Path) -> io::Result<(PersistentState, Flusher)> {
        let (state, file) = recover(dir)?;
        let flusher = match self {
            FlusherKind::FlushThread => flush_thread(file),
            FlusherKind::SpawnBlocking => spawn_blocking(file),
            FlusherKind::TokioFs => tokio_fs(file),
            FlusherKind::BlockInPlace => block_in_place(file),
        };
        Ok((state, flusher))
    }
}

/// Moves the last state to a new file, because it may not be durable in the old one.
pub(crate) fn recover(dir: &Path) -> io::Result<(PersistentState, File)> {
    let path = dir.join("state");
    let bytes = match fs::read(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        result => result?,
    };
    let state = last_state(&bytes);

    let temporary = path.with_extension("new");
    let mut file = File::create(&temporary)?;
    file.write_all(&to_line(&state))?;
    file.sync_data()?;
    fs::rename(temporary, path)?;
    File::open(dir)?.sync_all()?;
    Ok((state, file))
}

pub(crate) fn last_state(bytes: &[u8]) -> PersistentState {
    let mut lines = bytes.rsplit(|byte| *byte == b'\n');
    let state = lines.find_map(|line| serde_json::from_slice(line).ok());
    state.unwrap_or_default()
}

/// A line has a separator at both ends, because a failed write can precede it, and a torn one can follow it.
pub(crate) fn to_line(state: &PersistentState) -> Vec<u8> {
    let mut line = vec![b'\n'];
    serde_json::to_writer(&mut line, state).unwrap();
    line.push(b'\n');
    line
}

fn flush_to(file: &mut File, flush: Flush) {
    let line = to_line(&flush.buffer.lock().unwrap());
    let mut result = file.write_all(&line);
    if result.is_ok() && flush.needs_sync {
        result = file.sync_data();
    }
    (flush.callback)(result);
}

fn flush_thread(mut file: File) -> Flusher {
    let (sender, flushes) = mpsc::channel();
    std::thread::spawn(move || {
        for flush in flushes {
            flush_to(&mut file, flush);
        }
    });
    Arc::new(move |flush| sender.send(flush).unwrap())
}

fn spawn_blocking(file: File) -> Flusher {
    let file = Arc::new(Mutex::new(file));
    Arc::new(move |flush| {
        let file = file.clone();
        tokio::task::spawn_blocking(move || flush_to(&mut file.lock().unwrap(), flush));
    })
}

fn block_in_place(file: File) -> Flusher {
    let file = Mutex::new(file);
    Arc::new(move |flush| tokio::task::block_in_place(|| flush_to(&mut file.lock().unwrap(), flush)))
}

fn tokio_fs(file: File) -> Flusher {
    async fn append(file: &mut tokio::fs::File, buffer: &Mutex<PersistentState>) -> io::Result<()> {
        let line = to_line(&buffer.lock().unwrap());
        file.write_all(&line).await?;
        // Only this call returns the error of the write.
        file.flush().await
    }

    let file = Arc::new(tokio::sync::Mutex::new(tokio::fs::File::from_std(file)));
    Arc::new(move |flush| {
        let file = file.clone();
        tokio::spawn(async move {
            let mut file = file.lock().await;
            let mut result = append(&mut file, &flush.buffer).await;
            if result.is_ok() && flush.needs_sync {
                result = file.sync_data().await;
            }
            (flush.callback)(result);
        });
    })
}
