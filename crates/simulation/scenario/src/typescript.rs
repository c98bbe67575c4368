//! The types of this crate that our pages exchange as JSON.

use crate::{DisplayNames, SiteConfig};
use schism_typescript::Declarations;

#[test]
fn declarations_are_up_to_date() {
    Declarations::default()
        .with::<DisplayNames>()
        .with::<SiteConfig>()
        .assert_up_to_date("scenario");
}
