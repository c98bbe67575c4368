//! The runs of a round: the first keeps pace with the people who play it, the second repeats what they did.

use super::books::Books;
use super::round::{Part, Round};
use super::state::{Class, Phase, Shared};
use schism::clients::People;
use schism::fault::kinds::{Kill, Partition};
use schism::fault::model::{FaultKind, Target};
use schism::history::Operation;
use schism::host::fabric::Fabric;
use schism::kv::Key;
use schism::run::{Options, Run, RunError, System, run, run_with_people};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How often the servers are looked at, in simulated milliseconds.
const LOOK_MS: u64 = 20;

/// Begins a round under the pair that takes over from each other.
///
/// # Errors
/// If it cannot begin, in a sentence for the teacher.
pub(crate) fn begin(shared: &Arc<Shared>) -> Result<(), String> {
    let scenario = shared.change(|class| {
        if class.phase != Phase::Joining {
            return Err("A round is on already.".to_owned());
        }
        let number = class.rounds + 1;
        let round = Round::new(&class.players, number, class.length_ms)?;
        let scenario = round.scenario.clone();
        (class.round, class.rounds, class.phase) = (Some(round), number, Phase::Selling);
        Ok((scenario, number))
    })?;
    let shared = Arc::clone(shared);
    std::thread::spawn(move || {
        let (scenario, number) = scenario;
        let room = Rc::new(Room { shared: Arc::clone(&shared), began: Instant::now(), begun: RefCell::default() });
        let played = || run_with_people(&scenario, System::DUAL_PRIMARY, number, &Options::default(), room);
        ended(&shared, played, Phase::Closed);
    });
    Ok(())
}

/// Plays the same round under Raft: the same purchases at the same instants, and the same faults.
pub(crate) fn replay(shared: &Arc<Shared>) {
    let played = shared.change(|class| {
        let played = class.runs.first().filter(|_| class.phase == Phase::Closed).map(Run::recording)?;
        class.phase = Phase::Replaying;
        Some((played, class.round.as_ref()?.number))
    });
    let Some((scenario, number)) = played else { return };
    let shared = Arc::clone(shared);
    std::thread::spawn(move || {
        ended(&shared, || run(&scenario, System::RAFT, number, &Options::default()), Phase::Compared);
    });
}

/// Clears the stage for another round.
pub(crate) fn clear(class: &mut Class) {
    if matches!(class.phase, Phase::Closed | Phase::Compared) {
        (class.round, class.runs, class.phase) = (None, Arc::default(), Phase::Joining);
    }
}

/// Waits for the end of a run, and has its books. A run without an end ends the round: the next one may do better.
fn ended(shared: &Shared, play: impl FnOnce() -> Result<Run, RunError>, then: Phase) {
    let played = catch_unwind(AssertUnwindSafe(play));
    shared.change(|class| {
        let Class { round: Some(round), runs, .. } = class else { return };
        let Ok(Ok(mut run)) = played else {
            class.phase = Phase::Closed;
            return clear(class);
        };
        run.scenario.names.clone_from(&round.scenario.names);
        round.close();
        round.books.push(Books::of(&run));
        Arc::make_mut(runs).push(run);
        class.phase = then;
    });
}

/// The people in the room, as the run sees them.
struct Room {
    shared: Arc<Shared>,
    began: Instant,
    /// What is broken in the run, by the numbers of the faults.
    begun: RefCell<BTreeMap<Part, u32>>,
}

impl People for Room {
    fn buy(&self, now: Duration, fabric: &Fabric) -> Vec<(u32, Key)> {
        let is_closed = |class: &mut Class| class.round.as_ref().is_none_or(|round| round.is_closed);
        if !self.shared.with(is_closed) {
            std::thread::sleep((self.began + now).saturating_duration_since(Instant::now()));
        }
        let now_ms = now.as_millis() as u64;
        let mut has_news = false;
        let orders = self.shared.with(|class| {
            let Some(round) = &mut class.round else { return Vec::new() };
            let shown = |round: &Round| (round.on_sale(), round.left_s());
            let before = shown(round);
            let orders = round.step(now_ms);
            has_news = before != shown(round) || !orders.is_empty();
            if round.is_closed && class.phase == Phase::Selling {
                class.phase = Phase::Closing;
            }
            self.break_and_mend(round, fabric);
            if now_ms.is_multiple_of(LOOK_MS) && !round.is_closed {
                has_news |= look(round, fabric);
            }
            orders
        });
        if has_news {
            self.shared.tell();
        }
        orders
    }

    fn ended(&self, operation: &Operation) {
        self.shared.change(|class| class.round.as_mut().map(|round| round.ended(operation)));
    }
}

impl Room {
    /// Has the run's faults be those that the teacher wants.
    fn break_and_mend(&self, round: &Round, fabric: &Fabric) {
        let mut begun = self.begun.borrow_mut();
        begun.retain(|part, fault| {
            let stays = round.broken.contains(part);
            if !stays {
                fabric.end(*fault);
            }
            stays
        });
        for part in &round.broken {
            begun.entry(part.clone()).or_insert_with(|| fabric.begin(fault(part, round)).expect("it fits the cluster"));
        }
    }
}

fn fault(part: &Part, round: &Round) -> FaultKind {
    match part {
        Part::Cable => {
            let sites = round.scenario.sites.iter().map(|site| vec![Target::from(site.name.as_str())]);
            Partition { groups: sites.collect() }.into()
        }
        Part::Server(name) => Kill { target: name.as_str().into() }.into(),
    }
}

/// Looks at the servers. Returns whether something is new.
fn look(round: &mut Round, fabric: &Fabric) -> bool {
    let mut has_news = false;
    for server in &mut round.servers {
        let Some(host) = fabric.host(&server.name) else { continue };
        let is_up = !fabric.is_down(host);
        let now = (is_up, is_up && fabric.recorder().is_primary(host));
        has_news |= now != (server.is_up, server.leads);
        (server.is_up, server.leads) = now;
    }
    has_news
}
