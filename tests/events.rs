//! Trace events as text.

use schism::kv::{Key, Tag};
use schism::trace::*;
use schism::trace::{LogPosition, MessageId, MessageKind, Role, Scope, What};
use schism_viewer::columns::variant;
use schism_viewer::event::*;

/// 200 events among five nodes and two client hosts.
fn trace() -> Trace {
    let names = ["world", "n1", "n2", "n3", "n4", "n5", "west.clients", "east.clients"].map(String::from).to_vec();
    let events = (0..200).map(|seq| Event { t_ns: seq.into(), host: HostId(1), seq, what: What::Start }).collect();
    Trace { names, nodes: 5, events, ..Trace::default() }
}

#[test]
fn the_first_diverging_event_is_named() {
    let one = trace();
    assert_eq!(divergence(&one, &one.clone()), None);
    let mut other = one.clone();
    other.events[5].what = What::Truncate { from: 9 };
    let sentence = divergence(&one, &other).unwrap();
    assert!(
        sentence.starts_with("event 5 was ") && sentence.contains("truncates its log from entry 9 on"),
        "{sentence}"
    );
    other = one.clone();
    other.events.truncate(100);
    assert_eq!(first_difference(&one, &other), Some(100));
    assert!(divergence(&one, &other).unwrap().ends_with("and is `nothing more`"));
}

#[test]
fn an_event_is_told_with_what_the_trace_knows() {
    let trace = trace();
    let told = |what| event(&trace, &Event { t_ns: 4_210_123_456, host: HostId(2), seq: 0, what });
    let (at, tag) = (LogPosition { term: 3, leader: HostId(1), index: 118 }, Tag { session: 3, sequence: 7 });
    let message = MessageId { host: HostId(2), number: 17 };
    let class = MessageKind::AppendEntries;
    let nodes = |nodes: &[u16]| nodes.iter().copied().map(HostId).collect();
    let (voters, joint) = (nodes(&[1, 2, 3]), nodes(&[1, 4]));
    for (what, words) in [
        (What::Send { to: HostId(3), message, class, cause: None, payload: 1 }, "sends append_entries m2.17 to n3"),
        (What::Delay { to: HostId(7), message, by_ns: 1_500_000 }, "delays m2.17 to east.clients by 0.001 s"),
        (What::FaultBegin { fault: 0, resolved: Some(HostId(4)) }, "begins fault 0 on n4"),
        (What::Append { at, payload: 1, command: Some(tag) }, "appends entry 118 of term 3 by n1: p3#7"),
        (What::ApplyEntry { at, payload: 1, command: None }, "applies entry 118 of term 3 by n1"),
        (What::Apply { tag, key: Key(0), entry: Some(at) }, "applies p3#7 on k0, which entry 118 carries"),
        (What::Role { role: Role::Primary, scope: Scope::Shard(1), term: 2 }, "becomes primary of shard 1 in term 2"),
        (
            What::Members { at, voters, joint, learners: HostSet::EMPTY },
            "has voters n1, n2, n3, and also n1, n4 as of entry 118 of term 3 by n1",
        ),
        (What::Final { state: 255 }, "holds state 00000000000000ff at the end of the run"),
        (What::Ok { operation: 341, outcome: 1 }, "#341 is acknowledged"),
    ] {
        assert_eq!(told(what), format!("4.210123 s n2 {words}"));
    }
}

/// Every event that a run records has the fields that its words name.
#[test]
fn the_words_of_an_event_name_its_own_fields() {
    let options = schism::run::Options::default();
    let mut kinds = std::collections::BTreeSet::new();
    for (scenario, system) in [("every-fault", "raft"), ("chaos", "dual-primary")] {
        let scenario = schism::scenario::load(scenario).unwrap();
        let trace = schism::run::run(&scenario, system.parse().unwrap(), 3, &options).unwrap().trace;
        for found in &trace.events {
            let line = event(&trace, found);
            assert!(!line.contains('?'), "{line}");
            kinds.insert(variant(&found.what).0);
        }
    }
    assert!(kinds.len() > 30, "only {} kinds of event were told: {kinds:?}", kinds.len());
}
