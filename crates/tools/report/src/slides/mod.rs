//! Presentations of simulated runs. A slide names the event to which it plays instead of a time, and its statements
//! are checked against the runs. `docs/reference/slides.md` describes the format.
//!
//! * [`Deck`]: a file of slides, with the scenarios and systems that they show.
//! * [`Slide`]: one slide, as a deck or a lesson file has it.
//! * [`Presentation`]: slides that have been checked against their runs, and the page that plays them (`pages/slides/`).

mod cursor;
mod deck;
mod error;
mod fact;
mod page;
mod picture;
mod presentation;
mod run_state;
mod shown_run;
mod slide;
mod truncation;

pub use deck::Deck;
pub use error::{DeckError, SlideError, SlideErrorKind, find_name};
pub use page::{SCRIPT_MODULES, render_slides_page};
pub use picture::{Layer, Picture};
pub use presentation::{CheckedQuestion, CheckedSlide, Presentation};
pub use shown_run::ShownRun;
pub use slide::{Conditions, Question, Slide};
pub use truncation::truncate_run;
