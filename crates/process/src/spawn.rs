//! Starts commands.

use crate::error::abort_run;
use crate::exit_description::file_name;
use crate::python::resolve_interpreter;
use crate::{Child, Command, ProcessError, linux};
use schism_sim::host::Host;
use std::path::PathBuf;

impl Command {
    /// Checks that the program exists and that this machine can simulate it.
    ///
    /// # Errors
    /// Returns the error with which [`Command::spawn`] would end a run.
    pub fn check(&self) -> Result<(), ProcessError> {
        linux::check_support()?;
        self.find_program().map(drop)
    }

    /// Returns `true` if the program exists and is executable.
    pub fn exists(&self) -> bool {
        self.find_program().is_ok()
    }

    /// Starts the program on `host`. It runs until it exits, the host crashes or the run ends, even if the [`Child`] is
    /// dropped.
    ///
    /// If the program cannot be started, or later meets a limit of the simulator, the run ends with a [`ProcessError`]
    /// instead of a verdict.
    ///
    /// # Panics
    /// Panics if called outside a task of `host`.
    pub fn spawn(&self, host: &Host) -> Child {
        let (mut child, ends) = Child::new(host, file_name(&self.program), self.is_piped);
        match self.find_program().and_then(|path| linux::spawn(host, &self.resolve(&path), ends)) {
            Ok(sender) => child.send_signal = sender,
            Err(error) => abort_run(host, &self.program.to_string_lossy(), &error),
        }
        child
    }

    fn find_program(&self) -> Result<PathBuf, ProcessError> {
        let path = which::which(&self.program).ok().and_then(|path| std::path::absolute(path).ok());
        path.map(resolve_interpreter).ok_or(ProcessError::NotFound)
    }
}
