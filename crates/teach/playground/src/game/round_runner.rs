//! Runs a round in real time, and replays it with the other store.

use super::purchase_ledger::PurchaseLedger;
use super::sale_round::{BreakableComponent, Round, StartError};
use super::server_states::EventReader;
use super::{GameState, RoundPhase, Store};
use crate::class::shared_class::SharedClass;
use schism_checks::history::Operation;
use schism_faults::kinds::{Crash, Partition};
use schism_faults::schedule::{FaultKind, Target};
use schism_run::clients::InteractiveCustomers;
use schism_run::{CompletedRun, RunError, RunHooks, RunOptions, execute, execute_with_hooks, generate};
use schism_scenario::Scenario;
use schism_sim::host::sim_state::SimState;
use schism_trace::kv::Key;
use schism_trace::time::ScenarioTime;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The simulated interval between polls of the servers' status.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Starts a round in which `store` sells the seats.
///
/// # Errors
/// Returns an error if a round is in progress or a site has no players.
pub(crate) fn start_round(shared: &Arc<SharedClass>, store: Store) -> Result<(), StartError> {
    let (scenario, seed) = shared.update(|class| open_sale(&mut class.game, store))?;

    let shared = Arc::clone(shared);
    std::thread::spawn(move || {
        run_to_completion(
            &shared,
            || play_live(&shared, store, scenario, seed),
            RoundPhase::Closed,
        );
    });
    Ok(())
}

/// Creates the next round, and returns its scenario and seed.
///
/// # Errors
/// Returns an error if a round is in progress or a site has no players.
pub fn open_sale(game: &mut GameState, store: Store) -> Result<(Scenario, u64), StartError> {
    if game.phase != RoundPhase::Joining {
        return Err(StartError::InProgress);
    }

    let number = game.rounds_started + 1;
    let round = Round::new(&game.players, store, number, game.length)?;
    let scenario = round.scenario.clone();

    game.round = Some(round);
    game.rounds_started = number;
    game.phase = RoundPhase::Selling;
    Ok((scenario, number))
}

fn play_live(shared: &Arc<SharedClass>, store: Store, scenario: Scenario, seed: u64) -> Result<CompletedRun, RunError> {
    let live_input = Rc::new(LiveInput {
        shared: Arc::clone(shared),
        started: Instant::now(),
        driver: RefCell::default(),
    });
    let hooks = RunHooks {
        customers: Some(live_input),
        ..RunHooks::default()
    };

    let spec = generate(scenario, store.system(), seed)?;
    execute_with_hooks(&spec, store.system(), &RunOptions::default(), hooks)
}

/// Replays the round with the other store, and the same purchases, timing and faults.
pub(crate) fn replay_round(shared: &Arc<SharedClass>) {
    let replay = shared.update(|class| {
        let game = &mut class.game;
        if game.phase != RoundPhase::Closed {
            return None;
        }
        let recording = game.runs.first()?.to_recording();
        let store = game.round.as_ref()?.store.other();
        game.phase = RoundPhase::Replaying;
        Some((recording, store))
    });
    let Some((recording, store)) = replay else { return };

    let shared = Arc::clone(shared);
    std::thread::spawn(move || {
        run_to_completion(
            &shared,
            || execute(&recording.spec, store.system(), &RunOptions::default()),
            RoundPhase::Compared,
        );
    });
}

/// Discards a finished round so that a new one can start.
pub(crate) fn discard_round(game: &mut GameState) {
    if matches!(game.phase, RoundPhase::Closed | RoundPhase::Compared) {
        game.round = None;
        game.runs = Arc::default();
        game.phase = RoundPhase::Joining;
    }
}

/// Executes a run and stores its ledger. If the run fails or panics, discards the round so that a new one can start.
fn run_to_completion(
    shared: &SharedClass,
    play: impl FnOnce() -> Result<CompletedRun, RunError>,
    next_phase: RoundPhase,
) {
    let result = catch_unwind(AssertUnwindSafe(play));

    shared.update(|class| {
        let game = &mut class.game;
        let Some(round) = &mut game.round else { return };
        let Ok(Ok(mut run)) = result else {
            game.phase = RoundPhase::Closed;
            discard_round(game);
            return;
        };

        run.spec.settings.names.clone_from(&round.scenario.settings.names);
        round.close();
        round.ledgers.push(PurchaseLedger::from_run(&run));
        Arc::make_mut(&mut game.runs).push(run);
        game.phase = next_phase;
    });
}

/// The source of live purchases and faults for a run.
struct LiveInput {
    shared: Arc<SharedClass>,
    started: Instant,
    driver: RefCell<RoundDriver>,
}

/// The connection between a round and its simulation. It does not depend on real time.
#[derive(Default)]
pub struct RoundDriver {
    /// The ID of the active fault for each broken component.
    active_faults: BTreeMap<BreakableComponent, u32>,
    events: EventReader,
}

/// The result of advancing a round.
#[derive(Default)]
pub struct RoundProgress {
    /// The new orders, as `(client, seat)`.
    pub orders: Vec<(u32, Key)>,
    has_display_changed: bool,
}

impl InteractiveCustomers for LiveInput {
    /// Advances the round to `now`, and returns the new orders as `(client, seat)`. Also applies the teacher's faults,
    /// and notifies the browsers if what they display has changed.
    fn poll_purchases(&self, now: ScenarioTime, sim_state: &SimState) -> Vec<(u32, Key)> {
        // Keep the simulation in step with real time while the sale is open.
        if self.shared.with(|class| class.game.phase == RoundPhase::Selling) {
            let due = self.started + now.since_start();
            std::thread::sleep(due.saturating_duration_since(Instant::now()));
        }

        // Polls and the bots' orders are due at whole milliseconds.
        let now = now.round_down(Duration::from_millis(1));
        let mut driver = self.driver.borrow_mut();
        let progress = self
            .shared
            .with(|class| driver.advance_round(&mut class.game, now, sim_state));

        if progress.has_display_changed {
            self.shared.notify_all();
        } else if is_poll_due(now) {
            self.shared.notify_projector();
        }
        progress.orders
    }

    fn on_purchase_completed(&self, operation: &Operation) {
        self.shared.update_round(|round| round.record_outcome(operation));
    }
}

impl RoundDriver {
    /// Advances the current round, if any, to `now`, applies the teacher's faults, and polls the servers if that is due.
    pub fn advance_round(&mut self, game: &mut GameState, now: ScenarioTime, sim_state: &SimState) -> RoundProgress {
        let Some(round) = &mut game.round else {
            return RoundProgress::default();
        };

        let displayed_state = |round: &Round| (round.seat_on_sale(), round.remaining_s());
        let before = displayed_state(round);
        let orders = round.step(now);
        let has_display_changed = before != displayed_state(round) || !orders.is_empty();

        if round.is_closed && game.phase == RoundPhase::Selling {
            game.phase = RoundPhase::Closing;
        }

        self.sync_faults(round, sim_state);
        if is_poll_due(now) {
            sim_state
                .recorder()
                .with_events_since(self.events.events_read, |events| {
                    self.events.read(events, &round.orders, &mut round.servers);
                });
        }

        RoundProgress {
            orders,
            has_display_changed,
        }
    }

    /// Starts and ends faults to match the teacher's selection.
    fn sync_faults(&mut self, round: &Round, sim_state: &SimState) {
        let active_faults = &mut self.active_faults;
        let repaired: Vec<_> = active_faults
            .keys()
            .filter(|component| !round.broken.contains(component))
            .cloned()
            .collect();
        for component in repaired {
            if let Some(fault) = active_faults.remove(&component) {
                sim_state.end_fault(fault);
            }
        }

        for component in &round.broken {
            if active_faults.contains_key(component) {
                continue;
            }
            let fault = sim_state
                .inject_fault(fault_for(component, round))
                .expect("the fault is valid for this cluster");
            active_faults.insert(component.clone(), fault);
        }
    }
}

fn fault_for(component: &BreakableComponent, round: &Round) -> FaultKind {
    match component {
        BreakableComponent::Cable => {
            let sites = round
                .scenario
                .settings
                .sites
                .iter()
                .map(|site| vec![Target::from(site.name.as_str())]);
            Partition {
                groups: sites.collect(),
            }
            .into()
        }
        BreakableComponent::Server(name) => Crash {
            target: name.as_str().into(),
        }
        .into(),
    }
}

fn is_poll_due(now: ScenarioTime) -> bool {
    now == now.round_down(POLL_INTERVAL)
}
