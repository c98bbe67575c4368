//! What a sweep found, in the forms that other programs read: JUnit XML, Markdown, and GitHub's annotations.

use super::exit::Failure;
use super::findings::{Class, Found, Trouble};
use super::terminal::Terminal;
use super::unwritten::{ELSEWHERE, Unwritten};
use crate::campaign::Summary;
use crate::report::sweep::verdicts;
use clap::Args;
use quick_junit::{NonSuccessKind, Report, TestCase, TestCaseStatus, TestSuite};
use schism::history::visible::visible;
use schism::report::file::write_whole;
use schism_viewer::style::count;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::PathBuf;

/// GitHub shows no more annotations of one step.
const ANNOTATIONS: usize = 10;
/// The most seeds that a row of the Markdown table lists.
const LISTED_SEEDS: usize = 20;

/// The forms that were asked for.
#[derive(Args, Clone)]
pub(crate) struct Reports {
    /// Write a JUnit XML report to this file, a test case for each seed.
    #[arg(long, value_name = "FILE")]
    junit: Option<PathBuf>,
    /// Write a summary in Markdown to this file. In a job of GitHub Actions, $GITHUB_STEP_SUMMARY is such a file.
    #[arg(long, value_name = "FILE")]
    markdown: Option<PathBuf>,
    /// Print GitHub's annotations: an error for each failure, ten at most.
    #[arg(long)]
    annotations: bool,
}

impl Reports {
    /// Writes what was asked for.
    pub(crate) fn write(
        &self,
        summary: &Summary,
        found: &Found,
        unwritten: &mut Unwritten,
        terminal: &mut Terminal,
    ) -> Result<(), Failure> {
        if let Some(path) = &self.junit {
            let text = junit(summary, found);
            unwritten.attempt(write_whole(path, text).map_err(Failure::from), ELSEWHERE)?;
        }
        if let Some(path) = &self.markdown {
            let text = markdown(summary, found);
            unwritten.attempt(write_whole(path, text).map_err(Failure::from), ELSEWHERE)?;
        }
        if self.annotations {
            for trouble in found.troubles.iter().take(ANNOTATIONS) {
                terminal.remark(&annotation(summary, trouble))?;
            }
        }
        Ok(())
    }
}

/// What a set of seeds is a test of.
fn title(summary: &Summary) -> String {
    format!("{} under {}", summary.scenario, summary.system)
}

fn junit(summary: &Summary, found: &Found) -> String {
    let mut suite = TestSuite::new(title(summary));
    let class = format!("schism.{}.{}", summary.scenario, summary.system);
    let mut case = |seed: u64, status| {
        let mut case = TestCase::new(format!("seed {seed}"), status);
        case.set_classname(class.as_str());
        suite.add_test_case(case);
    };
    for seed in &found.fine {
        case(*seed, TestCaseStatus::success());
    }
    for trouble in &found.tolerated {
        let mut status = TestCaseStatus::skipped();
        status.set_message(visible(&trouble.why)).set_description(trouble.replay.as_str());
        case(trouble.seed, status);
    }
    for trouble in &found.troubles {
        let kind = if trouble.class == Class::Harness { NonSuccessKind::Error } else { NonSuccessKind::Failure };
        let mut status = TestCaseStatus::non_success(kind);
        status.set_message(visible(&trouble.why)).set_description(trouble.replay.as_str());
        case(trouble.seed, status);
    }
    let mut report = Report::new("schism sweep");
    report.add_test_suite(suite);
    report.to_string().expect("the report is made of text")
}

/// Groups the unexpected seeds by the name of each check that failed, or else by their reason. Each group is in seed order.
fn groups(found: &Found) -> BTreeMap<&str, Vec<&Trouble>> {
    let mut groups: BTreeMap<&str, Vec<&Trouble>> = BTreeMap::new();
    for trouble in &found.troubles {
        let names = if trouble.checks.is_empty() { std::slice::from_ref(&trouble.why) } else { &trouble.checks };
        for name in names {
            groups.entry(name).or_default().push(trouble);
        }
    }
    groups.values_mut().for_each(|group| group.sort_by_key(|trouble| trouble.seed));
    groups
}

fn markdown(summary: &Summary, found: &Found) -> String {
    let mut text = format!("## {}: ", title(summary));
    let seeds = count(summary.seeds, "seed");
    let troubles = found.troubles.len() as u64;
    let verdict = if summary.seeds == 0 {
        "**which proves nothing**".into()
    } else if troubles == 0 {
        "all as expected".into()
    } else {
        format!("**{} not as expected**", count(troubles, "seed"))
    };
    let _ = writeln!(text, "{seeds}, {verdict}\n");
    text.extend(verdicts(summary).iter().map(|(line, _)| format!("* {line}\n")));
    text.push('\n');
    if summary.not_run > 0 {
        let _ = writeln!(text, "{} did not run.\n", count(summary.not_run, "seed"));
    }
    if troubles > 0 {
        text.push_str("| what | seeds | the first, again |\n|---|---|---|\n");
    }
    for (name, group) in groups(found) {
        let mut seeds: Vec<String> = group.iter().take(LISTED_SEEDS).map(|trouble| trouble.seed.to_string()).collect();
        if group.len() > LISTED_SEEDS {
            seeds.push(format!("and {} more", group.len() - LISTED_SEEDS));
        }
        let _ = writeln!(text, "| {} | {} | `{}` |", cell(name), seeds.join(", "), cell(&group[0].replay));
    }
    text
}

/// Text that stays within its cell of a table.
fn cell(text: &str) -> String {
    visible(text).replace('|', "\\|").replace('\n', " ")
}

/// A workflow command: <https://docs.github.com/actions/reference/workflow-commands-for-github-actions>. A line break
/// would end it, and a percent sign begins an escape.
fn annotation(summary: &Summary, trouble: &Trouble) -> String {
    let escaped = |text: &str| text.replace('%', "%25").replace('\r', "%0D").replace('\n', "%0A");
    let title = escaped(&format!("{}, seed {}", title(summary), trouble.seed)).replace(':', "%3A").replace(',', "%2C");
    format!("::error title={title}::{}", escaped(&format!("{}\n{}", visible(&trouble.why), trouble.replay)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found() -> (Summary, Found) {
        let mut summary = Summary::new("every-fault", "raft", 1);
        summary.seeds = 5;
        let trouble = |seed, why: &str, class| Trouble {
            seed,
            why: why.into(),
            replay: format!("schism run every-fault --system raft --seed {seed}"),
            class,
            checks: if class == Class::Verdict { why.split(", ").map(String::from).collect() } else { Vec::new() },
        };
        let troubles = vec![
            trouble(7, "lost_write", Class::Verdict),
            trouble(3, "lost_write, split_brain", Class::Verdict),
            trouble(4, "harness: <a|b> 100 %\nat \u{1b}[1m", Class::Harness),
        ];
        (summary, Found { fine: vec![1, 2], troubles, ..Found::default() })
    }

    #[test]
    fn junit_has_a_case_for_each_seed_and_tells_the_harness_from_the_system() {
        let (summary, found) = found();
        let text = junit(&summary, &found);
        assert!(
            text.contains(r#"<testsuite name="every-fault under raft" tests="5" skipped="0" errors="1" failures="2">"#),
            "{text}"
        );
        assert!(text.contains(r#"<testcase name="seed 1" classname="schism.every-fault.raft""#), "{text}");
        assert!(
            text.contains("<failure message=\"lost_write\">schism run every-fault --system raft --seed 7</failure>"),
            "{text}"
        );
        assert!(text.contains("<error message=\"harness: &lt;a|b&gt; 100 %") && !text.contains('\u{1b}'), "{text}");
    }

    #[test]
    fn markdown_groups_seeds_by_check() {
        let (summary, found) = found();
        let text = markdown(&summary, &found);
        assert!(text.starts_with("## every-fault under raft: 5 seeds, **3 seeds not as expected**\n"), "{text}");
        assert!(text.contains("| lost_write | 3, 7 | `schism run every-fault --system raft --seed 3` |\n"), "{text}");
        assert!(text.contains("| split_brain | 3 | "), "{text}");
        assert!(text.contains("| harness: <a\\|b> 100 % at \\u001b[1m | 4 |"), "{text}");
        let clean = markdown(&summary, &Found::default());
        assert_eq!(
            clean,
            "## every-fault under raft: 5 seeds, all as expected\n\n* safety violations: 0\n* liveness violations: 0\n\
             * unavailable despite a connected majority: 0\n* inconclusive: 0\n\n"
        );
    }

    #[test]
    fn an_annotation_is_one_line() {
        let (summary, found) = found();
        assert_eq!(
            annotation(&summary, &found.troubles[2]),
            "::error title=every-fault under raft%2C seed 4::harness: <a|b> 100 %25%0Aat \\u001b[1m%0Aschism run every-fault --system raft --seed 4"
        );
    }
}
