//! The page of a lesson. The playground serves its modules, and a file that works offline embeds the same ones.

use schism_report::html_page::{self, content_security_policy, embed_modules, escape_html};
use schism_report::slides;

/// Returns a (file name, source) pair for each of the named files in `page/lesson/`.
macro_rules! lesson_modules {
    ($($name:literal,)*) => {
        &[$(($name, include_str!(concat!("../page/lesson/", $name))),)*]
    };
}

/// The JavaScript modules as (file name, source) pairs. Other modules import them as `#lesson/NAME`.
pub(crate) const SCRIPT_MODULES: &[(&str, &str)] = lesson_modules!(
    "answers.mjs",
    "details.mjs",
    "fields.mjs",
    "narration.mjs",
    "offline.mjs",
    "progress.mjs",
    "raft_button.mjs",
    "run_status.mjs",
    "sliders.mjs",
    "stage.mjs",
    "steps.mjs",
    "story.mjs",
    "text.mjs",
);

pub(crate) const STORY_CSS: &str = include_str!("../page/lesson/story.css");

/// Renders a lesson as one file that cannot access the network. `title` is plain text, and `data` holds the engine's
/// responses as compressed JSON.
pub fn render_offline_page(title: &str, data: &str) -> String {
    let directories = [
        ("#viewer", html_page::SCRIPT_MODULES),
        ("#slides", slides::SCRIPT_MODULES),
        ("#lesson", SCRIPT_MODULES),
    ];
    let mut modules = Vec::new();
    for (prefix, files) in directories {
        modules.extend(files.iter().map(|&(name, source)| (format!("{prefix}/{name}"), source)));
    }
    let scripts = embed_modules(modules, "#lesson/offline.mjs");

    let style = [
        html_page::THEME_CSS,
        html_page::PLAYER_CSS,
        html_page::CLUSTER_CSS,
        html_page::RAFT_CSS,
        STORY_CSS,
    ]
    .concat();

    // Insert the title last so that it is not searched for placeholders.
    include_str!("../page/lesson/offline.html")
        .replacen("{{policy}}", &content_security_policy(&scripts, &style), 1)
        .replacen("{{style}}", &style, 1)
        .replacen("{{scripts}}", &scripts, 1)
        .replacen("{{data}}", data, 1)
        .replacen("{{title}}", &escape_html(title), 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn title_is_escaped_and_policy_allows_only_the_embedded_code() {
        let page = render_offline_page("</title><b>&\"{{data}}", "");
        let between = |from: &str, to: &str| page.split_once(from).unwrap().1.split_once(to).unwrap().0;
        let policy = content_security_policy(between("</main>", "</body>"), between("<style>", "</style>"));

        assert!(page.contains(&format!("content=\"{policy}\"")));
        assert_eq!(
            between("<title>", "</title>"),
            "&lt;/title&gt;&lt;b&gt;&amp;&quot;{{data}}"
        );
    }
}
