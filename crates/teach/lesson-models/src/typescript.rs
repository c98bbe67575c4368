//! The types of this crate that our pages exchange as JSON.

use crate::evidence_tables::EvidenceTable;
use crate::network_diagram::NetworkDiagram;
use crate::predictions::CheckedClaim;
use schism_typescript::Declarations;

#[test]
fn declarations_are_up_to_date() {
    Declarations::default()
        .with::<CheckedClaim>()
        .with::<EvidenceTable>()
        .with::<NetworkDiagram>()
        .assert_up_to_date("lesson_models");
}
