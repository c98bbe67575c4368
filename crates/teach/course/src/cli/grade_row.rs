//! One row of a student's grades.

use super::feedback::Feedback;
use super::grade_state::{GradeState, GradingProblem};
use super::student_submission::Submission;
use crate::course::diagnosis::FailureReason;
use crate::course::{CourseStep, SeedSet, Trial};
use schism_search::tally::InconclusiveCause;
use serde::Serialize;

/// The CSV columns.
pub(crate) const COLUMNS: [&str; 13] = [
    "student",
    "step",
    "trial",
    "part",
    "state",
    "points",
    "max_points",
    "seeds",
    "failed",
    "reason",
    "seed",
    "message",
    "sandboxed",
];

/// The grade for one seed set of a trial.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct GradeRow {
    student: String,
    pub step: String,
    pub trial: String,
    pub part: SeedSet,
    pub state: GradeState,
    pub points: u32,
    pub max_points: u32,
    seeds: u64,
    run: usize,
    /// The number of seeds that were drawn to replace inconclusive ones.
    redrawn: u64,
    /// The number of failed runs: 0 or 1, because the first failure ends the seed set.
    failed: usize,
    #[serde(flatten)]
    pub feedback: Feedback,
    /// Whether the program ran in a sandbox.
    pub sandboxed: bool,
}

impl GradeRow {
    /// Creates a row without points, for a seed set that has not been run.
    pub(crate) fn new(submission: &Submission, step: &CourseStep, trial: &Trial, seed_set: SeedSet) -> GradeRow {
        let seeds = match seed_set {
            SeedSet::Practice => trial.practice_seeds().map_or(0, |seeds| seeds.len() as u64),
            SeedSet::HeldOut => trial.held_out,
        };

        GradeRow {
            student: submission.student.clone(),
            step: step.name.clone(),
            trial: trial.name.clone(),
            part: seed_set,
            state: GradeState::NotRun,
            points: 0,
            max_points: trial.points,
            seeds,
            run: 0,
            redrawn: 0,
            failed: 0,
            feedback: Feedback::default(),
            sandboxed: true,
        }
    }

    /// Fills in the reason why the program could not be run.
    pub(crate) fn with_problem(self, problem: &GradingProblem) -> GradeRow {
        GradeRow {
            state: problem.state,
            feedback: Feedback {
                message: Some(problem.message.clone()),
                ..Feedback::default()
            },
            ..self
        }
    }

    /// Fills in the result of the runs. `feedback` is empty unless one failed. Points are awarded only if every seed
    /// passed.
    pub(crate) fn with_result(self, run: usize, redrawn: u64, feedback: Feedback) -> GradeRow {
        let state = match feedback.reason {
            Some(FailureReason::NoResponse) => GradeState::NoResponse,
            Some(FailureReason::TooSlow) => GradeState::TooSlow,
            Some(FailureReason::Inconclusive(cause)) if cause != InconclusiveCause::System => GradeState::Inconclusive,
            Some(_) => GradeState::Failed,
            None if run as u64 == self.seeds => GradeState::Passed,
            None => GradeState::NotRun,
        };

        GradeRow {
            state,
            points: if state == GradeState::Passed {
                self.max_points
            } else {
                0
            },
            run,
            redrawn,
            failed: if feedback.reason.is_some() { 1 } else { 0 },
            feedback,
            ..self
        }
    }

    /// Returns `true` if both rows have the same state and reason.
    pub(crate) fn has_same_result(&self, other: &GradeRow) -> bool {
        let reason = |row: &GradeRow| row.feedback.reason.map(FailureReason::name);
        self.state == other.state && reason(self) == reason(other)
    }

    /// Returns `true` if the row passed, or failed for a reason that [concerns the
    /// algorithm](FailureReason::concerns_algorithm).
    pub(crate) fn concerns_algorithm(&self) -> bool {
        match self.feedback.reason {
            Some(reason) => reason.concerns_algorithm(),
            None => self.state == GradeState::Passed,
        }
    }

    /// Returns `true` if the feedback of `earlier` already tells the student what to do about this row. A program that
    /// crashes or serves nothing does so in every step, whereas a mistake in the algorithm has a hint for each step.
    pub(crate) fn repeats(&self, earlier: &GradeRow) -> bool {
        if !self.has_same_result(earlier) {
            return false;
        }

        let is_redacted = self.feedback.message.is_none();
        let adds_message = !is_redacted && earlier.feedback.message.is_none();
        if adds_message || self.feedback.rule != earlier.feedback.rule {
            return false;
        }
        if !self.concerns_algorithm() {
            return true;
        }

        let is_same_scope = self.step == earlier.step && (self.part == earlier.part || is_redacted);
        is_same_scope && self.feedback.hint == earlier.feedback.hint
    }

    /// Returns the name of the seed set, for people.
    pub(crate) fn seed_set_label(&self) -> &'static str {
        match self.part {
            SeedSet::Practice => "practice",
            SeedSet::HeldOut => "held out",
        }
    }

    /// Returns a one-line summary of the result.
    pub(crate) fn summary(&self) -> String {
        match self.state {
            GradeState::Passed if self.seeds == 1 => "the seed passed".to_owned(),
            GradeState::Passed => format!("all {} seeds passed", self.seeds),
            GradeState::Failed => format!("failed in run {} of {}", self.run, self.seeds),
            GradeState::Inconclusive => "the runs tested too little".to_owned(),
            GradeState::NoResponse => "a node did not respond in time".to_owned(),
            GradeState::TooSlow => "a run exceeded the limit on time or events".to_owned(),
            GradeState::NotRun => "skipped after an earlier failure".to_owned(),
            GradeState::NotHandedIn => "no program for this step".to_owned(),
            GradeState::DoesNotStart => "the program does not start".to_owned(),
            other => format!("not graded: {}", other.name().replace('_', " ")),
        }
    }

    /// Returns the cells of the row's CSV record.
    pub(crate) fn cells(&self) -> [String; COLUMNS.len()] {
        [
            self.student.clone(),
            self.step.clone(),
            self.trial.clone(),
            self.seed_set_label().replace(' ', "_"),
            self.state.name().to_owned(),
            self.points.to_string(),
            self.max_points.to_string(),
            self.seeds.to_string(),
            self.failed.to_string(),
            self.feedback.reason.map_or("", FailureReason::name).to_owned(),
            self.feedback.seed.map_or(String::new(), |seed| seed.to_string()),
            self.feedback.message.clone().unwrap_or_default(),
            self.sandboxed.to_string(),
        ]
    }
}
