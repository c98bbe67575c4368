//! What the page requests to run.

use schism::fault::model::Fault;
use schism::fault::timeline::flaps;
use schism::kv::Key;
use schism::rng::seeds::parse_seed;
use schism::run::System;
use schism::scenario::{self, Scenario, ScriptedOp, Site};
use serde::Deserialize;

/// Limits of one question: runs that a browser's tab, or a laptop that serves a class, does in seconds.
mod limits {
    /// Simulated milliseconds.
    pub(crate) const DURATION_MS: u64 = 120_000;
    /// Operations in all.
    pub(crate) const OPERATIONS: u32 = 10_000;
    /// Nodes.
    pub(crate) const NODES: usize = 9;
    /// Clients.
    pub(crate) const CLIENTS: usize = 64;
    /// Faults.
    pub(crate) const FAULTS: usize = 200;
    /// Systems side by side.
    pub(crate) const SYSTEMS: usize = 7;
    /// Keys: every node holds all of them, and the checks go through them one by one.
    pub(crate) const KEYS: u32 = 1_000;
    /// Messages that the chaos layer acts upon by name.
    pub(crate) const MESSAGE_FAULTS: usize = 10_000;
    /// Simulated milliseconds of the longest election time-out: ten of them pass before a run is given up.
    pub(crate) const ELECTION_MS: u64 = 30_000;
    /// Times that a flapping link goes up or down.
    pub(crate) const FLAPS: u64 = 10_000;
}

/// The longest question in bytes: two settings (a fork names its origin too), each a scenario file in explicit form with
/// as many operations, acts and faults as are allowed, and a story of some length.
pub(crate) const QUESTION_BYTES: usize =
    2 * (64 * (limits::OPERATIONS as usize + limits::MESSAGE_FAULTS) + 512 * limits::FAULTS + (64 << 10));

/// How the name of an edited scenario ends.
const CHANGED: &str = "-changed";
/// The name of the page's request in errors, since it is no file.
const PAGE: &str = "the playground";

/// A scenario, a seed, and what is changed about it.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Setting {
    /// The name of a scenario that is built in.
    #[serde(default)]
    scenario: Option<String>,
    /// The text of a scenario file, instead.
    #[serde(default)]
    toml: Option<String>,
    /// The seed, as text or as a number: a script's numbers end at 2^53.
    seed: Seed,
    /// Other sites than the scenario's.
    #[serde(default)]
    sites: Option<Vec<Site>>,
    /// Other faults than the scenario's, its nemesis's included.
    #[serde(default)]
    faults: Option<Vec<Fault>>,
    /// What people buy, beside the customers of the scenario: a sale.
    #[serde(default)]
    purchases: Option<Vec<Purchase>>,
}

/// Somebody wants a seat.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Purchase {
    /// When, in simulated milliseconds.
    at_ms: u64,
    /// Who.
    client: u32,
    /// Which seat.
    key: u32,
}

/// A seed: a script's numbers end at 2^53, so text is one too.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(untagged)]
pub enum Seed {
    /// A number.
    Number(u64),
    /// A number in one of the forms of the command line.
    Text(String),
}

impl Seed {
    /// The number.
    ///
    /// # Errors
    /// If the text is none.
    pub(crate) fn number(&self) -> Result<u64, String> {
        match self {
            Seed::Number(seed) => Ok(*seed),
            Seed::Text(text) => parse_seed(text).map_err(|error| error.to_string()),
        }
    }
}

impl Setting {
    /// The seed.
    ///
    /// # Errors
    /// If it is none.
    pub(crate) fn seed(&self) -> Result<u64, String> {
        self.seed.number()
    }

    /// Whether it is more than the name of a scenario.
    pub(crate) fn is_changed(&self) -> bool {
        self.toml.is_some() || self.is_edited()
    }

    fn is_edited(&self) -> bool {
        self.sites.is_some() || self.faults.is_some() || self.purchases.is_some()
    }

    /// The resulting scenario. If sites or faults differ from those that title, story and expectations were written
    /// for, these are not kept: the title says what is changed, and nothing is expected.
    ///
    /// # Errors
    /// If there is no such scenario, it makes no sense, or it is too large, in words for people.
    pub(crate) fn scenario(&self) -> Result<Scenario, String> {
        let scenario = match (&self.scenario, &self.toml) {
            // By name only: a path here would let a browser read this machine's files.
            (Some(name), None) => scenario::find(name).ok_or_else(|| {
                let all: Vec<&str> = scenario::embedded().iter().map(|(name, _)| *name).collect();
                format!("there is no scenario `{name}`: the scenarios are {}", all.join(", "))
            })?,
            (None, Some(text)) => Scenario::parse(PAGE, text).map_err(|error| error.plain())?,
            _ => return Err("give the name of a scenario, or the text of one".into()),
        };
        let mut scenario = scenario.prefer_fast();
        if self.is_edited() {
            self.change(&mut scenario)?;
            scenario.check().map_err(|error| error.plain())?;
        }
        bounded(&scenario)?;
        Ok(scenario)
    }

    fn change(&self, scenario: &mut Scenario) -> Result<(), String> {
        if let Some(sites) = &self.sites {
            scenario.sites.clone_from(sites);
        }
        if let Some(purchases) = &self.purchases {
            *scenario = with_purchases(scenario, self.seed()?, purchases)?;
        }
        if let Some(faults) = &self.faults {
            match &mut scenario.explicit {
                Some(explicit) => explicit.schedule.clone_from(faults),
                None => scenario.faults.clone_from(faults),
            }
            scenario.nemesis = None;
        }
        scenario.expect.clear();
        scenario.situations.clear();
        scenario.story.clear();
        let changed = [
            (self.sites.is_some(), "another cluster"),
            (self.faults.is_some(), "other faults"),
            (self.purchases.is_some(), "more customers"),
        ];
        let changed: Vec<&str> = changed.into_iter().filter(|(is, _)| *is).map(|(_, what)| what).collect();
        let base = scenario.name.strip_suffix(CHANGED).unwrap_or(&scenario.name).to_owned();
        scenario.title = format!("{base} with {}", changed.join(" and "));
        scenario.name = base + CHANGED;
        Ok(())
    }
}

/// A sale with more purchases. Ids ascend with time, so those before the first one keep theirs, and the run is the same until then.
fn with_purchases(scenario: &Scenario, seed: u64, purchases: &[Purchase]) -> Result<Scenario, String> {
    let workload = &scenario.workload;
    if !workload.sale {
        return Err(format!("`{}` is no sale: nothing is sold there", scenario.name));
    }
    if let Some(purchase) = purchases.iter().find(|purchase| purchase.key >= workload.keys) {
        return Err(format!("there is no seat {}: allowed are 0 to {}", purchase.key, workload.keys - 1));
    }
    let mut sale = scenario.materialised(System::RAFT.name(), seed);
    let explicit = sale.explicit.as_mut().expect("it has just been made");
    let bought = |one: &Purchase| ScriptedOp::purchase(0, one.client, one.at_ms.saturating_mul(1000), Key(one.key));
    explicit.script.extend(purchases.iter().map(bought));
    explicit.script.sort_by_key(|op| op.at_us);
    for (op, id) in explicit.script.iter_mut().zip(1..) {
        *op = ScriptedOp::purchase(id, op.client, op.at_us, op.op.key());
    }
    Ok(sale)
}

fn bounded(scenario: &Scenario) -> Result<(), String> {
    let nodes: usize = scenario.sites.iter().map(|site| usize::from(site.nodes)).sum();
    let clients: usize = scenario.sites.iter().map(|site| usize::from(site.clients)).sum();
    let explicit = scenario.explicit.as_ref();
    let operations = explicit.map_or(u64::from(scenario.workload.operations), |explicit| explicit.script.len() as u64);
    let schedule = explicit.map_or(&scenario.faults, |explicit| &explicit.schedule);
    let drawn = scenario.nemesis.as_ref().map_or(0, |nemesis| nemesis.faults as usize);
    let faults = explicit.map_or(scenario.faults.len() + drawn, |explicit| explicit.schedule.len());
    let message_faults = explicit.and_then(|explicit| explicit.message_faults.as_ref()).map_or(0, Vec::len);
    let sizes = [
        (scenario.timing.duration_ms / 1000, limits::DURATION_MS / 1000, "simulated seconds"),
        (operations, u64::from(limits::OPERATIONS), "operations"),
        (nodes as u64, limits::NODES as u64, "nodes"),
        (clients as u64, limits::CLIENTS as u64, "clients"),
        (faults as u64, limits::FAULTS as u64, "faults"),
        (u64::from(scenario.workload.keys), u64::from(limits::KEYS), "keys"),
        (message_faults as u64, limits::MESSAGE_FAULTS as u64, "message faults"),
        (scenario.timing.election_max_ms / 1000, limits::ELECTION_MS / 1000, "seconds of an election time-out"),
        (flaps(schedule, scenario.timing.duration_ms), limits::FLAPS, "times that a flapping link goes up or down"),
    ];
    match sizes.iter().find(|(size, most, _)| size > most) {
        Some((size, most, what)) => Err(format!(
            "{size} {what} are more than the playground runs ({most}); save the scenario and run it on the command line"
        )),
        None => Ok(()),
    }
}

/// The systems of these names.
///
/// # Errors
/// If there are none, too many, or one that does not exist.
pub(crate) fn systems(names: &[String]) -> Result<Vec<System>, String> {
    if names.is_empty() {
        return Err("choose at least one system".into());
    }
    if names.len() > limits::SYSTEMS {
        return Err(format!("{} systems are too many at once ({})", names.len(), limits::SYSTEMS));
    }
    let known = |name: &String| {
        name.parse::<System>()
            .map_err(|_| format!("there is no system `{name}`: the systems are {}", System::names().join(", ")))
    };
    names.iter().map(known).collect()
}
