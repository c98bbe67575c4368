//! The HTML viewer: a self-contained file that needs no server or network access.
//!
//! The sources are in `page/`. A file opened from disk cannot import other files, so [`embed_modules`] puts the
//! JavaScript modules into an import map. The cluster view and the Raft view have their own stylesheets because the
//! playground uses them.
//!
//! The output depends only on the runs. It contains no date, path or build information.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use schism_checks::history::text_escaping::escape_control_chars;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// The HTML template, with `{{name}}` placeholders.
pub const HTML_TEMPLATE: &str = include_str!("../pages/viewer/page.html");
const CSS: &str = concat!(
    include_str!("../pages/viewer/theme.css"),
    include_str!("../pages/viewer/player.css"),
    include_str!("../pages/viewer/page.css"),
    include_str!("../pages/viewer/cluster.css"),
    include_str!("../pages/viewer/waterfall.css"),
    include_str!("../pages/viewer/raft.css")
);
/// The colours, font and basic controls, which every page includes before its own stylesheet.
pub const THEME_CSS: &str = include_str!("../pages/viewer/theme.css");
/// The stylesheet of the player's control bar.
pub const PLAYER_CSS: &str = include_str!("../pages/viewer/player.css");
/// The stylesheet of the cluster view, which the playground also uses.
pub const CLUSTER_CSS: &str = include_str!("../pages/viewer/cluster.css");
/// The stylesheet of the request waterfall, for other pages that embed one.
pub const WATERFALL_CSS: &str = include_str!("../pages/viewer/waterfall.css");
/// The stylesheet of the Raft view, which the playground also uses.
pub const RAFT_CSS: &str = include_str!("../pages/viewer/raft.css");

/// Returns a (file name, source) pair for each of the named files in a directory of `pages/`.
macro_rules! script_modules {
    ($directory:literal: $($name:literal,)*) => {
        &[$(($name, include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/pages/", $directory, "/", $name))),)*]
    };
}
pub(crate) use script_modules;

/// The viewer's JavaScript modules as (file name, source) pairs. Other pages reuse some of them.
pub const SCRIPT_MODULES: &[(&str, &str)] = script_modules!("viewer":
    "captions.mjs",
    "certificate.mjs",
    "charts.mjs",
    "cluster_causes.mjs",
    "cluster_layout.mjs",
    "cluster_logs.mjs",
    "cluster_message_painter.mjs",
    "cluster_messages.mjs",
    "cluster_node_painter.mjs",
    "cluster_painter.mjs",
    "cluster_picture.mjs",
    "cluster_scene.mjs",
    "cluster_shapes.mjs",
    "cluster_view.mjs",
    "controls.mjs",
    "decode.mjs",
    "elements.mjs",
    "format.mjs",
    "inspector.mjs",
    "log_view.mjs",
    "main.mjs",
    "messages.mjs",
    "node_state.mjs",
    "overview.mjs",
    "playback.mjs",
    "playback_speed.mjs",
    "player_bar.mjs",
    "raft_cluster.mjs",
    "raft_log_grid.mjs",
    "raft_messages.mjs",
    "raft_sentences.mjs",
    "raft_steps.mjs",
    "raft_view.mjs",
    "run_model.mjs",
    "sale_scene.mjs",
    "seat_sale.mjs",
    "svg_tree.mjs",
    "tables.mjs",
    "theme.mjs",
    "timeline.mjs",
    "timeline_layout.mjs",
    "tour.mjs",
    "view.mjs",
    "waterfall.mjs",
);

/// The viewer's script elements.
static SCRIPTS: LazyLock<String> = LazyLock::new(|| {
    let modules = SCRIPT_MODULES
        .iter()
        .map(|&(name, source)| (format!("#viewer/{name}"), source));
    embed_modules(modules, "#viewer/main.mjs")
});

static POLICY: LazyLock<String> = LazyLock::new(|| content_security_policy(&SCRIPTS, CSS));

/// Renders the viewer. `title` is plain text, `data` holds the encoded runs, and `summary` is HTML shown above the
/// viewer.
///
/// # Panics
/// Panics if [`HTML_TEMPLATE`] has no place for the data.
pub fn render_viewer(title: &str, data: String, summary: &str) -> String {
    // Insert scenario text last, and from the end, so that it is not searched for placeholders.
    let fill = |part: &str| {
        part.replacen("{{policy}}", &POLICY, 1)
            .replacen("{{style}}", CSS, 1)
            .replacen("{{scripts}}", &SCRIPTS, 1)
            .replacen("{{strip}}", summary, 1)
            .replacen("{{title}}", &escape_html(title), 1)
    };

    let (before, after) = HTML_TEMPLATE
        .split_once("{{data}}")
        .expect("the template should have a place for the data");

    // The data can have many megabytes, so the page is built around it instead of from a copy.
    let mut page = data;
    page.insert_str(0, &fill(before));
    page.push_str(&fill(after));
    page
}

/// Renders the picture of all partitions. `title` is plain text, and `rows` holds the rows of an HTML table.
pub fn render_partitions(title: &str, rows: &str) -> String {
    let style = [THEME_CSS, include_str!("../pages/viewer/partitions.css")].concat();
    include_str!("../pages/viewer/partitions.html")
        .replacen("{{policy}}", &content_security_policy("", &style), 1)
        .replacen("{{style}}", &style, 1)
        .replace("{{title}}", &escape_html(title))
        .replacen("{{rows}}", rows, 1)
}

/// Returns the script elements that embed `modules`, given as (specifier, source) pairs, and run the module `entry`.
///
/// Each module becomes a `data:` URL in an import map. No path is relative to such a URL, so the modules import each
/// other by specifiers such as `#viewer/decode.mjs`. Node and TypeScript find these through `package.json`.
pub fn embed_modules<'a>(modules: impl IntoIterator<Item = (String, &'a str)>, entry: &str) -> String {
    let mut imports = BTreeMap::new();
    for (specifier, source) in modules {
        // A checkout with CRLF line endings must produce the same page.
        let source = source.replace("\r\n", "\n");
        // Without a name, each line of a stack trace would contain the whole URL.
        let named = format!("{source}//# sourceURL={}", specifier.trim_start_matches('#'));
        let url = format!("data:text/javascript;base64,{}", STANDARD.encode(named));
        imports.insert(specifier, url);
    }
    let import_map = serde_json::json!({ "imports": imports });

    let loader = loader_script(entry);
    format!("<script type=\"importmap\">{import_map}</script>\n<script>{loader}</script>")
}

/// Returns a script that runs the module `entry`. Under `'strict-dynamic'`, an element may import modules only if an
/// allowed script has created it. Allowing all `data:` URLs instead would also allow injected scripts.
fn loader_script(entry: &str) -> String {
    let properties = format!(r#"{{ type: "module", text: 'import "{entry}";' }}"#);
    format!(r#"document.head.append(Object.assign(document.createElement("script"), {properties}));"#)
}

/// Returns a Content Security Policy that allows only the script elements in `scripts`, the modules that they import,
/// and the inline stylesheet `style`. Even if text from a scenario or trace is not escaped, that text cannot run scripts
/// or send requests.
pub fn content_security_policy(scripts: &str, style: &str) -> String {
    let script_sources = if scripts.is_empty() {
        "'none'".to_owned()
    } else {
        format!("'strict-dynamic' {}", csp_inline_script_sources(scripts))
    };
    format!(
        "default-src 'none'; script-src {script_sources}; style-src {}; img-src data:; base-uri 'none'; \
         form-action 'none'",
        csp_hash_source(style)
    )
}

/// Returns the `script-src` expressions that allow the inline scripts and import maps of `template`, which must not
/// contain untrusted text.
pub fn csp_inline_script_sources(template: &str) -> String {
    let mut sources = Vec::new();
    for start_tag in ["<script type=\"importmap\">", "<script>"] {
        for after_tag in template.split(start_tag).skip(1) {
            if let Some((script, _)) = after_tag.split_once("</script>") {
                sources.push(csp_hash_source(script));
            }
        }
    }
    sources.join(" ")
}

/// Returns the `script-src` expressions that a page must allow, with `'strict-dynamic'`, in order to embed the viewer.
pub fn csp_script_source() -> String {
    csp_inline_script_sources(&SCRIPTS)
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

    #[test]
    fn embedded_modules_do_not_depend_on_line_endings() {
        let embed = |source| embed_modules([("#a".to_owned(), source)], "#a");
        assert_eq!(embed("run();\r\n"), embed("run();\n"));
    }

    #[test]
    fn policy_allows_the_import_map_and_the_loader() {
        let scripts = embed_modules([("#a".to_owned(), "// </script>\n")], "#a");
        let encoded = STANDARD.encode("// </script>\n//# sourceURL=a");
        let import_map = format!(r##"{{"imports":{{"#a":"data:text/javascript;base64,{encoded}"}}}}"##);

        let policy = content_security_policy(&scripts, "");

        let expected = format!(
            "script-src 'strict-dynamic' {} {};",
            csp_hash_source(&import_map),
            csp_hash_source(&loader_script("#a"))
        );
        assert!(policy.contains(&expected), "{policy}");
    }
}
