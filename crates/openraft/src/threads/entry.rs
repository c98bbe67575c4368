//! The function that `#[schism_openraft::test(threads = true)]` calls, in the test and in the process of each storage.

use super::connection::Connection;
use super::log_proxy::LogProxy;
use super::protocol::{Codec, EncodableSnapshot};
use super::server::{self, CloneFunction};
use super::state_machine_proxy::StateMachineProxy;
use crate::application::{Application, SnapshotData};
use crate::disk::DiskUse;
use crate::state_machine::StateMachine;
use crate::storage::{OpenStorage, Storage};
use crate::test_entry::run_test_with;
use schism_linux::Command;
use schism_service::TestLocation;
use schism_sim::host::Host;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io;
use std::marker::PhantomData;

/// The environment variable that marks the process of a storage. Its value is the subdirectory, or empty.
const STORAGE_VAR: &str = "SCHISM_STORAGE";

/// The variables that the simulator sets for a program.
const SIMULATED_VARS: [&str; 4] = ["HOME", "PATH", "TMPDIR", "TZ"];
/// The prefixes of the variables that control a test or its output. A run must not depend on them.
const CONTROL_PREFIXES: [&str; 4] = ["SCHISM_", "PROPTEST_", "RUST_", "NEXTEST"];

/// Like [`run_test`](crate::test_entry::run_test), with each storage in a process of its own.
///
/// # Panics
/// Panics if the test fails, after printing a report to stderr.
pub fn run_test<A, Kind>(location: TestLocation, cases: u32, factory: fn() -> A, clone: Option<CloneFunction<A>>)
where
    A: Application<State: Serialize + DeserializeOwned>,
    SnapshotData<A>: EncodableSnapshot<Kind>,
{
    let codec = Codec::new();
    if let Ok(subdirectory) = std::env::var(STORAGE_VAR) {
        let subdirectory = (!subdirectory.is_empty()).then_some(subdirectory.as_str());
        server::serve(factory, subdirectory, codec, clone);
    }

    let storage = OwnProcess {
        test: location.libtest_name(),
        codec,
    };
    // Entries are serialized on their way to the storage, and compared when it returns them.
    let check_entry = None;
    run_test_with(storage, location, cases, factory, check_entry);
}

/// Runs the storage in a simulated process.
struct OwnProcess<A: Application> {
    /// The name by which libtest knows the test.
    test: String,
    codec: Codec<A>,
}

impl<A: Application> Clone for OwnProcess<A> {
    fn clone(&self) -> Self {
        OwnProcess {
            test: self.test.clone(),
            codec: self.codec,
        }
    }
}

impl<A: Application> Storage<A> for OwnProcess<A> {
    type Log = LogProxy<A::Config>;

    async fn open(&self, _: &A, host: &Host, subdirectory: Option<&str>) -> io::Result<OpenStorage<A, Self::Log>> {
        let command = storage_command(&self.test, subdirectory)?;
        let (connection, has_files) = Connection::open(host, &command).await?;

        Ok(OpenStorage {
            log: LogProxy::new(connection.clone()),
            machine: StateMachine::Remote(StateMachineProxy::new(connection, self.codec)),
            disk_use: DiskUse {
                has_files,
                keeps_values: false,
            },
        })
    }

    fn is_in_process(&self) -> bool {
        false
    }
}

/// Returns the command that runs only `test`, as the process of a storage.
fn storage_command(test: &str, subdirectory: Option<&str>) -> io::Result<Command> {
    // With several test threads, the test does not run on the main stack, whose addresses depend on the environment.
    let options = ["--exact", "--nocapture", "--include-ignored", "--test-threads=2"];
    let mut command = Command::new(std::env::current_exe()?).args([test]).args(options);

    // The test function may read variables of its own, and the loader needs `LD_LIBRARY_PATH`.
    for (name, value) in std::env::vars_os() {
        if let Some(name) = name.to_str()
            && let Some(value) = value.to_str()
            && !SIMULATED_VARS.contains(&name)
            && !CONTROL_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
        {
            command = command.env(name, value);
        }
    }
    Ok(command.env(STORAGE_VAR, subdirectory.unwrap_or_default()).piped())
}

/// Finds out whether the state machine of a known application implements `Clone`: if its bounds hold, an inherent method
/// takes precedence over that of a trait. Only a read that needs a clone requires it, and that runs in another process.
pub struct CloneProbe<A>(PhantomData<A>);

impl<A> CloneProbe<A> {
    /// Creates the probe of the application that a function returns.
    pub fn new(_factory: fn() -> A) -> CloneProbe<A> {
        CloneProbe(PhantomData)
    }
}

impl<A: Application<StateMachine: Clone>> CloneProbe<A> {
    /// Returns the function that clones the state machine.
    pub fn clone_function(&self) -> Option<CloneFunction<A>> {
        Some(Clone::clone)
    }
}

/// The other case of [`CloneProbe`].
pub trait WithoutClone<A: Application> {
    /// Returns `None`.
    fn clone_function(&self) -> Option<CloneFunction<A>> {
        None
    }
}

impl<A: Application> WithoutClone<A> for CloneProbe<A> {}
