//! Checks a history of an object other than a register, and reports on it.

use super::report::{CheckReport, Figure, ObjectFields, Verdict, Violation, max_keys};
use schism::check::linearizability::explain::{Extent, time};
use schism::check::models::NamedModel;
use schism::check::{Budget, Evidence, Finding};
use schism::history::columns::{Ending, NEVER_NS};
use schism::history::formats::{Edn, FormatError, RawHistory, RawOperation};
use std::time::Instant;

/// The longest value of an operation that is written out, in letters.
const WIDEST: usize = 36;

/// Checks `history` against `model`. If the model `is_guessed`, a violation that another object would explain is an error.
pub(crate) fn check(
    model: &NamedModel,
    is_guessed: bool,
    history: &RawHistory,
    budget: Budget,
    extent: Extent,
) -> Result<CheckReport, FormatError> {
    let started = Instant::now();
    let findings = model.judge(history, budget)?;
    let mut report = CheckReport {
        check_s: started.elapsed().as_secs_f64(),
        operations: history.operations.len(),
        answered: history.operations.iter().filter(|operation| operation.ending == Ending::Ok).count(),
        keys: findings.len(),
        ..CheckReport::default()
    };
    let (mut broken, mut unknown) = (Vec::new(), None);
    for found in findings {
        match found.finding {
            Finding::Holds => {}
            Finding::Broken(evidence) => {
                if report.keys_violated < max_keys(extent) {
                    report
                        .figures
                        .extend(evidence.iter().map(|one| figure(history, found.key.as_deref(), one, extent)));
                }
                report.keys_violated += 1;
                broken.extend(evidence.into_iter().map(|one| (found.key.clone(), one)));
            }
            Finding::Undecided(why) => {
                report.keys_unknown += 1;
                unknown.get_or_insert(why);
            }
        }
    }
    let NamedModel { name, promise, object, .. } = *model;
    let line = |at: &usize| history.operations[*at].line;
    if let Some((_, first @ Evidence { explained_by: Some(other), .. })) = broken.first()
        && is_guessed
        && broken.iter().all(|(_, evidence)| evidence.explained_by.is_some())
    {
        let reason = format!(
            "as {object} this history is wrong ({}), but it would do for {other}: --model {name} says that it was {object}",
            first.sentence
        );
        return Err(history.located(FormatError { line: first.operations.first().map_or(1, line), reason }));
    }
    let why = unknown.as_deref().or((report.keys == 0).then_some("it contains no operation of a client"));
    (report.verdict, report.headline) = match why {
        _ if report.keys_violated > 0 => (Verdict::Violation, format!("NOT {promise}, as {object}")),
        Some(why) => (Verdict::Unknown, format!("unknown, as {object}: {why}")),
        None => (Verdict::Holds(promise), format!("{promise}, as {object}")),
    };
    let violations = broken.into_iter().map(|(key, Evidence { sentence, operations, .. })| Violation {
        key,
        sentence,
        lines: operations.iter().map(line).collect(),
    });
    report.object = Some(ObjectFields { model: name, violations: violations.collect(), unknown });
    Ok(report)
}

/// The sentence of a violation, with a table of the operations that it names.
fn figure(history: &RawHistory, key: Option<&str>, evidence: &Evidence, extent: Extent) -> Figure {
    let most = if extent == Extent::All { usize::MAX } else { Extent::MOST };
    let mut shown: Vec<usize> = evidence.operations.iter().copied().take(most).collect();
    shown.sort_unstable();
    let rows: Vec<[String; 4]> = shown.iter().map(|at| row(history, &history.operations[*at])).collect();
    let [line, who, what] =
        [0, 1, 2].map(|column| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0));
    let lines =
        rows.iter().map(|[at, client, asked, when]| format!("{at:line$}  {client:who$}  {asked:what$}  {when}\n"));
    let key = key.map_or(String::new(), |key| format!("{key}: "));
    Figure {
        caption: format!("{key}{}.", evidence.sentence),
        body: lines.collect(),
        is_abridged: evidence.operations.len() > most,
    }
}

/// Line, client, request with answer, and times.
fn row(history: &RawHistory, operation: &RawOperation) -> [String; 4] {
    let RawOperation { line, process, f, asked, told, ending, start_ns, end_ns, .. } = operation;
    let client = history.processes.get(process).map_or(process.to_string(), ToString::to_string);
    let answer = if *ending == Ending::Ok && told != asked { told } else { &Edn::Nil };
    let mut what = f.to_string();
    for (before, value) in [(" ", asked), (" -> ", answer)] {
        if *value != Edn::Nil {
            what += &format!("{before}{}", shortened(&value.spelt()));
        }
    }
    let when = match (ending, *end_ns) {
        (Ending::Fail, _) => format!("{}, failed", time(*start_ns)),
        (_, NEVER_NS) => format!("{}, unknown", time(*start_ns)),
        (_, end_ns) => format!("{} to {}", time(*start_ns), time(end_ns)),
    };
    [format!("{} {line}", history.unit()), format!("client {client}"), what, when]
}

fn shortened(value: &str) -> String {
    match value.char_indices().nth(WIDEST) {
        Some((end, _)) => format!("{}...", &value[..end]),
        None => value.to_owned(),
    }
}
