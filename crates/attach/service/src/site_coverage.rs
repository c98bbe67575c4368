//! The coverage of a service's own `sometimes!` assertions and `buggify!` fault points.

use schism_run::RunOutcome;
use schism_sim::host::instrumentation::{Site, SiteKind};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The sites that one or more runs reached, by name, each with the number of times that it was true.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct SiteCoverage {
    sites: BTreeMap<SiteKind, BTreeMap<String, u64>>,
    /// The number of times that each operator's command succeeded.
    commands: BTreeMap<String, u64>,
}

impl SiteCoverage {
    /// Takes the coverage of the run on this thread, which had `outcome`.
    pub(crate) fn take(outcome: &RunOutcome) -> SiteCoverage {
        let sites = [(SiteKind::Sometimes, outcome.sometimes.clone())].into();
        let mut coverage = SiteCoverage {
            sites,
            commands: outcome.commands.clone(),
        };
        for (Site { kind, name }, hits) in Site::take_hits() {
            coverage.sites.entry(kind).or_default().insert(name.to_owned(), hits);
        }
        coverage
    }

    /// Adds the coverage of another run.
    pub(crate) fn add(&mut self, other: SiteCoverage) {
        for (name, count) in other.commands {
            *self.commands.entry(name).or_default() += count;
        }

        for (kind, sites) in other.sites {
            let total = self.sites.entry(kind).or_default();
            for (name, hits) in sites {
                *total.entry(name).or_default() += hits;
            }
        }
    }

    /// Returns a line that lists the fault points that fired, if any did.
    pub(crate) fn format_fired(&self) -> Option<String> {
        format_list("buggify! fired", self.hit_sites(SiteKind::Buggify))
    }

    /// Returns one line for each non-empty group of sites: those that were true, those that were never true, and, if
    /// `lists_unreached` is set, all others in the program.
    pub(crate) fn format_summary(&self, lists_unreached: bool) -> Vec<String> {
        let mut lists = Vec::new();
        for kind in [SiteKind::Sometimes, SiteKind::Buggify] {
            let (label, verb) = match kind {
                SiteKind::Sometimes => ("sometimes!", "true"),
                SiteKind::Buggify => ("buggify!", "fired"),
            };
            lists.push(format_list(&format!("{label} {verb}"), self.hit_sites(kind)));
            lists.push(format_list(&format!("{label} never {verb}"), self.missed_sites(kind)));
            if lists_unreached {
                lists.push(format_list(
                    &format!("{label} never reached"),
                    self.unreached_sites(kind),
                ));
            }
        }

        let label = "commands not tested, because they never succeeded";
        lists.push(format_list(label, self.untested_commands()));

        // An empty group has no line.
        lists.into_iter().flatten().collect()
    }

    fn sites(&self, kind: SiteKind) -> impl Iterator<Item = (&str, u64)> {
        self.sites
            .get(&kind)
            .into_iter()
            .flatten()
            .map(|(name, hits)| (name.as_str(), *hits))
    }

    fn hit_sites(&self, kind: SiteKind) -> impl Iterator<Item = String> {
        self.sites(kind)
            .filter(|(_, hits)| *hits > 0)
            .map(|(name, hits)| format!("{name} ({hits})"))
    }

    fn missed_sites(&self, kind: SiteKind) -> impl Iterator<Item = String> {
        self.sites(kind)
            .filter(|(_, hits)| *hits == 0)
            .map(|(name, _)| name.to_owned())
    }

    fn unreached_sites(&self, kind: SiteKind) -> BTreeSet<String> {
        let is_reached = |site: &Site| self.sites(kind).any(|(name, _)| name == site.name);
        Site::all()
            .filter(|site| site.kind == kind && !is_reached(site))
            .map(|site| site.name.to_owned())
            .collect()
    }

    fn untested_commands(&self) -> impl Iterator<Item = String> {
        self.commands
            .iter()
            .filter(|(_, count)| **count == 0)
            .map(|(name, _)| name.clone())
    }
}

fn format_list(label: &str, items: impl IntoIterator<Item = String>) -> Option<String> {
    let items: Vec<String> = items.into_iter().collect();
    if items.is_empty() {
        return None;
    }
    Some(format!("{label}: {}", items.join("; ")))
}
