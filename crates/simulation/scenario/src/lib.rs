//! The inputs of a run, with one type for each stage.
//!
//! This crate is internal to schism, and any release may change it. Use `schism` or `schism-openraft`.
//!
//! ```text
//! Scenario --measure--> Generator --seed--> RunSpec --execute--> Recording
//!                                              ^                     |
//!                                              +-- replay, shrink ---+
//! ```
//!
//! * A [`Scenario`] is a file that describes sites, a workload, faults or their generators, and the expected results.
//! * A [`Generator`] is a scenario that has been fitted to one system.
//! * A [`RunSpec`] is one run. It does not say how it was generated, only which [`Requirements`] it must meet.
//! * A [`Recording`] is a run that has been executed, with its result. [`shrink`](mod@shrink) minimizes one that fails.
//!
//! The crate embeds the scenarios and system files of `sims/`. [`load`] finds a scenario by its name or path.

mod built_in;
pub mod client_script;
mod coverage_points;
mod display_names;
mod expectations;
mod fault_assumptions;
mod file;
mod generate;
mod host_settings;
pub mod name_suggestions;
pub mod recorded_inputs;
mod recording;
mod requirements;
mod scenario;
mod settings;
pub mod shrink;
pub mod size_limits;
mod spec;
pub mod system_names;
pub mod text_input;
#[cfg(test)]
mod typescript;
pub mod units;
mod workload;

pub use built_in::{built_in_scenarios, built_in_sources, find_built_in, load, load_input, load_recording, stores};
pub use coverage_points::{CoveragePoint, PointListing};
pub use display_names::DisplayNames;
pub use expectations::{AvailabilityBound, ExpectedSafety, KnownFailure, SweepTolerance, SystemExpectation};
pub use fault_assumptions::FaultAssumptions;
pub use file::{
    NemesisOverrideError, RunInput, ScenarioDriver, ScenarioError, TomlDocument, normalize_line_endings,
    number_or_table, override_nemesis,
};
pub use generate::{
    DeclaredSystem, Generator, Measurement, MeasurementRun, Setting, SettingCoverage, SwarmConfig, SystemProfile,
};
pub use host_settings::{HostSettings, Hostnames, InvalidTimestamp, StartDate, Timestamp};
pub use recording::{RecordedVerdict, Recording};
pub use requirements::{AckScope, FailoverRule, FaultRule, RecordedLeaders, Requirements};
pub use scenario::Scenario;
pub use settings::{
    BootstrapPolicy, LatencyConfig, RunSettings, ShrinkStep, SimplifiedCommand, SiteConfig, SitePairLatency,
    TimingConfig,
};
pub use spec::{RunSpec, SkippedFault};
pub use system_names::{BUG_PREFIX, is_injected_bug, is_program, is_system_file};
pub use workload::{ClientBehaviour, ScriptedOp, TimedOp, WorkloadConfig, WorkloadSettings};
