//! Fits the application's configuration of openraft to runs of a few seconds.

use openraft::{Config, SnapshotPolicy, StepDownPolicy};
use schism_openraft_node::settings::openraft_config;
use schism_run::systems::Deployment;
use schism_scenario::RunSettings;
use schism_sim::host::lock;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Mutex;

/// Checks that a cluster with the application's `config` can run on its own.
pub(crate) fn check(config: &Config) -> Result<(), String> {
    if let Err(error) = config.clone().validate() {
        return Err(format!("openraft rejects the result of `Application::config`: {error}"));
    }

    let timers = [
        ("enable_tick", config.enable_tick),
        ("enable_heartbeat", config.enable_heartbeat),
        ("enable_elect", config.enable_elect),
    ];
    match timers.iter().find(|(_, is_enabled)| !is_enabled) {
        Some((name, _)) => Err(format!(
            "the test triggers no heartbeats or elections itself; set `{name}` in `Application::config`"
        )),
        None => Ok(()),
    }
}

/// Returns whether nodes with `config` hold a pre-vote before an election.
pub(crate) fn has_pre_vote(config: &Config) -> bool {
    config.enable_pre_vote == Some(true)
}

/// Returns the configuration of the nodes of `deployment`. It differs from `own` only in times and sizes, all of which must
/// be in [`settings`].
///
/// # Panics
/// Panics unless `own` passes [`check`].
pub(crate) fn for_run(own: &Config, deployment: &Deployment) -> Config {
    let case = openraft_config(deployment, Config::default());
    let scale = |duration_ms: u64| {
        let scaled = duration_ms.saturating_mul(case.election_timeout_max);
        scaled.div_ceil(own.election_timeout_max)
    };
    let longest_suppression_ms = case.election_timeout_min - case.heartbeat_interval - 1;

    let mut config = Config {
        // The faults of a case are timed for these timeouts.
        heartbeat_interval: case.heartbeat_interval,
        election_timeout_min: case.election_timeout_min,
        election_timeout_max: case.election_timeout_max,
        // The test's network loses messages, and relies on these to send them again.
        install_snapshot_timeout: case.install_snapshot_timeout,
        backoff: case.backoff.clone(),

        heartbeat_min_interval: own
            .heartbeat_min_interval
            .map(|ms| scale(ms).min(longest_suppression_ms)),
        quorum_loss_probe_interval: own.quorum_loss_probe_interval.map(scale),
        api_batch_linger_ms: own.api_batch_linger_ms.map(scale),
        removed_leader_step_down: match own.removed_leader_step_down {
            StepDownPolicy::After(delay_ms) => StepDownPolicy::After(scale(delay_ms)),
            StepDownPolicy::Never => StepDownPolicy::Never,
        },

        max_payload_entries: own.max_payload_entries.min(case.max_payload_entries),
        ..own.clone()
    };

    if let SnapshotPolicy::LogsSinceLast(entries) = &mut config.snapshot_policy
        && let SnapshotPolicy::LogsSinceLast(case_entries) = case.snapshot_policy
    {
        *entries = case_entries.min(*entries);
        config.max_in_snapshot_log_to_keep = own.max_in_snapshot_log_to_keep.min(case.max_in_snapshot_log_to_keep);
        config.purge_batch_size = own.purge_batch_size.min(*entries);
    }

    config.validate().expect("scaling should keep a configuration valid")
}

/// The value of a setting.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Value {
    Number(u64),
    Text(String),
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Value::Number(number) => number.fmt(f),
            Value::Text(text) => text.fmt(f),
        }
    }
}

/// Returns the settings that [`for_run`] may change, by name.
fn settings(config: &Config) -> [(&'static str, Value); 13] {
    use Value::{Number, Text};

    let unset = || Text("none".to_owned());
    let optional = |number: Option<u64>| number.map_or_else(unset, Number);
    let snapshot_entries = match config.snapshot_policy {
        SnapshotPolicy::LogsSinceLast(entries) => Some(entries),
        SnapshotPolicy::Never => None,
    };
    let step_down_ms = match config.removed_leader_step_down {
        StepDownPolicy::After(delay_ms) => Some(delay_ms),
        StepDownPolicy::Never => None,
    };

    [
        ("heartbeat_interval", Number(config.heartbeat_interval)),
        ("election_timeout_min", Number(config.election_timeout_min)),
        ("election_timeout_max", Number(config.election_timeout_max)),
        ("install_snapshot_timeout", Number(config.install_snapshot_timeout)),
        ("backoff", config.backoff.clone().map_or_else(unset, Text)),
        ("heartbeat_min_interval", optional(config.heartbeat_min_interval)),
        (
            "quorum_loss_probe_interval",
            optional(config.quorum_loss_probe_interval),
        ),
        ("api_batch_linger_ms", optional(config.api_batch_linger_ms)),
        ("removed_leader_step_down", optional(step_down_ms)),
        ("max_payload_entries", Number(config.max_payload_entries)),
        ("snapshot_policy", optional(snapshot_entries)),
        (
            "max_in_snapshot_log_to_keep",
            Number(config.max_in_snapshot_log_to_keep),
        ),
        ("purge_batch_size", Number(config.purge_batch_size)),
    ]
}

/// The values that the settings of an application have had in the runs of its test.
pub(crate) struct ChangedSettings {
    own: Config,
    values: Mutex<BTreeMap<&'static str, BTreeSet<Value>>>,
}

impl ChangedSettings {
    pub(crate) fn new(own: Config) -> ChangedSettings {
        ChangedSettings {
            own,
            values: Mutex::default(),
        }
    }

    pub(crate) fn add_run(&self, run: &RunSettings) {
        let config = for_run(&self.own, &Deployment::new(run));
        for (name, value) in settings(&config) {
            lock(&self.values).entry(name).or_default().insert(value);
        }
    }

    /// Describes each setting that had another value than the application's in some run.
    pub(crate) fn describe(&self) -> Vec<String> {
        let mut changes = Vec::new();
        for (name, own) in settings(&self.own) {
            let values = lock(&self.values).get(name).cloned().unwrap_or_default();
            let values: Vec<Value> = values.into_iter().collect();

            changes.push(match values.as_slice() {
                [] => continue,
                [only] if *only == own => continue,
                [only] => format!("{name} {only} (from {own})"),
                [first, second] => format!("{name} {first} or {second} (from {own})"),
                [lowest, .., highest] => format!("{name} {lowest} to {highest} (from {own})"),
            });
        }
        changes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use schism_property_tests::ScenarioBuilder;

    prop_compose! {
        fn configs()(
            heartbeat_interval in 1..2000u64,
            margins in [1..5000u64, 1..5000u64, 0..5000u64],
            suppression_percent in 0..100u64,
            limits in [1..10_000u64, 1..10_000u64, 0..10_000u64, 1..10_000u64],
            switches: [Option<bool>; 4],
            step_down_ms in proptest::option::of(0..5000u64),
        ) -> Config {
            let election_timeout_min = heartbeat_interval + margins[0];
            let election_timeout_max = election_timeout_min + margins[1];
            Config {
                heartbeat_interval,
                election_timeout_min,
                election_timeout_max,
                heartbeat_min_interval: Some(margins[0] * suppression_percent / 100),
                quorum_loss_probe_interval: Some(2 * election_timeout_max + margins[2]),
                api_batch_linger_ms: Some(suppression_percent),
                max_payload_entries: limits[0],
                snapshot_policy: SnapshotPolicy::LogsSinceLast(limits[1]),
                max_in_snapshot_log_to_keep: limits[2],
                purge_batch_size: limits[3],
                removed_leader_step_down: step_down_ms.map_or(StepDownPolicy::Never, StepDownPolicy::After),
                enable_pre_vote: switches[0],
                enable_leader_restore: switches[1],
                enable_relaxed_read: switches[2],
                enable_local_lease_read: switches[3],
                ..Config::default()
            }
        }
    }

    /// Returns the `Debug` text of each field, by name.
    fn fields(config: &Config) -> BTreeMap<String, String> {
        let text = format!("{config:?}");
        let pairs = text.split(", ").filter_map(|field| field.split_once(": "));
        pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    }

    proptest! {
        #[test]
        fn only_numbers_change_and_each_is_listed(own in configs(), pre_vote: Option<bool>) {
            let mut run = ScenarioBuilder::new(3).settings;
            run.pre_vote = pre_vote;
            run.snapshot_entries = Some(4);
            run.retained_entries = Some(0);
            prop_assert_eq!(check(&own), Ok(()));

            let changed = ChangedSettings::new(own.clone());
            changed.add_run(&run);
            let descriptions = changed.describe();

            let tested = fields(&for_run(&own, &Deployment::new(&run)));
            for (name, value) in fields(&own) {
                let is_listed = descriptions.iter().any(|text| text.starts_with(&format!("{name} ")));
                prop_assert_eq!(is_listed, tested[&name] != value, "{}", name);

                let is_number = value.contains(|character: char| character.is_ascii_digit());
                prop_assert!(is_number || !is_listed, "{}", name);
            }
        }
    }

    #[test]
    fn configuration_that_cannot_run_is_rejected() {
        let without_elections = Config {
            enable_elect: false,
            ..Config::default()
        };
        assert!(check(&without_elections).unwrap_err().contains("`enable_elect`"));

        let invalid = Config {
            heartbeat_interval: 0,
            ..Config::default()
        };
        assert!(check(&invalid).unwrap_err().contains("openraft rejects"));
    }
}
