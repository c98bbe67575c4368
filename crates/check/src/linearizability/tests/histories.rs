//! Small random histories of one key, most of them of up to eight operations: brute force can judge them.

use super::*;

/// Options of a small random history.
#[derive(Debug, Clone, Copy)]
struct Small {
    operations: usize,
    /// Whether values may repeat.
    repeats: bool,
    deletes: bool,
    cas: bool,
    /// Whether a cas may expect absence.
    creates: bool,
    /// Whether there are answers that say less or more than usual.
    odd: bool,
    unknown: bool,
    /// Whether answers come from a simulated store, one of them changed now and then.
    plausible: bool,
}

/// A small random history of one key; times tie often.
pub(super) fn small(seed: u64) -> Columns {
    small_of(seed, false)
}

/// The same, if `creates` of unique values with deletes and cas that expect absence: the presence engine's.
pub(super) fn small_of(seed: u64, creates: bool) -> Columns {
    let mut random = rng::stream(seed, "linearizability/small");
    let mut flag = |chance| random.random_bool(chance);
    let shape = Small {
        operations: 0,
        repeats: flag(0.25),
        deletes: flag(0.5),
        cas: flag(0.6),
        creates: flag(0.4),
        odd: flag(0.1),
        unknown: flag(0.5),
        plausible: flag(0.7),
    };
    let shape = match creates {
        true => Small { repeats: false, deletes: true, cas: true, creates: true, odd: false, ..shape },
        false => shape,
    };
    let shape = Small { operations: random.random_range(1..=8), ..shape };
    let span = random.random_range(2..=3 * shape.operations as u64);
    let mut rows: Vec<Row> = Vec::new();
    let mut effects: Vec<(u64, usize)> = Vec::new();
    for at in 0..shape.operations {
        let start_ns = random.random_range(0..span);
        let end_ns = start_ns + random.random_range(0..=span / 2 + 1);
        let unknown = shape.unknown && random.random_bool(0.25);
        let own = if shape.repeats { random.random_range(0..3) } else { at as u64 + 1 };
        let any = random.random_range(0..=shape.operations as u64 + 1);
        let other = if shape.repeats { any % 3 } else { any };
        let seen = if random.random_bool(0.2) { None } else { Some(other) };
        let expected = if shape.creates { seen } else { Some(other) };
        let call = match random.random_range(0..12) {
            0..4 => Call::Get(seen),
            4..7 => Call::Put(own),
            7..9 if shape.deletes => Call::Delete,
            9 if shape.odd => Call::DeleteTold { found: random.random_bool(0.5) },
            9..12 if shape.cas => match random.random_range(0..4) {
                0 => Call::CasMismatch { expected, new: own, found: Some(seen) },
                1 if shape.odd => Call::CasMismatch { expected, new: own, found: None },
                _ => Call::Cas { expected, new: own },
            },
            _ => Call::Put(own),
        };
        effects.push((random.random_range(start_ns..=end_ns), at));
        rows.push(Row {
            id: at as u32,
            client: at as u32,
            key: 3,
            call,
            start_ns,
            end_ns: if unknown { NEVER_NS } else { end_ns },
            ending: if unknown { Ending::Info } else { Ending::Ok },
        });
    }
    if shape.plausible {
        answer(shape, &mut random, &mut rows, effects);
    }
    rows.into_iter().collect()
}

/// A history that often has no order: the key is found absent more often than it is deleted, or, with `repeats`, values are
/// read that were written more than once.
pub(super) fn contradictory(seed: u64, repeats: bool) -> Columns {
    let mut random = rng::stream(seed, "linearizability/contradictory");
    let operation = |id: u32| {
        let start_ns = 2 * u64::from(id) + random.random_range(0..3);
        let end_ns = if random.random_bool(0.1) { NEVER_NS } else { start_ns + random.random_range(0..6) };
        let written = u64::from(if repeats { id % 3 } else { id });
        let call = match random.random_range(0..8) {
            0..3 => Call::Put(written),
            3..5 => Call::Delete,
            5 => Call::Cas { expected: Some(random.random_range(0..7)), new: written },
            _ => Call::Get(repeats.then(|| random.random_range(0..3))),
        };
        row(id, id, call, start_ns, end_ns)
    };
    (0..7).map(operation).collect()
}

/// Lets a simulated store answer, which each operation reaches at its instant of `effects`; one answer may be spoilt.
fn answer(shape: Small, random: &mut impl RngExt, rows: &mut [Row], mut effects: Vec<(u64, usize)>) {
    effects.sort_unstable();
    let spoilt = random.random_range(0..2 * shape.operations);
    let mut holds = None;
    for (_, at) in effects {
        let lost = rows[at].ending == Ending::Info && random.random_bool(0.3);
        if at == spoilt || lost {
            continue;
        }
        let call = match rows[at].call {
            Call::Get(_) => Call::Get(holds),
            Call::Cas { new, expected } => {
                // Mostly expect the current value, or hardly any cas would match.
                let expected =
                    if random.random_bool(0.7) && (shape.creates || holds.is_some()) { holds } else { expected };
                match holds == expected || rows[at].ending == Ending::Info {
                    true => Call::Cas { expected, new },
                    false => Call::CasMismatch { expected, new, found: Some(holds) },
                }
            }
            Call::CasMismatch { expected, new, found } if holds != expected => {
                Call::CasMismatch { expected, new, found: found.map(|_| holds) }
            }
            Call::DeleteTold { .. } => Call::DeleteTold { found: holds.is_some() },
            call => call,
        };
        rows[at].call = call;
        match call {
            Call::Put(value) => holds = Some(value),
            Call::Cas { expected, new } if holds == expected => holds = Some(new),
            Call::Delete | Call::DeleteTold { .. } => holds = None,
            _ => {}
        }
    }
}
