//! What a story's code implements: its parameters, typed, and what follows from them.

use super::claim::{Measurement, Prediction, Predictions};
use super::description::{Description, Variant, number, render};
use super::evidence::Table;
use schism::fault::model::Fault;
use schism::run::RunError;
use schism::run::life::Life;
use schism::scenario::{Document, ScenarioError};
use schism::trace::digest::Digest;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::ops::RangeInclusive;
use std::sync::Arc;
use toml::Spanned;
use toml::de::DeValue;

/// An error in parameters, a lesson or an answer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{problem}; {help}")]
pub struct Complaint {
    /// The mistake.
    pub problem: String,
    /// The remedy, or the allowed values.
    pub help: String,
}

impl Complaint {
    pub(crate) fn new(problem: impl Into<String>, help: impl Into<String>) -> Complaint {
        Complaint { problem: problem.into(), help: help.into() }
    }
}

/// A request of the load, drawn before the run; the same for every variant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Arrival {
    /// When it comes, in simulated microseconds since the start.
    pub at_us: u64,
    /// Its kind, if the story distinguishes kinds.
    pub kind: u32,
}

/// The input of one run of a story.
#[derive(Debug, Clone, PartialEq)]
pub struct Setup {
    /// The variant.
    pub variant: &'static str,
    /// The seed.
    pub seed: u64,
    /// The requests, in order of time.
    pub load: Vec<Arrival>,
    /// What breaks in the network.
    pub faults: Vec<Fault>,
}

/// The results of a run.
#[derive(Debug, Clone)]
pub struct Observed {
    /// What it measured.
    pub measured: Vec<Measurement>,
    /// What an engineer on call would have seen.
    pub evidence: Vec<Table>,
    /// What each request was doing at each instant.
    pub lives: Vec<Life>,
    /// Of every event.
    pub trace: Digest,
    /// How long it lasted, in simulated seconds.
    pub simulated_s: f64,
}

/// The name of a parameter and its allowed range.
pub(crate) type Bound = (&'static str, RangeInclusive<f64>);

/// The name and the value of a quantity that the description of a story refers to.
pub(crate) type Figure = (&'static str, f64);

/// A story with its parameters: what a file of this folder implements for a struct of them, which is read once, from a file.
///
/// The struct is plain data, with serde's `deny_unknown_fields` and names that end with their units. A prediction is given
/// nothing but it, and so cannot see a run.
pub trait Model: Parameters + Described + Send + Sync {
    /// The ranges that depend on other parameters. The constant ones are in the description, and are checked first.
    fn bounds(&self) -> Vec<Bound> {
        Vec::new()
    }
    /// The values of the description's placeholders that are not parameters.
    fn figures(&self) -> Vec<Figure> {
        Vec::new()
    }
    /// Adds the predictions, which follow from the parameters alone.
    fn claim(&self, claims: &mut Predictions);
    /// The requests of a seed; none where a scenario's own script is drawn from it.
    fn load(&self, _seed: u64) -> Vec<Arrival> {
        Vec::new()
    }
    /// What breaks in the network.
    fn faults(&self) -> Vec<Fault> {
        Vec::new()
    }
    /// Runs one variant.
    ///
    /// # Errors
    /// As [`schism::run::run`].
    fn run(&self, setup: &Setup) -> Result<Observed, RunError>;
}

/// Access to a story's file in `stories/models/`; the list of stories implements it.
pub trait Described {
    /// The contents of the file.
    fn description(&self) -> &'static Description;

    /// The variants, naive ones first.
    fn variants(&self) -> &'static [Variant] {
        &self.description().variants
    }
}

impl dyn Model + '_ {
    /// The predictions for all variants.
    pub fn predict(&self) -> Vec<Prediction> {
        let mut claims = Predictions::default();
        self.claim(&mut claims);
        claims.0
    }

    /// A one-line description of a variant.
    pub(crate) fn what(&self, variant: &Variant) -> String {
        self.render(&variant.what)
    }

    /// The conditions under which the predictions apply, with units.
    pub(crate) fn assumptions(&self) -> Vec<String> {
        self.description().assumptions.iter().map(|text| self.render(text)).collect()
    }

    /// The effects that are modelled by a constant instead of being simulated.
    pub(crate) fn modelled(&self) -> &'static [String] {
        &self.description().modelled
    }

    fn render(&self, text: &str) -> String {
        let mut values = self.parameters();
        values.extend(self.figures().into_iter().map(|(name, value)| (name.into(), value.into())));
        render(text, &values)
    }

    /// The variant of this name.
    pub fn variant(&self, name: &str) -> Option<&'static Variant> {
        self.variants().iter().find(|variant| variant.name == name)
    }

    /// The names of the variants.
    pub(crate) fn variant_names(&self) -> Vec<&'static str> {
        self.variants().iter().map(|variant| variant.name).collect()
    }

    /// The input of a variant's run under this seed.
    pub(crate) fn setup(&self, variant: &Variant, seed: u64) -> Setup {
        Setup { variant: variant.name, seed, load: self.load(seed), faults: self.faults() }
    }
}

/// What a [`Model`] can do since it is plain data.
pub trait Parameters {
    /// The parameters as a file has them.
    fn parameters(&self) -> toml::Table;
    /// The same story with some parameters replaced.
    ///
    /// # Errors
    /// If it cannot be run with them: the problem, and what is allowed.
    fn with(&self, changes: &toml::Table) -> Result<Arc<dyn Model>, Complaint>;
}

impl<M: Model + Serialize + DeserializeOwned + 'static> Parameters for M {
    fn parameters(&self) -> toml::Table {
        toml::Table::try_from(self).expect("parameters are plain data")
    }

    fn with(&self, changes: &toml::Table) -> Result<Arc<dyn Model>, Complaint> {
        let merged: toml::Table = self.parameters().into_iter().chain(changes.clone()).collect();
        let changed: M = merged
            .try_into()
            .map_err(|error: toml::de::Error| Complaint::new(error.message(), "as under `[parameters]`"))?;
        match out_of_bounds(&changed) {
            Some((_, complaint)) => Err(complaint),
            None => Ok(Arc::new(changed)),
        }
    }
}

/// Reads a story's parameters from a file and checks them.
pub(super) fn read<M: Model + DeserializeOwned + 'static>(
    document: Document<'_>,
    value: &Spanned<DeValue<'_>>,
) -> Result<Arc<dyn Model>, ScenarioError> {
    let model: M = document.value(value)?;
    // Rejects integers that fit a `u64` field but not a TOML table, on which `parameters` would panic.
    document.value::<toml::Table>(value)?;
    if let Some((field, Complaint { problem, help })) = out_of_bounds(&model) {
        let table = value.get_ref().as_table();
        let span = table.and_then(|table| table.get(field)).map_or(value.span(), Spanned::span);
        return Err(document.error(span, problem, help));
    }
    Ok(Arc::new(model))
}

/// The first parameter that is out of its bounds, what is wrong with it, and what is allowed.
fn out_of_bounds(model: &impl Model) -> Option<(&'static str, Complaint)> {
    let parameters = model.parameters();
    let check = |(field, allowed): Bound| {
        let value = number(&parameters[field]).expect("only numbers have bounds");
        let help = format!("allowed: {} to {}", allowed.start(), allowed.end());
        (!allowed.contains(&value)).then(|| (field, Complaint::new(format!("`{field}` is {value}"), help)))
    };
    let mut constant = model.description().bounds.iter().map(|(field, (least, most))| (*field, *least..=*most));
    constant.find_map(check).or_else(|| model.bounds().into_iter().find_map(check))
}
