//! Generation of the client script from a workload and a seed.

use super::{ClientBehaviour, ScriptedOp, TimedOp, WorkloadConfig};
use crate::file::compact_row_format::{parse_node, parse_operation};
use rand::Rng;
use rand::seq::SliceRandom;
use schism_trace::kv::{Key, Op};
use schism_trace::{HostId, rng};
use std::collections::BTreeMap;

/// The factors by which consecutive bursts shorten the intervals between their operations. Some races need simultaneous
/// requests, and others need one request to end while another is in flight.
const BURST_COMPRESSIONS: [u64; 3] = [u64::MAX, 16, 4];
/// The interval between the bursts that use the cold keys.
pub(super) const COLD_INTERVAL: u32 = 4;

/// Yields each number below `count` once per round, in a new random order each round.
#[derive(Clone)]
struct ShuffledCycle {
    count: u32,
    rest_of_round: Vec<u32>,
}

impl ShuffledCycle {
    fn new(count: u32) -> ShuffledCycle {
        ShuffledCycle {
            count,
            rest_of_round: Vec::new(),
        }
    }

    /// Returns the next number, or `None` if `count` is zero.
    fn draw(&mut self, stream: &mut impl Rng) -> Option<u32> {
        if self.rest_of_round.is_empty() {
            self.rest_of_round.extend(0..self.count);
            self.rest_of_round.shuffle(stream);
        }
        self.rest_of_round.pop()
    }
}

/// Generates an open-loop client script that ends at `until_ms`. `client_sites` holds the site index of each client.
///
/// Operations are spread evenly, with jitter within each time slot. Clients take turns, in a new random order each
/// round. Each client cycles through random permutations of the keys that are not cold. Each write uses its operation
/// ID as the value, so values are unique and never 0.
///
/// # Panics
/// Panics if the workload has operations but there are no clients or no keys.
pub fn generate_script(workload: &WorkloadConfig, client_sites: &[usize], until_ms: u64, seed: u64) -> Vec<ScriptedOp> {
    let clients = client_sites.len() as u32;
    let mut stream = rng::stream(seed, "script");
    if workload.sale {
        return generate_sale(workload, client_sites, until_ms, &mut stream);
    }

    let start_us = workload.start_ms * 1000;
    let window_us = (until_ms * 1000).saturating_sub(start_us);
    let operations = u64::from(workload.operations);
    let slot_start = |index: u64| start_us + window_us * index / operations;

    let hot_keys = workload.keys - workload.clients.cold_keys;
    let mut turns = ShuffledCycle::new(clients);
    let mut keys_by_client = vec![ShuffledCycle::new(hot_keys); clients as usize];

    let mut script = Vec::with_capacity(workload.operations as usize);
    for index in 0..workload.operations {
        let client = turns.draw(&mut stream).expect("there is at least one client");
        let keys = &mut keys_by_client[client as usize];
        let key = Key(keys.draw(&mut stream).expect("there is at least one key"));

        let from_us = slot_start(u64::from(index));
        let to_us = slot_start(u64::from(index) + 1);
        let at_us = from_us + rng::scale_below(stream.next_u64(), to_us - from_us);

        let id = index + 1;
        let op = choose_operation(workload, key, u64::from(id), stream.next_u64());
        script.push(ScriptedOp {
            id,
            client,
            at_us,
            op,
            fixed_expectation: false,
            node: None,
        });
    }
    script
}

/// Changes a generated script for `nodes` nodes and `clients` clients so that they behave as in `workload`.
pub(super) fn apply_behaviour(
    script: &mut Vec<ScriptedOp>,
    workload: &WorkloadConfig,
    nodes: u32,
    clients: u32,
    seed: u64,
) {
    let behaviour = &workload.clients;
    let end_us = script.last().map_or(0, |last| last.at_us);
    let mut rewriter = BurstRewriter {
        workload,
        nodes,
        writers: clients.saturating_sub(behaviour.read_only),
        seed,
        end_us,
        values: BTreeMap::new(),
        cold_turn: 0,
    };

    // Every `COLD_INTERVAL`th burst goes to the cold keys. The others cycle through the compressions.
    let burst_size = behaviour.burst.max(1) as usize;
    for (index, burst) in script.chunks_mut(burst_size).enumerate() {
        let is_cold = behaviour.cold_keys > 0 && (index as u32 + 1).is_multiple_of(COLD_INTERVAL);
        if is_cold {
            rewriter.rewrite_cold(burst);
        } else {
            compress_burst(burst, BURST_COMPRESSIONS[index % BURST_COMPRESSIONS.len()]);
            rewriter.rewrite_hot(burst);
        }
    }

    script.retain(|op| !rewriter.is_in_quiet_period(op));
}

/// Divides the intervals between the operations of `burst` by `factor`.
fn compress_burst(burst: &mut [ScriptedOp], factor: u64) {
    let start_us = burst[0].at_us;
    for op in burst {
        op.at_us = start_us + (op.at_us - start_us) / factor;
    }
}

/// The state of applying the behaviour of clients to the consecutive bursts of a script.
struct BurstRewriter<'a> {
    workload: &'a WorkloadConfig,
    nodes: u32,
    /// The number of clients that may write. They have the lowest numbers.
    writers: u32,
    seed: u64,
    /// The time of the last operation of the generated script.
    end_us: u64,
    /// The value that each key has if the operations take effect in the order of the script.
    values: BTreeMap<Key, Option<u64>>,
    /// The number of operations on cold keys so far.
    cold_turn: u32,
}

impl BurstRewriter<'_> {
    /// Replaces the operations of `burst` with the next ones on the cold keys.
    fn rewrite_cold(&mut self, burst: &mut [ScriptedOp]) {
        for op in burst {
            let cold = cold_operation(self.workload, self.cold_turn, op.id.into(), self.seed);
            self.cold_turn += 1;

            let is_writer = op.client < self.writers;
            op.op = if is_writer { cold } else { Op::Get { key: cold.key() } };
        }
    }

    /// Sets the keys, the nodes and the expected values of a burst on keys that are not cold.
    fn rewrite_hot(&mut self, burst: &mut [ScriptedOp]) {
        if !self.workload.clients.spread_bursts {
            let key = burst[0].op.key();
            for op in burst.iter_mut() {
                op.op = op.op.with_key(key);
            }
        }

        // Every chained CAS expects the value from before its burst, so those on one key race.
        let values_before: Vec<Option<u64>> = burst.iter().map(|op| self.value(op.op.key())).collect();
        for (op, expected) in burst.iter_mut().zip(values_before) {
            self.adapt_to_client(op, expected);

            let key = op.op.key();
            let can_succeed = !op.fixed_expectation || self.value(key) == expected;
            if op.op.is_write() && can_succeed && !self.is_in_quiet_period(op) {
                self.values.insert(key, op.op.written_value());
            }
        }
    }

    /// Applies `pinned`, `read_only` and `chained_cas` to `op`. A chained CAS expects `current_value`.
    fn adapt_to_client(&self, op: &mut ScriptedOp, current_value: Option<u64>) {
        let ClientBehaviour {
            pinned, chained_cas, ..
        } = self.workload.clients;

        let own_node = HostId((op.client % self.nodes) as u16 + 1);
        op.node = (op.client < pinned).then_some(own_node);

        if op.client >= self.writers {
            op.op = Op::Get { key: op.op.key() };
        } else if let Op::Cas { expected, .. } = &mut op.op {
            *expected = if chained_cas { current_value } else { None };
            op.fixed_expectation |= chained_cas;
        }
    }

    fn value(&self, key: Key) -> Option<u64> {
        self.values.get(&key).copied().flatten()
    }

    /// Returns `true` if `op` is due in the random period in which its client sends nothing.
    fn is_in_quiet_period(&self, op: &ScriptedOp) -> bool {
        let quiet_us = self.workload.clients.quiet_ms * 1000;
        let latest_start_us = self.end_us.saturating_sub(quiet_us);
        let from_us = rng::scale_below(rng::hash(self.seed, &[op.client.into()]), latest_start_us + 1);
        (from_us..from_us + quiet_us).contains(&op.at_us)
    }
}

/// Returns the operation with the number `turn` among those on the cold keys, which take turns. Each key is put in the
/// first round, and deleted or put again in a random later one.
fn cold_operation(workload: &WorkloadConfig, turn: u32, value: u64, seed: u64) -> Op {
    let count = workload.clients.cold_keys;
    let key = Key(workload.keys - count + turn % count);
    let round = u64::from(turn / count);

    let rounds = u64::from(workload.operations / COLD_INTERVAL / count);
    let random = rng::hash(seed, &[key.0.into(), rounds]);
    let second_write_round = 1 + rng::scale_below(random, rounds.saturating_sub(2).max(1));

    if round == second_write_round && workload.delete > 0 {
        Op::Delete { key }
    } else if round == second_write_round || round == 0 {
        Op::Put { key, value }
    } else {
        Op::Get { key }
    }
}

impl TimedOp {
    /// Converts the operation at `index` in its list. Returns the name of the field that is invalid, if one is.
    pub(super) fn to_scripted(&self, index: usize) -> Result<ScriptedOp, &'static str> {
        let (op, fixed_expectation) = parse_operation(&self.op).ok_or("op")?;
        let node = match &self.node {
            Some(name) => Some(parse_node(name).ok_or("node")?),
            None => None,
        };

        Ok(ScriptedOp {
            id: index as u32 + 1,
            client: self.client,
            at_us: self.at_ms.saturating_mul(1000),
            op,
            fixed_expectation,
            node,
        })
    }
}

/// Generates the ticket sale. For each seat in turn, one client per site tries to buy that seat. The site that goes
/// first rotates.
fn generate_sale(
    workload: &WorkloadConfig,
    client_sites: &[usize],
    until_ms: u64,
    stream: &mut impl Rng,
) -> Vec<ScriptedOp> {
    let mut clients_by_site: BTreeMap<usize, Vec<u32>> = BTreeMap::new();
    for (client, site) in (0..).zip(client_sites) {
        clients_by_site.entry(*site).or_default().push(client);
    }
    let clients_by_site: Vec<Vec<u32>> = clients_by_site.into_values().collect();
    let sites = clients_by_site.len();

    let start_us = workload.start_ms * 1000;
    let slot_us = (until_ms * 1000).saturating_sub(start_us) / u64::from(workload.keys);
    // Send all requests in the first half of the seat's slot, leaving the second half for responses.
    let turn_us = (slot_us / 2 / sites as u64).max(1);

    let mut script = Vec::new();
    for seat in 0..workload.keys {
        let slot_start_us = start_us + u64::from(seat) * slot_us;
        for turn in 0..sites {
            let site = (seat as usize + turn) % sites;
            // The clients of a site take turns from seat to seat.
            let clients = &clients_by_site[site];
            let client = clients[seat as usize % clients.len()];

            let jitter_us = rng::scale_below(stream.next_u64(), turn_us);
            let at_us = slot_start_us + turn as u64 * turn_us + jitter_us;
            let id = script.len() as u32 + 1;
            script.push(ScriptedOp::purchase(id, client, at_us, Key(seat)));
        }
    }
    script
}

/// Maps `random` to a kind of operation, in proportion to the weights of `workload`.
fn choose_operation(workload: &WorkloadConfig, key: Key, value: u64, random: u64) -> Op {
    let get = u64::from(workload.get);
    let put = u64::from(workload.put);
    let delete = u64::from(workload.delete);
    let cas = u64::from(workload.cas);

    let sample = rng::scale_below(random, get + put + delete + cas);
    if sample < get {
        Op::Get { key }
    } else if sample < get + put {
        Op::Put { key, value }
    } else if sample < get + put + delete {
        Op::Delete { key }
    } else {
        Op::Cas {
            key,
            expected: None,
            new: value,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    const NODES: u32 = 3;
    const CLIENTS: u32 = 6;
    const CLIENT_SITES: [usize; CLIENTS as usize] = [0; CLIENTS as usize];
    const BURST_SIZE: u32 = 3;
    const END_MS: u64 = 30_000;
    const SEED: u64 = 11;

    const WORKLOAD: WorkloadConfig = WorkloadConfig {
        operations: 997,
        start_ms: 2000,
        keys: 7,
        get: 4,
        put: 3,
        delete: 1,
        cas: 2,
        clients: ClientBehaviour {
            read_only: 0,
            pinned: 0,
            sticky: false,
            burst: 0,
            spread_bursts: false,
            quiet_ms: 0,
            chained_cas: false,
            cold_keys: 0,
        },
        script: Vec::new(),
        reads_at_leaders: false,
        sale: false,
    };

    #[track_caller]
    fn assert_ordered(script: &[ScriptedOp]) {
        for pair in script.windows(2) {
            assert_eq!(pair[0].id + 1, pair[1].id);
            assert!(pair[0].at_us <= pair[1].at_us);
        }
    }

    #[test]
    fn script_is_ordered_and_writes_unique_values() {
        let script = generate_script(&WORKLOAD, &CLIENT_SITES, END_MS, SEED);

        assert_eq!(script.len(), WORKLOAD.operations as usize);
        assert_ordered(&script);
        let window_us = WORKLOAD.start_ms * 1000..END_MS * 1000;
        assert!(script.iter().all(|op| window_us.contains(&op.at_us)));

        let values: Vec<u64> = script.iter().filter_map(|op| op.op.written_value()).collect();
        assert_eq!(values.iter().collect::<BTreeSet<_>>().len(), values.len());
        assert!(!values.contains(&0));
    }

    #[test]
    fn clients_share_the_script_fairly_and_use_all_keys() {
        let script = generate_script(&WORKLOAD, &CLIENT_SITES, END_MS, SEED);

        let mut by_client: BTreeMap<u32, Vec<&ScriptedOp>> = BTreeMap::new();
        for op in &script {
            by_client.entry(op.client).or_default().push(op);
        }
        assert_eq!(by_client.len(), CLIENTS as usize);

        let fair_share = script.len() / by_client.len();
        for ops in by_client.values() {
            assert!(
                (fair_share..=fair_share + 1).contains(&ops.len()),
                "round-robin is fair, got {}",
                ops.len()
            );
            let keys: BTreeSet<Key> = ops.iter().map(|op| op.op.key()).collect();
            assert_eq!(keys.len(), WORKLOAD.keys as usize, "every client uses all keys");
        }
    }

    #[test]
    fn operation_mix_follows_weights() {
        let workload = WorkloadConfig {
            operations: 10_000,
            ..WORKLOAD
        };
        let script = generate_script(&workload, &CLIENT_SITES, END_MS, SEED);

        // The weights of get, put, delete and CAS are 4, 3, 1 and 2.
        let count = |wanted: fn(&Op) -> bool| script.iter().filter(|op| wanted(&op.op)).count();
        assert!((3_800..4_200).contains(&count(|op| matches!(op, Op::Get { .. }))));
        assert!((2_800..3_200).contains(&count(|op| matches!(op, Op::Put { .. }))));
        assert!((900..1_100).contains(&count(|op| matches!(op, Op::Delete { .. }))));
        assert!((1_850..2_150).contains(&count(|op| matches!(op, Op::Cas { .. }))));
    }

    #[test]
    fn generated_cas_leaves_its_expected_value_open() {
        let only_cas = WorkloadConfig {
            get: 0,
            put: 0,
            delete: 0,
            cas: 1,
            ..WORKLOAD
        };
        let client_sites = [0, 0];
        let seed = 1;

        for op in generate_script(&only_cas, &client_sites, END_MS, seed) {
            assert!(matches!(op.op, Op::Cas { expected: None, .. }));
            assert!(!op.fixed_expectation);
        }
    }

    #[test]
    fn scheduled_times_are_spread_evenly() {
        let workload = WorkloadConfig {
            operations: 1000,
            ..WORKLOAD
        };
        let script = generate_script(&workload, &[0; 3], 12_000, 5);

        for second in 2..12 {
            let scheduled = script
                .iter()
                .filter(|op| op.at().since_start().as_secs() == second)
                .count();
            assert_eq!(scheduled, 100, "second {second}");
        }
    }

    #[test]
    fn sale_requests_each_seat_from_every_site_in_order() {
        let workload = WorkloadConfig {
            sale: true,
            keys: 5,
            ..WORKLOAD
        };
        // Clients 0 and 1 share a site, and client 2 is alone at another.
        let client_sites = [0, 0, 2];
        let lone_client = 2;
        let until_ms = 12_000;
        let seed = 1;
        let script = generate_script(&workload, &client_sites, until_ms, seed);

        let seats: Vec<u32> = script.iter().map(|op| op.op.key().0).collect();
        assert_eq!(seats, [0, 0, 1, 1, 2, 2, 3, 3, 4, 4]);
        assert_ordered(&script);

        for requests_for_seat in script.chunks(2) {
            assert_eq!(
                requests_for_seat.iter().filter(|op| op.client == lone_client).count(),
                1,
                "one buyer at each site"
            );
        }
        for op in &script {
            assert!(matches!(op.op, Op::Cas { expected: None, .. }));
            assert!(op.fixed_expectation);
        }
    }

    /// Returns a script for three nodes and six clients, with bursts of three operations.
    fn script_with_behaviour() -> Vec<ScriptedOp> {
        let mut script = generate_script(&WORKLOAD, &CLIENT_SITES, END_MS, SEED);
        let clients = ClientBehaviour {
            read_only: 2,
            pinned: 4,
            burst: BURST_SIZE,
            quiet_ms: 9000,
            chained_cas: true,
            ..WORKLOAD.clients
        };
        apply_behaviour(
            &mut script,
            &WorkloadConfig { clients, ..WORKLOAD },
            NODES,
            CLIENTS,
            SEED,
        );
        script
    }

    #[test]
    fn operations_of_a_burst_race_on_one_key() {
        let script = script_with_behaviour();
        // IDs start at 1.
        let burst_number = |op: &ScriptedOp| (op.id - 1) / BURST_SIZE;

        // Apply the writes in order. Each CAS must expect the value from before its burst, so it loses a race if an
        // earlier write of the burst has changed that value.
        let mut store: BTreeMap<Key, Option<u64>> = BTreeMap::new();
        let mut lost_races = 0;
        for burst in script.chunk_by(|a, b| burst_number(a) == burst_number(b)) {
            let key = burst[0].op.key();
            assert!(burst.iter().all(|op| op.op.key() == key));

            let current = store.entry(key).or_default();
            let before_burst = *current;
            for write in burst.iter().map(|op| op.op).filter(Op::is_write) {
                if let Op::Cas { expected, .. } = write {
                    assert_eq!(expected, before_burst, "{write} cannot succeed");
                    if expected != *current {
                        lost_races += 1;
                        continue;
                    }
                }
                *current = write.written_value();
            }
        }
        assert!(lost_races > 0);
    }

    #[test]
    fn largest_group_of_simultaneous_operations_is_a_whole_burst() {
        let script = script_with_behaviour();
        let most_simultaneous = script.chunk_by(|a, b| a.at_us == b.at_us).map(<[_]>::len).max();
        assert_eq!(most_simultaneous, Some(BURST_SIZE as usize));
    }

    #[test]
    fn clients_behave_as_configured() {
        let script = script_with_behaviour();

        for client in 0..6 {
            let ops: Vec<_> = script.iter().filter(|op| op.client == client).collect();
            assert_eq!(ops.iter().any(|op| op.op.is_write()), client < 4);

            let pinned_node = [1, 2, 3, 1].get(client as usize).copied().map(HostId);
            assert!(ops.iter().all(|op| op.node == pinned_node));

            let mut times = vec![0];
            times.extend(ops.iter().map(|op| op.at_us));
            times.push(30_000_000);
            assert!(
                times.windows(2).any(|pair| pair[1] - pair[0] >= 9_000_000),
                "client {client} is never quiet"
            );
        }
    }

    #[test]
    fn cold_keys_are_put_and_deleted_once_and_then_read() {
        let clients = ClientBehaviour {
            burst: BURST_SIZE,
            cold_keys: 20,
            ..WORKLOAD.clients
        };
        let workload = WorkloadConfig {
            keys: 23,
            clients,
            ..WORKLOAD
        };
        let mut script = generate_script(&workload, &CLIENT_SITES, END_MS, SEED);
        apply_behaviour(&mut script, &workload, NODES, CLIENTS, SEED);

        let first_cold_key = workload.keys - workload.clients.cold_keys;
        let mut deleted_at_s = BTreeSet::new();
        for key in (first_cold_key..workload.keys).map(Key) {
            let ops: Vec<_> = script.iter().filter(|op| op.op.key() == key).collect();
            let writes: Vec<_> = ops.iter().filter(|op| op.op.is_write()).collect();

            assert_eq!(writes.len(), 2);
            assert!(matches!(writes[0].op, Op::Put { .. }));
            assert!(matches!(writes[1].op, Op::Delete { .. }));
            assert_eq!(ops.last().unwrap().op, Op::Get { key });
            deleted_at_s.insert(writes[1].at().since_start().as_secs());
        }
        assert!(
            deleted_at_s.len() >= 10,
            "deletes should be spread over the run: {deleted_at_s:?}"
        );
    }

    #[test]
    fn script_depends_only_on_seed() {
        assert_eq!(
            generate_script(&WORKLOAD, &[0; 4], 9_000, 3),
            generate_script(&WORKLOAD, &[0; 4], 9_000, 3)
        );
        assert_ne!(
            generate_script(&WORKLOAD, &[0; 4], 9_000, 3),
            generate_script(&WORKLOAD, &[0; 4], 9_000, 4)
        );
    }
}
