//! The types of this crate that our pages exchange as JSON.

use crate::lessons::lesson_slides::LessonPresentation;
use crate::playground::ClassroomRequest;
use crate::playground::case_study_api::CaseResponse;
use crate::playground::lesson_api::{AnswerResponse, LessonList, LessonRequest, LessonResponse};
use crate::report::lesson_view::LessonRunsView;
use schism_report::slides::Presentation;
use schism_typescript::{Declarations, Foreign};

#[test]
fn declarations_are_up_to_date() {
    Declarations::default()
        .with::<ClassroomRequest>()
        .with::<LessonRequest>()
        .with::<AnswerResponse>()
        .with::<CaseResponse>()
        .with::<LessonList>()
        .with::<LessonResponse>()
        .with::<LessonRunsView>()
        .with_flattened::<LessonPresentation, Foreign<Presentation>>()
        .assert_up_to_date("lessons");
}
