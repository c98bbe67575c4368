//! The types of this crate that our pages exchange as JSON.

use crate::finding::FindingText;
use crate::{Certificate, Verdict, Violation};
use schism_typescript::Declarations;

#[test]
fn declarations_are_up_to_date() {
    Declarations::default()
        .with_flattened::<Certificate, FindingText>()
        .with::<Verdict>()
        .with::<Violation>()
        .assert_up_to_date("checks");
}
