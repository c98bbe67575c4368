//! The view models of lessons and cases, which the terminal, the playground and the static pages all render.
//!
//! * [`lesson`]: a lesson before and after an answer. [`case`]: a case as far as it is solved. [`drawn`]: tables as charts.
//! * [`page`]: a lesson's runs as one HTML file. [`text`]: claims, tables and choices in 80 columns.
//! * [`answer`]: the file that a student hands in. `class`: what a class handed in, as one HTML file.

pub mod answer;
pub mod case;
pub(crate) mod class;
pub mod drawn;
pub mod lesson;
pub mod page;
pub mod text;
