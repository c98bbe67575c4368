//! The unsupported calls that nearly every program makes and survives, such as `clone3` and `statx`.
//!
//! Listing them for every failure would hide the calls that matter. One is therefore reported only if its process fails
//! soon after making it for the first time.

use super::tracee::Tracee;
use schism_sim::host::unsupported_calls::{CallTreatment, UnsupportedCall};
use std::collections::BTreeMap;
use syscalls::Sysno;

/// The number of further calls within which a failure counts as soon. It suffices to print a stack trace and to exit.
const FAILURE_WINDOW_CALLS: u64 = 64;

/// The calls that a library replaces at once, each with its replacements.
const FALLBACKS: [(Sysno, &[Sysno]); 3] = [
    (Sysno::clone3, &[Sysno::clone, Sysno::fork, Sysno::vfork]),
    (
        Sysno::statx,
        &[Sysno::newfstatat, Sysno::stat, Sysno::lstat, Sysno::fstat],
    ),
    (Sysno::openat2, &[Sysno::openat, Sysno::open]),
];

/// The first time that a process has made a routine call.
struct FirstUse {
    treatment: CallTreatment,
    remedy: &'static str,
    /// The value of [`RoutineCalls::elapsed_calls`] at the time.
    position: u64,
}

/// A refused call whose replacement should be the next call of its thread.
struct ExpectedFallback {
    thread: Tracee,
    refused: Sysno,
    replacements: &'static [Sysno],
}

/// The routine calls that a process has made since it loaded its program.
#[derive(Default)]
pub(super) struct RoutineCalls {
    first_uses: BTreeMap<String, FirstUse>,
    /// The number of calls that have taken time. The number of the others depends on the machine.
    elapsed_calls: u64,
    expected_fallbacks: Vec<ExpectedFallback>,
    has_tried_rseq: bool,
}

impl RoutineCalls {
    /// Notes a routine call of `thread`.
    pub(super) fn add(&mut self, thread: Tracee, name: &str, treatment: CallTreatment, remedy: &'static str) {
        // glibc tries `rseq` once, before any code of the program runs.
        if name == Sysno::rseq.name() && !self.has_tried_rseq {
            self.has_tried_rseq = true;
            return;
        }
        if self.first_uses.contains_key(name) {
            return;
        }

        let first_use = FirstUse {
            treatment,
            remedy,
            position: self.elapsed_calls,
        };
        self.first_uses.insert(name.to_owned(), first_use);

        if let Some(&(refused, replacements)) = FALLBACKS.iter().find(|(refused, _)| refused.name() == name) {
            self.expected_fallbacks.push(ExpectedFallback {
                thread,
                refused,
                replacements,
            });
        }
    }

    /// Counts a call that takes time.
    pub(super) fn count_call(&mut self) {
        self.elapsed_calls += 1;
    }

    /// Examines the next call of `thread`. Unless it replaces the one that has just been refused, the program has seen
    /// that error and may depend on the call.
    pub(super) fn check_fallback(&mut self, thread: Tracee, next: Sysno) {
        // Runtimes repeat a call with other arguments to find out whether the kernel has it.
        let is_decided = |expected: &mut ExpectedFallback| expected.thread == thread && expected.refused != next;
        for expected in self.expected_fallbacks.extract_if(.., is_decided) {
            if !expected.replacements.contains(&next) {
                let first_use = self.first_uses.get_mut(expected.refused.name());
                first_use.expect("`add` has noted the call").treatment = CallTreatment::Refused;
            }
        }
    }

    /// Returns the calls that may have caused a failure of the process now.
    pub(super) fn recent(&self) -> impl Iterator<Item = UnsupportedCall> {
        self.first_uses
            .iter()
            .filter(|(_, first_use)| self.elapsed_calls - first_use.position <= FAILURE_WINDOW_CALLS)
            .map(|(name, first_use)| UnsupportedCall {
                treatment: first_use.treatment,
                name: name.clone(),
                remedy: first_use.remedy.to_owned(),
            })
    }
}
