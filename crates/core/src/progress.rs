//! Tells the user what a slow warm-up or measurement is doing.
//!
//! A run only describes its [`Activity`]. Another thread keeps the real time and prints, so a run never reads the real
//! clock, and is reported even while one of its programs computes.

use crate::history::text_escaping::escape_control_chars;
use crate::host::lock;
use std::io::{IsTerminal, Write};
use std::sync::{Arc, Mutex, Once, Weak};
use std::time::Duration;

/// The beginning of every line of progress.
pub const PREFIX: &str = "progress: ";
/// The real time before the first line about an activity, and between two lines, in seconds.
const INTERVAL_S: u64 = 10;

static ACTIVITIES: Mutex<Vec<Weak<Mutex<ActivityState>>>> = Mutex::new(Vec::new());

#[derive(Default)]
struct ActivityState {
    name: String,
    /// The time on the run's clock, and the time that it is compared with.
    position: Option<(Duration, Duration)>,
    step: String,
    real_age_s: u64,
}

impl ActivityState {
    /// Accounts for one real second, and returns a line if one is due.
    fn tick(&mut self) -> Option<String> {
        self.real_age_s += 1;
        if !self.real_age_s.is_multiple_of(INTERVAL_S) {
            return None;
        }

        let mut line = format!("{PREFIX}{} has taken {} s", self.name, self.real_age_s);
        if let Some((now, end)) = self.position {
            line += &format!(
                " ({:.1} of {:.1} s on the run's clock)",
                now.as_secs_f64(),
                end.as_secs_f64()
            );
        }
        if let Some(step) = self.step.lines().next() {
            line += &format!("; {step}");
        }
        Some(line)
    }
}

/// Work that is reported if it takes long, until this is dropped.
#[must_use]
pub struct Activity(Arc<Mutex<ActivityState>>);

impl Activity {
    /// Begins an activity. `name` is a noun phrase, such as "the warm-up".
    pub fn begin(name: String) -> Activity {
        let state = Arc::new(Mutex::new(ActivityState {
            name,
            ..ActivityState::default()
        }));

        let mut activities = lock(&ACTIVITIES);
        activities.retain(|activity| activity.strong_count() > 0);
        activities.push(Arc::downgrade(&state));
        Activity(state)
    }

    /// Says what the activity is doing or waiting for. Only the first line is shown.
    pub fn set_step(&self, step: impl Into<String>) {
        lock(&self.0).step = step.into();
    }

    /// Sets the time on the run's clock, and the time at which the activity should end or gives up.
    pub fn set_position(&self, now: Duration, end: Duration) {
        lock(&self.0).position = Some((now, end));
    }
}

/// Starts the thread that reports this process's activities on stderr, unless it runs already. Call this outside a run.
pub fn start_reporting() {
    static START: Once = Once::new();
    // A process that cannot start the thread only lacks the reports.
    START.call_once(|| {
        drop(
            std::thread::Builder::new()
                .name("progress".into())
                .spawn(report_forever),
        )
    });
}

fn report_forever() {
    loop {
        std::thread::sleep(Duration::from_secs(1));

        let tick = |activity: &Weak<Mutex<ActivityState>>| lock(&*activity.upgrade()?).tick();
        let lines: Vec<String> = lock(&ACTIVITIES).iter().filter_map(tick).collect();
        for line in lines {
            print_line(&line);
        }
    }
}

/// Prints a line to stderr. On a terminal, it replaces any progress bar, which is later drawn again below it.
pub fn print_line(line: &str) {
    let mut stderr = std::io::stderr().lock();
    let erase_bar = if stderr.is_terminal() { "\r\x1b[K" } else { "" };
    // A write error cannot be reported.
    let _ = writeln!(stderr, "{erase_bar}{}", escape_control_chars(line));
}
