//! Fixes everything random about a run before it starts.

use super::{Explicit, Recorded, Scenario, ScriptedOp, script};
use schism_sim::fault::chaos::MessageFault;
use schism_sim::fault::model::Schedule;
use schism_trace::digest;

/// What happens in a run, as plain data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Materialised {
    /// The faults, in order of their beginning.
    pub schedule: Schedule,
    /// What clients do, in planned order.
    pub script: Vec<ScriptedOp>,
    /// The message faults; `None`: hashes decide.
    pub message_faults: Option<Vec<MessageFault>>,
}

/// Materialises a scenario under a seed. If it has an explicit form, that replaces all generators.
pub fn materialise(scenario: &Scenario, seed: u64) -> Materialised {
    if let Some(explicit) = &scenario.explicit {
        let schedule = Schedule { faults: explicit.schedule.clone() };
        return Materialised {
            schedule,
            script: explicit.script.clone(),
            message_faults: explicit.message_faults.clone(),
        };
    }
    let mut faults = scenario.faults.clone();
    faults.extend(scenario.nemesis.iter().flat_map(|nemesis| nemesis.generate(&scenario.topology(), seed)));
    // Stable: faults of one instant keep the order in which they were written.
    faults.sort_by_key(|fault| fault.at_ms);
    let script = script::generate(&scenario.workload, &scenario.client_sites(), scenario.timing.duration_ms, seed);
    Materialised { schedule: Schedule { faults }, script, message_faults: None }
}

impl Scenario {
    /// The explicit form of a run that was not recorded: generators are carried out, message faults are left to their hashes, and
    /// the verdict is "inconclusive".
    pub fn materialised(&self, system: &str, seed: u64) -> Scenario {
        let drawn = self.drawn(seed);
        let Materialised { schedule, script, message_faults } = materialise(&drawn, seed);
        let verdict = Recorded { verdict: "inconclusive".into(), checks: Vec::new(), digest: digest::of("") };
        let (system, schedule) = (system.to_owned(), schedule.faults);
        let explicit = Some(Explicit { seed, system, schedule, script, message_faults, verdict });
        Scenario { explicit, sim: Some(self.simulator()), ..drawn }
    }
}
