//! The types of this crate that our pages exchange as JSON.

use crate::lessons::lesson_slides::CheckedLessonSlide;
use crate::lessons::network_run::NetworkRunData;
use crate::playground::ClassroomRequest;
use crate::playground::case_study_api::CaseResponse;
use crate::playground::lesson_api::{AnswerResponse, LessonList, LessonRequest, RecordedLesson};
use schism_report::slides::CheckedSlide;
use schism_typescript::{Declarations, Foreign};

#[test]
fn declarations_are_up_to_date() {
    Declarations::default()
        .with::<ClassroomRequest>()
        .with::<LessonRequest>()
        .with::<AnswerResponse>()
        .with::<CaseResponse>()
        .with::<LessonList>()
        .with::<RecordedLesson>()
        .with::<NetworkRunData>()
        .with_flattened::<CheckedLessonSlide, Foreign<CheckedSlide>>()
        .assert_up_to_date("lessons");
}
