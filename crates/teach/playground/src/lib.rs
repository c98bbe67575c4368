//! The playground, in which a browser injects faults into simulated stores, and the votes and game of a class.
//!
//! This crate is internal to schism, and any release may change it. Use `schism` or `schism-openraft`.
//!
//! This crate contains only what the two stores need, so that it compiles quickly. `schism-lessons` adds lessons, case
//! studies and other systems as an [`engine::Extension`].
//!
//! * [`engine`]: answers the page's JSON requests.
//! * [`lesson_page`]: the page of a lesson, which can also be written to a file.
//! * `cli` (feature `cli`): the `playground` subcommand.
//! * `http_server` (feature `cli`): serves the engine and the files of `page/`.
//! * `complete_executable` (feature `cli`): answers the requests that need the extension, if this process lacks it.
//! * `class` (feature `cli`): the students' phones, and the file that stores a class.
//! * `voting` (feature `cli`): votes on the questions of slides.
//! * `game` (feature `cli`): a game in which students' phones buy from a simulated store.

#![cfg_attr(
    not(feature = "cli"),
    allow(dead_code, reason = "some code is used only by the server")
)]

#[cfg(feature = "cli")]
mod class;
#[cfg(feature = "cli")]
pub mod cli;
#[cfg(feature = "cli")]
mod complete_executable;
pub mod engine;
#[cfg(feature = "cli")]
pub mod game;
#[cfg(feature = "cli")]
pub mod http_server;
pub mod lesson_page;
#[cfg(all(test, feature = "cli"))]
mod typescript;
#[cfg(feature = "cli")]
mod voting;
