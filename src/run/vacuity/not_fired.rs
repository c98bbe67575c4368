//! Faults that struck nothing: they waited for the n-th operation of a disk that had fewer, or left it to chance whether anything
//! happens, and nothing did; or without them all would have been the same, as with the clock of a node that is down.

use crate::fault::effect::{Effect, Scene};
use crate::fault::fold::Active;
use crate::fault::state::{ClockState, DiskState};
use crate::run::fault_spans::{FaultSpan, fault_spans};
use crate::sim::{Evidence, World};
use crate::trace::{HostId, MessageKind, What};
use std::collections::{BTreeMap, BTreeSet};

/// The faults of a world that began and never struck, by their places in its schedule, with a few words each.
pub(super) fn find(world: &World, evidence: &Evidence) -> BTreeMap<usize, &'static str> {
    let begun = fault_spans(&evidence.trace);
    let powered_off = evidence.trace.events.iter().filter(|event| matches!(event.what, What::PowerOff { .. }));
    let powered_off: Vec<(u64, HostId)> = powered_off.map(|event| (event.t_ns, event.host)).collect();
    let has_struck = |(fault, span): (&usize, &FaultSpan)| {
        let during = |all: &[(u64, HostId)], of: &dyn Fn(HostId) -> bool| {
            all.iter().any(|(at_ns, host)| (span.from_ns..=span.until_ns).contains(at_ns) && of(*host))
        };
        let scene = Scene { topology: &world.topology, resolved: span.resolved };
        let effect = world.schedule.faults[*fault].kind.effect(&scene);
        let nodes = effect.nodes();
        match effect {
            // Nobody has the role that it names.
            _ if nodes.is_empty() && effect.links().is_empty() => true,
            Effect::Power { at_operation: Some(_), .. } => during(&powered_off, &|host| nodes.contains(host)),
            Effect::DiskError(..) => during(&evidence.disk_failures, &|host| nodes.contains(host)),
            Effect::Disk(_, DiskState { fails, full, corrupt_ppm, .. }) if fails || full || corrupt_ppm > 0 => {
                during(&evidence.disk_failures, &|host| nodes.contains(host))
            }
            // Jitter is in no list of what happened to messages.
            Effect::Messages { chaos, .. } if chaos.jitter_ms == 0 => {
                let links = effect.links();
                evidence.message_faults.iter().any(|done| links.contains(&(done.place.from, done.place.to)))
            }
            _ => true,
        }
    };
    let not_fired =
        begun.iter().filter(|begun| !has_struck(*begun)).map(|(fault, _)| (*fault, "never struck anything"));
    let needless = needless(world, &begun);
    let has_role = |fault: usize| world.schedule.faults[fault].kind.role().is_some();
    let why = |fault: usize| match has_role(fault) && begun[&fault].resolved.is_none() {
        true => (fault, "changed nothing, as no node had the role"),
        false => (fault, "changed nothing"),
    };
    let mut found: BTreeMap<usize, &str> = not_fired.chain(needless.iter().map(|fault| why(*fault))).collect();
    // Who has a role in that moment is luck, and no reason to doubt the run if other faults struck.
    if found.len() < begun.len() {
        found.retain(|fault, _| !(needless.contains(fault) && has_role(*fault)));
    }
    found
}

/// The faults that change nothing beside those that began before them.
fn needless(world: &World, begun: &BTreeMap<usize, FaultSpan>) -> BTreeSet<usize> {
    let Ok(mut active) = world.active() else { return BTreeSet::new() };
    let mut needless: BTreeSet<usize> = begun.keys().copied().collect();
    for edge in &world.timeline().edges {
        active.apply(edge, begun.get(&(edge.fault as usize)).and_then(|span| span.resolved));
        // Most faults have shown by now that they change something.
        if !active.faults().any(|fault| needless.contains(&(fault as usize))) {
            continue;
        }
        let mut with = active.clone();
        for fault in active.faults().collect::<Vec<_>>().into_iter().rev() {
            let mut without = with.clone();
            without.end(fault);
            if needless.contains(&(fault as usize)) && !are_alike(&with, &without) {
                needless.remove(&(fault as usize));
            }
            with = without;
        }
    }
    needless
}

/// Whether two sets of faults make the same of all that hosts can notice. The dead notice nothing, but a clock goes on without them;
/// and clients never speak to each other.
fn are_alike(one: &Active, other: &Active) -> bool {
    let topology = one.topology();
    let is_dead = |host: HostId| one.process(host).is_dead();
    let node = |active: &Active, node: HostId| {
        let ClockState { offset_ns, drift_ppm } = active.clock(node);
        let living = (!is_dead(node)).then(|| (active.disk(node), offset_ns));
        (active.process(node), drift_ppm, living)
    };
    let is_same_link = |from: HostId, to: HostId| {
        one.link(from, to).passage() == other.link(from, to).passage()
            && MessageKind::ALL.iter().all(|kind| one.chaos(from, to, *kind) == other.chaos(from, to, *kind))
    };
    let hosts = || (1..topology.hosts() as u16).map(HostId).filter(|host| !is_dead(*host));
    let nodes = topology.all_nodes();
    let links = || hosts().flat_map(|from| hosts().map(move |to| (from, to)));
    let mut used = links().filter(|(from, to)| from != to && (nodes.contains(*from) || nodes.contains(*to)));
    one.voters() == other.voters()
        && nodes.iter().all(|host| node(one, host) == node(other, host))
        && used.all(|(from, to)| is_same_link(from, to))
}

#[cfg(test)]
mod tests {
    use crate::run::{Options, Outcome, System, run};
    use crate::scenario::Scenario;

    /// What comes of these faults.
    fn outcome(faults: &str) -> Outcome {
        let text = format!(
            "version = 1\nname = \"struck\"\ntitle = \"Struck\"\nsites = [{{ name = \"a\", nodes = 3, clients = 3 }}]\n\
             timing = {{ duration_ms = 9000 }}\nworkload = {{ operations = 200 }}\nfaults = [{faults}]"
        );
        let scenario = Scenario::parse("struck", &text).unwrap();
        run(&scenario, System::RAFT, 1, &Options::default()).expect("it runs").outcome
    }

    /// Whether the run says that this fault struck nothing.
    fn did_not_fire(fault: &str) -> bool {
        let outcome = outcome(&format!("{{ at_ms = 3000, for_ms = 3000, {fault} }}"));
        outcome.inconclusive.iter().any(|why| why.starts_with("never struck anything"))
    }

    /// Why this fault changes nothing, after another one from 3 to 6 s, if so.
    fn needless(first: &str, fault: &str) -> String {
        let outcome =
            outcome(&format!("{{ at_ms = 3000, for_ms = 3000, {first} }}, {{ at_ms = 3500, for_ms = 2000, {fault} }}"));
        outcome.inconclusive.join("; ")
    }

    #[test]
    fn what_waits_for_its_moment_or_is_left_to_chance_may_never_strike() {
        for (fault, seldom, often) in [
            (r#"fault = "power_loss", target = "n1", at_operation"#, 100_000, 2),
            (r#"fault = "disk_errors", target = "n1", at_operation"#, 100_000, 2),
            (r#"fault = "messages", from = ["n1"], to = ["n2"], loss_ppm"#, 1, 500_000),
        ] {
            assert!(did_not_fire(&format!("{fault} = {seldom}")), "{fault} = {seldom}");
            assert!(!did_not_fire(&format!("{fault} = {often}")), "{fault} = {often}");
        }
        assert!(!did_not_fire(r#"fault = "disk_errors", target = "n1""#));
        assert!(!did_not_fire(r#"fault = "messages", jitter_ms = 3"#));
    }

    #[test]
    fn a_role_that_nobody_has_matters_if_no_other_fault_struck() {
        let of_leader = |at_ms: u64, kind: &str| {
            format!(r#"{{ at_ms = {at_ms}, for_ms = 900, fault = "{kind}", target = "@leader" }}"#)
        };
        let alone = outcome(&of_leader(1, "kill")).inconclusive;
        assert!(alone[0].starts_with("changed nothing, as no node had the role: kill of @leader"), "{alone:?}");
        let after_another = outcome(&[of_leader(4000, "kill"), of_leader(4100, "pause")].join(", ")).inconclusive;
        assert_eq!(after_another, Vec::<String>::new());
    }

    #[test]
    fn what_is_the_same_without_a_fault_is_not_its_doing() {
        let kill = r#"fault = "kill", target = "n3""#;
        let down = [
            kill,
            r#"fault = "pause", target = "n3""#,
            r#"fault = "clock", target = "n3", offset_ms = 500"#,
            r#"fault = "slow_disk", target = "n3", extra_ms = 500"#,
        ];
        for fault in down {
            assert!(needless(kill, fault).starts_with("changed nothing: "), "{fault}");
        }
        let idle = [
            r#"fault = "isolate", target = "n3""#,
            r#"fault = "latency", a = ["n1"], b = ["n1"], extra_ms = 900"#,
            r#"fault = "membership", voters = ["n1", "n2", "n3"]"#,
        ];
        for fault in idle {
            assert!(needless(kill, fault).starts_with("changed nothing: "), "{fault}");
        }
        let two = [
            (kill, r#"fault = "power_loss", target = "n3""#),
            (kill, r#"fault = "clock", target = "n3", drift_ppm = 100000"#),
            (r#"fault = "pause", target = "n3""#, kill),
            (r#"fault = "partition", groups = [["n1"], ["n2"]]"#, r#"fault = "isolate", target = "n2""#),
        ];
        for (first, second) in two {
            assert_eq!(needless(first, second), "", "{second}");
        }
    }
}
