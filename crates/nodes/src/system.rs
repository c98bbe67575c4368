//! A command line as a system: its name, and what its nodes are asked.

use crate::cluster::NodesCluster;
use crate::cluster::program::{Pace, Program, Service};
use crate::cluster::store::Store;
use crate::services::{self, ServiceJudge};
use schism::host::lock;
use schism::run::System;
use schism::run::system::{self, Made, Record};
use schism::scenario::Scenario;
use schism::systems::Deployment;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// The prefix of the names of such systems.
const PREFIX: &str = "nodes";
/// The prefix if they run in real time.
const IN_REAL_TIME: &str = "maelstrom";
/// The longest name of a system, in bytes.
const LONGEST: usize = 1000;

/// Why a text is not a program.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NoProgram {
    /// Not of the form of such a name at all.
    #[error("the name of a program's system begins with `nodes:` or `maelstrom:`, as in `nodes:python3 raft.py`")]
    NotOne,
    /// There is no such service.
    #[error("there is no service `{0}`; the services are {names}", names = Service::names().join(", "))]
    Service(String),
    /// A workload of Maelstrom's that has no checker here.
    #[error("the workload `{0}` is not supported: run it with Maelstrom (github.com/jepsen-io/maelstrom)")]
    Unsupported(String),
    /// Quotes do not match.
    #[error("the quotes in `{0}` do not match")]
    Quotes(String),
    /// No word in it.
    #[error("there is no command in it: name a program, as in `python3 raft.py`")]
    Empty,
    /// Too long, or with characters that no file can hold on one line.
    #[error("a command has no line breaks and at most {LONGEST} bytes: put it into a script of its own")]
    Odd,
}

/// The system whose nodes are processes of this command line: words as a shell reads them; nothing else of a shell is understood.
///
/// # Errors
/// When it has no words, or quotes do not match.
pub fn system(command: &str, service: Service, pace: Pace) -> Result<System, NoProgram> {
    let command = command.trim();
    if command.len() > LONGEST || command.chars().any(char::is_control) {
        return Err(NoProgram::Odd);
    }
    let words = shlex::split(command).ok_or_else(|| NoProgram::Quotes(command.to_owned()))?;
    if words.first().is_none_or(String::is_empty) {
        return Err(NoProgram::Empty);
    }
    let prefix = match pace {
        Pace::Lockstep => PREFIX,
        Pace::RealTime => IN_REAL_TIME,
    };
    let of = match service {
        Service::LinKv => String::new(),
        other => format!("/{}", other.name()),
    };
    Ok(registered(Program { name: format!("{prefix}{of}:{command}"), words, service, pace }))
}

/// The system of this name, such as `nodes/echo:python3 echo.py`.
///
/// # Errors
/// When it is no such name, or the command line in it is none.
pub fn named(name: &str) -> Result<System, NoProgram> {
    let (kind, command) = name.split_once(':').ok_or(NoProgram::NotOne)?;
    let (prefix, service) = kind.split_once('/').map_or((kind, None), |(prefix, service)| (prefix, Some(service)));
    let pace = match prefix {
        PREFIX => Pace::Lockstep,
        IN_REAL_TIME => Pace::RealTime,
        _ => return Err(NoProgram::NotOne),
    };
    let unknown = |service: &str| match service {
        "kafka" | "txn-rw-register" => NoProgram::Unsupported(service.to_owned()),
        _ => NoProgram::Service(service.to_owned()),
    };
    let service = service.map(|name| name.parse().map_err(|_| unknown(name))).transpose()?;
    system(command, service.unwrap_or_default(), pace)
}

/// The system of a program: one record for each name, for as long as this process lives.
fn registered(program: Program) -> System {
    static KNOWN: Mutex<BTreeMap<&'static str, System>> = Mutex::new(BTreeMap::new());
    let mut known = lock(&KNOWN);
    if let Some(system) = known.get(program.name.as_str()) {
        return *system;
    }
    let program: &'static Program = Box::leak(Box::new(program));
    let make = move |scenario: &Scenario, deployment: &Deployment| made(program, scenario, deployment);
    let starts = move || program.starts();
    let repeats = program.pace == Pace::Lockstep;
    let system = System::new(Box::leak(Box::new(Record {
        name: &program.name,
        make: Box::leak(Box::new(make)),
        promises_as: None,
        program: Some(system::Program { repeats, starts: Box::leak(Box::new(starts)) }),
    })));
    known.insert(&program.name, system);
    system
}

/// A fresh cluster, with the model of its service if that is not the store.
fn made(program: &'static Program, scenario: &Scenario, deployment: &Deployment) -> Made {
    let Some(model) = services::model(program.service) else {
        return NodesCluster::new(program, Arc::new(Store), deployment).into();
    };
    let cluster = NodesCluster::new(program, model.clone(), deployment);
    let judge = ServiceJudge { cluster: cluster.clone(), model, consistency: scenario.workload.consistency };
    Made { object: Some(Arc::new(judge)), ..cluster.into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_is_found_again_by_its_name() {
        for service in [Service::LinKv, Service::UniqueIds] {
            let program = system(" python3 'my raft.py' -v ", service, Pace::Lockstep).unwrap();
            assert_eq!(named(program.name()), Ok(program));
        }
        assert_eq!(system("echo", Service::Echo, Pace::Lockstep).unwrap().name(), "nodes/echo:echo");
        assert_eq!(named("nodes/lin-kv:echo").unwrap().name(), "nodes:echo");
        let own = system("./node", Service::Echo, Pace::RealTime).unwrap();
        assert_eq!(own.name(), "maelstrom/echo:./node");
        assert_eq!(named(own.name()), Ok(own));
        assert!(!own.repeats());
    }

    #[test]
    fn what_is_no_program_is_told_why() {
        let told = |name| named(name).unwrap_err().to_string();
        assert!(told("raft").contains("begins with `nodes:`"));
        assert!(told("node:x").contains("begins with `nodes:`"));
        assert!(told("nodes/list:x").contains("`list`; the services are lin-kv, echo, unique-ids"));
        assert!(told("nodes:python3 'raft.py").contains("quotes"));
        assert!(told("nodes:  ").contains("no command"));
        assert!(told("nodes:a\nb").contains("line breaks"));
    }
}
