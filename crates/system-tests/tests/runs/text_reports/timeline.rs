//! Tests of the diagram of roles and faults.

use crate::fixtures::{failing_run, passing_run};
use schism_commands::report::text_timeline::render_timeline;
use schism_report::terminal_style::{LINE_WIDTH, TerminalStyle};
use schism_trace::time::ScenarioTime;
use schism_trace::{Event, EventKind, HostId};

#[test]
fn timeline_shows_roles_crashes_pauses_and_violations() {
    let mut raft = passing_run();
    for (time, host, kind) in [
        (ScenarioTime::from_secs(2), HostId(2), EventKind::Crash),
        (ScenarioTime::from_secs(4), HostId(2), EventKind::Start),
        (ScenarioTime::from_secs(21), HostId(5), EventKind::Pause),
        (ScenarioTime::from_secs(22), HostId(5), EventKind::Resume),
    ] {
        raft.trace.events.push(Event {
            time,
            host,
            seq: 0,
            kind,
        });
    }
    raft.trace.sort();

    let text = render_timeline(&[raft, failing_run()], TerminalStyle::PLAIN);

    assert!(text.lines().all(|line| line.len() <= LINE_WIDTH), "{text}");
    assert!(text.is_ascii(), "{text}");
    snapbox::assert_data_eq!(text, snapbox::file!["snapshots/timeline.txt"]);
}

#[test]
fn rows_end_with_their_own_run() {
    let mut shorter = passing_run();
    shorter
        .trace
        .events
        .retain(|event| event.time < ScenarioTime::from_secs(5));

    let text = render_timeline(&[shorter, passing_run()], TerminalStyle::PLAIN);

    let rows = text.lines().filter(|line| line.starts_with(" n2"));
    let widths: Vec<usize> = rows.map(str::len).collect();
    assert!(widths[0] < LINE_WIDTH / 2, "{text}");
    assert_eq!(widths[1], LINE_WIDTH, "{text}");
}

#[test]
fn colour_and_unicode_do_not_change_layout() {
    let run = passing_run();
    let rich = render_timeline(
        std::slice::from_ref(&run),
        TerminalStyle {
            colour: true,
            unicode: true,
        },
    );

    // Remove the colour codes, each of which extends from an escape character to the next `m`.
    let mut bare = String::new();
    let mut rest = rich.as_str();
    while let Some((before, after)) = rest.split_once('\x1b') {
        bare.push_str(before);
        rest = after.split_once('m').unwrap().1;
    }
    bare.push_str(rest);

    assert_eq!(bare.replace('━', "="), render_timeline(&[run], TerminalStyle::PLAIN));
}
