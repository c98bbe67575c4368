//! End-to-end tests of `table`.

use crate::exit;
use crate::test_dir::{SMALL, TestDir};
use crate::transcript::assert_transcript;

const TABLE: &str = r#"
title = "Two systems under a partition"
text = "How each system behaves."
seeds = 2
metrics = ["anomalies", "availability", "lost_writes"]
systems = [{ name = "dual-primary", note = "Both sides accept writes." }, { name = "raft" }]
scenarios = [{ name = "small.toml" }, { name = "small.toml", plain_writes = true }]
"#;

#[test]
fn table_reports_each_system_and_fails_on_unexpected_anomaly() {
    let dir = TestDir::new();
    // The table has two systems and two scenarios, with two seeds per cell.
    dir.write("table.toml", TABLE);

    let output = dir.run_expecting(exit::OK, "table table.toml --markdown table.md --format json");
    let lines = output.lines();
    let safe = |system: &str| {
        let mut cells = lines.iter().filter(|line| line["system"] == system);
        cells.all(|line| line["anomalies"].as_object().unwrap().is_empty() && line["seeds"] == 2)
    };
    assert_eq!(lines.len(), 4, "{}", output.out);
    assert!(safe("raft"), "{}", output.out);
    assert!(!safe("dual-primary"), "{}", output.out);
    snapbox::assert_data_eq!(dir.read("table.md"), snapbox::file!["../transcripts/table.md"]);

    // The transcript runs `worse.toml`, whose scenario wrongly expects dual-primary to be safe.
    dir.write(
        "strict.toml",
        &(SMALL.to_owned() + "[expect.dual-primary]\nsafety = \"holds\"\nbecause = \"It should.\"\n"),
    );
    dir.write("worse.toml", &TABLE.replace("small.toml", "strict.toml"));
    assert_transcript(&dir, "table");
}

#[test]
fn invalid_table_inputs_are_reported() {
    let dir = TestDir::new();
    dir.write("system.toml", &TABLE.replace("\"raft\"", "\"raff\""));
    dir.write("metric.toml", &TABLE.replace("lost_writes", "lost_write"));
    dir.write("scenario.toml", &TABLE.replace("small.toml", "smal.toml"));
    dir.write("field.toml", &TABLE.replace("seeds = 2", "seeds = 2\nseed = 3"));
    assert_transcript(&dir, "table-errors");
}

#[test]
fn scenario_expectations_name_known_systems() {
    schism_engines::systems::register_systems();
    for (name, text) in schism_core::scenario::built_in_sources() {
        schism_core::scenario::RunInput::parse(name, text, Some(&schism_core::run::System::names())).unwrap();
    }
}

#[test]
fn outputs_do_not_overwrite_inputs_and_maximal_integers_are_rejected() {
    let dir = TestDir::new();
    let table = "title = 'T'\ntext = ''\nseeds = 9223372036854775807\nmetrics = ['anomalies']\n\
                 systems = [{ name = 'raft' }]\nscenarios = [{ name = 'small.toml' }]\n";
    dir.write("table.toml", table);

    dir.assert_overwrite_is_refused("table table.toml --markdown table.toml");
    dir.assert_overwrite_is_refused("table table.toml --markdown small.toml");
    for (arguments, code) in [("table table.toml", 65), ("table table.toml --seeds MAX", 64)] {
        dir.run_expecting(code, &arguments.replace("MAX", &u64::MAX.to_string()));
    }
}
