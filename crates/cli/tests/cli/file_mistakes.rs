//! Generates mistakes in every kind of table of every TOML format, and checks that none is ignored.
//!
//! The samples are the shipped files. Each is rewritten with one entry on each line, so that the line of an error
//! identifies the entry.

use crate::test_dir::{TestDir, assert_contains, collapse_whitespace};
use schism_faults::kinds::{FaultKind, FaultKindId};
use schism_faults::nemesis_ranges::NemesisRanges;
use schism_faults::sampler::FaultParameterSampler;
use schism_faults::schedule::Fault;
use schism_lessons::lessons::LessonFile;
use schism_report::slides::Deck;
use schism_scenario::units::unit_of;
use schism_scenario::{RunInput, Scenario, find_built_in};
use schism_system_file::spec::SystemSpec;
use std::collections::BTreeSet;
use std::ops::Range;
use std::path::Path;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

/// The tables whose entries have names that users choose, and all the same type.
const NAMED_ENTRIES: [&str; 7] = ["claims", "commands", "expect", "languages", "lists", "runs", "variants"];
/// The tables in which any key may have a string as its value.
const STRING_MAPS: [&str; 6] = ["cause_hints", "env", "files", "headers", "lists", "machine"];

#[derive(Debug, Clone, Copy, PartialEq)]
enum Format {
    /// Includes recordings.
    Scenario,
    System,
    Lesson,
    Slides,
    Course,
    Starter,
    NodePrograms,
}

impl Format {
    /// Returns the error for a file with this `text`, or an empty string if it is accepted.
    fn error(self, dir: &TestDir, text: &str) -> String {
        let run = |file: &str, arguments: &str| {
            std::fs::create_dir_all(dir.path(file).parent().unwrap()).unwrap();
            dir.write(file, text);
            collapse_whitespace(&dir.run(arguments).err)
        };

        let error = match self {
            Format::Scenario => RunInput::parse("file", text, None).err(),
            Format::Lesson => LessonFile::parse("file", text).err(),
            Format::Slides => Deck::parse("file", text).err(),
            Format::System => {
                dir.write("system.toml", text);
                SystemSpec::load(dir.path("system.toml").to_str().unwrap()).err()
            }
            Format::Course => return run("course/course.toml", "course list --course course"),
            Format::Starter => {
                dir.write("course.toml", &read_shipped("examples/course/course.toml")[0]);
                return run("starter/starter.toml", "course init new --course .");
            }
            Format::NodePrograms => {
                return run(
                    "ada/nodes.toml",
                    "course debug ada --step primary --trial calm --seed 0",
                );
            }
        };
        error.map(|error| error.to_plain_text()).unwrap_or_default()
    }
}

/// Returns the text of the file at `path` in the repository, or of each TOML file in that directory.
fn read_shipped(path: &str) -> Vec<String> {
    let path = Path::new("../..").join(path);
    let mut files = match std::fs::read_dir(&path) {
        Ok(entries) => entries.map(|entry| entry.unwrap().path()).collect(),
        Err(_) => vec![path],
    };
    files.retain(|file| file.extension().is_some_and(|extension| extension == "toml"));
    files.sort();
    assert!(!files.is_empty());
    files
        .iter()
        .map(|file| std::fs::read_to_string(file).unwrap())
        .collect()
}

fn scenario_with_every_fault() -> String {
    let mut scenario = find_built_in("every-fault").unwrap();
    let topology = scenario.settings.topology();
    let ranges = NemesisRanges::default();
    let mut sampler = FaultParameterSampler::new(&topology, &ranges, 0);

    let sample = |kind: &FaultKindId| Fault::new(1, Some(1), FaultKind::sample(*kind, &mut sampler));
    scenario.faults = FaultKindId::ALL.iter().map(sample).collect();
    scenario.to_toml()
}

fn samples() -> Vec<(Format, String)> {
    let mut samples = vec![(Format::Scenario, scenario_with_every_fault())];
    for (format, path) in [
        (Format::Scenario, "sims"),
        (Format::Scenario, "sims/regressions"),
        (Format::Scenario, "sims/stores/recordings"),
        (Format::Scenario, "examples/course/sims"),
        (Format::Scenario, "crates/system-tests/tests/runs/scenario_errors"),
        (Format::Scenario, "crates/cli/tests/cli/file_mistakes/recording.toml"),
        (Format::System, "crates/cli/tests/cli/file_mistakes/system.toml"),
        (Format::System, "crates/cli/tests/system_files/http_store.toml"),
        (Format::System, "sims/stores/systems"),
        (Format::Lesson, "crates/teach/lessons/lessons"),
        (Format::Slides, "crates/tools/report/decks"),
        (Format::Course, "examples/course/course.toml"),
        (Format::Starter, "examples/course/starter/starter.toml"),
        (Format::NodePrograms, "examples/course/solutions/nodes.toml"),
    ] {
        samples.extend(read_shipped(path).into_iter().map(|text| (format, text)));
    }
    samples
}

/// A table or a number in a [`Rewritten`] file.
struct Place {
    /// Its path, which is equal for places of the same type.
    kind: String,
    key: String,
    /// The number, or the empty range at the start of the table.
    span: Range<usize>,
}

/// A file with one entry on each line.
#[derive(Default)]
struct Rewritten {
    text: String,
    tables: Vec<Place>,
    numbers: Vec<Place>,
}

impl Rewritten {
    fn new(format: Format, source: &str) -> Rewritten {
        let root = DeTable::parse(source).unwrap().into_inner();
        let version = root.get("version").map_or("", |version| &source[version.span()]);

        let mut file = Rewritten::default();
        file.write_entries(source, &root, &format!("{format:?}{version}"), "", "\n");
        file
    }

    fn write_entries(&mut self, source: &str, table: &DeTable, kind: &str, key: &str, separator: &str) {
        let tag = |name: &str| table.get(name).and_then(|tag| tag.get_ref().as_str());
        let mut kind = kind.to_owned();
        kind.extend(tag("fault").or(tag("kind")).map(|tag| format!("({tag})")));
        self.tables.push(Place {
            kind: kind.clone(),
            key: key.to_owned(),
            span: self.text.len()..self.text.len(),
        });

        // The order of a lesson's derived values matters.
        let mut entries: Vec<_> = table.iter().collect();
        entries.sort_by_key(|(name, _)| name.span().start);
        for (name, value) in entries {
            let written_name = &source[name.span()];
            let name: &str = name.get_ref();
            let entry_kind = match (name, tag("model")) {
                _ if NAMED_ENTRIES.contains(&key) => format!("{kind}.*"),
                ("parameters", Some(model)) => format!("{kind}.parameters({model})"),
                _ => format!("{kind}.{name}"),
            };
            self.text += &format!("{written_name} = ");
            self.write_value(source, value, &entry_kind, name);
            self.text += separator;
        }
    }

    fn write_value(&mut self, source: &str, value: &Spanned<DeValue>, kind: &str, key: &str) {
        match value.get_ref() {
            // A response's condition and an adapter's settings hold arbitrary JSON.
            DeValue::Table(_) if key == "equals" || key == "settings" => self.text += "{}",
            DeValue::Table(table) => {
                self.text += "{\n";
                self.write_entries(source, table, kind, key, ",\n");
                self.text += "}";
            }
            DeValue::Array(elements) => {
                self.text += "[";
                for element in elements {
                    self.write_value(source, element, kind, key);
                    self.text += ", ";
                }
                self.text += "]";
            }
            other => {
                let start = self.text.len();
                self.text += &source[value.span()];
                if other.is_integer() || other.is_float() {
                    self.numbers.push(Place {
                        kind: kind.to_owned(),
                        key: key.to_owned(),
                        span: start..self.text.len(),
                    });
                }
            }
        }
    }

    /// Returns the text with `replacement` at `place`, and the number of that line.
    fn replace(&self, place: &Place, replacement: &str) -> (String, usize) {
        let mut text = self.text.clone();
        text.replace_range(place.span.clone(), replacement);
        (text, self.text[..place.span.start].matches('\n').count() + 1)
    }
}

fn names_line(error: &str, line: usize) -> bool {
    let prefixes = ["file:", ".toml:", "line "];
    prefixes
        .iter()
        .any(|prefix| error.contains(&format!("{prefix}{line}:")))
}

#[test]
fn unknown_key_in_any_table_is_an_error_with_its_line() {
    let dir = TestDir::new();
    let mut tested = BTreeSet::new();
    let mut failures = Vec::new();

    for (format, source) in samples() {
        let file = Rewritten::new(format, &source);
        for table in file.tables.iter().filter(|table| tested.insert(table.kind.clone())) {
            // A table that takes any key rejects a value of the wrong type, so one type of value would not be enough.
            let takes_strings = STRING_MAPS.contains(&table.key.as_str());
            let values: &[&str] = if takes_strings { &["1"] } else { &["1", "'text'"] };

            for value in values {
                let comma = if table.key.is_empty() { "" } else { "," };
                let (text, line) = file.replace(table, &format!("no_such_key = {value}{comma}\n"));
                let error = format.error(&dir, &text);
                if !names_line(&error, line) {
                    failures.push(format!("{}, {value} on line {line}: {error:?}", table.kind));
                }
            }
        }
    }

    assert!(tested.len() > 150, "{tested:#?}");
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn error_about_any_number_names_its_unit() {
    let dir = TestDir::new();
    let mut tested = BTreeSet::new();
    let mut failures = Vec::new();

    for (format, source) in samples() {
        let file = Rewritten::new(format, &source);
        for number in &file.numbers {
            let Some(unit) = unit_of(&number.key) else { continue };
            // These may be strings: a system's own parameters, and the times in a lesson's pictures.
            let may_be_string = match format {
                Format::System => number.kind.contains(".parameters."),
                Format::Lesson => number.key == "from_s" || number.key == "until_s",
                _ => false,
            };
            // A variant is read as a scenario, and the lessons share the names of many parameters.
            let identity = match format {
                Format::Lesson | Format::Slides => format!("{format:?} {}", number.key),
                _ => number.kind.clone(),
            };
            if may_be_string || !tested.insert(identity) {
                continue;
            }

            // The second is not even TOML.
            for value in ["'5x'", "5x"] {
                let error = format.error(&dir, &file.replace(number, value).0);
                if !error.contains(&format!("`{}` is in {unit}", number.key)) {
                    failures.push(format!("{} = {value}: {error:?}", number.kind));
                }
            }
        }
    }

    assert!(tested.len() > 100, "{tested:#?}");
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// Parses a minimal scenario with the additional `fields`, which start on line 5.
fn parse_scenario(fields: &str) -> Result<Scenario, String> {
    let head = "version = 1\nname = 'a'\ntitle = 'A'\nsites = [{ name = 'east', nodes = 3, clients = 1 }]";
    Scenario::parse("file", &format!("{head}\n{fields}")).map_err(|error| error.to_plain_text())
}

#[test]
fn number_in_another_unit_is_explained() {
    for (fields, expected) in [
        ("timing.duration_ms = 1.5", "`duration_ms` is in milliseconds"),
        ("timing.duration_ms = 30,000", "`duration_ms` is in milliseconds"),
        ("timing.duration_ms = 0", "`duration_ms` is in milliseconds"),
        ("messages.loss = 33", "did you mean `loss_ppm`, in parts per million?"),
        ("timing.duration = 5", "did you mean `duration_ms`, in milliseconds?"),
        ("timing.duration_s = 5", "did you mean `duration_ms`, in milliseconds?"),
        ("nemesis.torn = 0.5", "did you mean `torn_percent`, in percent?"),
        (
            "workload.script = [{ at_ms = 99000, op = 'get k0' }]",
            "below 30000 milliseconds",
        ),
    ] {
        assert_contains(&parse_scenario(fields).unwrap_err(), expected);
    }
}

#[test]
fn error_about_an_option_names_its_unit() {
    let dir = TestDir::new();
    for (arguments, unit) in [
        ("sweep brief.toml --seed-timeout 5s", "<SECONDS>"),
        ("sweep brief.toml --memory 4GB", "<MIB>"),
        ("sweep brief.toml --time-limit 5", "time unit needed"),
        ("lesson retry-storm --set stall_s=5s", "`stall_s` is in seconds"),
    ] {
        assert_contains(&collapse_whitespace(&dir.run(arguments).err), unit);
    }
}

#[test]
fn surplus_element_of_a_range_is_an_error() {
    parse_scenario("swarm.nodes = [3, 5]").unwrap();
    let error = parse_scenario("swarm.nodes = [3, 5, 7]").unwrap_err();
    assert_contains(&error, "file:5:15: expected 2 elements, found 3");
}

#[test]
fn request_that_an_enumeration_would_drop_is_an_error() {
    for fields in [
        "faults = [{ at_ms = 1, fault = 'crash', target = 'n1' }]",
        "coverage = ['leader_crashed']",
        "required_leader = 'n1'",
        "workload.script = [{ at_ms = 1, op = 'get k0' }]",
        "expect.raft.availability = [{ site = 'east', at_least = 0.5 }]",
    ] {
        parse_scenario(fields).unwrap();
        let error = parse_scenario(&format!("{fields}\nenumerate = 'nodes=3'")).unwrap_err();
        assert!(names_line(&error, 5), "{error}");
        assert_contains(&error, "has no effect with `enumerate`");
    }
}

#[test]
fn request_that_a_swarm_would_drop_is_an_error() {
    for (fields, swarm) in [
        ("workload.clients.pinned = 1", "{ adaptive = true }"),
        ("snapshot_entries = 5", "{ snapshot_entries = [7, 9] }"),
        (
            "nemesis = { start_ms = 0, until_ms = 100, min_ms = 1, max_ms = 9, ranges.drift_ppm = 9000 }",
            "{ adaptive = true }",
        ),
        ("", "{ adaptive = true, max_drift_ppm = 9000 }"),
    ] {
        parse_scenario(&format!("{fields}\nswarm = {{}}")).unwrap();
        let error = parse_scenario(&format!("{fields}\nswarm = {swarm}")).unwrap_err();
        assert_contains(&error, "has no effect with");
    }
}

#[test]
fn tables_of_dotted_keys_count_towards_the_size_limit() {
    let key = ["a"; 50].join(".");
    let fields: Vec<String> = (0..8000).map(|number| format!("k{number}.{key} = 1")).collect();
    assert_contains(&parse_scenario(&fields.join("\n")).unwrap_err(), "file is too large");
}
