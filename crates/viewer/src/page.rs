//! One HTML file that shows runs: no server, no request, nothing to install.
//!
//! The sources are in `page/`: `page.html`, `page.css`, and modules that tests import as they are. Here they are
//! joined into one script, since a file opened from disk may import nothing. From the bottom: `decode.mjs` (embedded
//! data to arrays), `model.mjs` (messages, roles, operations), `state.mjs` (a node's state at an instant), `words.mjs`
//! (events as text), `tour.mjs` (the guided tour), `view.mjs` (what is looked at), `layout.mjs` (what stands where),
//! `messages.mjs`, `charts.mjs` and `draw.mjs` (the canvas), `inspector.mjs`, `elements.mjs` and `waterfall.mjs` (the life of an
//! operation), `tables.mjs`, `controls.mjs` and `main.mjs`
//! (everything around it). The rings that the page opens with: `ring.mjs` (what stands where on it), `sale.mjs` (the story of a
//! sale), `scene.mjs` (what a ring shows at an instant), `paint.mjs` (its canvas), `pace.mjs` and `film.mjs` (how it plays) and
//! `opening.mjs`, with a style of their own, `ring.css`, because the playground opens with the same.
//!
//! The page is a function of the runs alone: no date, no path, no build.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use schism_check::history::visible::visible;
use sha2::{Digest, Sha256};

/// The markup, with placeholders.
pub const HTML: &str = include_str!("../page/page.html");
const CSS: &str =
    concat!(include_str!("../page/page.css"), include_str!("../page/ring.css"), include_str!("../page/waterfall.css"));
/// The style of the rings alone, for the playground.
pub const RING_CSS: &str = include_str!("../page/ring.css");
/// The style of an operation's life alone, for other pages that show one.
pub const WATERFALL_CSS: &str = include_str!("../page/waterfall.css");

/// The modules of the page's script by name, in an order in which each comes after what it imports. Other pages use some.
pub const MODULES: [(&str, &str); 23] = [
    ("decode.mjs", include_str!("../page/decode.mjs")),
    ("elements.mjs", include_str!("../page/elements.mjs")),
    ("waterfall.mjs", include_str!("../page/waterfall.mjs")),
    ("model.mjs", include_str!("../page/model.mjs")),
    ("state.mjs", include_str!("../page/state.mjs")),
    ("words.mjs", include_str!("../page/words.mjs")),
    ("tour.mjs", include_str!("../page/tour.mjs")),
    ("view.mjs", include_str!("../page/view.mjs")),
    ("layout.mjs", include_str!("../page/layout.mjs")),
    ("messages.mjs", include_str!("../page/messages.mjs")),
    ("charts.mjs", include_str!("../page/charts.mjs")),
    ("draw.mjs", include_str!("../page/draw.mjs")),
    ("inspector.mjs", include_str!("../page/inspector.mjs")),
    ("sale.mjs", include_str!("../page/sale.mjs")),
    ("ring.mjs", include_str!("../page/ring.mjs")),
    ("scene.mjs", include_str!("../page/scene.mjs")),
    ("paint.mjs", include_str!("../page/paint.mjs")),
    ("pace.mjs", include_str!("../page/pace.mjs")),
    ("film.mjs", include_str!("../page/film.mjs")),
    ("opening.mjs", include_str!("../page/opening.mjs")),
    ("tables.mjs", include_str!("../page/tables.mjs")),
    ("controls.mjs", include_str!("../page/controls.mjs")),
    ("main.mjs", include_str!("../page/main.mjs")),
];

/// The complete page. `title` is text, `data` the encoded runs, and `summary` the HTML above the viewer.
pub fn render(title: &str, data: &str, summary: &str) -> String {
    // Text from a scenario is inserted last: it must not be searched for placeholders.
    HTML.replacen("{{policy}}", &policy(), 1)
        .replacen("{{style}}", CSS, 1)
        .replacen("{{script}}", &script(), 1)
        .replacen("{{title}}", &escaped(title), 1)
        .replacen("{{data}}", data, 1)
        .replacen("{{strip}}", summary, 1)
}

/// What the page may do: run its own script, use its own style, and nothing else. Text from a scenario or a trace that
/// gets into it without being escaped is still not run, and can send nothing.
fn policy() -> String {
    policy_of(&script(), CSS)
}

/// The policy of a page with this script and this style.
pub fn policy_of(script: &str, style: &str) -> String {
    format!(
        "default-src 'none'; script-src {}; style-src {}; img-src data:; base-uri 'none'; form-action 'none'",
        source(script),
        source(style)
    )
}

/// The source of the page's script that the policy of an embedding page must allow (`script-src`).
pub fn script_source() -> String {
    source(&script())
}

/// The page's style likewise (`style-src`).
pub fn style_source() -> String {
    source(CSS)
}

/// The source expression that allows this inline text and no other (Content Security Policy Level 3, section 2.3.1).
pub fn source(text: &str) -> String {
    format!("'sha256-{}'", STANDARD.encode(Sha256::digest(text)))
}

/// The modules as one classic script.
fn script() -> String {
    let modules: String = MODULES.iter().map(|(_, module)| classic(module)).collect();
    format!("\"use strict\";\n{modules}")
}

/// A module as a part of one classic script: the modules that it imports are above it.
pub fn classic(module: &str) -> String {
    let lines = module.lines().filter(|line| !line.starts_with("import "));
    lines.map(|line| format!("{}\n", line.strip_prefix("export ").unwrap_or(line))).collect()
}

/// Text escaped for HTML, also between double quotes. Control characters are written out: a page is also read in
/// terminals, and characters that change the direction of writing have an effect in a browser too.
pub fn escaped(text: &str) -> String {
    let mut safe = String::with_capacity(text.len());
    for character in visible(text).chars() {
        match character {
            '&' => safe.push_str("&amp;"),
            '<' => safe.push_str("&lt;"),
            '>' => safe.push_str("&gt;"),
            '"' => safe.push_str("&quot;"),
            other => safe.push(other),
        }
    }
    safe
}

#[cfg(test)]
mod tests {
    use super::*;

    /// They are one script here, in which the last function of a name takes the place of all others.
    #[test]
    fn no_two_modules_give_one_name() {
        let mut names = std::collections::BTreeMap::new();
        for (module, line) in MODULES.iter().flat_map(|(module, text)| text.lines().map(move |line| (module, line))) {
            let line = line.trim_start_matches("export ").trim_start_matches("async ");
            let given = ["function ", "class ", "const ", "let "].iter().find_map(|word| line.strip_prefix(word));
            let name =
                given.and_then(|given| given.split(|letter: char| !letter.is_alphanumeric() && letter != '_').next());
            if let Some(name) = name.filter(|name| !name.is_empty()) {
                let other = names.insert(name, module);
                assert!(other.is_none(), "{module} and {other:?} both have `{name}`");
            }
        }
    }
}
