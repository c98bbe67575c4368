//! Tests of the statements that the game's pages make about a round.

use schism_checks::history::Operation;
use schism_kv::{DUAL_PRIMARY, RAFT};
use schism_playground::game::players::{EAST, WEST};
use schism_playground::game::purchase_ledger::{PurchaseLedger, SeatRequest, receipt_holders};
use schism_playground::game::round_runner::{RoundDriver, open_sale};
use schism_playground::game::sale_round::{BreakableComponent, Round};
use schism_playground::game::{GameState, Store};
use schism_run::clients::InteractiveCustomers;
use schism_run::{RunHooks, RunOptions, execute_with_hooks, generate, run};
use schism_scenario::find_built_in;
use schism_sim::host::sim_state::SimState;
use schism_trace::Role;
use schism_trace::kv::Key;
use schism_trace::time::ScenarioTime;
use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

// The clients of two keyboard players.
const IN_WEST: u32 = 0;
const IN_EAST: u32 = 2;

/// A teacher who partitions the sites, and two customers who want the same seats. Seat N goes on sale at N + 1 seconds.
struct ScriptedClass {
    game: RefCell<GameState>,
    driver: RefCell<RoundDriver>,
}

impl InteractiveCustomers for ScriptedClass {
    fn poll_purchases(&self, now: ScenarioTime, sim_state: &SimState) -> Vec<(u32, Key)> {
        let mut game = self.game.borrow_mut();
        let round = game.round.as_mut().unwrap();
        let leaders = round
            .servers
            .iter()
            .filter(|server| server.node.role() == Some(Role::Leader));
        let leader_sides: Vec<usize> = leaders.map(|server| server.side).collect();

        match now.since_start().as_millis() {
            1900 => assert_eq!(round.servers[0].node.role(), Some(Role::Leader)),
            2000 | 11_000 => round.toggle(BreakableComponent::Cable),
            2100 | 6100 | 7900 => round.buy_current_seat(round.customers[IN_WEST as usize].id),
            6500 | 7400 => round.buy_current_seat(round.customers[IN_EAST as usize].id),
            10_900 => assert_eq!(leader_sides, [WEST, EAST]),
            _ => {}
        }
        self.driver.borrow_mut().advance_round(&mut game, now, sim_state).orders
    }

    fn on_purchase_completed(&self, operation: &Operation) {
        self.game.borrow_mut().round.as_mut().unwrap().record_outcome(operation);
    }
}

/// Plays the round with the given number, which is also its seed.
fn play(store: Store, number: u64) -> (Round, PurchaseLedger) {
    let mut game = GameState::new(Duration::from_secs(15));
    game.players.toggle_keyboard();
    game.rounds_started = number - 1;
    let (scenario, seed) = open_sale(&mut game, store).unwrap();

    let class = Rc::new(ScriptedClass {
        game: RefCell::new(game),
        driver: RefCell::default(),
    });
    let hooks = RunHooks {
        customers: Some(class.clone()),
        ..RunHooks::default()
    };
    let spec = generate(scenario, store.system(), seed).unwrap();
    let run = execute_with_hooks(&spec, store.system(), &RunOptions::default(), hooks).unwrap();

    let round = class.game.borrow_mut().round.take().unwrap();
    (round, PurchaseLedger::from_run(&run))
}

#[test]
fn later_write_wins_on_either_side_under_dual_primary() {
    let (round, ledger) = play(Store::DualPrimary, 1);

    for (seat, client) in [(5, IN_EAST), (6, IN_WEST)] {
        assert_eq!(receipt_holders(&ledger.outcomes, seat).count(), 2);
        assert_eq!(ledger.owners[seat as usize], Some(client));
        assert!(
            round
                .servers
                .iter()
                .all(|server| server.stores(SeatRequest { seat, client }))
        );
    }
}

#[test]
fn old_raft_leader_sells_nothing_and_deletes_its_entry() {
    for number in 1..=5 {
        let (round, ledger) = play(Store::Raft, number);

        assert_eq!(receipt_holders(&ledger.outcomes, 1).count(), 0);
        assert_eq!(receipt_holders(&ledger.outcomes, 5).collect::<Vec<_>>(), [IN_EAST]);
        for server in &round.servers {
            let deleted_seat = server.last_deleted.map(|request| request.seat);
            assert_eq!(deleted_seat, (server.side == WEST).then_some(1));
        }
    }
}

#[test]
fn only_dual_primary_loses_confirmed_purchases() {
    let scenario = find_built_in("seat-14c").unwrap().prefer_fast();
    let ledger = |system| PurchaseLedger::from_run(&run(&scenario, system, 0, &RunOptions::default()).unwrap());
    let count_lost = |ledger: &PurchaseLedger| {
        let seats = (0..).zip(&ledger.owners);
        seats
            .filter(|(seat, owner)| receipt_holders(&ledger.outcomes, *seat).any(|holder| Some(holder) != **owner))
            .count()
    };

    let dual_primary = ledger(DUAL_PRIMARY);
    let raft = ledger(RAFT);

    assert!(count_lost(&dual_primary) > 0);
    assert_eq!(count_lost(&raft), 0);
    for ledger in [dual_primary, raft] {
        assert_eq!(ledger.outcomes.len(), 4, "four customers try to buy three seats");
        assert_eq!(ledger.owners.iter().flatten().count(), 3, "{:?}", ledger.owners);
    }
}
