//! Reads scenarios and recordings.

use super::compact_row_format::{self, RowError};
use super::document::{ScenarioError, TomlDocument, normalize_line_endings};
use super::toml_deserializer::{TypeErrorKind, ValueDeserializer};
use super::{FORMAT_VERSION, RECORDING_VERSION, RunInput, validation};
use crate::name_suggestions::allowed_names_help;
use crate::recorded_inputs::RecordedInputs;
use crate::{RecordedLeaders, RecordedVerdict, Recording, Requirements, RunSpec, Scenario, SkippedFault};
use schism_faults::message_chaos::MessageFault;
use schism_faults::pattern::PatternSchedule;
use schism_faults::schedule::{Fault, FaultKind};
use schism_faults::topology::Topology;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

/// The fields of a scenario file that are not [`RunSettings`](crate::RunSettings).
const SCENARIO_FIELDS: &[&str] = &[
    "version",
    "workload",
    "faults",
    "nemesis",
    "swarm",
    "enumerate",
    "coverage",
    "required_leader",
    "explicit",
];
/// The same for a recording.
const RECORDING_FIELDS: &[&str] = &["version", "workload", "requirements", "explicit"];
/// The fields of the table `explicit` that are not in [`ExplicitHead`].
const EXPLICIT_FIELDS: &[&str] = &["seed", "schedule", "script", "message_faults"];

type Table<'a> = Spanned<&'a DeTable<'a>>;

impl RunInput {
    /// Parses and validates a scenario or a recording. `file` is the name used in error messages.
    ///
    /// If `systems` is given, the file may name only those. An entry that ends in a colon allows every name with that
    /// prefix.
    ///
    /// # Errors
    /// Returns an error if `text` is not valid TOML, has an unsupported version, or fails validation.
    pub fn parse(file: &str, text: &str, systems: Option<&[&str]>) -> Result<RunInput, ScenarioError> {
        let text = normalize_line_endings(text);
        let document = TomlDocument::new(file, &text);
        document.read_input(&document.parse_any_version()?, systems)
    }
}

impl Scenario {
    /// Parses and validates a scenario. `file` is the name used in error messages.
    ///
    /// # Errors
    /// Returns an error if [`RunInput::parse`] would, or if the file is a recording.
    pub fn parse(file: &str, text: &str) -> Result<Scenario, ScenarioError> {
        RunInput::parse(file, text, None)?.into_scenario(file)
    }
}

impl Recording {
    /// Parses and validates a recording. `file` is the name used in error messages.
    ///
    /// # Errors
    /// Returns an error if [`RunInput::parse`] would, or if the file is a scenario.
    pub fn parse(file: &str, text: &str) -> Result<Recording, ScenarioError> {
        RunInput::parse(file, text, None)?.into_recording(file)
    }
}

/// The fields of the table `explicit` that serde deserializes directly.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ExplicitHead {
    system: String,
    verdict: RecordedVerdict,
    #[serde(default)]
    ends_on_failure: bool,
    #[serde(default)]
    may_affect_disks: bool,
    leaders: Option<Vec<String>>,
    #[serde(default)]
    skipped_faults: Vec<SkippedFault>,
    #[serde(default)]
    inputs: RecordedInputs,
}

impl TomlDocument<'_> {
    /// Like [`RunInput::parse`], for a table whose spans are in this document.
    ///
    /// # Errors
    /// Returns an error if `root` has an unsupported version, or fails validation.
    pub fn read_input(&self, root: &Spanned<DeTable>, systems: Option<&[&str]>) -> Result<RunInput, ScenarioError> {
        let root = Spanned::new(root.span(), root.get_ref());
        let input = if root.get_ref().contains_key("explicit") {
            self.check_version(root.get_ref(), RECORDING_VERSION)?;
            self.parse_recording(&root)?.into()
        } else {
            self.check_version(root.get_ref(), FORMAT_VERSION)?;
            self.parse_scenario(&root)?.into()
        };

        validation::validate_input(&input, systems)
            .map_err(|error| self.convert_validation_error(root.get_ref(), error))?;
        Ok(input)
    }

    fn parse_scenario(&self, root: &Table) -> Result<Scenario, ScenarioError> {
        let settings = self.deserialize_rest(root, SCENARIO_FIELDS)?;
        let faults = match root.get_ref().get("faults") {
            Some(faults) => self.parse_faults(faults)?,
            None => Vec::new(),
        };

        Ok(Scenario {
            settings,
            workload: self.optional(root, "workload")?.unwrap_or_default(),
            faults,
            nemesis: self.optional(root, "nemesis")?,
            swarm: self.optional(root, "swarm")?,
            enumerate: self.optional(root, "enumerate")?,
            coverage: self.optional(root, "coverage")?.unwrap_or_default(),
            required_leader: self.optional(root, "required_leader")?,
        })
    }

    fn parse_recording(&self, root: &Table) -> Result<Recording, ScenarioError> {
        let settings = self.deserialize_rest(root, RECORDING_FIELDS)?;
        // Message faults name hosts, so they cannot be parsed without valid sites.
        validation::validate_settings(&settings)
            .map_err(|error| self.convert_validation_error(root.get_ref(), error))?;

        let workload = self.deserialize(self.required(root, "workload")?)?;
        let mut requirements: Requirements = self.deserialize(self.required(root, "requirements")?)?;

        let value = self.required(root, "explicit")?;
        let Some(table) = value.get_ref().as_table() else {
            return Err(self.error(value.span(), "expected a table", "write `[explicit]`"));
        };
        let table = &Spanned::new(value.span(), table);

        let head: ExplicitHead = self.deserialize_rest(table, EXPLICIT_FIELDS)?;
        if let Some(nodes) = head.leaders {
            requirements.recorded_leaders = Some(RecordedLeaders {
                system: head.system.clone(),
                nodes,
            });
        }

        let topology = settings.topology();
        let spec = RunSpec {
            seed: self.parse_seed(self.required(table, "seed")?)?,
            settings,
            workload,
            script: self.parse_rows(self.required(table, "script")?, compact_row_format::read_op)?,
            faults: self.parse_faults(self.required(table, "schedule")?)?,
            reactions: PatternSchedule {
                may_affect_disks: head.may_affect_disks,
                ..PatternSchedule::default()
            },
            skipped_faults: head.skipped_faults,
            message_faults: self.parse_message_faults(table, &topology)?,
            requirements,
            ends_on_failure: head.ends_on_failure,
        };
        Ok(Recording {
            requests: Default::default(),
            spec,
            system: head.system,
            verdict: head.verdict,
            inputs: head.inputs,
        })
    }

    fn parse_message_faults(
        &self,
        table: &Table,
        topology: &Topology,
    ) -> Result<Option<Vec<MessageFault>>, ScenarioError> {
        let Some(rows) = table.get_ref().get("message_faults") else {
            return Ok(None);
        };
        let faults = self.parse_rows(rows, |row| compact_row_format::read_message_fault(row, topology))?;
        Ok(Some(faults))
    }

    fn optional<T: DeserializeOwned>(&self, table: &Table, field: &str) -> Result<Option<T>, ScenarioError> {
        table
            .get_ref()
            .get(field)
            .map(|value| self.deserialize(value))
            .transpose()
    }

    fn required<'t>(&self, table: &Table<'t>, field: &str) -> Result<&'t Spanned<DeValue<'t>>, ScenarioError> {
        table.get_ref().get(field).ok_or_else(|| {
            self.error(
                table.span(),
                format!("missing field `{field}`"),
                format!("write `{field} = ...` here"),
            )
        })
    }

    /// Parses the faults one at a time, because serde loses the locations of the fields of a flattened, tagged enum.
    fn parse_faults(&self, value: &Spanned<DeValue>) -> Result<Vec<Fault>, ScenarioError> {
        let Some(faults) = value.get_ref().as_array() else {
            return Err(self.error(
                value.span(),
                "expected a list of faults",
                "write each fault as `[[faults]]`",
            ));
        };

        let parse = |fault| {
            self.deserialize(fault).map_err(|error| {
                let located = self.find_unknown_name(fault).or_else(|| self.find_invalid_value(fault));
                located.unwrap_or(error)
            })
        };
        faults.iter().map(parse).collect()
    }

    /// Returns the error for an unknown kind or field in `fault`, if it has one. For a flattened type, serde reports
    /// neither the location nor all of the allowed names.
    fn find_unknown_name(&self, fault: &Spanned<DeValue>) -> Option<ScenarioError> {
        let table = fault.get_ref().as_table()?;
        let tag = table.get("fault")?;
        let kind = tag.get_ref().as_str()?;
        let Some(descriptor) = FaultKind::DESCRIPTORS.iter().find(|descriptor| descriptor.name == kind) else {
            let help = allowed_names_help(kind, FaultKind::NAMES.to_vec());
            return Some(self.error(tag.span(), format!("unknown fault `{kind}`"), help));
        };

        let mut allowed = vec!["at_ms", "for_ms", "when", "origin", "fault"];
        allowed.extend(descriptor.fields.iter().map(|field| field.name));
        let key = table.keys().find(|key| !allowed.contains(&key.get_ref().as_ref()))?;
        let name = key.get_ref();
        Some(self.error(
            key.span(),
            format!("unknown field `{name}`"),
            allowed_names_help(name, allowed),
        ))
    }

    /// Returns the error for an invalid value in `fault`, if it has one. The value is found by reading each field with
    /// only those that serde needs to get that far.
    fn find_invalid_value(&self, fault: &Spanned<DeValue>) -> Option<ScenarioError> {
        let table = fault.get_ref().as_table()?;
        if !table.get("fault")?.get_ref().is_str() {
            return None;
        }

        for (key, value) in table.iter() {
            let mut fields = DeTable::new();
            for name in [key.get_ref().as_ref(), "at_ms", "fault"] {
                let (key, value) = table.get_key_value(name)?;
                fields.insert(key.clone(), value.clone());
            }
            let fields = Spanned::new(value.span(), DeValue::Table(fields));

            if let Err(error) = Fault::deserialize(ValueDeserializer(fields.clone()))
                && !matches!(error.kind, TypeErrorKind::MissingField(_))
            {
                return self.deserialize::<Fault>(&fields).err();
            }
        }
        None
    }

    /// Parses a seed. Seeds above 2^63 - 1, the largest TOML integer, are written as strings.
    fn parse_seed(&self, value: &Spanned<DeValue>) -> Result<u64, ScenarioError> {
        let quoted = value.get_ref().as_str().and_then(|digits| digits.parse().ok());
        quoted
            .or(compact_row_format::to_unsigned(value.get_ref()))
            .ok_or_else(|| {
                self.error(
                    value.span(),
                    "invalid seed",
                    "allowed: 0 to 18446744073709551615, quoted or unquoted",
                )
            })
    }

    fn parse_rows<T>(
        &self,
        value: &Spanned<DeValue>,
        read: impl Fn(&DeValue) -> Result<T, RowError>,
    ) -> Result<Vec<T>, ScenarioError> {
        let Some(rows) = value.get_ref().as_array() else {
            return Err(self.error(
                value.span(),
                "expected a list of rows",
                compact_row_format::ROW_FORMAT_HELP,
            ));
        };

        rows.iter()
            .map(|row| read(row.get_ref()).map_err(|error| self.error(row.span(), error.problem, error.help)))
            .collect()
    }
}
