//! The header that the server's pages share with the static site, which `docs/site/header.mjs` renders.

use super::engine_endpoint::Audience;

/// Each line with a placeholder is one link.
const TEMPLATE: &str = include_str!("../../page/site_header.html");

/// Returns the header, without the links to pages that this server does not offer to `audience`.
pub(super) fn render(audience: Audience) -> String {
    let mut header = TEMPLATE.replace("{{front-page}}", "./").replace("{{playground}}", "./");
    // The slides contain the answers on which the students vote.
    if audience == Audience::Local {
        header = header.replace("{{first-class}}", "first-class.html");
    }

    let lines: Vec<&str> = header.lines().filter(|line| !line.contains("{{")).collect();
    lines.join("\n")
}

/// Adds the header to a page of slides, whose policy otherwise allows only its inline stylesheet.
pub(super) fn add_to_slides(html: &str) -> String {
    let head_end = "<link rel=\"stylesheet\" href=\"site_header.css\">\n</head>";
    let body_start = format!("<body>\n{}", render(Audience::Local));
    html.replacen("style-src ", "style-src 'self' ", 1)
        .replacen("</head>", head_end, 1)
        .replacen("<body>", &body_start, 1)
}
