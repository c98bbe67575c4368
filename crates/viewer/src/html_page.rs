//! The HTML viewer: a self-contained file that needs no server or network access.
//!
//! The sources are in `page/`. Tests import the JavaScript modules directly, but this module concatenates them into one
//! script, because a file opened from disk cannot import modules. [`SCRIPT_MODULES`] lists them in dependency order:
//! data decoding and the run model first, then the timeline, inspector and request waterfall, the animated ring view,
//! the Raft view, and finally the controls. Those two views have their own stylesheets because the playground uses them.
//!
//! The output depends only on the runs. It contains no date, path or build information.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use schism_check_core::history::text_escaping::escape_control_chars;
use sha2::{Digest, Sha256};

/// The HTML template, with `{{name}}` placeholders.
pub const HTML_TEMPLATE: &str = include_str!("../page/page.html");
const CSS: &str = concat!(
    include_str!("../page/page.css"),
    include_str!("../page/ring.css"),
    include_str!("../page/waterfall.css"),
    include_str!("../page/raft.css")
);
/// The stylesheet of the ring view, which the playground also uses.
pub const RING_CSS: &str = include_str!("../page/ring.css");
/// The stylesheet of the request waterfall, for other pages that embed one.
pub const WATERFALL_CSS: &str = include_str!("../page/waterfall.css");
/// The stylesheet of the Raft view, which the playground also uses.
pub const RAFT_CSS: &str = include_str!("../page/raft.css");

/// The viewer's JavaScript modules as (file name, source) pairs, in dependency order. Other pages reuse some of them.
pub const SCRIPT_MODULES: [(&str, &str); 32] = [
    ("decode.mjs", include_str!("../page/decode.mjs")),
    ("elements.mjs", include_str!("../page/elements.mjs")),
    ("waterfall.mjs", include_str!("../page/waterfall.mjs")),
    ("run_model.mjs", include_str!("../page/run_model.mjs")),
    ("node_state.mjs", include_str!("../page/node_state.mjs")),
    ("format.mjs", include_str!("../page/format.mjs")),
    ("tour.mjs", include_str!("../page/tour.mjs")),
    ("view.mjs", include_str!("../page/view.mjs")),
    ("timeline_layout.mjs", include_str!("../page/timeline_layout.mjs")),
    ("messages.mjs", include_str!("../page/messages.mjs")),
    ("charts.mjs", include_str!("../page/charts.mjs")),
    ("timeline.mjs", include_str!("../page/timeline.mjs")),
    ("inspector.mjs", include_str!("../page/inspector.mjs")),
    ("captions.mjs", include_str!("../page/captions.mjs")),
    ("seat_sale.mjs", include_str!("../page/seat_sale.mjs")),
    ("ring_layout.mjs", include_str!("../page/ring_layout.mjs")),
    ("ring_scene.mjs", include_str!("../page/ring_scene.mjs")),
    ("ring_painter.mjs", include_str!("../page/ring_painter.mjs")),
    ("playback_speed.mjs", include_str!("../page/playback_speed.mjs")),
    ("playback.mjs", include_str!("../page/playback.mjs")),
    ("overview.mjs", include_str!("../page/overview.mjs")),
    ("raft_messages.mjs", include_str!("../page/raft_messages.mjs")),
    ("raft_sentences.mjs", include_str!("../page/raft_sentences.mjs")),
    ("raft_steps.mjs", include_str!("../page/raft_steps.mjs")),
    ("raft_log_grid.mjs", include_str!("../page/raft_log_grid.mjs")),
    ("raft_cluster.mjs", include_str!("../page/raft_cluster.mjs")),
    ("raft_view.mjs", include_str!("../page/raft_view.mjs")),
    ("tables.mjs", include_str!("../page/tables.mjs")),
    ("certificate.mjs", include_str!("../page/certificate.mjs")),
    ("log_view.mjs", include_str!("../page/log_view.mjs")),
    ("controls.mjs", include_str!("../page/controls.mjs")),
    ("main.mjs", include_str!("../page/main.mjs")),
];

/// Renders the viewer. `title` is plain text, `data` holds the encoded runs, and `summary` is HTML shown above the
/// viewer.
pub fn render_viewer(title: &str, data: &str, summary: &str) -> String {
    // Insert scenario text last so that it is not searched for placeholders.
    HTML_TEMPLATE
        .replacen("{{policy}}", &policy(), 1)
        .replacen("{{style}}", CSS, 1)
        .replacen("{{script}}", &script(), 1)
        .replacen("{{title}}", &escape_html(title), 1)
        .replacen("{{data}}", data, 1)
        .replacen("{{strip}}", summary, 1)
}

/// Renders the picture of all partitions. `title` is plain text, and `rows` holds the rows of an HTML table.
pub fn render_partitions(title: &str, rows: &str) -> String {
    let style = include_str!("../page/partitions.css");
    include_str!("../page/partitions.html")
        .replacen("{{policy}}", &content_security_policy("", style), 1)
        .replacen("{{style}}", style, 1)
        .replace("{{title}}", &escape_html(title))
        .replacen("{{rows}}", rows, 1)
}

/// Returns the viewer's Content Security Policy, which allows only the viewer's own script and stylesheet. Even if text
/// from a scenario or trace is not escaped, that text cannot run scripts or send requests.
fn policy() -> String {
    content_security_policy(&script(), CSS)
}

/// Returns a Content Security Policy that allows only the given inline script and stylesheet.
pub fn content_security_policy(script: &str, style: &str) -> String {
    format!(
        "default-src 'none'; script-src {}; style-src {}; img-src data:; base-uri 'none'; form-action 'none'",
        csp_hash_source(script),
        csp_hash_source(style)
    )
}

/// Returns the `script-src` expression that a page must allow in order to embed the viewer.
pub fn csp_script_source() -> String {
    csp_hash_source(&script())
}

/// Returns the `style-src` expression that a page must allow in order to embed the viewer.
pub fn csp_style_source() -> String {
    csp_hash_source(CSS)
}

/// Returns the hash source expression that allows exactly this inline text (Content Security Policy Level 3, section
/// 2.3.1).
pub fn csp_hash_source(text: &str) -> String {
    // A browser normalizes line endings before it hashes the text (HTML Standard, section 13.2.3.5).
    format!(
        "'sha256-{}'",
        STANDARD.encode(Sha256::digest(text.replace("\r\n", "\n")))
    )
}

/// Concatenates all modules into one classic script.
fn script() -> String {
    let modules: String = SCRIPT_MODULES
        .iter()
        .map(|(_, module)| to_classic_script(module))
        .collect();
    format!("\"use strict\";\n{modules}")
}

/// Converts a JavaScript module to a classic script by removing its `import` lines and `export` keywords. The result
/// must be appended after the module's dependencies.
pub fn to_classic_script(module: &str) -> String {
    let lines = module.lines().filter(|line| !line.starts_with("import "));
    lines
        .map(|line| format!("{}\n", line.strip_prefix("export ").unwrap_or(line)))
        .collect()
}

/// Escapes text for use in HTML content or a double-quoted attribute.
///
/// Control characters are also escaped. They could affect a terminal that displays the file, and bidirectional control
/// characters change how a browser orders text.
pub fn escape_html(text: &str) -> String {
    let mut safe = String::with_capacity(text.len());
    for character in escape_control_chars(text).chars() {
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

    #[test]
    fn hash_does_not_depend_on_line_endings() {
        assert_eq!(csp_hash_source("a {\r\n}\r\n"), csp_hash_source("a {\n}\n"));
    }

    /// The concatenated modules share one scope, so a function would silently replace an earlier function of the same
    /// name.
    #[test]
    fn top_level_names_are_unique_across_modules() {
        let mut names = std::collections::BTreeMap::new();
        for (module, line) in SCRIPT_MODULES
            .iter()
            .flat_map(|(module, text)| text.lines().map(move |line| (module, line)))
        {
            let line = line.trim_start_matches("export ").trim_start_matches("async ");
            let declaration = ["function ", "class ", "const ", "let "]
                .iter()
                .find_map(|word| line.strip_prefix(word));
            let name = declaration.and_then(|declaration| {
                declaration
                    .split(|letter: char| !letter.is_alphanumeric() && letter != '_')
                    .next()
            });
            if let Some(name) = name.filter(|name| !name.is_empty()) {
                let other = names.insert(name, module);
                assert!(other.is_none(), "{module} and {other:?} both define `{name}`");
            }
        }
    }
}
