//! The types of this crate that our pages exchange as JSON.

use crate::kinds::FaultCatalogueEntry;
use crate::schedule::Fault;
use schism_typescript::Declarations;

/// The fields of a fault in a scenario file that the playground reads. It passes on the others, so a new kind of fault
/// needs no TypeScript.
#[derive(ts_rs::TS)]
#[ts(optional_fields)]
#[expect(dead_code, reason = "only its declaration is used")]
pub(crate) struct FaultKindFields {
    fault: String,
    target: Option<String>,
    groups: Option<Vec<Vec<String>>>,
}

#[test]
fn declarations_are_up_to_date() {
    Declarations::default()
        .with_flattened::<Fault, FaultKindFields>()
        .with::<FaultCatalogueEntry>()
        .assert_up_to_date("faults");
}
