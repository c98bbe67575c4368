//! A run that slides can show, and its encoding for the page.

use crate::html::viewer_data::encode_run_for_slides;
use schism_run::CompletedRun;
use serde::{Serialize, Serializer};

/// A run that slides can show.
#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct ShownRun {
    /// The name by which slides refer to the run.
    pub name: String,
    /// The text above its picture.
    pub title: String,
    /// The run, which is serialized in the encoding of the viewer.
    #[serde(rename = "data", serialize_with = "serialize_run")]
    #[cfg_attr(test, ts(as = "String"))]
    pub run: CompletedRun,
}

fn serialize_run<S: Serializer>(run: &CompletedRun, serializer: S) -> Result<S::Ok, S::Error> {
    encode_run_for_slides(run).serialize(serializer)
}
