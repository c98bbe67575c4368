//! The embedded files of the playground's page.

use crate::lesson_page;
use schism_report::html_page;

pub(super) const INDEX: &str = include_str!("../../page/index.html");

const CSS: &str = "text/css";
const JAVASCRIPT: &str = "text/javascript";

/// Expands to the entry of [`STATIC_FILES`] for a file in `page/`.
macro_rules! page_file {
    ($name:literal, $media_type:expr) => {
        (
            concat!("/", $name),
            include_str!(concat!("../../page/", $name)),
            $media_type,
        )
    };
}

/// The path, contents and media type of each file, other than the index and the HTML viewer's modules.
pub(super) const STATIC_FILES: &[(&str, &str, &str)] = &[
    page_file!("case.mjs", JAVASCRIPT),
    page_file!("compile_notice.mjs", JAVASCRIPT),
    page_file!("copy_link.mjs", JAVASCRIPT),
    page_file!("engine.mjs", JAVASCRIPT),
    page_file!("fault_actions.mjs", JAVASCRIPT),
    page_file!("headline.mjs", JAVASCRIPT),
    page_file!("lesson.css", CSS),
    page_file!("lesson.mjs", JAVASCRIPT),
    page_file!("lesson_url.mjs", JAVASCRIPT),
    page_file!("main.mjs", JAVASCRIPT),
    page_file!("playground.css", CSS),
    page_file!("raft_actions.mjs", JAVASCRIPT),
    page_file!("recorded_responses.mjs", JAVASCRIPT),
    page_file!("run_player.mjs", JAVASCRIPT),
    page_file!("run_config.mjs", JAVASCRIPT),
    page_file!("share_link.mjs", JAVASCRIPT),
    page_file!("site_header.css", CSS),
    page_file!("story_moments.mjs", JAVASCRIPT),
    ("/page/theme.css", html_page::THEME_CSS, CSS),
    ("/page/player.css", html_page::PLAYER_CSS, CSS),
    ("/page/cluster.css", html_page::CLUSTER_CSS, CSS),
    ("/page/waterfall.css", html_page::WATERFALL_CSS, CSS),
    ("/page/raft.css", html_page::RAFT_CSS, CSS),
    ("/lesson/story.css", lesson_page::STORY_CSS, CSS),
    ("/favicon.ico", "", "image/x-icon"),
];
