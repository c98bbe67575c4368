//! Tests of the file that a student submits.

use schism_lessons::lessons::find_lesson;
use schism_lessons::report::student_submission::Submission;
use schism_trace::digest;

#[test]
fn checksum_covers_every_field() {
    let lesson_file = find_lesson("retry-storm").unwrap();
    let seed = 7;
    let answers = vec!["0".into(), "c".into()];
    let submission = Submission::new(&lesson_file, "ada", seed, answers, digest::compute("runs"));
    assert_eq!(submission.checksum, submission.compute_checksum());

    let changes: [fn(&mut Submission); 6] = [
        |a| a.lesson.push('x'),
        |a| a.lesson_version += 1,
        |a| a.student.push('x'),
        |a| a.seed += 1,
        |a| a.answer[1] = "b".into(),
        |a| a.digest = digest::compute("other runs"),
    ];
    for change in changes {
        let mut edited = submission.clone();
        change(&mut edited);
        assert_ne!(edited.compute_checksum(), submission.checksum);
    }
}
