//! Conformance tests for all fault kinds, and helpers for the tests of individual kinds.

use super::*;
use crate::active_faults::{ActiveFaults, ProcessState};
use crate::combined_effects::DiskState;
use crate::definition::{FieldDescriptor, NemesisPolicy, NodeImpact};
use crate::nemesis::Nemesis;
use crate::schedule::{Fault, FaultSchedule, MessageChaos};
use crate::schedule_validation::{ScheduleError, validate_schedule};
use crate::topology::tests::{site, two_sites};
use crate::topology::{SiteSpec, TargetRole, Topology};
use schism_trace::HostId;
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;
use std::time::Duration;

pub(crate) fn target(name: &str) -> Target {
    Target(name.into())
}

pub(crate) fn targets(names: &[&str]) -> Vec<Target> {
    names.iter().map(|name| target(name)).collect()
}

/// Starts a single fault. If the fault targets a role, `role_holder` is the host that holds the role.
pub(crate) fn started_in(topology: &Topology, kind: impl Into<FaultKind>, role_holder: Option<u16>) -> ActiveFaults {
    let faults = vec![Fault::new(0, None, kind)];
    let mut active = ActiveFaults::new(topology, &FaultSchedule { faults }, MessageChaos::NONE, 1000).unwrap();
    active.start(0, role_holder.map(HostId));
    active
}

/// Starts a single fault in [`two_sites`].
pub(crate) fn started(kind: impl Into<FaultKind>, role_holder: Option<u16>) -> ActiveFaults {
    started_in(&two_sites(), kind, role_holder)
}

/// Returns the partitioned links as (from, to).
pub(crate) fn partitioned_links(active: &ActiveFaults) -> Vec<(u16, u16)> {
    let hosts = || 1..active.topology().host_count() as u16;
    hosts()
        .flat_map(|from| hosts().map(move |to| (from, to)))
        .filter(|(from, to)| active.link_state(HostId(*from), HostId(*to)).partitioned)
        .collect()
}

/// Returns each pair in both directions, sorted.
pub(crate) fn both_directions(pairs: &[(u16, u16)]) -> Vec<(u16, u16)> {
    let mut all: Vec<_> = pairs.iter().flat_map(|(a, b)| [(*a, *b), (*b, *a)]).collect();
    all.sort_unstable();
    all
}

/// Returns the validation error for a fault in [`two_sites`].
pub(crate) fn validation_error(kind: impl Into<FaultKind>) -> String {
    let fault = Fault::new(5000, Some(1000), kind);
    validate_schedule(&[fault], &two_sites(), 10_000)
        .unwrap_err()
        .to_string()
}

fn validate_kind(kind: &FaultKind, topology: &Topology) -> Result<(), ScheduleError> {
    let fault = Fault::new(0, None, kind.clone());
    validate_schedule(&[fault], topology, 1000)
}

/// Returns sampled faults of the given kind.
fn examples(descriptor: &FaultDescriptor, topology: &Topology) -> Vec<FaultKind> {
    let kind = FaultKindId::ALL
        .iter()
        .find(|kind| kind.descriptor() == descriptor)
        .unwrap();
    (0..100)
        .map(|seed| {
            FaultKind::sample(
                *kind,
                &mut FaultParameterSampler::new(topology, &NemesisRanges::default(), seed),
            )
        })
        .collect()
}

fn to_json_object(kind: &FaultKind) -> Map<String, Value> {
    serde_json::to_value(kind).unwrap().as_object().unwrap().clone()
}

fn from_json_object(object: Map<String, Value>) -> serde_json::Result<FaultKind> {
    serde_json::from_value(Value::Object(object))
}

/// Returns the strings in a JSON string or in nested arrays.
fn strings_mut(value: &mut Value) -> Vec<&mut String> {
    match value {
        Value::String(name) => vec![name],
        Value::Array(values) => values.iter_mut().flat_map(strings_mut).collect(),
        _ => Vec::new(),
    }
}

/// Returns the names in one field of a serialized fault.
fn names_mut<'a>(object: &'a mut Map<String, Value>, field: &FieldDescriptor) -> Vec<&'a mut String> {
    object.get_mut(field.name).map(strings_mut).unwrap_or_default()
}

/// Returns a copy of `kind` in which every target is `nobody`.
fn with_unknown_targets(kind: &FaultKind) -> FaultKind {
    let mut object = to_json_object(kind);
    for field in kind.descriptor().fields.iter().filter(|field| holds_targets(field)) {
        for name in names_mut(&mut object, field) {
            *name = "nobody".into();
        }
    }

    from_json_object(object).unwrap()
}

/// Returns a copy of `kind` in which the first target of `field` is `@leader`, or `None` if the field has no target.
fn with_leader_in(kind: &FaultKind, field: &FieldDescriptor) -> Option<FaultKind> {
    let mut object = to_json_object(kind);
    let first = names_mut(&mut object, field).into_iter().next()?;
    *first = "@leader".into();

    Some(from_json_object(object).unwrap())
}

fn holds_targets(field: &FieldDescriptor) -> bool {
    !["kinds", "name", "file", "process"].contains(&field.name)
}

/// Returns the target names in a fault.
fn target_names(kind: &FaultKind) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for field in kind.descriptor().fields.iter().filter(|field| holds_targets(field)) {
        for name in names_mut(&mut to_json_object(kind), field) {
            names.insert(name.clone());
        }
    }
    names
}

#[test]
fn kind_name_matches_module_and_serialized_name() {
    assert_eq!(FILES, FaultKind::NAMES);
    assert_eq!(
        FaultKind::NAMES.iter().collect::<BTreeSet<_>>().len(),
        FaultKind::NAMES.len()
    );

    for descriptor in FaultKind::DESCRIPTORS {
        for kind in examples(descriptor, &two_sites()) {
            assert_eq!(kind.name(), descriptor.name);
            assert_eq!(to_json_object(&kind)["fault"], json!(descriptor.name));
        }
    }
}

#[test]
fn every_kind_is_validated() {
    let five_nodes = SiteSpec {
        name: "one".into(),
        nodes: 5,
        has_clients: false,
        is_witness: false,
    };

    for topology in [two_sites(), Topology::from_sites([five_nodes])] {
        for descriptor in FaultKind::DESCRIPTORS {
            for kind in examples(descriptor, &topology) {
                assert_eq!(validate_kind(&kind, &topology), Ok(()), "{kind:?}");

                if !target_names(&kind).is_empty() {
                    let invalid = with_unknown_targets(&kind);
                    let error = validate_kind(&invalid, &topology).unwrap_err();
                    assert!(error.to_string().contains("`nobody`"), "{invalid:?}");
                }
            }
        }
    }
}

#[test]
fn declared_fields_match_serialized_fields() {
    for descriptor in FaultKind::DESCRIPTORS {
        let declared: Vec<&str> = descriptor.fields.iter().map(|field| field.name).collect();
        let examples = examples(descriptor, &two_sites());
        for kind in &examples {
            let serialized = to_json_object(kind);
            for key in serialized.keys().filter(|key| *key != "fault") {
                assert!(declared.contains(&key.as_str()), "{serialized:?}");
            }
            assert_eq!(from_json_object(serialized.clone()).unwrap(), *kind);

            let mut with_unknown_field = serialized;
            with_unknown_field.insert("ponies".into(), json!(1));
            let error = from_json_object(with_unknown_field).unwrap_err();
            assert!(error.to_string().contains("ponies"), "{}", descriptor.name);
        }
    }
}

#[test]
fn every_number_except_a_clock_offset_has_an_upper_bound() {
    for descriptor in FaultKind::DESCRIPTORS {
        let example = to_json_object(&examples(descriptor, &two_sites())[0]);
        for field in descriptor.fields.iter().filter(|field| field.name != "offset_ms") {
            let mut object = example.clone();
            object.insert(field.name.into(), json!(86_400_001));

            let is_accepted = from_json_object(object).is_ok_and(|kind| validate_kind(&kind, &two_sites()).is_ok());
            assert!(!is_accepted, "{}: {}", descriptor.name, field.name);
        }
    }
}

/// A field accepts and resolves a role if and only if its descriptor says so.
#[test]
fn roles_are_accepted_where_declared() {
    for descriptor in FaultKind::DESCRIPTORS {
        let examples = examples(descriptor, &two_sites());
        let plain = examples
            .iter()
            .find(|kind| target_names(kind).iter().all(|name| !name.starts_with('@')));
        let plain = plain.unwrap_or_else(|| panic!("{}: no example without a role", descriptor.name));

        for field in descriptor.fields.iter().filter(|field| holds_targets(field)) {
            let Some(kind) = with_leader_in(plain, field) else {
                continue;
            };

            match validate_kind(&kind, &two_sites()) {
                Ok(()) => {
                    assert!(field.accepts_role, "{kind}");
                    assert_eq!(kind.role(), Some(TargetRole::Leader));
                }
                Err(error) => {
                    assert!(!field.accepts_role, "{error}");
                    let kinds = FaultKind::kinds_with_roles().join(", ");
                    assert!(error.help.ends_with(&format!("roles only in {kinds}")), "{error}");
                }
            }
        }
    }
}

#[test]
fn every_kind_has_a_distinct_description() {
    let mut seen = BTreeSet::new();
    for descriptor in FaultKind::DESCRIPTORS {
        assert!(!descriptor.summary.is_empty(), "{}", descriptor.name);
        assert!((1..=14).contains(&descriptor.title.len()), "{}", descriptor.name);

        let kind = &examples(descriptor, &two_sites())[0];
        let description = kind.to_string();
        for name in target_names(kind) {
            assert!(description.contains(&name), "{description}: {name}");
        }

        let is_new = seen.insert(description.clone());
        assert!(is_new, "two kinds have the description {description}");
    }
}

/// Returns the kinds of fault in 20 schedules of `nemesis`.
fn generated_kinds(nemesis: &Nemesis) -> BTreeSet<FaultKindId> {
    let faults = (0..20).flat_map(|seed| nemesis.generate(&two_sites(), seed));
    faults.map(|fault| fault.kind.id()).collect()
}

#[test]
fn every_kind_follows_its_nemesis_policy() {
    let default_kinds = generated_kinds(&Nemesis::default());

    for kind in FaultKindId::ALL {
        let descriptor = kind.descriptor();
        if let NemesisPolicy::Never(reason) = descriptor.nemesis_policy {
            assert!(!reason.is_empty());
            assert!(!Nemesis::possible_kinds(&two_sites()).contains(kind));
            continue;
        }

        let is_default = descriptor.nemesis_policy == NemesisPolicy::ByDefault;
        assert_eq!(default_kinds.contains(kind), is_default, "{kind}");

        let nemesis = Nemesis {
            kinds: vec![*kind],
            ..Nemesis::default()
        };
        let generated = generated_kinds(&nemesis);
        assert!(generated.contains(kind), "{kind}");
        // The nemesis falls back to latency if too many nodes would be down.
        assert!(
            generated.is_subset(&BTreeSet::from([*kind, FaultKindId::Latency])),
            "{kind}"
        );
    }
}

/// The exception is a cluster of one node, in which a fault that does not affect links is still possible.
#[test]
fn kind_is_impossible_with_fewer_nodes_than_its_minimum() {
    for kind in FaultKindId::ALL {
        let descriptor = kind.descriptor();
        if matches!(descriptor.nemesis_policy, NemesisPolicy::Never(_)) {
            continue;
        }

        let too_few = site("a", descriptor.min_nodes as u16 - 1);
        let is_exception = too_few.nodes == 1 && !descriptor.family.affects_links();
        let is_possible = Nemesis::possible_kinds(&Topology::from_sites([too_few])).contains(kind);
        assert_eq!(is_possible, is_exception, "{kind}");
    }
}

/// After a node is removed, the fault is still valid and no longer targets that node.
#[test]
fn every_kind_can_be_restricted_to_fewer_hosts() {
    // This is `two_sites` without n5.
    let smaller = Topology::from_sites([site("east", 3), site("west", 1)]);
    let without_n5 = |target: &Target| smaller.parse_target(target).is_ok().then(|| target.clone());

    for descriptor in FaultKind::DESCRIPTORS {
        let mut survivors = 0;
        for kind in examples(descriptor, &two_sites()) {
            if let Some(restricted) = kind.restrict_to(&RemainingHosts(&without_n5)) {
                assert_eq!(
                    validate_kind(&restricted, &smaller),
                    Ok(()),
                    "{kind} became {restricted}"
                );
                survivors += 1;
            }
        }

        assert!(survivors > 0, "{} never survives", descriptor.name);
    }
}

#[test]
fn keeping_all_hosts_changes_no_fault() {
    let keep_all = |target: &Target| Some(target.clone());

    for descriptor in FaultKind::DESCRIPTORS {
        for kind in examples(descriptor, &two_sites()) {
            let with_all_hosts = kind.restrict_to(&RemainingHosts(&keep_all));
            assert_eq!(with_all_hosts.as_ref(), Some(&kind));
        }
    }
}

#[test]
fn only_a_fault_without_targets_survives_the_removal_of_all_hosts() {
    for descriptor in FaultKind::DESCRIPTORS {
        for kind in examples(descriptor, &two_sites()) {
            let without_hosts = kind.restrict_to(&RemainingHosts(&|_| None));
            if target_names(&kind).is_empty() {
                assert_eq!(without_hosts.as_ref(), Some(&kind));
            } else {
                assert_eq!(without_hosts, None, "{kind}");
            }
        }
    }
}

#[test]
fn every_kind_follows_the_renaming_of_its_targets() {
    let rename_all = |target: &Target| Some(Target(format!("{}-new", target.0)));

    for descriptor in FaultKind::DESCRIPTORS {
        for kind in examples(descriptor, &two_sites()) {
            let renamed = kind.restrict_to(&RemainingHosts(&rename_all)).unwrap();
            let expected: BTreeSet<String> = target_names(&kind).iter().map(|name| format!("{name}-new")).collect();
            assert_eq!(target_names(&renamed), expected);
            assert_eq!(renamed.name(), descriptor.name);
        }
    }
}

/// The simplified partition affects the same links as the original fault.
#[test]
fn simplified_partition_affects_same_links() {
    for kind in FaultKind::DESCRIPTORS
        .iter()
        .flat_map(|descriptor| examples(descriptor, &two_sites()))
    {
        let Some(plain) = kind.simplified_partition() else {
            continue;
        };
        assert_eq!(validate_kind(&plain, &two_sites()), Ok(()));
        assert_eq!(
            partitioned_links(&started(plain, None)),
            partitioned_links(&started(kind, None))
        );
    }
}

#[test]
fn declared_family_and_impact_match_effect() {
    let nodes: Vec<HostId> = two_sites().node_ids().collect();
    let role_holder = Some(1);

    for descriptor in FaultKind::DESCRIPTORS {
        for kind in examples(descriptor, &two_sites()) {
            let active = started(kind.clone(), role_holder);

            let is_stopped = nodes
                .iter()
                .any(|&node| active.process_state(node) != ProcessState::Running);
            let will_lose_power = nodes
                .iter()
                .any(|&node| active.disk_state(node).power_loss_at.is_some());
            assert_eq!(
                is_stopped || will_lose_power,
                descriptor.impact == NodeImpact::Stopped,
                "{kind}"
            );

            let partitions_links = !partitioned_links(&active).is_empty();
            assert_eq!(partitions_links, descriptor.family == FaultFamily::Partition, "{kind}");

            let affects_disk = nodes.iter().any(|&node| active.disk_state(node) != Default::default());
            if affects_disk {
                assert_eq!(descriptor.family, FaultFamily::Disk, "{kind}");
            }

            let affects_clock = nodes.iter().any(|&node| active.clock_state(node) != Default::default());
            assert_eq!(affects_clock, descriptor.family == FaultFamily::Clock, "{kind}");
        }
    }
}

#[test]
fn disk_faults_affect_only_their_target() {
    let n2 = || target("n2");
    let healthy = DiskState::default();

    let cases: [(FaultKind, DiskState); 6] = [
        (
            SlowDisk {
                target: n2(),
                extra_ms: 3,
            }
            .into(),
            DiskState {
                extra: Duration::from_millis(3),
                ..healthy
            },
        ),
        (
            DiskErrors {
                target: n2(),
                at_operation: None,
            }
            .into(),
            DiskState { fails: true, ..healthy },
        ),
        (
            DiskErrors {
                target: n2(),
                at_operation: Some(7),
            }
            .into(),
            DiskState {
                has_single_errors: true,
                ..healthy
            },
        ),
        (FullDisk { target: n2() }.into(), DiskState { full: true, ..healthy }),
        (
            LostSync { target: n2() }.into(),
            DiskState {
                loses_syncs: true,
                ..healthy
            },
        ),
        (
            CorruptReads { target: n2(), ppm: 70 }.into(),
            DiskState {
                corrupt_ppm: 70,
                ..healthy
            },
        ),
    ];

    for (kind, state) in cases {
        let active = started(kind.clone(), None);
        assert_eq!(active.disk_state(HostId(1)), healthy, "{kind}");
        assert_eq!(active.disk_state(HostId(2)), state, "{kind}");
    }
}

#[test]
fn menu_items_create_valid_faults() {
    for entry in FaultKind::catalogue() {
        for PlaygroundMenuItem { on, label, fault, .. } in entry.clicks {
            let mut placeholders = BTreeSet::from([PlaygroundMenuItem::A.to_owned()]);
            if on == "link" {
                placeholders.insert(PlaygroundMenuItem::B.to_owned());
            }
            assert_eq!(target_names(&fault), placeholders, "{label}");

            let filled = serde_json::to_string(&fault)
                .unwrap()
                .replace(PlaygroundMenuItem::A, "n1")
                .replace(PlaygroundMenuItem::B, "n2");
            let fault: FaultKind = serde_json::from_str(&filled).unwrap();
            assert_eq!(validate_kind(&fault, &two_sites()), Ok(()), "{label}");
        }
    }
}
