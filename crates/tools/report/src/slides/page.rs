//! The page of a presentation: one file that contains its scripts and its runs.

use crate::html::viewer_data::to_compressed_json;
use crate::html_page::{self, content_security_policy, embed_modules, escape_html, script_modules};
use crate::slides::presentation::Presentation;

const CSS: &str = concat!(
    include_str!("../../pages/viewer/theme.css"),
    include_str!("../../pages/viewer/player.css"),
    include_str!("../../pages/slides/slides.css")
);

/// The JavaScript modules as (file name, source) pairs. Other modules import them as `#slides/NAME`.
pub const SCRIPT_MODULES: &[(&str, &str)] = script_modules!("slides":
    "controls.mjs",
    "frame.mjs",
    "main.mjs",
    "network_axis.mjs",
    "network_cards.mjs",
    "network_figure.mjs",
    "network_flow.mjs",
    "network_flow_layout.mjs",
    "network_link_painter.mjs",
    "network_outcomes.mjs",
    "network_part_painter.mjs",
    "network_picture.mjs",
    "network_run.mjs",
    "network_sequence.mjs",
    "network_sequence_rows.mjs",
    "network_shapes.mjs",
    "network_traffic.mjs",
    "network_waterfall.mjs",
    "pacing.mjs",
    "player.mjs",
    "presentation.mjs",
);

impl Presentation {
    /// Renders the page that plays the slides. It cannot access the network.
    pub fn to_html(&self) -> String {
        render_slides_page(&self.title, &to_compressed_json(self))
    }

    /// Renders a page that can send requests to its own server. It also has `extra_modules`, as (specifier, source)
    /// pairs, and runs the module `entry`.
    pub fn to_served_html(&self, extra_modules: &[(&str, &str)], entry: &str) -> String {
        let scripts = embed_scripts(extra_modules, entry);
        let policy = content_security_policy(&scripts, CSS) + "; connect-src 'self'";
        render(&self.title, &to_compressed_json(self), &scripts, &policy)
    }
}

/// Renders the page that plays slides. `data` is the result of [`to_compressed_json`] for a [`Presentation`], or for
/// that of a lesson. The page cannot access the network.
pub fn render_slides_page(title: &str, data: &str) -> String {
    let scripts = embed_scripts(&[], "#slides/main.mjs");
    render(title, data, &scripts, &content_security_policy(&scripts, CSS))
}

fn render(title: &str, data: &str, scripts: &str, policy: &str) -> String {
    // Insert the title last so that it is not searched for placeholders.
    include_str!("../../pages/slides/slides.html")
        .replacen("{{policy}}", policy, 1)
        .replacen("{{style}}", CSS, 1)
        .replacen("{{scripts}}", scripts, 1)
        .replacen("{{data}}", data, 1)
        .replacen("{{title}}", &escape_html(title), 1)
}

fn embed_scripts(extra_modules: &[(&str, &str)], entry: &str) -> String {
    let mut modules = Vec::new();
    for (name, source) in html_page::SCRIPT_MODULES {
        modules.push((format!("#viewer/{name}"), *source));
    }
    for (name, source) in SCRIPT_MODULES {
        modules.push((format!("#slides/{name}"), *source));
    }
    for &(specifier, source) in extra_modules {
        modules.push((specifier.to_owned(), source));
    }
    embed_modules(modules, entry)
}
