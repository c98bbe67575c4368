//! Tells the user what a slow warm-up or measurement is doing.
//!
//! A run only describes its [`Activity`]. Another thread keeps the real time and prints, so a run never reads the real
//! clock, and is reported even while one of its programs computes.

use schism_checks::history::text_escaping::escape_control_chars;
use schism_scenario::MeasurementRun;
use schism_sim::host::lock;
use schism_trace::time::ScenarioTime;
use std::cell::OnceCell;
use std::io::{IsTerminal, Write};
use std::sync::{Arc, Mutex, Once, Weak};
use std::time::Duration;

/// The beginning of every line of progress.
pub const PREFIX: &str = "progress: ";
/// The real time before the first line about an activity, and between two lines, in seconds.
const INTERVAL_S: u64 = 10;
/// The length at which a step is cut off. It may quote the output of a program.
const MAX_STEP_CHARS: usize = 300;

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
                " ({:.1} s on the run's clock, of at most {:.1} s)",
                now.as_secs_f64(),
                end.as_secs_f64()
            );
        }
        if !self.step.is_empty() {
            let words: Vec<&str> = self.step.split_whitespace().collect();
            line += &format!("; {:.MAX_STEP_CHARS$}", words.join(" "));
        }
        Some(line)
    }

    /// Returns the line for the end of an activity that has been reported, so that it does not seem to be waiting still.
    fn last_line(&self) -> Option<String> {
        let was_reported = self.real_age_s >= INTERVAL_S;
        was_reported.then(|| format!("{PREFIX}{} has ended after {} s", self.name, self.real_age_s))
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

    /// Says what the activity is doing or waiting for.
    pub fn set_step(&self, step: impl Into<String>) {
        lock(&self.0).step = step.into();
    }

    /// Sets the time on the run's clock, and the time at which the activity should end or gives up.
    pub fn set_position(&self, now: Duration, end: Duration) {
        lock(&self.0).position = Some((now, end));
    }
}

impl Drop for Activity {
    fn drop(&mut self) {
        if let Some(line) = lock(&self.0).last_line() {
            print_line(&line);
        }
    }
}

/// Starts the thread that reports this process's activities on stderr, unless it runs already. Call this outside a run.
pub fn start_reporting() {
    static START: Once = Once::new();
    START.call_once(|| {
        // A process that cannot start the thread only lacks the reports.
        let _ = std::thread::Builder::new()
            .name("progress".into())
            .spawn(report_forever);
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

/// Returns what the run with this seed measures, if it is a measurement.
fn measured_quantity(seed: u64) -> Option<String> {
    let latency_seed = MeasurementRun::Latency.seed();
    let size_seeds = MeasurementRun::Size(1).seed()..MeasurementRun::Failover(0).seed();

    if seed == latency_seed {
        Some("the latency".to_owned())
    } else if size_seeds.contains(&seed) {
        Some(format!("a cluster of {}", seed - latency_seed))
    } else {
        let index = MeasurementRun::FAILOVERS.iter().position(|run| run.seed() == seed)?;
        Some(format!("failover and restart (attempt {})", index + 1))
    }
}

/// Names the run with this seed in a line of progress.
pub(crate) fn describe_run(seed: u64) -> String {
    match measured_quantity(seed) {
        Some(quantity) => format!("the run that measures {quantity}"),
        None => format!("seed {seed}"),
    }
}

/// The progress of a measurement after its warm-up.
pub(crate) struct MeasurementProgress {
    seed: u64,
    activity: OnceCell<Activity>,
}

impl MeasurementProgress {
    /// Returns `None` unless `seed` is that of a measurement.
    pub(crate) fn from_seed(seed: u64) -> Option<MeasurementProgress> {
        measured_quantity(seed)?;
        Some(MeasurementProgress {
            seed,
            activity: OnceCell::new(),
        })
    }

    /// Reports the time of the run, whose workload and faults end at `quiet_from`.
    pub(crate) fn update(&self, now: ScenarioTime, quiet_from: ScenarioTime) {
        if now == ScenarioTime::ZERO {
            return;
        }

        let activity = self.activity.get_or_init(|| Activity::begin(describe_run(self.seed)));
        activity.set_position(now.min(quiet_from).since_start(), quiet_from.since_start());
        if now >= quiet_from {
            activity.set_step("waiting for every node to serve the final requests");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_slow_activity_reports_what_it_waits_for_and_its_end() {
        let mut state = ActivityState {
            name: "the warm-up".into(),
            position: Some((Duration::from_secs(4), Duration::from_secs(60))),
            step: "waiting for n2; its last output:\nno quorum".into(),
            real_age_s: 0,
        };
        for _ in 1..INTERVAL_S {
            assert_eq!(state.tick(), None);
        }
        assert_eq!(state.last_line(), None);

        let expected = "progress: the warm-up has taken 10 s (4.0 s on the run's clock, of at most 60.0 s); \
                        waiting for n2; its last output: no quorum";
        assert_eq!(state.tick().unwrap(), expected);
        assert_eq!(state.last_line().unwrap(), "progress: the warm-up has ended after 10 s");
    }
}
