//! View models of lessons and case studies, shared by the terminal, the playground and the static pages.
//!
//! * [`lesson`]: a lesson before and after an answer.
//! * [`case`]: a case study in progress.
//! * [`chart`]: tables converted to charts.
//! * [`page`]: a lesson's results as a standalone HTML page.
//! * [`text`]: claims, tables and choices as 80-column text.
//! * [`submission`]: the file that a student submits.
//! * `class`: a class's submissions as a standalone HTML page.

pub mod case;
pub mod chart;
pub(crate) mod class;
pub mod lesson;
pub mod page;
pub mod submission;
pub mod text;
