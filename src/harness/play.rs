//! Runs the code of a test: its cluster as a world without a script or a schedule, in which the code does everything.

use super::attempts::Attempts;
use super::cluster::{Fresh, served};
use super::script::{Cluster, Ending};
use super::service::Service;
use super::stage::Stage;
use crate::history::{History, Operation};
use crate::host::Host;
use crate::host::processes::Panic;
use crate::host::recorder::Recorder;
use crate::run::judge::judge;
use crate::run::{Options, Plan, ReasonKind, Run, Subject, Verdict, plan};
use crate::scenario::{Expectation, Scenario, ScriptedOp, Workload as Load};
use crate::sim::{Workload, simulate};
use crate::systems::{self, Process};
use std::cell::Cell;
use std::future::Future;
use std::rc::Rc;
use std::time::Duration;

/// Clients on the one site of a test that names no scenario: more than anybody needs at once.
const CLIENTS: u16 = 64;

/// What the code of a test is, given its cluster.
pub(super) type Code<S, F> = fn(Cluster<S>) -> F;

/// A scenario of so many nodes at one site, each message between which takes its own time.
pub(super) fn site_of(nodes: u16, test: &str) -> Result<Scenario, String> {
    let title = test.replace('_', " ");
    let text = format!(
        "version = 1\nname = \"lan\"\ntitle = \"{title}\"\nsites = [{{ name = \"lan\", nodes = {nodes}, clients = {CLIENTS} }}]\n\
         latency = {{ local_ms = 1 }}\nmessages = {{ jitter_ms = 4 }}"
    );
    Scenario::parse("nodes", &text).map_err(|error| error.plain())
}

/// The same world, in which nothing happens by itself.
pub(super) fn quiet(scenario: Scenario) -> Scenario {
    Scenario {
        sim: None,
        names: Default::default(),
        workload: Load { operations: 0, ..Load::default() },
        faults: Vec::new(),
        nemesis: None,
        swarm: None,
        situations: Vec::new(),
        subject: None,
        expect: Default::default(),
        explicit: None,
        ..scenario
    }
}

/// A fresh service, and the code that is to test it.
pub(super) fn fresh<S, F>(name: &str, service: S, code: Code<S, F>) -> Fresh
where
    S: Service,
    F: Future<Output: Ending> + 'static,
{
    let attempts = Attempts::default();
    let (served, subject) = served(name, service, attempts.clone());
    let play = move |scenario: &Scenario, subject: &Subject, seed: u64, options: &Options| {
        let mut plan = plan(scenario, seed);
        // The run ends with the code.
        plan.world.duration_ms = 0;
        let stage = Rc::new(Stage::new(served, &plan));
        let played = simulate(&plan.world, &Rc::new(Played { stage: stage.clone(), code: Cell::new(Some(code)) }));
        let (mut evidence, history) = played?;
        evidence.panics.extend(stage.failure());
        plan.world.schedule = std::mem::take(&mut evidence.schedule);
        let scenario = as_it_was(scenario, subject, &mut plan, &history, evidence.ended_ns);
        Ok(without_excuses(judge(&scenario, subject, plan, evidence, history, options)))
    };
    Fresh { subject, attempts, play: Some(Box::new(play)) }
}

/// The code of a test, as what happens in a world.
struct Played<S: Service, F> {
    stage: Rc<Stage<S>>,
    code: Cell<Option<Code<S, F>>>,
}

impl<S: Service, F: Future<Output: Ending> + 'static> Workload for Played<S, F> {
    type Record = History;

    fn node(&self, host: Host) -> Process {
        systems::Cluster::process(&*self.stage.served, host)
    }

    fn is_apart(&self) -> bool {
        true
    }

    fn client_host(&self, host: Host) -> Process {
        let desk = self.stage.attend(&host);
        if host.id() == self.stage.home() {
            let code = self.code.take().expect("a client host starts once");
            let stage = self.stage.clone();
            drop(self.stage.spawn(&host.clone(), async move {
                let error = code(Cluster::new(stage.clone(), host.clone())).await.error();
                let place = || stage.place().map_or(String::new(), |place| format!(" (it was last at {place})"));
                let said = error.map(|error| format!("the test returned an error: {error}{}", place()));
                stage.end(said.map_or(Ok(()), |said| Err(Panic { host: host.id(), t_ns: host.now_ns(), said })));
            }));
        }
        desk
    }

    fn is_done(&self, now_ns: u64) -> bool {
        self.stage.has_ended(now_ns)
    }

    /// The stage knows when the code is stuck.
    fn patience(&self) -> Duration {
        Duration::from_secs(1 << 30)
    }

    fn finish(&self, _: &Recorder) -> History {
        self.stage.take_history()
    }
}

/// The scenario and the plan that the code turned out to be: checks, figures and pages read them.
fn as_it_was(scenario: &Scenario, subject: &Subject, plan: &mut Plan, history: &History, ended_ns: u64) -> Scenario {
    let mut scenario = scenario.clone();
    let last_end_ns = plan.world.timeline().last_end_ns().unwrap_or(0);
    let duration_ms = ended_ns.max(last_end_ns).div_ceil(1_000_000).max(1);
    (scenario.timing.duration_ms, plan.world.duration_ms) = (duration_ms, duration_ms);
    // Clients that nobody needed are not shown.
    if let [site] = &mut scenario.sites[..] {
        let needed = history.operations.iter().map(|operation| operation.client as u16 + 1).max();
        site.clients = needed.unwrap_or(1);
        plan.load.clients = vec![site.clients];
    }
    let scripted = |operation: &Operation| {
        let Operation { id, client, op, start_ns, .. } = *operation;
        ScriptedOp { id, client, at_us: start_ns / 1000, op, fixed_expectation: true }
    };
    plan.load.script = history.operations.iter().map(scripted).collect();
    // Who breaks things need not mend them.
    scenario.expect.insert(subject.name.clone(), Expectation { live: Some(false), ..Expectation::default() });
    scenario
}

/// How much a run must try is for the author of its code to say. But a fault that could not act, or a checker without an answer,
/// is news.
fn without_excuses(mut run: Run) -> Run {
    let began = run.outcome.fault_kinds.clone();
    run.reasons.retain(|reason| match reason.what {
        ReasonKind::Answer => true,
        ReasonKind::Role | ReasonKind::Power => reason.kind.as_ref().is_none_or(|kind| began.contains(kind)),
        _ => false,
    });
    run.outcome.inconclusive = run.reasons.iter().map(|reason| reason.why.clone()).collect();
    if run.outcome.verdict == Verdict::Inconclusive && run.reasons.is_empty() {
        run.outcome.verdict = Verdict::Pass;
    }
    run
}
