//! Starts a run: the conductor, in namespaces of its own, as an ordinary user.

use super::conductor::{self, Findings, Job, SystemUnderTest};
use super::disks::{Disks, Loss};
use super::error::RealError;
use super::ineffective;
use super::queue::QueueJudge;
use super::router::Punctuality;
use super::subject::{Model, Protocol};
use schism::check::leases;
use schism::check::linearizability::Budget;
use schism::fault::chaos::MessageFault;
use schism::history::History;
use schism::host::namespaces::{contained, restricted};
use schism::run::judge::judge;
use schism::run::{self, Judge, Judged, Options, Run, plan};
use schism::scenario::Scenario;
use schism::sim::Evidence;
use schism::systems::{Answering, Attempt, Capabilities, Cluster, Process};
use schism::trace::Trace;
use std::io::{self, Read, Write};
use std::process::{Child, Stdio};
use std::sync::Arc;

/// A run on real processes.
pub(crate) struct Real {
    /// The run, as any other.
    pub run: Run,
    /// How the router kept time.
    pub punctuality: Punctuality,
    /// What became of the nodes' disks, if the scenario breaks any.
    pub disks: Option<Disks>,
    /// Why faults that the nemesis has drawn did not act.
    pub left_out: Vec<String>,
}

/// Runs a scenario with a seed on real processes, for as long as the scenario lasts, and checks the run. `loss`: what a power
/// loss takes.
///
/// # Errors
/// See [`RealError`].
pub(crate) fn run(
    scenario: &Scenario,
    what: &SystemUnderTest,
    seed: u64,
    loss: Loss,
    options: &Options,
) -> Result<Real, RealError> {
    let scenario = what.expected_of(scenario);
    let nodes = scenario.topology().nodes;
    if let SystemUnderTest::Foreign(subject) = what
        && subject.alone
        && nodes > 1
    {
        let name = &subject.name;
        return Err(RealError::Node(format!(
            "{name} is one server, and the scenario has {nodes} nodes: name one with one"
        )));
    }
    let job = Job { scenario: scenario.to_toml(), seed, what: what.clone(), loss };
    let found = conduct(&job).map_err(|error| explained(error, what))?;
    let plan = plan(&scenario, seed);
    let topology = &plan.world.topology;
    let (names, nodes) = (topology.names.clone(), topology.nodes);
    let mut trace = Trace { names, nodes, events: found.events, ..Trace::default() };
    trace.sort();
    let left_out = ineffective::doubts(&scenario, &plan.world, matches!(what, SystemUnderTest::Own(_))).1;
    let message_faults: Vec<MessageFault> =
        serde_json::from_str(&found.message_faults).map_err(|error| RealError::Harness(error.to_string()))?;
    let evidence = Evidence {
        simulator: None,
        trace,
        schedule: plan.world.schedule.clone(),
        message_faults,
        // What was drawn and left out is told, and no reason for doubt.
        ineffective: found
            .ineffective
            .into_iter()
            .filter(|one| !left_out.iter().any(|known| known.kind == one.kind))
            .collect(),
        disk_failures: found.disk_failures,
        panics: found.panics,
        ended_ns: found.ended_ns,
        bytes_between_nodes: found.bytes_between_nodes,
    };
    let capabilities = match what {
        SystemUnderTest::Own(system) => run::subject(&scenario, *system, seed).cluster.capabilities(),
        SystemUnderTest::Foreign(_) => Capabilities::ALL,
    };
    let object = match what {
        SystemUnderTest::Foreign(subject) => judge_of(&subject.protocol, &evidence.trace),
        SystemUnderTest::Own(_) => None,
    };
    let judged = run::Subject { name: what.name().to_owned(), cluster: Arc::new(Gone(capabilities)), object };
    let left_out = left_out.into_iter().map(|reason| reason.why).collect();
    let run = judge(&scenario, &judged, plan, evidence, found.history, options);
    Ok(Real { run, punctuality: found.punctuality, disks: found.disks, left_out })
}

/// Who judges what clients of this protocol were answered, if that is no key-value store.
fn judge_of(protocol: &Protocol, trace: &Trace) -> Option<Arc<dyn Judge>> {
    match protocol {
        Protocol::Adapter(config) if config.model == Model::Queue => Some(Arc::new(QueueJudge)),
        _ if protocol.lock_session().is_some() => {
            Some(Arc::new(Lock { is_exclusive: leases::check(trace, u64::MAX).is_none() }))
        }
        _ => None,
    }
}

/// A lock, which its clients cannot judge by what they were answered: a session that is lost sets it free. What they believed says
/// whether two of them ever held it, and is checked like every lease.
struct Lock {
    is_exclusive: bool,
}

impl Judge for Lock {
    fn judge(&self, _: &History, _: Budget) -> Judged {
        Judged { linearizable: Some(self.is_exclusive), violations: Vec::new() }
    }
}

/// The cluster of a run that is over, and what faults could strike there.
struct Gone(Capabilities);

impl Cluster for Gone {
    fn capabilities(&self) -> Capabilities {
        self.0
    }

    fn process(&self, _host: schism::host::Host) -> Process {
        unreachable!("the run is over")
    }

    fn attempt<'a>(&'a self, _attempt: Attempt<'a>) -> Answering<'a> {
        unreachable!("the run is over")
    }
}

/// An error with what the user can do about it.
fn explained(error: RealError, what: &SystemUnderTest) -> RealError {
    match (error, what) {
        (RealError::Node(why), _) if why.contains("/dev/net/tun: Permission denied") => RealError::Forbidden(format!(
            "{why}. Most distributions let every user open it, since a device made there reaches only the user's own \
             networks: sudo chmod 666 /dev/net/tun"
        )),
        (RealError::Node(why), _) if why.contains("/dev/fuse: Permission denied") => RealError::Forbidden(format!(
            "{why}. Most distributions let every user open it, since what is mounted there is seen by the user's own \
             processes only: sudo chmod 666 /dev/fuse"
        )),
        (RealError::Node(why), SystemUnderTest::Foreign(subject)) if why.starts_with("there is no program") => {
            RealError::Node(format!("{why}, which {} needs: {}", subject.name, subject.install))
        }
        (error, _) => error,
    }
}

/// Runs a job in a new conductor process.
fn conduct(job: &Job) -> Result<Findings, RealError> {
    let program = std::env::current_exe().map_err(|error| RealError::Harness(error.to_string()))?;
    let mut child = contained(&program, conductor::ROLE, true)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(|error| RealError::Harness(format!("`setpriv` (of util-linux) cannot be started: {error}")))?;
    let talked = talk(&mut child, job);
    // Also when the talk broke off: it must not outlive this call.
    let _ = child.kill();
    let _ = child.wait();
    let (answer, complaint) = talked.map_err(|error| RealError::Harness(error.to_string()))?;
    match postcard::from_bytes::<Result<Findings, String>>(&answer) {
        Ok(Ok(found)) => Ok(found),
        Ok(Err(why)) => Err(RealError::Node(why)),
        Err(_) => Err(refused(&complaint)),
    }
}

/// Gives the conductor its job, and waits for the answer; beside it, what was written to standard error.
fn talk(child: &mut Child, job: &Job) -> io::Result<(Vec<u8>, String)> {
    let missing = || io::Error::other("a pipe is missing");
    // It stays open: its end tells the conductor that this process is gone.
    let mut input = child.stdin.take().ok_or_else(missing)?;
    let mut errors = child.stderr.take().ok_or_else(missing)?;
    let complaint = std::thread::spawn(move || {
        let mut text = Vec::new();
        // What cannot be read any more is not said.
        let _ = errors.read_to_end(&mut text);
        String::from_utf8_lossy(&text).trim().to_owned()
    });
    // `unshare` may have been refused already; then its complaint says why.
    let _ = writeln!(input, "{}", serde_json::to_string(job)?).and_then(|()| input.flush());
    let mut answer = Vec::new();
    child.stdout.take().ok_or_else(missing)?.read_to_end(&mut answer)?;
    Ok((answer, complaint.join().unwrap_or_default()))
}

/// What to say when there is no conductor.
fn refused(complaint: &str) -> RealError {
    match complaint.contains("unshare") || complaint.contains("setpriv") {
        true => RealError::Forbidden(restricted(complaint)),
        false if complaint.is_empty() => RealError::Harness("the process that holds the run was killed".to_owned()),
        false => RealError::Harness(format!("the process that holds the run has died: {complaint}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_says_what_helps() {
        let forbidden = refused("unshare: unshare failed: Operation not permitted").to_string();
        assert!(forbidden.contains("Operation not permitted") && forbidden.contains("sudo sysctl"), "{forbidden}");
        assert!(matches!(refused(""), RealError::Harness(_)));
    }
}
