//! Tests that the built-in scenarios are valid and that every scenario round-trips through TOML.

use proptest::prelude::*;
use schism_checks::{CheckName, Verdict};
use schism_faults::active_faults::{ActiveFaults, FaultTimeline, SiteSpec, Topology};
use schism_faults::field_validation::TargetValidator;
use schism_faults::kinds::{FaultKindId, Messages, OneWay, Partition};
use schism_faults::message_chaos::{MessageFault, MessageFaultKind, MessageKey};
use schism_faults::nemesis::Nemesis;
use schism_faults::nemesis_ranges::NemesisRanges;
use schism_faults::sampler::FaultParameterSampler;
use schism_faults::schedule::{Fault, FaultKind, FaultSchedule, MessageChaos, Origin, Target};
use schism_faults::trigger::TriggerEvent;
use schism_run::generate;
use schism_scenario::recorded_inputs::RecordedInputs;
use schism_scenario::{
    AvailabilityBound, CoveragePoint, DisplayNames, ExpectedSafety, LatencyConfig, RecordedLeaders, RecordedVerdict,
    Recording, RunSettings, RunSpec, Scenario, ScriptedOp, SiteConfig, SitePairLatency, SkippedFault, SwarmConfig,
    SweepTolerance, SystemExpectation, TimingConfig, WorkloadConfig, built_in_scenarios, built_in_sources, load,
};
use schism_sim::sim::SimulatorKind;
use schism_trace::digest::Digest;
use schism_trace::kv::{Key, Op};
use schism_trace::time::ScenarioTime;
use schism_trace::{HostId, MessageKind};
use std::collections::BTreeSet;
use std::time::Duration;

/// The scenarios that have no expectation for `dual-primary`. They either compare other replication designs or test
/// features that `dual-primary` lacks (data on disk, cheaper leader reads).
const WITHOUT_DUAL_PRIMARY: [&str; 10] = [
    "stale-reads",
    "power-loss",
    "failover",
    "clock-drift",
    "clock-set-back",
    "concurrent-cas",
    "partial-partition",
    "every-fault",
    "swarm",
    "raft-basics",
];

fn builtin_scenarios() -> impl Iterator<Item = (&'static str, Scenario)> {
    built_in_sources().iter().map(|(name, text)| {
        let file = format!("sims/{name}.toml");
        (*name, Scenario::parse(&file, text).unwrap())
    })
}

#[test]
fn builtin_scenarios_are_loaded_by_name() {
    assert_eq!(
        builtin_scenarios().map(|(_, scenario)| scenario).collect::<Vec<_>>(),
        built_in_scenarios()
    );
    assert_eq!(builtin_scenarios().count(), 28);

    for (name, scenario) in builtin_scenarios() {
        assert_eq!(scenario.settings.name, name);
        assert_eq!(load(name).unwrap(), scenario);
    }
}

#[test]
fn builtin_scenarios_have_descriptions() {
    for (name, scenario) in builtin_scenarios() {
        assert!(
            scenario.settings.description.lines().count() >= 8,
            "{name} needs a description"
        );
        assert!(
            scenario.settings.description.contains("Watch for"),
            "{name} should say what to watch for"
        );
    }
}

#[test]
fn builtin_scenarios_have_expectations() {
    for (name, scenario) in builtin_scenarios() {
        assert!(
            scenario.settings.expect.contains_key("dual-primary") || WITHOUT_DUAL_PRIMARY.contains(&name),
            "{name} should have an expectation for dual-primary"
        );
        assert!(
            scenario.settings.expect.len() >= 2,
            "{name} should compare at least two systems"
        );
        for (system, expectation) in &scenario.settings.expect {
            assert!(
                expectation.because.ends_with('.'),
                "{name} should explain the behaviour of {system}"
            );
        }
        assert_eq!(scenario.settings.expect["raft"].safety, ExpectedSafety::Holds);
    }
}

#[test]
fn builtin_scenarios_have_reads_and_cas() {
    for (name, scenario) in builtin_scenarios() {
        // `registers` shows what is possible without consensus, so it has no compare-and-swap.
        assert_eq!(
            scenario.workload.cas == 0,
            name == "registers",
            "only `registers` should lack cas: {name}"
        );
        assert!(scenario.workload.get > 0, "{name} should have reads");
    }
}

/// Users copy and edit built-in scenarios. This must work even if a scenario has expectations for systems that are not
/// part of this binary.
#[test]
fn builtin_scenarios_load_by_path() {
    for (name, _) in built_in_sources() {
        let path = format!("{}/../../sims/{name}.toml", env!("CARGO_MANIFEST_DIR"));
        let copied = schism_scenario::load_input(&path, Some(&schism_run::System::names()));
        assert!(copied.is_ok(), "{name}: {}", copied.unwrap_err().to_plain_text());
    }
}

#[test]
fn sims_directory_matches_builtin_scenarios() {
    let dir = concat!(env!("CARGO_MANIFEST_DIR"), "/../../sims");
    let files = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let files: BTreeSet<String> = files
        .filter(|path| path.extension().is_some_and(|extension| extension == "toml"))
        .map(|path| path.file_stem().unwrap().to_str().unwrap().to_string())
        .collect();
    assert_eq!(
        files,
        built_in_sources().iter().map(|(name, _)| name.to_string()).collect()
    );
}

#[test]
fn builtin_scenarios_round_trip() {
    for (name, scenario) in builtin_scenarios() {
        let text = scenario.to_toml();
        let parsed = Scenario::parse(name, &text).unwrap();
        assert_eq!(parsed, scenario);
        assert_eq!(parsed.to_toml(), text, "the canonical text should be a fixed point");
    }
}

/// Asserts that `faults` are sorted and finite, and that playing them through restores the healthy state.
fn assert_faults_are_sorted_and_heal(settings: &RunSettings, faults: Vec<Fault>) {
    let name = &settings.name;
    let schedule = FaultSchedule { faults };
    assert!(schedule.faults.windows(2).all(|pair| pair[0].at_ms <= pair[1].at_ms));
    assert!(schedule.all_faults_end(), "every fault in {name} should end");

    let duration_ms = settings.timing.duration_ms;
    let topology = settings.topology();
    let mut active = ActiveFaults::new(&topology, &schedule, settings.messages, duration_ms).unwrap();
    let healthy = active.clone();

    let any_role_holder = Some(HostId(1));
    for edge in &FaultTimeline::from_schedule(&schedule, ScenarioTime::from_millis(duration_ms)).transitions {
        active.apply(edge, any_role_holder);
    }
    assert_eq!(active, healthy, "{name} should be healthy after its last fault");
}

#[test]
fn materialization_is_deterministic_and_fits_topology() {
    for (_, mut scenario) in builtin_scenarios() {
        // A swarm replaces the topology and the workload, and has tests of its own.
        scenario.swarm = None;

        for seed in [0, 1, 42, u64::MAX] {
            let run = scenario.generate(seed).unwrap();
            assert_eq!(run, scenario.generate(seed).unwrap());
            assert!(run.message_faults.is_none());

            let workload = &scenario.workload;
            let operations = if workload.script.is_empty() {
                workload.operations as usize
            } else {
                workload.script.len()
            };
            assert_eq!(run.script.len(), operations);

            assert_faults_are_sorted_and_heal(&scenario.settings, run.faults);
        }

        // Different seeds give different scripts, unless the scenario lists its operations.
        let depends_on_seed = scenario.generate(1).unwrap().script != scenario.generate(2).unwrap().script;
        assert_eq!(depends_on_seed, scenario.workload.script.is_empty());
    }
}

#[test]
fn partitions_in_main_scenarios_outlast_takeover() {
    for name in ["split-brain", "split-brain-witness", "five-data-centres"] {
        let scenario = load(name).unwrap();
        let longest = scenario
            .faults
            .iter()
            .filter(|fault| fault.kind.is_partition())
            .filter_map(|fault| fault.duration())
            .max();
        assert!(longest.unwrap() > 3 * scenario.settings.takeover_timeout(), "{name}");
    }
}

#[test]
fn chaos_scenario_has_documented_size() {
    let chaos = load("chaos").unwrap();
    assert_eq!(chaos.settings.sites.iter().map(|site| site.nodes).sum::<u16>(), 5);
    assert!(chaos.settings.timing.duration_ms >= 60_000);
    assert!(chaos.workload.operations >= 5_000);

    for seed in 0..50 {
        let faults = chaos.generate(seed).unwrap().faults;
        let process_or_link = faults
            .iter()
            .filter(|fault| !matches!(fault.kind, FaultKind::Messages { .. }));
        assert!(process_or_link.count() >= 8);
    }
}

#[test]
fn large_recording_is_readable_and_round_trips() {
    let spec = load("chaos").unwrap().generate(7).unwrap();
    let operations = spec.script.len();
    let recording = Recording::without_result(spec.with_seed(u64::MAX), "raft");

    let text = recording.to_toml();
    assert!(
        text.lines().all(|line| line.len() <= 400),
        "no line should exceed 400 bytes"
    );
    let is_short_array_row = |line: &&str| line.starts_with("  [") && line.len() < 60;
    let rows = text.lines().filter(is_short_array_row).count();
    assert!(rows >= operations, "expected one short line per operation");
    assert_eq!(Recording::parse("chaos", &text).unwrap(), recording);

    // The faults and operations of a recording do not depend on the seed.
    let other_seed = 99;
    let reseeded = generate(recording, schism_kv::RAFT, other_seed).unwrap();
    assert_eq!(reseeded.faults, spec.faults);
    assert_eq!(reseeded.script, spec.script);
}

#[test]
fn latency_lookup_is_by_site_and_symmetric() {
    let scenario = load("five-data-centres").unwrap();
    let topology = scenario.settings.topology();
    let latency = |a: &str, b: &str| {
        scenario.settings.one_way_latency(
            &topology,
            topology.host_by_name(a).unwrap(),
            topology.host_by_name(b).unwrap(),
        )
    };

    assert_eq!(latency("n1", "n5"), Duration::from_millis(115));
    assert_eq!(latency("n5", "n1"), Duration::from_millis(115));
    assert_eq!(latency("n5", "frankfurt.clients"), Duration::from_millis(115));
    assert_eq!(latency("n1", "frankfurt.clients"), Duration::from_millis(5));
    assert_eq!(load("chaos").unwrap().settings.latency.one_way_ms("west", "east"), 10);
}

prop_compose! {
    fn any_chaos()(
        loss_ppm in 0u32..=1_000_000,
        reorder_ppm in 0u32..=1_000_000,
        reorder_ms in 1u64..500,
        duplicate_ppm in 0u32..=1_000_000,
        jitter_ms in 1u64..50,
    ) -> MessageChaos {
        MessageChaos { loss_ppm, reorder_ppm, reorder_ms, duplicate_ppm, jitter_ms }
    }
}

fn targets(names: &[&str]) -> Vec<Target> {
    names.iter().map(|name| Target(name.to_string())).collect()
}

/// Returns the topology of [`any_scenario`].
fn test_topology() -> Topology {
    let site = |name: &str, nodes, has_clients| SiteSpec {
        name: name.into(),
        nodes,
        has_clients,
        is_witness: false,
    };
    Topology::from_sites([site("a", 3, true), site("b", 3, true), site("c", 1, false)])
}

/// Returns `kind` with `number` in the field `name`, or `None` if that is not a valid fault.
fn with_field(kind: &FaultKind, name: &str, number: i64, topology: &Topology) -> Option<FaultKind> {
    let mut object = serde_json::to_value(kind).unwrap();
    object[name] = number.into();
    let changed: FaultKind = serde_json::from_value(object).ok()?;

    let validator = TargetValidator {
        topology,
        kinds_with_roles: &[],
    };
    changed.validate(&validator).is_ok().then_some(changed)
}

/// Generates a fault of any kind as the nemesis does, but with numeric fields of any valid magnitude.
fn any_generated_fault() -> impl Strategy<Value = FaultKind> {
    // The shift makes small magnitudes as likely as large ones.
    let number = (any::<i64>(), 0..64u32).prop_map(|(number, shift)| number >> shift);
    let field_values = prop::collection::vec(number, 8);

    (prop::sample::select(FaultKindId::ALL), any::<u64>(), field_values).prop_map(|(id, seed, field_values)| {
        let topology = test_topology();
        let mut kind = FaultKind::sample(
            id,
            &mut FaultParameterSampler::new(&topology, &NemesisRanges::default(), seed),
        );

        // Put a number into each field in turn, and keep it if the fault is still valid.
        for (field, number) in kind.descriptor().fields.iter().zip(field_values) {
            if let Some(changed) = with_field(&kind, field.name, number, &topology) {
                kind = changed;
            }
        }
        kind
    })
}

/// Generates faults for a 20 s run with sites `a` and `b` (three nodes and clients each) and `c` (one node).
fn any_fault() -> impl Strategy<Value = Fault> {
    let link_ends = || (Just(targets(&["a"])), Just(targets(&["b", "n2"])));
    let groups = || {
        Just(vec![
            targets(&["n1", "b.clients"]),
            targets(&["n2", "n6"]),
            targets(&["a.clients"]),
        ])
    };

    let message_kinds = prop::sample::subsequence(MessageKind::ALL.to_vec(), 0..5);
    let messages = (link_ends(), any::<bool>(), message_kinds, any_chaos());
    let messages = messages.prop_map(|((senders, to), is_from_all, kinds, chaos)| {
        // An empty list selects all senders.
        let from = if is_from_all { Vec::new() } else { senders };
        Messages::between(from, to, chaos).with_kinds(kinds)
    });

    // The numbers are weights.
    let kind = prop_oneof![
        6 => any_generated_fault(),
        1 => groups().prop_map(|groups| Partition { groups }.into()),
        1 => link_ends().prop_map(|(from, to)| OneWay { from, to }.into()),
        1 => messages.prop_map(Into::<FaultKind>::into),
    ];

    (0u64..10_000, prop::option::of(1u64..10_000), kind)
        .prop_map(|(at_ms, for_ms, kind)| Fault::new(at_ms, for_ms, kind))
}

prop_compose! {
    /// Generates the operation at `index` in a script. Times and IDs increase, and each written value is unique.
    fn any_scripted_op(index: u32)(
        key in (0u32..9).prop_map(Key),
        verb in 0u8..4,
        expected in prop::option::of(any::<u64>()),
        is_fixed in any::<bool>(),
        client in 0u32..4,
        offset_us in 0u64..=1000,
    ) -> ScriptedOp {
        let value = u64::from(index) + 1;
        let op = match verb {
            0 => Op::Get { key },
            1 => Op::Put { key, value },
            2 => Op::Delete { key },
            _ => Op::Cas { key, expected, new: value },
        };

        ScriptedOp {
            id: index * 2,
            client,
            at_us: u64::from(index) * 1000 + offset_us,
            op,
            fixed_expectation: is_fixed && matches!(op, Op::Cas { .. }),
            node: None,
        }
    }
}

fn any_script() -> impl Strategy<Value = Vec<ScriptedOp>> {
    (0u32..30).prop_flat_map(|length| (0..length).map(any_scripted_op).collect::<Vec<_>>())
}

fn any_message_fault() -> impl Strategy<Value = MessageFault> {
    let kind = prop::sample::select(MessageKind::ALL.to_vec());
    // A message is identified by a counter or, if it belongs to a client's attempt, by the operation and the attempt.
    let attempt_number = (any::<u32>(), 0u64..9).prop_map(|(op, attempt)| u64::from(op) << 32 | attempt);
    let number = prop_oneof![0u64..100_000, attempt_number];
    let action = prop::sample::select(vec![
        MessageFaultKind::Lose,
        MessageFaultKind::Delay,
        MessageFaultKind::Duplicate,
    ]);
    let host = || 1u16..=8;
    let delay_us = 1u64..1_000_000;

    (host(), host(), kind, number, action, delay_us).prop_map(|(from, to, kind, n, action, delay_us)| MessageFault {
        key: MessageKey {
            from: HostId(from),
            to: HostId(to),
            kind,
            n,
        },
        action,
        us: if action == MessageFaultKind::Lose { 0 } else { delay_us },
    })
}

prop_compose! {
    /// Generates a recording of a violation. The seed also serves to vary its optional parts.
    fn any_recording()(
        scenario in any_scenario(),
        origin in prop::sample::select(&[Origin::Listed, Origin::Generated, Origin::Background, Origin::Enumerated]),
        ends_on_failure in any::<bool>(),
        seed in any::<u64>(),
        schedule in prop::collection::vec(any_fault(), 0..5),
        script in any_script(),
        message_faults in prop::option::of(prop::collection::vec(any_message_fault(), 0..20)),
        digest in any::<u128>(),
        checks in prop::sample::subsequence(vec![CheckName::LostWrite, CheckName::Liveness], 0..3),
    ) -> Recording {
        let verdict =
            RecordedVerdict { verdict: Verdict::Violation, checks, ended_early_ms: None, digest: Some(Digest(digest)) };

        let program_count = seed % 3;
        let has_test_executable = seed % 2 == 0;
        let program = |index| (format!("/opt/my \"store\"/{index}.py"), Digest(digest));
        let programs = (0..program_count).map(program).collect();
        let test_executable = has_test_executable.then_some(Digest(digest));
        let inputs = RecordedInputs { test_executable, programs, ..RecordedInputs::default() };

        let skipped_count = (seed % 3) as usize;
        let skipped = SkippedFault { kind: FaultKindId::Crash, origin, reason: "never triggered".into() };
        let mut spec = RunSpec {
            faults: schedule.into_iter().map(|fault| Fault { origin, ..fault }).collect(),
            skipped_faults: vec![skipped; skipped_count],
            script,
            message_faults,
            ends_on_failure,
            ..scenario.generate(seed).unwrap()
        };

        let system = "dual-primary";
        // Every other fault has no recorded leader, which is an empty name.
        let leader_count = (seed % 40) as usize;
        let nodes = ["", "n2"].into_iter().cycle().take(leader_count).map(str::to_owned).collect();
        spec.requirements.recorded_leaders = Some(RecordedLeaders { system: system.into(), nodes });

        Recording { verdict, inputs, ..Recording::without_result(spec, system) }
    }
}

prop_compose! {
    fn any_workload()(
        (get, put, delete, cas) in (0u32..9, 0u32..9, 0u32..9, 1u32..9),
        reads_at_leaders in any::<bool>(),
    ) -> WorkloadConfig {
        WorkloadConfig { operations: 77, keys: 3, get, put, delete, cas, reads_at_leaders, ..WorkloadConfig::default() }
    }
}

/// Generates a nemesis for a 20 s run. Remainders of the number of faults vary the fields that have no strategy.
fn any_nemesis() -> impl Strategy<Value = Nemesis> {
    let fault_count = 1u32..20;
    let kinds = prop::sample::subsequence(FaultKindId::ALL[..13].to_vec(), 0..5);

    (fault_count, kinds).prop_map(|(faults, kinds)| Nemesis {
        excluded_kinds: Vec::new(),
        faults,
        start_ms: 999,
        until_ms: 19_999,
        min_ms: 1,
        max_ms: 19_000,
        // Cover both the default value, which is omitted from the file, and another.
        ranges: NemesisRanges {
            drift_ppm: 600_000 - u64::from(faults % 2),
            ..NemesisRanges::default()
        },
        triggered_percent: 30,
        correlated_percent: u64::from(faults % 3),
        torn_percent: u64::from(faults % 5),
        failover_ms: u64::from(faults % 2),
        patterns: Vec::new(),
        kinds,
    })
}

prop_compose! {
    fn any_latency()(
        local_ms in 5u64..20,
        wan_ms in 5u64..200,
        between_ms in prop::collection::vec(5u64..100, 0..=1),
    ) -> LatencyConfig {
        let between = between_ms.into_iter().map(|ms| SitePairLatency { a: "b".into(), b: "a".into(), ms });
        LatencyConfig { local_ms, wan_ms, between: between.collect() }
    }
}

prop_compose! {
    fn any_timing()(
        tick_ms in 1u64..=5,
        heartbeat_ms in 1u64..300,
        election_min_ms in 301u64..600,
        election_max_ms in 601u64..2000,
        takeover_after_ms in prop::option::of(1u64..9000),
    ) -> TimingConfig {
        TimingConfig {
            failover_ms: None,
            tick_ms,
            duration_ms: 20_000,
            heartbeat_ms,
            election_min_ms,
            election_max_ms,
            takeover_after_ms,
            ..TimingConfig::default()
        }
    }
}

prop_compose! {
    fn any_expectation()(
        low_share in 0.0..0.5f64,
        high_share in 0.5..=1.0f64,
        safety in prop::sample::select(vec![
            ExpectedSafety::Holds,
            ExpectedSafety::SplitBrain,
            ExpectedSafety::Violated,
            ExpectedSafety::MayBreak,
        ]),
        live in prop::option::of(any::<bool>()),
    ) -> SystemExpectation {
        let bound = |site: &str, at_least, at_most| AvailabilityBound { site: site.into(), at_least, at_most };
        let tolerance = SweepTolerance { unavailable_percent: 5, inconclusive_percent: 0, because: "Known.".into() };

        // `live` also serves to vary two unrelated fields.
        SystemExpectation {
            safety,
            live,
            strands_majority: live == Some(true),
            because: "So.".into(),
            availability: vec![bound("a", Some(low_share), Some(high_share)), bound("b", None, Some(1.0))],
            tolerate: live.is_some().then_some(tolerance),
        }
    }
}

prop_compose! {
    fn any_scenario()(
        name in "[a-z][a-z0-9-]{0,20}",
        title in "[a-zA-Z\"'\\\\é#][^\\n\\r]{0,30}",
        description in "(?s).{0,120}",
        clients in 1u16..4,
        witness in any::<bool>(),
        latency in any_latency(),
        timing in any_timing(),
        workload in any_workload(),
        messages in any_chaos(),
        faults in prop::collection::vec(any_fault(), 0..6),
        nemesis in prop::option::of(any_nemesis()),
        expectation in any_expectation(),
        sim in prop::option::of(prop::sample::select(vec![SimulatorKind::Turmoil, SimulatorKind::Fast])),
    ) -> Scenario {
        let sites = vec![
            SiteConfig { name: "a".into(), nodes: 3, clients, witness: false, standby: false },
            SiteConfig { name: "b".into(), nodes: 3, clients: 4, witness: false, standby: true },
            SiteConfig { name: "c".into(), nodes: 1, clients: 0, witness, standby: false },
        ];

        let settings = RunSettings {
            sim,
            hosts: Default::default(),
            snapshot_entries: None,
            retained_entries: None,
            entries_per_message: None,
            pre_vote: None,
            max_sessions: None,
            journal_slack_bytes: None, storage_delay_ms: None, simplified_commands: Vec::new(),
            bootstrap: None,
            disk_bytes: None,
            crash_model: None,
            requires_raft_state: false,
            requires_available_reconfiguration: false,
            name,
            title,
            description,
            sites,
            latency,
            timing,
            names: DisplayNames { clients: vec!["Ana".into()], keys: vec!["14C".into()] },
            messages,
            expect: [("raft".to_string(), expectation)].into(),
        };

        Scenario {
            faults,
            nemesis,
            coverage: vec![CoveragePoint::SnapshotInstalled],
            // `witness` also serves to vary this unrelated field.
            required_leader: witness.then(|| "a".into()),
            ..Scenario::new(settings, WorkloadConfig { start_ms: 0, ..workload })
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn any_scenario_round_trips(scenario in any_scenario()) {
        let text = scenario.to_toml();
        let parsed = Scenario::parse("generated", &text);
        prop_assert!(parsed.is_ok(), "{:?}\n{text}", parsed);
        prop_assert_eq!(parsed.unwrap(), scenario);
    }

    #[test]
    fn any_recording_round_trips(recording in any_recording()) {
        let text = recording.to_toml();
        let parsed = Recording::parse("generated", &text);
        prop_assert!(parsed.is_ok(), "{:?}\n{text}", parsed);
        prop_assert_eq!(parsed.unwrap(), recording);
    }
}

/// Returns the name in backticks with which a row of a Markdown table starts, if `line` is such a row.
fn table_row_name(line: &str) -> Option<&str> {
    let (name, _) = line.strip_prefix("| `")?.split_once('`')?;
    Some(name)
}

fn read_reference(page: &str) -> String {
    std::fs::read_to_string(format!("../../docs/reference/{page}")).unwrap()
}

/// The tables in `docs/` must list exactly the names that the code defines.
#[test]
fn docs_list_every_fault_trigger_event_and_coverage_point() {
    let document = read_reference("faults.md") + &read_reference("generators.md");

    let lists_other_names = |section: &&str| section.starts_with("# Fault origins\n");
    let sections = document.split("\n##").filter(|section| !lists_other_names(section));
    let documented: Vec<&str> = sections.flat_map(str::lines).filter_map(table_row_name).collect();

    let points = CoveragePoint::ALL.iter().map(|point| point.name());
    let events = TriggerEvent::ALL.iter().map(|event| event.name());
    let defined: Vec<&str> = FaultKind::NAMES.iter().copied().chain(events).chain(points).collect();
    assert_eq!(documented, defined);

    for event in TriggerEvent::ALL {
        assert!(
            document.contains(&format!("| `{}` | {}", event.name(), event.description())),
            "{}",
            event.name()
        );
    }
}

/// Returns the field names of a scenario table, taken from its unknown-field error.
fn fields<T: serde::de::DeserializeOwned>() -> BTreeSet<String> {
    let error = toml::from_str::<T>("no_such_field = 1")
        .err()
        .expect("unknown fields should be rejected")
        .to_string();
    let (_, expected) = error.split_once("expected ").unwrap_or_else(|| panic!("{error}"));
    expected.split('`').skip(1).step_by(2).map(str::to_owned).collect()
}

/// Like [`fields`], for the top level of a scenario, whose fields only the parser knows.
fn top_level_fields() -> BTreeSet<String> {
    let help = Scenario::parse("unknown", "version = 1\nno_such_field = 1")
        .unwrap_err()
        .help
        .unwrap();
    let (_, allowed) = help.split_once("allowed: ").unwrap_or_else(|| panic!("{help}"));
    allowed.split(", ").map(str::to_owned).collect()
}

#[test]
fn scenario_reference_shows_the_default_values() {
    let page = read_reference("scenario-files.md");
    let (_, section) = page.split_once("## Scenario file format").unwrap();
    let (_, after_fence) = section.split_once("```toml\n").unwrap();
    let (file, _) = after_fence.split_once("```").unwrap();
    let shown = Scenario::parse("scenario-files.md", file).unwrap();

    // The first nine lines have only the required fields, so parsing them gives the default of every other field.
    let minimal: Vec<&str> = file.lines().take(9).collect();
    let defaults = Scenario::parse("scenario-files.md", &minimal.join("\n")).unwrap();

    // These fields have no default value, so the comparison takes them from the example.
    let TimingConfig {
        takeover_after_ms,
        failover_ms,
        response_ms,
        late_refusal_ms,
        ..
    } = shown.settings.timing;
    assert_eq!(
        shown.settings.timing,
        TimingConfig {
            takeover_after_ms,
            failover_ms,
            response_ms,
            late_refusal_ms,
            ..defaults.settings.timing
        },
        "the documented values should be the defaults"
    );
    assert_eq!(shown.workload, defaults.workload);
    assert_eq!(shown.settings.messages, defaults.settings.messages);
}

#[test]
fn scenario_reference_documents_every_field() {
    let page = read_reference("scenario-files.md") + &read_reference("generators.md");
    let identifiers: BTreeSet<&str> = page.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').collect();

    let tables = [
        top_level_fields(),
        fields::<SiteConfig>(),
        fields::<SitePairLatency>(),
        fields::<TimingConfig>(),
        fields::<WorkloadConfig>(),
        fields::<SystemExpectation>(),
        fields::<AvailabilityBound>(),
        fields::<SwarmConfig>(),
    ];
    for field in tables.into_iter().flatten() {
        assert!(
            identifiers.contains(field.as_str()),
            "the reference does not mention `{field}`"
        );
    }
}
