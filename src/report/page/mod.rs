//! Runs as input for the HTML viewer ([`schism_viewer::page`]).
//!
//! The page is a function of the runs alone: it holds no date, path or build identifier.

pub mod data;
mod strip;

use crate::run::{Comparison, Run};

/// The page of some runs of one schedule, side by side in their order; `command` reproduces them.
pub fn page(runs: &[Run], comparison: Option<&Comparison>, command: &str) -> String {
    let title = runs.first().map_or_else(String::new, |run| {
        let systems: Vec<&str> = runs.iter().map(|run| run.outcome.system.as_str()).collect();
        format!("{}, seed {}: {}", run.outcome.scenario, run.outcome.seed, systems.join(" and "))
    });
    schism_viewer::page::render(&title, &data::packed(runs, comparison), &strip::strip(runs, comparison, command))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::sample;
    use crate::run::compare::judge;
    use schism_viewer::page::source;

    fn made(title: &str) -> String {
        let mut scenario = sample::scenario();
        scenario.title = title.into();
        let runs = ["raft", "dual-primary"].map(|system| sample::run(&scenario, system, 7)).to_vec();
        let comparison = judge(&scenario, runs.clone());
        page(&runs, Some(&comparison), "schism compare split-brain --seed 7")
    }

    #[test]
    fn the_page_is_whole_and_asks_nobody() {
        let page = made("A cut");
        assert!(!page.contains("{{"), "a placeholder was left");
        for outside in ["http://", "https://", "src=", "@import", "url("] {
            let found = page.replace("http://www.w3.org/2000/svg", "");
            assert!(!found.contains(outside), "{outside}");
        }
        assert!(!page.lines().any(|line| line.starts_with("import ") || line.starts_with("export ")));
    }

    /// The policy would refuse a style attribute or a handler, so the page must have neither.
    #[test]
    fn the_policy_allows_what_is_in_the_page_and_nothing_else() {
        let page = made("A cut");
        let between = |from: &str, to: &str| page.split_once(from).unwrap().1.split_once(to).unwrap().0;
        assert!(page.contains(&format!("script-src {};", source(between("<script>", "</script>")))));
        assert!(page.contains(&format!("style-src {};", source(between("<style>", "</style>")))));
        assert!(!between("Content-Security-Policy", ">").contains("unsafe"));
        let markup = schism_viewer::page::HTML.to_owned() + between("<div class=\"top\">", "</main>");
        let is_handler = |rest: &str| rest.trim_start_matches(|c: char| c.is_ascii_lowercase()).starts_with('=');
        assert!(!markup.contains(" style=") && !markup.split(" on").skip(1).any(is_handler), "inline style or handler");
    }

    #[test]
    fn the_page_is_a_function_of_the_runs() {
        assert_eq!(made("A cut"), made("A cut"));
    }

    #[test]
    fn text_of_a_scenario_is_text() {
        let page = made("</script><b>&\"{{data}}");
        assert!(page.contains("&lt;/script&gt;&lt;b&gt;&amp;&quot;{{data}}"));
        assert!(!page.contains("</script><b>"));
    }
}
