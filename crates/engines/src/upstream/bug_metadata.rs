//! The metadata of a reproduced upstream bug.

use schism::scenario::ExplicitRun;
use serde::{Deserialize, Serialize};

/// The description of an upstream bug: the `[upstream]` table of a reproduction.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UpstreamBug {
    /// The name of the affected crate.
    pub engine: String,
    /// The last published release that has the bug.
    pub affected: String,
    /// The release or system with which the same schedule passes.
    pub fix: UpstreamFix,
    /// The upstream issues and pull requests.
    pub reports: Vec<UpstreamIssueLink>,
    /// The certificate of the first violation in the affected release.
    pub certificate: String,
    /// The steps of the shrunk run, with their source locations.
    pub steps: Vec<ReproductionStep>,
}

/// The fix for an upstream bug.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UpstreamFix {
    /// The first published release without the bug.
    Release(String),
    /// A system that works around the bug. This is used if no release fixes the bug, or if the store does not build
    /// against the fixed release.
    System(String),
}

/// An upstream issue or pull request.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UpstreamIssueLink {
    /// A short name, such as `openraft #1802`.
    pub name: String,
    /// The URL, which must use HTTPS.
    pub url: String,
}

/// One step of a reproduction, with the source code responsible for it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReproductionStep {
    /// A description of the step.
    pub description: String,
    /// The source location of this step in the published crate, such as `src/progress/mod.rs:309`. Empty if the step is
    /// caused by the network or the testbed.
    #[serde(default)]
    pub source: String,
}

impl UpstreamBug {
    /// Validates the metadata as far as is possible without the engine's source code. On failure, returns the problem
    /// and a help message.
    pub(super) fn validate(&self, recorded: &ExplicitRun) -> Result<(), (String, String)> {
        let invalid = |problem: String, help: &str| Err((problem, help.to_string()));
        if recorded.verdict.checks.is_empty() {
            return invalid("the recorded run has no violation".into(), "record a run that exposes the bug");
        }
        let is_version =
            |release: &str| release.split(['.', '-']).filter_map(|part| part.parse::<u64>().ok()).count() >= 3;
        let releases = [
            Some(&self.affected),
            match &self.fix {
                UpstreamFix::Release(release) => Some(release),
                UpstreamFix::System(_) => None,
            },
        ];
        if let Some(release) = releases.into_iter().flatten().find(|release| !is_version(release)) {
            return invalid(format!("`{release}` is not a valid version"), "use a full version, such as \"0.9.24\"");
        }
        if let UpstreamFix::System(system) = &self.fix
            && *system == recorded.system
        {
            return invalid(
                format!("`{system}` cannot be both the affected system and the fix"),
                "specify a system other than the recorded one",
            );
        }
        let is_https = |report: &UpstreamIssueLink| report.url.starts_with("https://");
        if self.reports.is_empty() || !self.reports.iter().all(is_https) {
            return invalid(
                "missing or invalid upstream reports".into(),
                "list at least one report, each with an https:// URL",
            );
        }
        let is_location = |location: &str| {
            location.rsplit_once(':').is_some_and(|(file, line)| {
                file.ends_with(".rs")
                    && line.split('-').all(|number| number.parse::<u32>().is_ok_and(|number| number > 0))
            })
        };
        if let Some(step) = self.steps.iter().find(|step| !step.source.is_empty() && !is_location(&step.source)) {
            return invalid(
                format!("`{}` is not a source location", step.source),
                "use FILE:LINE, such as src/raft.rs:943",
            );
        }
        if !self.steps.iter().any(|step| !step.source.is_empty()) {
            return invalid(
                "no step has a source location".into(),
                "add the responsible file and line to one of the `steps`",
            );
        }
        Ok(())
    }
}
