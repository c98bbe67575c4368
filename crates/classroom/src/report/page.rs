//! A story's comparison as one HTML file: predictions beside measurements, the load over time, and every request's life.
//!
//! As the page of runs ([`schism::report::page`]): no server, no request, a policy that allows its own script and style by
//! their hashes and nothing else; a function of the runs alone.

use super::lesson::Runs;
use super::text::{details, paragraphs};
use crate::stories::{Comparison, StoryFile};
use schism::report::page::data::packed_text;
use schism_viewer::page::{MODULES, WATERFALL_CSS, classic, escaped, policy_of};

const HTML: &str = include_str!("story.html");
const CSS: [&str; 3] = [include_str!("story.css"), WATERFALL_CSS, include_str!("drawn.css")];
/// The modules of the page of runs that this page needs, too.
const SHARED: [&str; 3] = ["decode.mjs", "elements.mjs", "waterfall.mjs"];
/// Its own modules, each after those that it imports.
const OWN: [&str; 3] = [include_str!("bars.mjs"), include_str!("life.mjs"), include_str!("story.mjs")];

/// The page of a story's comparison; `command` shows it again.
///
/// # Panics
/// Never: what was measured is plain data.
pub fn page(story: &StoryFile, compared: &Comparison, command: &str) -> String {
    let data =
        packed_text(&serde_json::to_string(&Runs::new(story, compared)).expect("what was measured is plain data"));
    let shared = MODULES.iter().filter(|(name, _)| SHARED.contains(name)).map(|(_, module)| *module);
    let script = format!("\"use strict\";\n{}", shared.chain(OWN).map(classic).collect::<String>());
    let style = CSS.concat();
    let title = format!("{}, seed {}: {}", story.name, compared.seed, story.title);
    // Text from a story is inserted last: it must not be searched for placeholders.
    HTML.replacen("{{policy}}", &policy_of(&script, &style), 1)
        .replacen("{{style}}", &style, 1)
        .replacen("{{script}}", &script, 1)
        .replacen("{{data}}", &data, 1)
        .replacen("{{title}}", &escaped(&title), 1)
        .replacen("{{text}}", &escaped_lines(&details(story, compared)), 1)
        .replacen("{{strip}}", &strip(story, compared, command), 1)
}

/// Text of several lines: each is escaped by itself, since a line's end is a control character.
fn escaped_lines(text: &str) -> String {
    text.lines().map(|line| escaped(line) + "\n").collect()
}

fn strip(story: &StoryFile, compared: &Comparison, command: &str) -> String {
    let hold = compared.claims.iter().filter(|claim| claim.holds).count();
    let tone = if compared.holds() { "verdict" } else { "verdict bad" };
    let setting = paragraphs(&story.lesson.setting).into_iter().map(|text| format!("<p>{}</p>", escaped(&text)));
    format!(
        "<h1>{}</h1><p class=\"{tone}\">{hold} of {} claims hold</p>\
         <p class=\"faint\">{}, seed {}, digest {}. Made by <code>{}</code></p>\
         <details><summary>The story</summary>{}</details>",
        escaped(&story.title),
        compared.claims.len(),
        escaped(&story.name),
        compared.seed,
        compared.digest(),
        escaped(command),
        setting.collect::<String>(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stories::{compare, find};

    fn made(title: &str) -> String {
        let mut story = find("retry-storm").unwrap();
        story.title = title.into();
        let compared = compare(&*story.model, story.model.variants().iter().take(2), 7).unwrap();
        page(&story, &compared, "cargo classroom lesson retry-storm --seed 7 --reveal")
    }

    #[test]
    fn the_page_is_whole_and_asks_nobody_and_is_a_function_of_the_runs() {
        let page = made("A stall");
        assert!(!page.contains("{{"), "a placeholder was left");
        for outside in ["http://", "https://", "src=", "@import", "url("] {
            assert!(!page.replace("http://www.w3.org/2000/svg", "").contains(outside), "{outside}");
        }
        assert!(!page.lines().any(|line| line.starts_with("import ") || line.starts_with("export ")));
        assert_eq!(page, made("A stall"));
    }

    #[test]
    fn the_policy_allows_what_is_in_the_page_and_nothing_else() {
        let page = made("</script><b>&\"{{data}}");
        let between = |from: &str, to: &str| page.split_once(from).unwrap().1.split_once(to).unwrap().0;
        let policy = policy_of(between("<script>", "</script>"), between("<style>", "</style>"));
        assert!(page.contains(&format!("content=\"{policy}\"")) && !policy.contains("unsafe"));
        assert!(page.contains("&lt;/script&gt;&lt;b&gt;&amp;&quot;{{data}}") && !page.contains("</script><b>"));
        assert!(!HTML.contains(" style=") && !HTML.contains(" onclick="));
    }
}
