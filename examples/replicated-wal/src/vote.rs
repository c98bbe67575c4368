//! The file that stores a node's current term and vote.

use crate::disk;
use crate::messages::Term;
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io::{self, Write};
use std::path::Path;

/// The latest term that a node has seen, and the candidate for which it voted in that term.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Vote {
    pub term: Term,
    pub candidate: Option<String>,
}

impl Vote {
    /// Reads the vote, and saves it again in case the previous process stopped before it was durable.
    pub fn recover(path: &Path) -> io::Result<Vote> {
        let Some(bytes) = disk::read(path)? else {
            return Ok(Vote::default());
        };
        let vote: Vote = disk::decode(&bytes).ok_or_else(|| disk::corruption(path))?;
        vote.save(path)?;
        Ok(vote)
    }

    /// Replaces the file atomically and durably.
    pub fn save(&self, path: &Path) -> io::Result<()> {
        let temporary_path = path.with_extension("new");
        let mut file = File::create(&temporary_path)?;
        file.write_all(&disk::encode(self)?)?;
        file.sync_all()?;
        disk::rename_durably(&temporary_path, path)
    }
}
