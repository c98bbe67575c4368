//! The Raft protocol. Section numbers refer to the paper.
//!
//! One task owns all of a node's state and handles one event at a time. It makes each change to the term, the vote or
//! the log durable before it sends any message that depends on the change.

use crate::messages::{Append, Command, Entry, Envelope, Index, Message, Reply, Term};
use crate::state_machine::StateMachine;
use crate::transport::{Event, Transport};
use crate::vote::Vote;
use crate::wal::Wal;
use crate::{Bug, MEMBERS};
use schism::prelude::{Host, KeyScope, Role};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until};

const MAJORITY: usize = MEMBERS.len() / 2 + 1;
const TICK_INTERVAL: Duration = Duration::from_millis(50);
const ELECTION_TIMEOUT_MS: Range<u64> = 150..300;
const MAX_ENTRIES_PER_MESSAGE: usize = 128;

/// A node's role, with the state that exists only in that role.
enum State {
    Follower { leader: Option<String> },
    Candidate { voters: BTreeSet<String> },
    Leader(Leadership),
}

/// The state of a leader.
struct Leadership {
    followers: BTreeMap<String, Progress>,
    /// The clients that are waiting for entries to be applied. If the leader steps down, they receive no reply, because
    /// the next leader may either commit or discard their entries.
    clients: BTreeMap<Index, oneshot::Sender<Reply>>,
}

/// What a leader knows about a follower's log.
#[derive(Clone, Copy)]
struct Progress {
    /// The next entry to send. It advances as entries are sent, and moves back if the follower rejects them.
    next_index: Index,
    /// The last entry that the follower is known to have stored.
    match_index: Index,
}

/// One member of the cluster.
pub struct Node<'a> {
    host: &'a Host,
    bug: Option<Bug>,
    name: String,
    peers: Vec<String>,
    transport: Transport,
    vote_path: PathBuf,
    vote: Vote,
    wal: Wal,
    state: State,
    election_deadline: Instant,
    commit_index: Index,
    applied_index: Index,
    machine: StateMachine,
}

// Recovery and the event loop.
impl<'a> Node<'a> {
    /// Recovers a node from its data directory, and runs it until an I/O error occurs.
    pub async fn run(host: &'a Host, bug: Option<Bug>) -> io::Result<!> {
        let mut node = Node::recover(host, bug).await?;
        let result = node.handle_events().await;
        node.become_follower(None);
        result
    }

    async fn recover(host: &'a Host, bug: Option<Bug>) -> io::Result<Node<'a>> {
        let name = host.name().to_owned();
        let peers: Vec<_> = MEMBERS
            .into_iter()
            .filter(|&member| member != name)
            .map(String::from)
            .collect();

        let vote_path = host.data_dir().join("vote");
        let mut vote = Vote::recover(&vote_path)?;
        if bug == Some(Bug::ForgetsVote) {
            vote.candidate = None;
        }
        let wal = Wal::recover(&host.data_dir().join("wal"), bug)?;

        let transport = Transport::start(&peers).await?;
        host.record_role(Role::Follower, KeyScope::All, vote.term);

        Ok(Node {
            vote,
            wal,
            transport,
            state: State::Follower { leader: None },
            election_deadline: random_election_deadline(),
            commit_index: 0,
            applied_index: 0,
            machine: StateMachine::default(),
            host,
            bug,
            name,
            peers,
            vote_path,
        })
    }

    async fn handle_events(&mut self) -> io::Result<!> {
        let mut ticks = interval(TICK_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);

        loop {
            tokio::select! {
                event = self.transport.receive() => match event? {
                    Event::Peer(envelope) => self.on_message(envelope)?,
                    Event::Client(command, client) => self.on_command(command, client)?,
                },
                _ = ticks.tick() => self.on_tick()?,
                () = sleep_until(self.election_deadline), if !self.is_leader() => self.start_election()?,
            }
            self.apply_committed_entries();
        }
    }

    /// Sends heartbeats if this node is the leader.
    fn on_tick(&mut self) -> io::Result<()> {
        if self.has(Bug::AcknowledgesBeforeSync) {
            self.wal.sync()?;
        }
        self.replicate_to_all();
        Ok(())
    }

    fn on_message(&mut self, Envelope { from, term, message }: Envelope) -> io::Result<()> {
        if term > self.vote.term {
            self.save_vote(Vote { term, candidate: None })?;
            self.become_follower(None);
        }

        // A request from an earlier term is rejected, which tells its sender the current term. A response is ignored.
        let is_current = term == self.vote.term;
        match message {
            Message::RequestVote { last_term, last_index } => {
                let is_granted = is_current && self.may_vote_for(&from, last_term, last_index);
                if is_granted {
                    self.vote_for(&from)?;
                }
                self.send(&from, Message::Vote { is_granted });
            }
            Message::Vote { is_granted: true } if is_current || self.has(Bug::CountsStaleVotes) => {
                self.count_vote(from)?;
            }
            Message::Append(append) if is_current => {
                self.become_follower(Some(from.clone()));
                let response = self.on_append(append)?;
                self.election_deadline = random_election_deadline();
                self.send(&from, response);
            }
            Message::Append(_) => {
                let next_index = self.wal.last_index() + 1;
                self.send(&from, Message::Rejected { next_index });
            }
            Message::Accepted { match_index } if is_current => self.on_accepted(&from, match_index),
            Message::Rejected { next_index } if is_current => self.on_rejected(&from, next_index),
            Message::Vote { .. } | Message::Accepted { .. } | Message::Rejected { .. } => {}
        }
        Ok(())
    }

    fn send(&self, peer: &str, message: Message) {
        let envelope = Envelope {
            from: self.name.clone(),
            term: self.vote.term,
            message,
        };
        self.transport.send(peer, envelope);
    }

    fn is_leader(&self) -> bool {
        matches!(self.state, State::Leader(_))
    }

    fn has(&self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }
}

// Leader election (section 5.2).
impl Node<'_> {
    fn start_election(&mut self) -> io::Result<()> {
        self.save_vote(Vote {
            term: self.vote.term + 1,
            candidate: Some(self.name.clone()),
        })?;
        self.state = State::Candidate {
            voters: BTreeSet::new(),
        };
        self.election_deadline = random_election_deadline();

        let last_term = self.wal.last_term();
        let last_index = self.wal.last_index();
        for peer in &self.peers {
            self.send(peer, Message::RequestVote { last_term, last_index });
        }

        self.count_vote(self.name.clone())
    }

    /// Returns `true` unless this node has voted for another candidate or has a more recent log (section 5.4.1).
    fn may_vote_for(&self, candidate: &str, last_term: Term, last_index: Index) -> bool {
        let is_up_to_date = if self.has(Bug::ComparesLogLengthOnly) {
            last_index >= self.wal.last_index()
        } else {
            (last_term, last_index) >= (self.wal.last_term(), self.wal.last_index())
        };
        let has_voted_for_another = self.vote.candidate.as_deref().is_some_and(|chosen| chosen != candidate);
        is_up_to_date && !has_voted_for_another
    }

    fn vote_for(&mut self, candidate: &str) -> io::Result<()> {
        self.save_vote(Vote {
            term: self.vote.term,
            candidate: Some(candidate.to_owned()),
        })?;
        self.election_deadline = random_election_deadline();
        Ok(())
    }

    fn count_vote(&mut self, voter: String) -> io::Result<()> {
        let State::Candidate { voters } = &mut self.state else {
            return Ok(());
        };

        voters.insert(voter);
        if voters.len() >= MAJORITY {
            self.become_leader()?;
        }
        Ok(())
    }

    /// Takes over as leader, and proposes a no-op so that the entries of earlier terms are committed (section 8).
    fn become_leader(&mut self) -> io::Result<()> {
        let progress = Progress {
            next_index: self.wal.last_index() + 1,
            match_index: 0,
        };
        let followers = self.peers.iter().map(|peer| (peer.clone(), progress)).collect();
        self.state = State::Leader(Leadership {
            followers,
            clients: BTreeMap::new(),
        });

        self.host.record_role(Role::Leader, KeyScope::All, self.vote.term);
        self.propose(None)
    }

    fn become_follower(&mut self, leader: Option<String>) {
        if self.is_leader() {
            self.host.record_role(Role::Follower, KeyScope::All, self.vote.term);
            self.election_deadline = random_election_deadline();
        }
        self.state = State::Follower { leader };
    }

    fn save_vote(&mut self, vote: Vote) -> io::Result<()> {
        vote.save(&self.vote_path)?;
        self.vote = vote;
        Ok(())
    }
}

// Log replication (section 5.3).
impl Node<'_> {
    /// Appends an entry to the leader's log and sends it to the followers.
    fn propose(&mut self, command: Option<Command>) -> io::Result<()> {
        let entry = Entry {
            term: self.vote.term,
            command,
        };
        self.wal.write_after(self.wal.last_index(), vec![entry])?;
        self.replicate_to_all();
        Ok(())
    }

    fn replicate_to_all(&mut self) {
        for peer in self.peers.clone() {
            self.replicate_to(&peer);
        }
    }

    /// If this node is the leader, sends a follower its next entries, or a heartbeat if there are none.
    fn replicate_to(&mut self, peer: &str) {
        let Some(progress) = self.state.progress_of(peer) else {
            return;
        };

        let previous_index = progress.next_index - 1;
        let previous_term = self.wal.term_at(previous_index);
        let unsent = self.wal.entries_after(previous_index);
        let entries = unsent[..unsent.len().min(MAX_ENTRIES_PER_MESSAGE)].to_vec();
        progress.next_index += entries.len();

        let append = Append {
            previous_index,
            previous_term,
            entries,
            commit_index: self.commit_index,
        };
        self.send(peer, Message::Append(append));
    }

    /// Stores the current leader's entries if they continue this node's log, and returns the response.
    fn on_append(&mut self, append: Append) -> io::Result<Message> {
        let Append {
            previous_index,
            previous_term,
            mut entries,
            commit_index,
        } = append;

        if previous_index > self.wal.last_index() {
            return Ok(Message::Rejected {
                next_index: self.wal.last_index() + 1,
            });
        }

        if self.wal.term_at(previous_index) != previous_term {
            // Skip all entries of the conflicting term at once.
            return Ok(Message::Rejected {
                next_index: self.wal.start_of_term_at(previous_index),
            });
        }

        // Only a conflict may truncate the log. A delayed message must not remove the entries that followed it.
        let match_index = previous_index + entries.len();
        let already_stored = self.wal.count_matching_after(previous_index, &entries);
        let new_entries = entries.split_off(already_stored);
        if !new_entries.is_empty() {
            self.wal.write_after(previous_index + already_stored, new_entries)?;
        }

        self.commit_index = self.commit_index.max(commit_index.min(match_index));
        Ok(Message::Accepted { match_index })
    }

    fn on_accepted(&mut self, peer: &str, match_index: Index) {
        let Some(progress) = self.state.progress_of(peer) else {
            return;
        };

        progress.match_index = progress.match_index.max(match_index);
        let has_unsent_entries = progress.next_index <= self.wal.last_index();

        self.advance_commit_index();
        if has_unsent_entries {
            self.replicate_to(peer);
        }
    }

    fn on_rejected(&mut self, peer: &str, next_index: Index) {
        let Some(progress) = self.state.progress_of(peer) else {
            return;
        };
        progress.next_index = progress.next_index.min(next_index);
        self.replicate_to(peer);
    }

    /// Commits the last entry that a majority has stored, provided that it is from the current term (section 5.4.2).
    fn advance_commit_index(&mut self) {
        let State::Leader(leadership) = &self.state else { return };

        let mut stored: Vec<_> = leadership
            .followers
            .values()
            .map(|progress| progress.match_index)
            .collect();
        stored.push(self.wal.last_index());
        stored.sort_unstable();

        let index = stored[stored.len() - MAJORITY];
        if index > self.commit_index && self.wal.term_at(index) == self.vote.term {
            self.commit_index = index;
        }
    }
}

// Client interaction (section 8).
impl Node<'_> {
    /// Proposes a client's command. Reads also go through the log, which makes them linearizable.
    fn on_command(&mut self, command: Command, client: oneshot::Sender<Reply>) -> io::Result<()> {
        if let Some(response) = self.machine.earlier_response(&command) {
            let _ = client.send(Reply::Applied(response));
            return Ok(());
        }

        let is_local_read = self.has(Bug::ReadsLocally) && !command.op.is_write();
        let reply = match &mut self.state {
            State::Follower { leader } => Reply::NotLeader {
                leader_hint: leader.clone(),
            },
            State::Candidate { .. } => Reply::NotLeader { leader_hint: None },
            State::Leader(_) if is_local_read => Reply::Applied(self.machine.execute(&command)),
            State::Leader(leadership) => {
                // The client receives its reply when the new entry is applied.
                leadership.clients.insert(self.wal.last_index() + 1, client);
                return self.propose(Some(command));
            }
        };

        // The client may have stopped waiting.
        let _ = client.send(reply);
        Ok(())
    }

    /// Applies newly committed entries, and replies to the clients that are waiting for them.
    fn apply_committed_entries(&mut self) {
        while self.applied_index < self.commit_index
            && let Some(entry) = self.wal.get(self.applied_index + 1)
        {
            self.applied_index += 1;
            let Some(command) = &entry.command else { continue };

            // A command is in the log twice if its retry arrived before the first attempt was applied.
            let response = match self.machine.earlier_response(command) {
                Some(response) if !self.has(Bug::DeduplicatesOnArrivalOnly) => response,
                _ => self.machine.execute(command),
            };

            if let State::Leader(leadership) = &mut self.state
                && let Some(client) = leadership.clients.remove(&self.applied_index)
            {
                let _ = client.send(Reply::Applied(response));
            }
        }
    }
}

impl State {
    /// Returns the progress of a follower, or `None` if this node is not the leader.
    fn progress_of(&mut self, peer: &str) -> Option<&mut Progress> {
        let State::Leader(leadership) = self else { return None };
        leadership.followers.get_mut(peer)
    }
}

fn random_election_deadline() -> Instant {
    Instant::now() + Duration::from_millis(rand::random_range(ELECTION_TIMEOUT_MS))
}
