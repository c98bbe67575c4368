//! A run that slides can show, and its encoding for the page.

use crate::html::viewer_data::{compress_to_base64, runs_to_json};
use schism_run::CompletedRun;
use serde::{Serialize, Serializer};
use serde_json::json;

/// A run that slides can show.
#[derive(Serialize)]
pub struct ShownRun {
    /// The name by which slides refer to the run.
    pub name: String,
    /// The text above its picture.
    pub title: String,
    /// The run, which is serialized in the encoding of the viewer.
    #[serde(rename = "data", serialize_with = "serialize_run")]
    pub run: CompletedRun,
}

fn serialize_run<S: Serializer>(run: &CompletedRun, serializer: S) -> Result<S::Ok, S::Error> {
    let mut data = runs_to_json(std::slice::from_ref(run), None);

    // No slide shows the verdict or the metrics, which would reveal how a truncated run ends.
    data["systems"][0]["outcome"] = json!({"system": run.outcome.system, "violations": run.outcome.violations});
    compress_to_base64(&data.to_string()).serialize(serializer)
}
