//! Every model, with every way to attach a system of that model.

use crate::{CellError, DIR, Defect, Model, run_command, service};
use schism_checks::CheckName::{self, *};
use schism_checks::Verdict;
use schism_run::{PropertyStatus, PropertyTable, RunOptions, execute_target};
use std::fmt::Write;
use std::path::Path;
use strum::VariantArray;

/// The exit code for an invalid file.
const BAD_INPUT: i32 = 65;

/// A partition that cuts off n2, which has no data. The clients reach every node, and `c1` starts at n2.
const PARTITION: &str = r#"
version = 1
name = "models"
title = "A node without data is cut off"
sites = [{ name = "dc", nodes = 3, clients = 3 }]
timing = { duration_ms = 4000, heartbeat_ms = 50, election_min_ms = 200, election_max_ms = 400 }
faults = [{ fault = "partition", groups = [["n2"], ["n1", "n3"]], at_ms = 2000, for_ms = 1000 }]
"#;
const READS_AND_WRITES: &str = "workload = { operations = 60, start_ms = 300, keys = 1 }";
/// The reads find nothing, so that those of a queue change nothing either.
const ONLY_READS_DURING_PARTITION: &str = r#"
workload.script = [
  { at_ms = 2200, client = 0, op = "get k0" },
  { at_ms = 2500, client = 2, op = "get k0" },
  { at_ms = 3500, client = 0, op = "put k0=1" },
]
"#;

#[derive(Debug, Clone, Copy, PartialEq, VariantArray)]
enum Attachment {
    RustService,
    LockstepProgram,
    MaelstromProgram,
    Adapter,
    Http,
    Redis,
    Etcd,
    Nats,
}

impl Model {
    /// Returns the `model` in a system file, and its operations.
    fn in_system_file(self) -> (&'static str, &'static [&'static str]) {
        match self {
            Model::KeyValue => ("kv", &[]),
            Model::Counter | Model::EventualCounter => ("counter", &["add", "read"]),
            Model::Set | Model::EventualSet => ("set", &["add", "read"]),
            Model::Log => ("log", &["append", "read"]),
            Model::Queue => ("queue", &["enqueue", "dequeue"]),
            Model::Lock => ("lock", &["acquire", "release"]),
        }
    }

    fn node_service(self) -> &'static str {
        match self {
            Model::KeyValue => "lin-kv",
            Model::EventualSet => "g-set",
            Model::EventualCounter => "g-counter",
            _ => self.in_system_file().0,
        }
    }

    fn is_eventual(self) -> bool {
        matches!(self, Model::EventualSet | Model::EventualCounter)
    }

    /// Returns the defect by which an acknowledged update has no effect.
    fn lost_update(self) -> Defect {
        match self {
            Model::KeyValue => Defect::LostWrite,
            Model::Lock => Defect::DoubleGrant,
            _ => Defect::DroppedItem,
        }
    }
}

/// One model with one way to attach it, and a directory for its files.
struct Combination<'a> {
    model: Model,
    attachment: Attachment,
    dir: &'a Path,
}

impl Combination<'_> {
    /// Returns the reason for which this combination must be refused, if it cannot work.
    fn refusal(&self) -> Option<String> {
        let client = match (self.attachment, self.model) {
            (Attachment::Redis, Model::Lock) => "Redis",
            (Attachment::Etcd, _) => "etcd",
            (Attachment::Nats, _) => "NATS",
            _ => return None,
        };
        let (name, _) = self.model.in_system_file();
        Some(format!("the {client} client has no requests for a {name}"))
    }

    fn system_file(&self, defect: Defect) -> String {
        let (model, operations) = self.model.in_system_file();
        let (protocol, mut settings) = match self.attachment {
            Attachment::Adapter => ("adapter", "command = ['python3', '-BES', 'adapter.py']\n".to_owned()),
            Attachment::Http => ("http", "refused = [503]\n".to_owned()),
            Attachment::Redis => ("redis", "port = 6379\n".to_owned()),
            Attachment::Etcd => ("etcd", "port = 2379\n".to_owned()),
            Attachment::Nats => ("nats", "port = 4222\nmonitoring_port = 8222\n".to_owned()),
            other => unreachable!("{other:?} has no system file"),
        };

        if self.attachment == Attachment::Http {
            if self.model == Model::KeyValue {
                return format!("{DIR}/http.toml:defect={defect:?}");
            }
            for name in operations {
                let value = if ["read", "dequeue"].contains(name) {
                    ""
                } else {
                    "{value}"
                };
                let url = format!("http://{{address}}/{name}//{value}/");
                writeln!(settings, "operations.{name} = {{ url = '{url}', body = '' }}").unwrap();
            }
        }

        let convergence = if self.model.is_eventual() {
            "convergence_ms = 0"
        } else {
            ""
        };
        let text = format!(
            "version = 1
             failover = false
             {convergence}
             process = [{{ command = ['python3', '-BES', 'server.py', '{protocol}', '{{node}}', '{{first}}', '{defect:?}', '{model}'] }}]
             [protocol]
             kind = '{protocol}'
             model = '{model}'
             {settings}"
        );
        std::fs::write(self.dir.join("system.toml"), text).unwrap();
        "system.toml".to_owned()
    }

    fn run(&self, workload: &str, defect: Defect) -> Result<PropertyTable, CellError> {
        let scenario = self.dir.join("scenario.toml");
        std::fs::write(&scenario, format!("{PARTITION}{workload}")).unwrap();
        let scenario = scenario.to_str().unwrap();

        let service = self.model.node_service();
        let program = format!("{service}:python3 -BES node.py {defect:?} {service}");
        let system = match self.attachment {
            Attachment::RustService => {
                let spec = schism_scenario::load(scenario).unwrap().generate(0).unwrap();
                let target = service::create(&spec.settings, self.model, defect);
                let run = execute_target(&spec, &target, &RunOptions::default())?;
                return Ok(run.outcome.properties);
            }
            Attachment::LockstepProgram => format!("nodes/{program}"),
            Attachment::MaelstromProgram => format!("maelstrom/{program}"),
            _ => self.system_file(defect),
        };
        run_command(self.dir, scenario, &system, 0)
    }

    #[track_caller]
    fn properties(&self, workload: &str, defect: Defect) -> PropertyTable {
        let result = self.run(workload, defect);
        result.unwrap_or_else(|error| panic!("{:?} with {defect:?}: {error}", self.model))
    }

    #[track_caller]
    fn assert_violates(&self, defect: Defect, eventual_check: CheckName) {
        let check = if self.model.is_eventual() {
            eventual_check
        } else {
            Linearizability
        };
        let table = self.properties(READS_AND_WRITES, defect);
        assert_eq!(
            table.has_held(check),
            Some(false),
            "{:?} with {defect:?}: {table:?}",
            self.model
        );
    }

    fn assert_verdicts(&self) {
        let model = self.model;
        let correct = self.properties(READS_AND_WRITES, Defect::None);
        assert_eq!(correct.verdict(), Verdict::Pass, "{model:?}: {correct:?}");
        assert_eq!(correct.has_held(FaultCoverage), Some(true), "{model:?}");
        assert_eq!(correct.has_held(LostWrite), Some(true), "{model:?}");
        if model.is_eventual() {
            assert!(matches!(correct.0[&SplitBrain], PropertyStatus::NotApplicable { .. }));
            assert!(
                !correct.0.contains_key(&LogMatching),
                "{model:?} has no use for a Raft log"
            );
        } else {
            assert_eq!(correct.has_held(SplitBrain), Some(true), "{model:?}");
        }

        self.assert_violates(model.lost_update(), LostWrite);
        self.assert_violates(Defect::Divergence, Convergence);
        if model == Model::Log {
            self.assert_violates(Defect::AppliedTwice, Service);
        }

        // A lock has no reads: its clients acquire it instead, and either could be granted it wrongly.
        let only_reads = self.properties(ONLY_READS_DURING_PARTITION, Defect::None);
        let is_exercised = !matches!(only_reads.0[&FaultCoverage], PropertyStatus::NotChecked { .. });
        assert_eq!(is_exercised, model == Model::Lock, "{model:?}: {only_reads:?}");
    }

    fn assert_refused(&self, reason: &str) {
        match self.run(READS_AND_WRITES, Defect::None) {
            Err(CellError::WrongExitCode { status, output }) => {
                assert_eq!(status.code(), Some(BAD_INPUT), "{output}");
                assert!(output.contains(reason), "{output}");
            }
            other => panic!("{:?} should be refused, but got {other:?}", self.model),
        }
    }
}

#[test]
fn every_model_has_the_right_verdicts_with_every_attachment() {
    let dir = tempfile::tempdir().unwrap();
    for program in ["adapter.py", "node.py", "server.py", "store.py"] {
        std::fs::copy(Path::new(DIR).join(program), dir.path().join(program)).unwrap();
    }

    for &attachment in Attachment::VARIANTS {
        println!("{attachment:?}");
        for &model in Model::VARIANTS {
            // The canary does not have these protocols. `.ci/full stores` tests them with the real servers.
            if model == Model::KeyValue && matches!(attachment, Attachment::Etcd | Attachment::Nats) {
                continue;
            }

            let combination = Combination {
                model,
                attachment,
                dir: dir.path(),
            };
            match combination.refusal() {
                Some(reason) => combination.assert_refused(&reason),
                None => combination.assert_verdicts(),
            }
        }
    }
}
