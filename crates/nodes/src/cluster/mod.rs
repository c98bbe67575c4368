//! The cluster: what the nodes and clients of one run share.
//!
//! * `node`: one life of a node. `real_time`, `pace`: nodes that are written for Maelstrom.
//! * [`program`]: what the nodes are processes of, and are asked. `child`: a process, and how long it may take. `answer`: what it
//!   writes. `stderr`: what it says to people.
//! * `process_group`, `guard`, `pipe`: that nothing outlives a run, and that nobody waits for what does.
//! * `mail`: messages that have arrived, and the clients that wait for answers. `outbox`: what a node sends.
//! * `workload`: what clients ask, and what they make of the answers; `store`: the first of them. `client`: their attempts.
//! * `provided`: the services that nodes may ask. `repetition`: whether a node answers the same events alike.

pub(crate) mod answer;
pub(crate) mod child;
mod client;
#[cfg(unix)]
mod guard;
mod mail;
mod node;
mod outbox;
mod pace;
mod pipe;
pub(crate) mod process_group;
pub(crate) mod program;
mod provided;
mod real_time;
mod repetition;
mod stderr;
pub(crate) mod store;
pub(crate) mod workload;

use answer::Answer;
use child::Child;
use client::Requests;
use mail::Mail;
use pace::Pacer;
use program::{Pace, Program};
use real_time::RealTimeChild;
use repetition::Transcript;
use schism::host::{Host, lock};
use schism::systems::{Answering, Attempt, Cluster, Deployment, Process};
use schism::trace::HostId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use workload::{Exchange, Workload};

/// Why a run has no outcome: something of this machine, and nothing that the seed decides.
pub(crate) struct Broken(pub String);

/// Why a node's process is of no use any more.
pub(crate) enum Wrong {
    /// It crashed, or broke the protocol: a fault of the program, the same in every run.
    Failed(String),
    /// See [`Broken`].
    Broken(Broken),
}

/// The cluster. Its clones are one cluster.
#[derive(Clone)]
pub(crate) struct NodesCluster {
    shared: Arc<Shared>,
}

/// What the nodes and clients of a run share.
pub(crate) struct Shared {
    /// What each node is a process of.
    pub program: &'static Program,
    /// What nodes are told of their deployment.
    pub deployment: Deployment,
    /// Messages that have arrived.
    pub mail: Arc<Mail>,
    /// What clients ask.
    requests: Requests,
    /// Which nodes have said that they lead, by term.
    leaders: Mutex<BTreeMap<u64, BTreeSet<HostId>>>,
    /// Why the run cannot go on.
    broken: Mutex<Option<String>>,
    /// What is asked again after the run.
    transcript: Mutex<Option<Transcript>>,
    /// Holds simulated time back for nodes in real time.
    pub pacer: Pacer,
}

impl NodesCluster {
    /// A cluster of this program's processes, which are asked this.
    pub(crate) fn new(program: &'static Program, workload: Arc<dyn Workload>, deployment: &Deployment) -> NodesCluster {
        let shared = Shared {
            program,
            deployment: deployment.clone(),
            mail: Arc::default(),
            requests: Requests::new(workload),
            leaders: Mutex::default(),
            broken: Mutex::default(),
            transcript: Mutex::default(),
            pacer: Pacer::default(),
        };
        NodesCluster { shared: Arc::new(shared) }
    }

    /// What was asked and answered so far, by the operation's id in the history.
    pub(crate) fn exchanges(&self) -> BTreeMap<u32, Exchange> {
        self.shared.requests.exchanges()
    }

    /// Which nodes have said that they lead, by term.
    pub(crate) fn leaders(&self) -> BTreeMap<u64, BTreeSet<HostId>> {
        lock(&self.shared.leaders).clone()
    }
}

impl Shared {
    /// Ends the run without an outcome.
    pub(crate) fn break_off(&self, why: String) {
        lock(&self.broken).get_or_insert(why);
    }

    /// A node says that it leads.
    pub(crate) fn leads(&self, host: &Host, term: u64) {
        lock(&self.leaders).entry(term).or_default().insert(host.id());
    }

    /// A process of a node starts.
    pub(crate) fn starts(&self, host: &Host) {
        let mut transcript = lock(&self.transcript);
        match &mut *transcript {
            Some(transcript) => transcript.starts(host),
            None => *transcript = Transcript::of(host),
        }
    }

    /// Asks a node's process, and notes what it says if it is to be asked again.
    pub(crate) fn ask(&self, host: &Host, child: &mut Child, event: &str) -> Result<Answer, Wrong> {
        let answer = child.ask(event);
        if let Some(transcript) = &mut *lock(&self.transcript) {
            transcript.note(host, event, &answer);
        }
        answer
    }
}

impl Cluster for NodesCluster {
    fn runs_on_turmoil(&self) -> bool {
        false
    }

    fn process(&self, host: Host) -> Process {
        // Now, so that the processes of all nodes start side by side.
        let (cluster, program) = (self.shared.clone(), self.shared.program);
        match program.pace {
            Pace::Lockstep => {
                let first = Child::start(&program.words, host.name());
                Box::pin(node::run(cluster, host, first))
            }
            Pace::RealTime => {
                let process = RealTimeChild::start(&program.words, host.name());
                Box::pin(real_time::run(cluster, host, process))
            }
        }
    }

    fn attempt<'a>(&'a self, attempt: Attempt<'a>) -> Answering<'a> {
        Box::pin(self.shared.requests.attempt(&self.shared, attempt))
    }

    fn may_repeat(&self, operation: u32) -> bool {
        self.shared.requests.may_repeat(operation)
    }

    fn pace(&self) -> bool {
        self.shared.pacer.step();
        true
    }

    fn broken(&self) -> Option<String> {
        lock(&self.shared.broken).clone()
    }

    /// Asks one node of the run the same events again, in a fresh process.
    fn differs(&self) -> Option<String> {
        let Shared { program, transcript, .. } = &*self.shared;
        let transcript = lock(transcript).take()?;
        transcript.differs(&program.words).unwrap_or_else(|Broken(why)| {
            self.shared.break_off(format!("{}, when it was asked again: {why}", transcript.node()));
            None
        })
    }

    /// Replicas that gossip need a while after the last fault; Maelstrom gives them ten seconds.
    fn settling(&self) -> Duration {
        let Shared { program, deployment, requests, .. } = &*self.shared;
        match (requests.workload().is_eventual(), program.pace) {
            (false, _) => Duration::ZERO,
            (true, Pace::Lockstep) => 3 * deployment.election.1,
            (true, Pace::RealTime) => Duration::from_secs(10).max(3 * deployment.election.1),
        }
    }
}
