//! Tests of the grader with malicious submissions.

use super::submissions::{Choices, student_answers};
use super::test_dir::{TestDir, assert_contains};
use crate::exit;

#[cfg(unix)]
#[test]
fn submissions_cannot_hang_the_grader_or_inject_csv_formulas() {
    let dir = TestDir::new();
    let answer = student_answers("pool-exhaustion", "ada", "23", Choices::Correct);
    dir.run_expecting(
        exit::OK,
        &format!("lesson pool-exhaustion --student ada --out class --answer {answer}"),
    );

    // Add two directory cycles, two files that never end, a name that is a formula, and an oversized file.
    for link in ["class/one", "class/two"] {
        std::os::unix::fs::symlink(".", dir.path(link)).unwrap();
    }
    std::os::unix::fs::symlink("/dev/zero", dir.path("class/zero.json")).unwrap();
    let status = std::process::Command::new("mkfifo")
        .arg(dir.path("class/pipe.json"))
        .status()
        .unwrap();
    assert!(status.success());
    dir.write("class/=1+1.json", "{}");
    dir.write("class/big.json", &" ".repeat(100_000));

    let output = dir.run_expecting(exit::VIOLATION, "lesson grade class --csv");

    // The lines are the header, ada's submission and the four `.json` files above.
    let lines: Vec<&str> = output.out.lines().collect();
    assert_eq!(lines.len(), 6, "{}", output.out);
    assert!(lines.iter().any(|line| line.ends_with(",'=1+1.json")), "{}", output.out);
    assert!(
        lines.iter().any(|line| line.starts_with("ada,pool-exhaustion,2,2,")),
        "{}",
        output.out
    );
    assert_eq!(output.out.matches("not a regular file").count(), 2, "{}", output.out);
    assert_contains(&output.out, "exceeds the size limit for submissions (64 KiB)");
}

#[test]
fn html_does_not_overwrite_a_submission_or_lesson() {
    let dir = TestDir::new();
    dir.write("ada.json", "{}");
    dir.write(
        "mine.toml",
        include_str!("../../../teach/lessons/lessons/pool-exhaustion.toml"),
    );

    dir.assert_overwrite_is_refused("lesson grade . --html ada.json");
    dir.assert_overwrite_is_refused("lesson mine.toml --html mine.toml");
    dir.assert_overwrite_is_refused("lesson mine.toml --slides mine.toml");
}
