//! The types of this crate that our pages exchange as JSON.

use crate::class::Invitation;
use crate::class::phone_api::PhoneView;
use crate::engine::{CatalogueResponse, ErrorResponse, PlannedFault, RequestKind, RunProgress, RunResponse};
use crate::game::teacher_view::TeacherView;
use crate::voting::teacher_api::VotingView;
use schism_faults::schedule::Fault;
use schism_typescript::{Declarations, Foreign};

#[test]
fn declarations_are_up_to_date() {
    Declarations::default()
        .with::<RequestKind>()
        .with::<CatalogueResponse>()
        .with::<ErrorResponse>()
        .with::<RunProgress>()
        .with::<RunResponse>()
        .with_flattened::<PlannedFault, Foreign<Fault>>()
        .with::<Invitation>()
        .with::<PhoneView>()
        .with::<TeacherView>()
        .with::<VotingView>()
        .assert_up_to_date("playground");
}
