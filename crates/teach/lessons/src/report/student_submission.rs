//! A student's submission. `schism lesson` and the playground produce identical files, and
//! `schism lesson grade` reads them.

use crate::lessons::LessonFile;
use schism_report::json_lines;
use schism_trace::digest::{self, Digest};
use serde::{Deserialize, Serialize};

/// A student's answers to one lesson.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Submission {
    schema: u32,
    kind: String,
    /// The name of the lesson.
    pub lesson: String,
    /// The version of the lesson.
    pub lesson_version: u32,
    /// The student ID.
    pub student: String,
    /// The seed derived from the student ID.
    pub seed: u64,
    /// One answer per question.
    pub answer: Vec<String>,
    /// The digest of the runs.
    pub digest: Digest,
    /// A checksum of the other fields, used to detect manual edits. It is not a cryptographic signature.
    pub checksum: Digest,
}

impl Submission {
    /// Creates a submission with a valid checksum.
    pub fn new(lesson_file: &LessonFile, student: &str, seed: u64, answer: Vec<String>, digest: Digest) -> Submission {
        let placeholder = digest::compute("");
        let mut submission = Submission {
            schema: json_lines::SCHEMA_VERSION,
            kind: "answer".into(),
            lesson: lesson_file.name.clone(),
            lesson_version: lesson_file.lesson.version,
            student: student.into(),
            seed,
            answer,
            digest,
            checksum: placeholder,
        };
        submission.checksum = submission.compute_checksum();
        submission
    }

    /// Computes the checksum of the current contents.
    pub fn compute_checksum(&self) -> Digest {
        let content = (
            &self.lesson,
            self.lesson_version,
            &self.student,
            self.seed,
            &self.answer,
            self.digest,
        );
        digest::compute(&("schism answer", self.schema, &self.kind, content))
    }

    /// Returns the name of the submission's file.
    pub fn file_name(&self) -> String {
        submission_file_name(&self.student, &self.lesson)
    }

    /// Returns the contents of the submission's file.
    pub(crate) fn to_json(&self) -> String {
        serde_json::to_string_pretty(self).expect("a submission serializes to JSON") + "\n"
    }
}

/// A student ID that is not safe to use in a file name.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected 1 to 64 ASCII letters, digits, `.`, `_` or `-`, not starting with `.` or `-`")]
pub(crate) struct InvalidStudentId;

/// Parses a student ID, which must be safe to use in a file name.
///
/// # Errors
/// Returns an error that describes the allowed format if the ID is invalid.
pub(crate) fn parse_student_id(text: &str) -> Result<String, InvalidStudentId> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    let is_valid = (1..=64).contains(&text.len()) && text.chars().all(is_plain) && !text.starts_with(['.', '-']);
    if is_valid {
        Ok(text.to_string())
    } else {
        Err(InvalidStudentId)
    }
}

/// Returns the file name of a student's submission for a lesson.
pub(crate) fn submission_file_name(student: &str, lesson: &str) -> String {
    format!("{student}-{lesson}.json")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn student_id_must_be_safe_in_file_names() {
        for id in ["ada", "s.1234_5-6", "7"] {
            assert_eq!(parse_student_id(id).as_deref(), Ok(id));
        }
        for id in ["", "../ada", "a/b", "ada lovelace", "-x", ".ada", &"x".repeat(65)] {
            assert!(parse_student_id(id).is_err(), "{id}");
        }
    }
}
