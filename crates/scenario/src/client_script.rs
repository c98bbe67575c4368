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
    let mut turns: Vec<u32> = Vec::new();
    let mut remaining_keys: Vec<Vec<u32>> = vec![Vec::new(); clients as usize];
    let mut script = Vec::with_capacity(workload.operations as usize);
    for index in 0..workload.operations {
        if turns.is_empty() {
            turns = (0..clients).collect();
            turns.shuffle(&mut stream);
        }
        let client = turns.pop().expect("there is at least one client");
        let keys = &mut remaining_keys[client as usize];
        if keys.is_empty() {
            keys.extend(0..workload.keys - workload.clients.cold_keys);
            keys.shuffle(&mut stream);
        }
        let key = Key(keys.pop().expect("there is at least one key"));
        let (from_us, to_us) = (slot_start(u64::from(index)), slot_start(u64::from(index) + 1));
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
    [nodes, clients]: [u32; 2],
    seed: u64,
) {
    let ClientBehaviour {
        read_only,
        pinned,
        burst,
        spread_bursts,
        quiet_ms,
        chained_cas,
        cold_keys,
    } = workload.clients;
    let latest_start_us = script
        .last()
        .map_or(0, |last| last.at_us)
        .saturating_sub(quiet_ms * 1000);
    let is_quiet = |op: &ScriptedOp| {
        let from_us = rng::scale_below(rng::hash(seed, &[op.client.into()]), latest_start_us + 1);
        (from_us..from_us + quiet_ms * 1000).contains(&op.at_us)
    };
    // The value that each key has if the operations take effect in the order of the script.
    let mut values: BTreeMap<Key, Option<u64>> = BTreeMap::new();
    let mut cold_turns = 0..;
    for (burst, number) in script.chunks_mut(burst.max(1) as usize).zip(1..) {
        if cold_keys > 0 && number % COLD_INTERVAL == 0 {
            for (op, turn) in burst.iter_mut().zip(&mut cold_turns) {
                let is_writer = op.client < clients.saturating_sub(read_only);
                let cold = cold_operation(workload, turn, op.id.into(), seed);
                op.op = if is_writer { cold } else { Op::Get { key: cold.key() } };
            }
            continue;
        }
        let compression = BURST_COMPRESSIONS[(number - 1) as usize % BURST_COMPRESSIONS.len()];
        let start_us = burst[0].at_us;
        let keys = burst
            .iter()
            .map(|op| if spread_bursts { op.op.key() } else { burst[0].op.key() });
        let before = Vec::from_iter(keys.map(|key| (key, values.get(&key).copied().flatten())));
        for (op, (key, expected)) in burst.iter_mut().zip(before) {
            let value = values.entry(key).or_default();
            op.at_us = start_us + (op.at_us - start_us) / compression;
            op.node = (op.client < pinned).then_some(HostId((op.client % nodes) as u16 + 1));
            op.op = match op.op {
                _ if op.client >= clients.saturating_sub(read_only) => Op::Get { key },
                Op::Cas { new, .. } => Op::Cas {
                    key,
                    expected: expected.filter(|_| chained_cas),
                    new,
                },
                other => other.with_key(key),
            };
            op.fixed_expectation |= chained_cas && matches!(op.op, Op::Cas { .. });
            if op.op.is_write() && !is_quiet(op) && (!op.fixed_expectation || *value == expected) {
                *value = op.op.written_value();
            }
        }
    }
    script.retain(|op| !is_quiet(op));
}

/// Returns the operation with the number `turn` among those on the cold keys, which take turns. Each key is put in the
/// first round, and deleted or put again in a random later one.
fn cold_operation(workload: &WorkloadConfig, turn: u32, value: u64, seed: u64) -> Op {
    let count = workload.clients.cold_keys;
    let (key, round) = (Key(workload.keys - count + turn % count), u64::from(turn / count));
    let rounds = u64::from(workload.operations / COLD_INTERVAL / count);
    let second = 1 + rng::scale_below(
        rng::hash(seed, &[key.0.into(), rounds]),
        rounds.saturating_sub(2).max(1),
    );
    match round {
        _ if round == second && workload.delete > 0 => Op::Delete { key },
        _ if round == second || round == 0 => Op::Put { key, value },
        _ => Op::Get { key },
    }
}

impl TimedOp {
    /// Converts the operation at `index` in its list. Returns the name of the field that is invalid, if one is.
    pub(super) fn to_scripted(&self, index: usize) -> Result<ScriptedOp, &'static str> {
        let (op, fixed_expectation) = parse_operation(&self.op).ok_or("op")?;
        let node = self
            .node
            .as_deref()
            .map(|name| parse_node(name).ok_or("node"))
            .transpose()?;
        let (id, at_us) = (index as u32 + 1, self.at_ms.saturating_mul(1000));
        Ok(ScriptedOp {
            id,
            client: self.client,
            at_us,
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
    client_sites
        .iter()
        .zip(0..)
        .for_each(|(site, client)| clients_by_site.entry(*site).or_default().push(client));
    let clients_by_site: Vec<Vec<u32>> = clients_by_site.into_values().collect();
    let start_us = workload.start_ms * 1000;
    let slot_us = (until_ms * 1000).saturating_sub(start_us) / u64::from(workload.keys);
    // Send all requests in the first half of the seat's slot, leaving the second half for responses.
    let turn_us = (slot_us / 2 / clients_by_site.len() as u64).max(1);
    let mut script = Vec::new();
    for seat in 0..workload.keys {
        let from_first = clients_by_site
            .iter()
            .cycle()
            .skip(seat as usize % clients_by_site.len());
        for (turn, clients) in (0..).zip(from_first.take(clients_by_site.len())) {
            let client = clients[seat as usize % clients.len()];
            let at_us =
                start_us + u64::from(seat) * slot_us + turn * turn_us + rng::scale_below(stream.next_u64(), turn_us);
            script.push(ScriptedOp::purchase(script.len() as u32 + 1, client, at_us, Key(seat)));
        }
    }
    script
}

fn choose_operation(workload: &WorkloadConfig, key: Key, value: u64, random: u64) -> Op {
    let WorkloadConfig {
        get, put, delete, cas, ..
    } = *workload;
    let [get, put, delete, cas] = [get, put, delete, cas].map(u64::from);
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

    #[test]
    fn script_is_ordered_unique_and_fair() {
        let script = generate_script(&WORKLOAD, &[0; 6], 30_000, 11);
        assert_eq!(script.len(), 997);
        assert!(
            script
                .windows(2)
                .all(|pair| pair[0].id + 1 == pair[1].id && pair[0].at_us <= pair[1].at_us)
        );
        assert!(script.iter().all(|op| (2_000_000..30_000_000).contains(&op.at_us)));
        let values: Vec<u64> = script.iter().filter_map(|op| op.op.written_value()).collect();
        assert_eq!(values.iter().collect::<BTreeSet<_>>().len(), values.len());
        assert!(!values.contains(&0));
        let mut by_client: BTreeMap<u32, Vec<&ScriptedOp>> = BTreeMap::new();
        script
            .iter()
            .for_each(|op| by_client.entry(op.client).or_default().push(op));
        assert_eq!(by_client.len(), 6);
        for ops in by_client.values() {
            assert!(
                (166..=167).contains(&ops.len()),
                "round-robin is fair, got {}",
                ops.len()
            );
            assert_eq!(
                ops.iter().map(|op| op.op.key()).collect::<BTreeSet<_>>().len(),
                7,
                "every client uses all keys"
            );
        }
    }

    #[test]
    fn operation_mix_follows_weights() {
        let script = generate_script(
            &WorkloadConfig {
                operations: 10_000,
                ..WORKLOAD
            },
            &[0; 6],
            30_000,
            11,
        );
        let count = |wanted: fn(&Op) -> bool| script.iter().filter(|op| wanted(&op.op)).count();
        assert!((3_800..4_200).contains(&count(|op| matches!(op, Op::Get { .. }))));
        assert!((2_800..3_200).contains(&count(|op| matches!(op, Op::Put { .. }))));
        assert!((900..1_100).contains(&count(|op| matches!(op, Op::Delete { .. }))));
        assert!((1_850..2_150).contains(&count(|op| matches!(op, Op::Cas { .. }))));
        let only = |get, put, delete, cas| WorkloadConfig {
            get,
            put,
            delete,
            cas,
            ..WORKLOAD
        };
        let script = generate_script(&only(0, 0, 0, 1), &[0; 2], 30_000, 1);
        assert!(
            script
                .iter()
                .all(|op| matches!(op.op, Op::Cas { expected: None, .. }) && !op.fixed_expectation)
        );
    }

    #[test]
    fn scheduled_times_are_spread_evenly() {
        let script = generate_script(
            &WorkloadConfig {
                operations: 1000,
                ..WORKLOAD
            },
            &[0; 3],
            12_000,
            5,
        );
        for (second, expected) in (2..12).map(|second| (second, 100)) {
            let scheduled = script.iter().filter(|op| op.at_us / 1_000_000 == second).count();
            assert_eq!(scheduled, expected, "second {second}");
        }
    }

    #[test]
    fn sale_requests_each_seat_from_every_site_in_order() {
        let script = generate_script(
            &WorkloadConfig {
                sale: true,
                keys: 5,
                ..WORKLOAD
            },
            &[0, 0, 2],
            12_000,
            1,
        );
        let seats: Vec<u32> = script.iter().map(|op| op.op.key().0).collect();
        assert_eq!(seats, [0, 0, 1, 1, 2, 2, 3, 3, 4, 4]);
        assert!(
            script
                .windows(2)
                .all(|pair| pair[0].id + 1 == pair[1].id && pair[0].at_us <= pair[1].at_us)
        );
        for pair in script.chunks(2) {
            assert_eq!(
                pair.iter().filter(|op| op.client == 2).count(),
                1,
                "one buyer at each site"
            );
            assert!(
                pair.iter()
                    .all(|op| matches!(op.op, Op::Cas { expected: None, .. }) && op.fixed_expectation)
            );
        }
    }

    #[test]
    fn clients_behave_as_configured() {
        let mut script = generate_script(&WORKLOAD, &[0; 6], 30_000, 11);
        let clients = ClientBehaviour {
            read_only: 2,
            pinned: 4,
            burst: 3,
            quiet_ms: 9000,
            chained_cas: true,
            ..WORKLOAD.clients
        };
        apply_behaviour(&mut script, &WorkloadConfig { clients, ..WORKLOAD }, [3, 6], 11);
        let (mut values, mut races) = (BTreeMap::new(), 0);
        for burst in script.chunk_by(|a, b| (a.id - 1) / 3 == (b.id - 1) / 3) {
            assert!(burst.iter().all(|op| op.op.key() == burst[0].op.key()));
            let value: &mut Option<u64> = values.entry(burst[0].op.key()).or_default();
            let before = *value;
            for write in burst.iter().map(|op| op.op).filter(Op::is_write) {
                match write {
                    Op::Cas { expected, .. } if expected != before => panic!("{write} cannot succeed"),
                    Op::Cas { expected, .. } if expected != *value => races += 1,
                    _ => *value = write.written_value(),
                }
            }
        }
        assert!(races > 0);
        for client in 0..6 {
            let ops: Vec<_> = script.iter().filter(|op| op.client == client).collect();
            assert_eq!(ops.iter().any(|op| op.op.is_write()), client < 4);
            assert!(
                ops.iter()
                    .all(|op| op.node == [1, 2, 3, 1].get(client as usize).map(|node| HostId(*node)))
            );
            let times = Vec::from_iter([0].into_iter().chain(ops.iter().map(|op| op.at_us)).chain([30_000_000]));
            assert!(
                times.windows(2).any(|pair| pair[1] - pair[0] >= 9_000_000),
                "client {client} is never quiet"
            );
        }
        assert_eq!(
            script.chunk_by(|a, b| a.at_us == b.at_us).map(<[_]>::len).max(),
            Some(3)
        );
    }

    #[test]
    fn cold_keys_are_put_and_deleted_once_and_then_read() {
        let clients = ClientBehaviour {
            burst: 3,
            cold_keys: 20,
            ..WORKLOAD.clients
        };
        let workload = WorkloadConfig {
            keys: 23,
            clients,
            ..WORKLOAD
        };
        let mut script = generate_script(&workload, &[0; 6], 30_000, 11);
        apply_behaviour(&mut script, &workload, [3, 6], 11);
        let mut deleted_at_s = BTreeSet::new();
        for key in (3..23).map(Key) {
            let ops = Vec::from_iter(script.iter().filter(|op| op.op.key() == key));
            let writes = Vec::from_iter(ops.iter().filter(|op| op.op.is_write()));
            assert!(matches!(
                Vec::from_iter(writes.iter().map(|op| op.op))[..],
                [Op::Put { .. }, Op::Delete { .. }]
            ));
            assert_eq!(ops.last().unwrap().op, Op::Get { key });
            deleted_at_s.insert(writes[1].at_us / 1_000_000);
        }
        assert!(deleted_at_s.len() >= 10, "{deleted_at_s:?}");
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
