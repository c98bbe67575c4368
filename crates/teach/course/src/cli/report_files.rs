//! Writes the HTML reports of failing runs, and links to them.

use super::student_submission::{MANIFEST_FILE, Submission};
use crate::course::SeedSet;
use crate::course::trial_runner::FailedRun;
use schism_commands::recording_files::RECORDINGS_DIR;
use schism_commands::warn::warn;
use schism_report::atomic_file::write_atomic;
use std::io;
use std::path::Path;

/// Writes the report of `failed`, if it has one, below the current directory. Returns the URL that opens it at the
/// violation. `class` holds all submissions that are being graded. Reports of the held-out `set` have their own
/// directory, so that they are not handed out with the others.
///
/// A write error is only a warning, because the result does not depend on the report.
pub(crate) fn write_report(
    failed: &FailedRun,
    name: &str,
    set: SeedSet,
    submission: &Submission,
    class: &[Submission],
) -> Option<String> {
    let html = failed.html.as_ref()?;
    let subdir = if set == SeedSet::Practice {
        "course"
    } else {
        "course-private"
    };

    let write = || -> io::Result<String> {
        let dir = std::env::current_dir()?
            .join(RECORDINGS_DIR)
            .join(subdir)
            .join(&submission.student);
        let path = dir.join(format!("{name}.html"));
        check_destination(&path, submission, class)?;
        write_atomic(&path, html)?;
        Ok(format_file_url(&path) + &failed.diagnosis.fragment)
    };

    match write() {
        Ok(url) => Some(url),
        Err(error) => {
            warn(&format!("warning: no report was written: {error}"));
            None
        }
    }
}

/// Checks that `path` is not in another student's submission, and that this student cannot redirect the write. Both
/// are possible if the grader was started inside a submission.
fn check_destination(path: &Path, submission: &Submission, class: &[Submission]) -> io::Result<()> {
    let reject = |part: &Path, problem: &str| {
        io::Error::other(format!("{} {problem}; use another working directory", part.display()))
    };

    for part in path.ancestors() {
        let is_in_own_submission = part.starts_with(&submission.root);
        if is_in_own_submission && is_link_or_special_file(part) {
            return Err(reject(part, "is a link or a special file"));
        }
        if !is_in_own_submission && is_other_submission(part, submission, class) {
            return Err(reject(part, "is another submission"));
        }
    }
    Ok(())
}

fn is_link_or_special_file(path: &Path) -> bool {
    path.symlink_metadata()
        .is_ok_and(|entry| !entry.is_dir() && !entry.is_file())
}

/// Returns whether `dir`, which is not within `own`, is the root of another submission, of `class` or not.
fn is_other_submission(dir: &Path, own: &Submission, class: &[Submission]) -> bool {
    if class.iter().any(|other| other.root == dir) {
        return true;
    }

    let contains_own_submission = own.root.starts_with(dir);
    dir.join(MANIFEST_FILE).is_file() && !contains_own_submission
}

/// Formats an absolute path as a `file` URL (RFC 8089).
fn format_file_url(path: &Path) -> String {
    let encode = |&byte: &u8| match byte {
        b'\\' if cfg!(windows) => "/".to_owned(),
        _ if byte.is_ascii_alphanumeric() || b"/:-._~".contains(&byte) => char::from(byte).to_string(),
        _ => format!("%{byte:02X}"),
    };
    let encoded: String = path.as_os_str().as_encoded_bytes().iter().map(encode).collect();
    format!("file:///{}", encoded.trim_start_matches('/'))
}
