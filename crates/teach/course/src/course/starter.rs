//! The starter directory that students receive: a library, a stub, the trials and a README.

use super::Course;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::PathBuf;

/// The contents of `starter.toml`. Paths are relative to that file.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Starter {
    /// The Markdown file with which the README starts.
    pub introduction: PathBuf,
    /// The Markdown file with which the README ends.
    pub reference: PathBuf,
    /// The headings of the sections of `reference` that students do not need.
    #[serde(default)]
    omitted_sections: Vec<String>,
    /// The languages, by name.
    pub languages: BTreeMap<String, StarterLanguage>,
}

/// The part of a starter directory that depends on the language.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct StarterLanguage {
    /// The files to copy.
    pub files: Vec<PathBuf>,
    /// The shell command that compiles the program, if it needs one.
    pub build: Option<String>,
    /// The command line that starts a node.
    command: String,
}

impl StarterLanguage {
    /// Formats the submission's `nodes.toml`.
    pub(crate) fn format_manifest(&self) -> String {
        let build = self.build.as_ref().map_or(String::new(), |build| {
            format!("# The grader does not compile. After each change, and before you submit, run: {build}\n")
        });
        format!(
            "# The command that starts a node, run in this directory.\n{build}node = {}\n\n\
             # To use another command for a step, add a line with the name of the step and that command.\n[steps]\n",
            toml::Value::from(self.command.as_str())
        )
    }
}

impl Starter {
    /// Formats the README from the course and the contents of the two Markdown files.
    pub(crate) fn format_readme(&self, course: &Course, introduction: &str, reference: &str) -> String {
        let mut text = format!("# {}\n\n{}\n\n# Assignments\n\n", course.title, introduction.trim());
        for (number, step) in (1..).zip(&course.steps) {
            let name = &step.name;
            let service = step.service.name();
            text += &format!("## {number}. {}\n\nStep `{name}`, service `{service}`.\n\n", step.title);
            text += &format!("{}\n\n| Trial | Points | Faults |\n|---|---|---|\n", step.build.trim());
            for trial in &step.trials {
                text += &format!("| `{}` | {} | {} |\n", trial.name, trial.points, trial.describe());
            }
            text.push('\n');
        }

        text + &self.format_reference(reference)
    }

    /// Returns `reference` without local links and omitted sections. A section ends at the next `##` or deeper heading.
    fn format_reference(&self, reference: &str) -> String {
        let mut text = String::new();
        let mut is_omitted = false;
        for line in reference.lines() {
            if line.starts_with("##") {
                let heading = line.trim_start_matches(['#', ' ']);
                is_omitted = self.omitted_sections.iter().any(|title| title == heading);
            }
            if !is_omitted {
                text += &format!("{}\n", remove_local_links(line));
            }
        }
        text
    }
}

/// Replaces each Markdown link that does not point to the web with its text, because its target is not copied.
fn remove_local_links(line: &str) -> String {
    let Some((left, right)) = line.split_once("](") else {
        return line.to_owned();
    };
    let Some((before, text)) = left.rsplit_once('[') else {
        return line.to_owned();
    };
    let Some((url, after)) = right.split_once(')') else {
        return line.to_owned();
    };

    let after = remove_local_links(after);
    if url.starts_with("http") {
        format!("{before}[{text}]({url}){after}")
    } else {
        format!("{before}{text}{after}")
    }
}
