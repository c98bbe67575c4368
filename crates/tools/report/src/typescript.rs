//! The types of this crate that our pages exchange as JSON.

use crate::html::viewer_data::PageData;
use crate::slides::Presentation;
use schism_typescript::Declarations;

#[test]
fn declarations_are_up_to_date() {
    Declarations::default()
        .with::<PageData>()
        .with::<Presentation>()
        .assert_up_to_date("report");
}
