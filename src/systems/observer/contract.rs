//! What openraft's storage traits promise: a node reads what it has stored.
//!
//! An [`Observer`](super::Observer) remembers what a node's storage was told and compares that with what it returns, also to later
//! processes. A vote that is lost at a restart, a
//! cache that outlives a truncation, or a snapshot that names members who are not in force yet is noticed at once, not only when a
//! second leader makes something of it. A contradiction is an event, and the check `storage_contract` reports it; a storage
//! that keeps its word leaves no trace.
//!
//! What is not known for certain is not compared: entries that are being written or removed, what a call that failed did, and
//! which of two entries survives a process that died before it was told that the newer one is durable.

use super::Vote;
use crate::host::{Host, lock};
use crate::trace::encoding::hash;
use crate::trace::{HostId, Kept, LogPosition, What};
use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

/// Members: the entry that named them, and the hash of their encoding.
pub type Members = (LogPosition, u64);

/// What the storage of a node was told, by all its processes.
#[derive(Default)]
pub(super) struct Stored {
    /// The last vote that was saved.
    vote: Option<Vote>,
    /// The entries of the log.
    entries: BTreeMap<u64, Entry>,
    /// How many processes the node has had.
    processes: u32,
    /// How often entries were removed or overwritten.
    rewritten: u64,
    /// The configurations that were applied or came with a snapshot.
    members: BTreeMap<u64, Members>,
    /// What was contradicted: later contradictions are mostly consequences.
    contradicted: Vec<Kept>,
}

/// An entry that was appended.
#[derive(Clone, Copy)]
struct Entry {
    at: LogPosition,
    /// Hash of its payload.
    payload: u64,
    /// The process that appended it. Whether it was durable when a process died is not known: what it replaced may be back.
    process: u32,
}

/// An answer that contradicts what was stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Misread {
    kept: Kept,
    found: Option<LogPosition>,
    told: LogPosition,
}

/// Compares what a node's storage returns with what it was told.
#[derive(Clone)]
pub(super) struct Contract {
    host: Host,
    told: Arc<Mutex<Stored>>,
}

impl Contract {
    /// That of the node on `host`.
    pub(crate) fn of(host: &Host) -> Contract {
        Contract { host: host.clone(), told: host.remembered() }
    }

    /// What the storage was told, to be told more.
    pub(crate) fn told(&self) -> MutexGuard<'_, Stored> {
        lock(&self.told)
    }

    /// Waits for entries that are read from the log, and compares them. If others were removed or overwritten meanwhile, nothing is
    /// compared: openraft 0.9 lets the replication of a deposed leader read while its successor's entries replace its own.
    pub(crate) async fn reading<E: Serialize, Failure>(
        &self,
        position: fn(&E) -> LogPosition,
        read: impl Future<Output = Result<Vec<E>, Failure>>,
    ) -> Result<Vec<E>, Failure> {
        let rewritten = self.told().rewritten;
        let entries = read.await?;
        self.judge(|told| {
            let mut compared = entries.iter().filter(|_| told.rewritten == rewritten);
            compared.find_map(|entry| told.read_entry(position(entry), hash(entry)))
        });
        Ok(entries)
    }

    /// Records an answer if it contradicts what was stored.
    pub(crate) fn judge(&self, answer: impl FnOnce(&Stored) -> Option<Misread>) {
        let mut all = self.told();
        let Some(Misread { kept, found, told }) = answer(&all) else { return };
        if !all.contradicted.contains(&kept) {
            all.contradicted.push(kept);
            self.host.record(What::Misread { kept, found, told });
        }
    }
}

/// A vote as a position: its term and candidate.
fn position(vote: Vote) -> LogPosition {
    LogPosition { term: vote.term, leader: vote.candidate, index: 0 }
}

impl Stored {
    /// A vote was saved.
    pub(crate) fn voted(&mut self, vote: Vote) {
        self.vote = Some(vote);
    }

    /// The storage returned this vote. A newer one may be there, if a process died while it saved that.
    pub(crate) fn read_vote(&self, found: Option<Vote>) -> Option<Misread> {
        let told = self.vote?;
        // Of a leader that a quorum has elected only the term must be known.
        let rank = |vote: Vote| (vote.term, if told.committed { HostId(0) } else { vote.candidate });
        let is_lost = found.is_none_or(|found| rank(found) < rank(told));
        is_lost.then_some(Misread { kept: Kept::Vote, found: found.map(position), told: position(told) })
    }

    /// Another process begins, with what is on the disk.
    pub(crate) fn starts(&mut self) {
        self.processes += 1;
    }

    /// Entries from this index on are about to be written or removed.
    pub(crate) fn changes_from(&mut self, index: u64) {
        self.rewritten += u64::from(!self.entries.split_off(&index).is_empty());
    }

    /// An entry was appended.
    pub(crate) fn appended(&mut self, at: LogPosition, payload: u64) {
        self.entries.insert(at.index, Entry { at, payload, process: self.processes });
    }

    /// Whether this entry is in the log.
    pub(crate) fn keeps(&self, at: LogPosition) -> bool {
        self.entries.get(&at.index).is_some_and(|entry| entry.at == at)
    }

    /// The log begins after this index.
    pub(crate) fn purged(&mut self, upto: u64) {
        self.entries = self.entries.split_off(&(upto + 1));
    }

    /// The storage returned this entry.
    pub(crate) fn read_entry(&self, found: LogPosition, payload: u64) -> Option<Misread> {
        let told = *self.entries.get(&found.index)?;
        let is_wrong = if found == told.at { payload != told.payload } else { told.process == self.processes };
        is_wrong.then_some(Misread { kept: Kept::Entry, found: Some(found), told: told.at })
    }

    /// A configuration was applied, or came with a snapshot.
    pub(crate) fn applied(&mut self, members: Members) {
        self.members.insert(members.0.index, members);
    }

    /// The storage returned a state up to this entry with these members. They may be newer (openraft then finds them in the
    /// log), and not older than the newest that were applied up to there.
    pub(crate) fn read_members(&self, upto: Option<LogPosition>, found: Option<Members>) -> Option<Misread> {
        let (_, told) = self.members.range(..=upto?.index).next_back()?;
        let is_right = found.is_some_and(|found| found.0.index > told.0.index || found == *told);
        (!is_right).then_some(Misread { kept: Kept::Members, found: found.map(|found| found.0), told: told.0 })
    }

    /// The storage returned a snapshot up to this entry with these members. Whoever installs it has no log to look for others.
    pub(crate) fn read_snapshot(&self, upto: Option<LogPosition>, found: Option<Members>) -> Option<Misread> {
        let last = upto?;
        if found.is_none_or(|found| found.0.index <= last.index) {
            return self.read_members(upto, found);
        }
        let told = self.members.range(..=last.index).next_back().map_or(last, |(_, (told, _))| *told);
        Some(Misread { kept: Kept::Members, found: found.map(|found| found.0), told })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(term: u64, index: u64) -> LogPosition {
        LogPosition { term, leader: HostId(1), index }
    }

    #[test]
    fn a_vote_may_be_newer_than_the_last_that_was_saved_and_not_older() {
        let mut told = Stored::default();
        assert_eq!(told.read_vote(None), None, "nothing was saved");
        let vote = |term, candidate| Vote { term, candidate: HostId(candidate), committed: false };
        told.voted(vote(3, 2));
        let reads = |told: &Stored, vote: Option<Vote>| {
            told.read_vote(vote).map(|misread| misread.found.map(|found| found.term))
        };
        assert_eq!(reads(&told, Some(vote(3, 2))), None);
        assert_eq!(reads(&told, Some(vote(4, 1))), None, "its process died while it saved this one");
        assert_eq!(reads(&told, Some(vote(3, 1))), Some(Some(3)));
        assert_eq!(reads(&told, Some(vote(2, 3))), Some(Some(2)));
        assert_eq!(reads(&told, None), Some(None));
        told.voted(Vote { committed: true, ..vote(3, 2) });
        assert_eq!(reads(&told, Some(vote(3, 1))), None, "the quorum that elected the leader remembers");
    }

    #[test]
    fn an_entry_is_compared_unless_it_may_have_changed() {
        let mut told = Stored::default();
        (1..=4).for_each(|index| told.appended(at(1, index), index));
        assert_eq!(told.rewritten, 0);
        let is_wrong = |told: &Stored, term, index, payload| told.read_entry(at(term, index), payload).is_some();
        assert!(!is_wrong(&told, 1, 3, 3));
        assert!(is_wrong(&told, 1, 3, 4), "another payload");
        told.changes_from(3);
        assert!(!is_wrong(&told, 1, 3, 3) && told.rewritten == 1, "whether the old entry is gone is not known");
        told.appended(at(2, 3), 9);
        assert!(is_wrong(&told, 1, 3, 3), "a cache that outlived the truncation");
        told.starts();
        assert!(!is_wrong(&told, 1, 3, 3), "the process may have died before the truncation was durable");
        assert!(is_wrong(&told, 2, 3, 3), "it is that entry, and has another payload");
        told.purged(3);
        assert!(!is_wrong(&told, 2, 3, 3));
    }

    #[test]
    fn the_members_of_a_state_are_no_older_than_those_that_were_applied() {
        let (old, new) = ((at(1, 1), 123), (at(1, 7), 12));
        let mut told = Stored::default();
        told.applied(old);
        told.applied(new);
        let is_wrong = |told: &Stored, upto, found| told.read_members(Some(at(1, upto)), found).is_some();
        assert!(!is_wrong(&told, 6, Some(old)) && !is_wrong(&told, 7, Some(new)));
        assert!(is_wrong(&told, 7, Some(old)), "it was not saved with the state");
        assert!(is_wrong(&told, 7, Some((at(1, 7), 13))));
        assert!(is_wrong(&told, 7, None));
        assert!(!is_wrong(&told, 6, Some(new)), "openraft allows that of a state");
        assert!(told.read_snapshot(Some(at(1, 6)), Some(new)).is_some(), "and not of a snapshot");
        assert!(told.read_snapshot(Some(at(1, 7)), Some(new)).is_none());
        told.applied((at(2, 9), 1));
        assert!(is_wrong(&told, 9, Some(new)) && !is_wrong(&told, 8, Some(new)));
    }
}
