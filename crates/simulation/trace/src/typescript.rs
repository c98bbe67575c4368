//! The types of this crate that our pages exchange as JSON.

use crate::digest::Digest;
use crate::time::ScenarioTime;
use crate::{DropReason, EventId, MessageId, Role};
use schism_typescript::Declarations;

#[test]
fn declarations_are_up_to_date() {
    Declarations::default()
        .with::<Digest>()
        .with::<DropReason>()
        .with::<EventId>()
        .with::<MessageId>()
        .with::<Role>()
        .with::<ScenarioTime>()
        .assert_up_to_date("trace");
}
