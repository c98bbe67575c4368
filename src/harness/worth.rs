//! What a green test is worth: which situations its seeds met, and what would bring about the others.
//!
//! A service that passes may never have been in danger. libtest hides what a passing test prints with Rust's own macros, so this
//! goes to the stream itself.

use super::settings::Settings;
use crate::scenario::Situation;
use schism_viewer::style::wrap;
use std::collections::BTreeMap;
use std::io::Write;

/// The most lines that are printed, and their columns.
const LINES: usize = 4;
const WIDTH: usize = 100;

/// What is told of any service: a situation, its name after a number, and what brings it about.
const TOLD: [(Situation, &str, &str); 7] = [
    (Situation::LeaderReplaced, "leaders replaced", USUAL),
    (Situation::ReplacedLeaderAsked, "requests at the old one", USUAL),
    (Situation::KilledWhileAsked, "nodes killed while asked", USUAL),
    (Situation::AnswerTooLate, "answers too late", USUAL),
    (Situation::TwoLeadersAtOnce, "two leaders at once", "host.record_role"),
    (Situation::PowerLostBeforeSync, "power lost before a sync", "host.folder"),
    (Situation::ClockWrongOnLeader, "leaders with a wrong clock", "scenario `swarm`"),
];
const USUAL: &str = "scenario `service`";
/// Its name.
const SERVICE: &str = "service";

/// The situations that the seeds of a test met.
#[derive(Default)]
pub(super) struct Worth {
    seeds: u64,
    met: BTreeMap<Situation, u64>,
}

impl Worth {
    /// Adds what a seed met.
    pub(crate) fn add(&mut self, situations: &BTreeMap<Situation, u64>) {
        self.seeds += 1;
        situations.iter().for_each(|(situation, count)| *self.met.entry(*situation).or_default() += count);
    }

    /// Says it, beside libtest's own lines. Whoever runs one seed wants to see that seed, and whoever wrote down what happens
    /// knows it.
    pub(crate) fn tell(&self, test: &Settings) {
        if self.seeds > 1 && !test.is_code {
            let lines = self.lines(&test.name_in_binary(), test.scenario).join("\n");
            // Nobody is there to read it, then.
            let _ = writeln!(std::io::stderr(), "{lines}");
        }
    }

    fn lines(&self, name: &str, scenario: &str) -> Vec<String> {
        // Nobody is sent where they are.
        let cure = |cure: &str| if cure == USUAL && scenario == SERVICE { String::new() } else { format!(" ({cure})") };
        let told =
            TOLD.iter().map(|(situation, what, by)| (self.met.get(situation).copied().unwrap_or(0), what, cure(by)));
        let (met, never): (Vec<_>, Vec<_>) = told.partition(|(count, ..)| *count > 0);
        let met: Vec<String> = met.iter().map(|(count, what, _)| format!("{count} {what}")).collect();
        let met = if met.is_empty() { "nothing that endangers a service".to_owned() } else { met.join(", ") };
        let never = never.chunk_by(|(.., one), (.., other)| one == other).map(|alike| {
            let whats: Vec<&str> = alike.iter().map(|(_, what, _)| **what).collect();
            whats.join(", ") + &alike[0].2
        });
        let never: Vec<String> = never.collect();
        let mut text = wrap(&format!("{name} passes {} seeds: {met}", self.seeds), WIDTH, 2);
        if !never.is_empty() {
            text = format!("{text}\n  {}", wrap(&format!("never: {}", never.join("; ")), WIDTH - 2, 4));
        }
        let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
        if lines.len() > LINES {
            lines.truncate(LINES);
            lines[LINES - 1].push_str(" ...");
        }
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_met_is_counted_and_what_was_not_has_its_cure() {
        let mut worth = Worth::default();
        worth.add(&[(Situation::LeaderReplaced, 2), (Situation::KilledWhileAsked, 0)].into());
        worth.add(&[(Situation::LeaderReplaced, 3), (Situation::AnswerTooLate, 1)].into());
        let lines = worth.lines("shop", "chaos");
        assert_eq!(lines[0], "shop passes 2 seeds: 5 leaders replaced, 1 answers too late");
        let all: Vec<&str> = lines.iter().flat_map(|line| line.split_whitespace()).collect();
        let never = "never: requests at the old one, nodes killed while asked (scenario `service`); two leaders at once \
                     (host.record_role); power lost before a sync (host.folder); leaders with a wrong clock (scenario `swarm`)";
        assert!(all.join(" ").ends_with(never) && lines.len() <= LINES, "{lines:#?}");
        assert!(worth.lines("shop", "service").iter().all(|line| !line.contains("`service`")));
        let all = TOLD.iter().map(|(situation, ..)| (*situation, 100_000)).collect();
        worth.add(&all);
        assert!(worth.lines("shop", "service").iter().all(|line| !line.contains("never")));
        assert!(Worth::default().lines("shop", "service")[0].ends_with("seeds: nothing that endangers a service"));
    }
}
