//! Builds an HTML report by embedding runs in the viewer ([`schism_viewer::html_page`]).
//!
//! The output depends only on the runs. It contains no date, path or build information.

mod summary_cards;
pub mod viewer_data;

use crate::run::{CompletedRun, SystemComparison};

/// Renders an HTML report that shows runs of the same schedule side by side. `command` is the command that reproduces
/// them.
pub fn render_html_report(runs: &[CompletedRun], comparison: Option<&SystemComparison>, command: &str) -> String {
    let title = runs.first().map_or_else(String::new, |run| {
        let systems: Vec<&str> = runs.iter().map(|run| run.outcome.system.as_str()).collect();
        format!("{}, seed {}: {}", run.outcome.scenario, run.outcome.seed, systems.join(" and "))
    });
    schism_viewer::html_page::render_viewer(
        &title,
        &viewer_data::encode_runs(runs, comparison),
        &summary_cards::render_summary(runs, comparison, command),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::test_fixtures::SPLIT_BRAIN;
    use schism_viewer::html_page::csp_hash_source;

    fn render_sample(title: &str) -> String {
        let mut comparison = SPLIT_BRAIN.clone();
        comparison.runs.iter_mut().for_each(|run| run.scenario.title = title.into());
        render_html_report(&comparison.runs, Some(&comparison), "schism compare split-brain --seed 7")
    }

    #[test]
    fn report_is_self_contained() {
        let page = render_sample("A cut");
        assert!(!page.contains("{{"), "a placeholder was not replaced");
        for external in ["http://", "https://", "src=", "@import", "url("] {
            let without_namespace = page.replace("http://www.w3.org/2000/svg", "");
            assert!(!without_namespace.contains(external), "{external}");
        }
        assert!(!page.lines().any(|line| line.starts_with("import ") || line.starts_with("export ")));
    }

    /// The content security policy blocks style attributes and inline event handlers, so the report must not use them.
    #[test]
    fn csp_allows_only_the_embedded_script_and_style() {
        let page = render_sample("A cut");
        let between = |from: &str, to: &str| page.split_once(from).unwrap().1.split_once(to).unwrap().0;
        assert!(page.contains(&format!("script-src {};", csp_hash_source(between("<script>", "</script>")))));
        assert!(page.contains(&format!("style-src {};", csp_hash_source(between("<style>", "</style>")))));
        assert!(!between("Content-Security-Policy", ">").contains("unsafe"));
        let markup = schism_viewer::html_page::HTML_TEMPLATE.to_owned() + between("<div class=\"top\">", "</main>");
        let is_handler = |rest: &str| rest.trim_start_matches(|c: char| c.is_ascii_lowercase()).starts_with('=');
        assert!(!markup.contains(" style=") && !markup.split(" on").skip(1).any(is_handler), "inline style or handler");
    }

    #[test]
    fn scenario_text_is_escaped() {
        let page = render_sample("</script><b>&\"{{data}}");
        assert!(page.contains("&lt;/script&gt;&lt;b&gt;&amp;&quot;{{data}}"));
        assert!(!page.contains("</script><b>"));
    }
}
