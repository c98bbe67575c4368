//! The trait that each lesson's model implements, and its inputs and outputs.

use crate::evidence_tables::EvidenceTable;
use crate::model_description::{LessonVariant, ModelDescription};
use crate::network_diagram::NetworkDiagram;
use crate::parameter_bounds::check_bounds;
use crate::predictions::{Measurement, Prediction, Predictions};
use crate::raft_script::RaftScript;
use crate::text_template::TextValues;
use crate::traced_request::RunTraces;
use crate::validation_error::ValidationError;
use schism_faults::schedule::Fault;
use schism_report::slides::truncate_run;
use schism_run::{CompletedRun, RunError};
use schism_scenario::name_suggestions::allowed_names_help;
use schism_scenario::units::mention_unit;
use schism_scenario::{ScenarioError, TomlDocument};
use schism_trace::digest::Digest;
use schism_trace::time::ScenarioTime;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::ops::RangeInclusive;
use std::sync::Arc;
use toml::Spanned;
use toml::de::DeValue;

/// A request of the workload. Arrivals are generated before the run and are the same for every variant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct RequestArrival {
    /// The arrival time, which is a whole number of microseconds.
    #[serde(rename = "at_us", serialize_with = "serialize_micros")]
    pub at: ScenarioTime,
    /// The kind of request, if the lesson distinguishes kinds.
    pub kind: u32,
}

fn serialize_micros<S: serde::Serializer>(time: &ScenarioTime, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_u64(time.as_micros())
}

/// The input of one variant's run.
#[derive(Debug, Clone, PartialEq)]
pub struct VariantSetup {
    /// The name of the variant.
    pub variant: &'static str,
    /// The seed of the run.
    pub seed: u64,
    /// The requests, ordered by arrival time.
    pub load: Vec<RequestArrival>,
    /// The faults to inject.
    pub faults: Vec<Fault>,
}

/// The results of one variant's run.
#[derive(Debug, Clone)]
pub struct VariantResults {
    /// The measurements.
    pub measured: Vec<Measurement>,
    /// The tables that an on-call engineer would have seen.
    pub evidence: Vec<EvidenceTable>,
    /// The requests and their spans. Empty for a cluster, whose picture is drawn from its events.
    pub traces: RunTraces,
    /// The digest of the trace.
    pub trace_digest: Digest,
    /// The duration of the run, in simulated seconds.
    pub simulated_s: f64,
}

/// The name of a parameter and its allowed range.
pub(crate) type ParameterBound = (&'static str, RangeInclusive<f64>);

/// The name and value of a derived quantity that a lesson's description refers to.
pub(crate) type DerivedValue = (&'static str, f64);

/// The predictions, workload and simulation of a lesson, implemented on the struct that holds its parameters.
///
/// The struct is plain data that is read from the lesson file. It uses serde's `deny_unknown_fields`, and its field
/// names end with their units. Predictions depend only on this struct, so they cannot observe a run.
pub trait LessonModel: ModelParameters + HasModelDescription + Send + Sync {
    /// Returns the allowed ranges of the parameters whose limits depend on other parameters. Constant ranges are
    /// defined in the lesson's file in `descriptions/` and are checked first. That file also gives the reason for
    /// each of these ranges.
    fn bounds(&self) -> Vec<ParameterBound> {
        Vec::new()
    }

    /// Returns the values of the placeholders that are not parameters.
    fn derived_values(&self) -> Vec<DerivedValue> {
        Vec::new()
    }

    /// Returns the diagrams that are shown before the questions.
    fn diagrams(&self) -> Vec<NetworkDiagram> {
        Vec::new()
    }

    /// Returns the script of a variant, if the lesson is about the Raft paper.
    fn raft_script(&self, _variant: &str) -> Option<RaftScript> {
        None
    }

    /// Runs one variant for the lesson's slides. Returns `None` if the variant is not a cluster that they can draw.
    ///
    /// # Errors
    /// Returns an error if the simulation cannot be run.
    fn run_for_slides(&self, setup: &VariantSetup) -> Result<Option<CompletedRun>, RunError> {
        let Some(script) = self.raft_script(setup.variant) else {
            return Ok(None);
        };

        let mut run = script.run(setup.seed)?;
        truncate_run(&mut run, script.end());
        Ok(Some(run))
    }

    /// Adds the predictions, which follow from the parameters alone.
    fn add_predictions(&self, claims: &mut Predictions);

    /// Generates the requests for a seed. Lessons that use a scenario's script return none.
    fn generate_load(&self, _seed: u64) -> Vec<RequestArrival> {
        Vec::new()
    }

    /// Returns the faults to inject.
    fn faults(&self) -> Vec<Fault> {
        Vec::new()
    }

    /// Runs one variant.
    ///
    /// # Errors
    /// Returns an error if the simulation cannot be run; see [`schism_run::run`].
    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError>;
}

/// Access to a lesson's file in `descriptions/`. `describe_model!` implements this trait.
pub trait HasModelDescription {
    /// Returns the parsed file.
    fn description(&self) -> &'static ModelDescription;

    /// Returns the variants, naive ones first.
    fn variants(&self) -> &'static [LessonVariant] {
        &self.description().variants
    }
}

impl dyn LessonModel + '_ {
    /// Returns the predictions for all variants.
    pub fn predict(&self) -> Vec<Prediction> {
        let mut claims = Predictions::default();
        self.add_predictions(&mut claims);
        claims.0
    }

    /// Returns a variant's one-line description, with its placeholders filled in.
    pub fn describe_variant(&self, variant: &LessonVariant) -> String {
        self.render(&variant.description)
    }

    /// Returns the conditions under which the predictions apply, with units.
    pub fn assumptions(&self) -> Vec<String> {
        self.description()
            .assumptions
            .iter()
            .map(|text| self.render(text))
            .collect()
    }

    /// Returns the effects that are modelled by a constant instead of being simulated.
    pub fn modelled_effects(&self) -> &'static [String] {
        &self.description().modelled
    }

    fn render(&self, text: &str) -> String {
        let filled = self.text_values().fill(text);
        filled.expect("a test fills in every model file").text
    }

    /// Returns the parameters and the derived values.
    pub fn text_values(&self) -> TextValues {
        let mut values = TextValues::from_parameters(self.parameters());
        for (name, value) in self.derived_values() {
            values.insert(name, value);
        }
        values
    }

    /// Returns the variant with the given name.
    pub fn variant(&self, name: &str) -> Option<&'static LessonVariant> {
        self.variants().iter().find(|variant| variant.name == name)
    }

    /// Returns the names of the variants.
    pub fn variant_names(&self) -> Vec<&'static str> {
        self.variants().iter().map(|variant| variant.name).collect()
    }

    /// Builds the input of a variant's run for a seed.
    pub fn setup(&self, variant: &LessonVariant, seed: u64) -> VariantSetup {
        VariantSetup {
            variant: variant.name,
            seed,
            load: self.generate_load(seed),
            faults: self.faults(),
        }
    }
}

/// Access to a [`LessonModel`]'s parameters as a TOML table. Implemented for every serializable model.
pub trait ModelParameters {
    /// Returns the parameters as they appear in a lesson file.
    fn parameters(&self) -> toml::Table;

    /// Returns a copy of the model with some parameters replaced. A whole number may be an integer or a float.
    ///
    /// # Errors
    /// Returns an error if a parameter is unknown, has the wrong type, or is out of range.
    fn with_parameters(&self, changes: &toml::Table) -> Result<Arc<dyn LessonModel>, ValidationError> {
        let changed = self.with_unchecked_parameters(changes)?;
        check_bounds(&*changed, &self.parameters()).map_err(|rejected| rejected.error)?;
        Ok(changed)
    }

    /// Like [`ModelParameters::with_parameters`], but the copy must pass [`check_bounds`] before it is used.
    ///
    /// # Errors
    /// Returns an error if a parameter is unknown or has the wrong type.
    fn with_unchecked_parameters(&self, changes: &toml::Table) -> Result<Arc<dyn LessonModel>, ValidationError>;
}

impl<M: LessonModel + Serialize + DeserializeOwned + 'static> ModelParameters for M {
    fn parameters(&self) -> toml::Table {
        toml::Table::try_from(self).expect("parameters serialize to TOML")
    }

    fn with_unchecked_parameters(&self, changes: &toml::Table) -> Result<Arc<dyn LessonModel>, ValidationError> {
        let mut parameters = self.parameters();
        let mut changed = None;

        // serde's errors do not name the field, so the changes are applied one at a time.
        for (name, value) in changes {
            let original = replace_parameter(&mut parameters, name, value)?;
            let model: M = parameters.clone().try_into().map_err(|error: toml::de::Error| {
                let problem = format!("`{name}` is {value}: {}", error.message());
                ValidationError::new(problem, mention_unit(format!("write a value such as {original}"), name))
            })?;
            changed = Some(model);
        }

        let unchanged = || parameters.try_into().expect("parameters deserialize from TOML");
        Ok(Arc::new(changed.unwrap_or_else(unchanged)))
    }
}

/// Sets an existing parameter, and returns its previous value.
fn replace_parameter(
    parameters: &mut toml::Table,
    name: &str,
    value: &toml::Value,
) -> Result<toml::Value, ValidationError> {
    let Some(slot) = parameters.get_mut(name) else {
        let names: Vec<&str> = parameters.keys().map(String::as_str).collect();
        let help = allowed_names_help(name, names);
        return Err(ValidationError::new(format!("unknown parameter `{name}`"), help));
    };

    // serde reads an integer as a float, but not the other way round.
    let value = match *value {
        toml::Value::Float(number) if slot.is_integer() && number.fract() == 0.0 => (number as i64).into(),
        _ => value.clone(),
    };
    Ok(std::mem::replace(slot, value))
}

/// Parses a lesson's parameters. The model must pass [`check_bounds`] before it is used.
///
/// # Errors
/// Returns an error, with its position in `document`, if a parameter is unknown or has the wrong type.
pub fn parse_model<M: LessonModel + DeserializeOwned + 'static>(
    document: TomlDocument<'_>,
    value: &Spanned<DeValue<'_>>,
) -> Result<Arc<dyn LessonModel>, ScenarioError> {
    let model: M = document.deserialize(value)?;
    // Reject integers that fit in a `u64` field but are too large for TOML. They would make `parameters` panic.
    document.deserialize::<toml::Table>(value)?;
    Ok(Arc::new(model))
}
