//! Starts commands.

use crate::child::{ChildEnds, SignalSender};
use crate::error::{abort_run, cannot};
use crate::fixed_paths::real_path;
use crate::python::resolve_interpreter;
use crate::{Child, Command, ProcessError, linux};
use schism_sim::host::Host;
use std::cell::RefCell;
use std::io;
use std::path::PathBuf;

/// The programs that a host has started, in order, with their arguments. Those can change the `$PATH` of a wrapper.
#[derive(Default)]
struct StartedPrograms(RefCell<Vec<(PathBuf, Vec<String>)>>);

impl StartedPrograms {
    /// Adds a program unless it is known, and returns its index.
    fn add(&self, program: (PathBuf, Vec<String>)) -> usize {
        let mut programs = self.0.borrow_mut();
        if let Some(index) = programs.iter().position(|known| *known == program) {
            return index;
        }
        programs.push(program);
        programs.len() - 1
    }
}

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
        let (mut child, ends) = Child::new(host, self);
        match self.start(host, ends) {
            Ok(sender) => child.send_signal = sender,
            Err(error) => abort_run(host, &self.program.to_string_lossy(), &error),
        }
        child
    }

    fn start(&self, host: &Host, ends: ChildEnds) -> Result<SignalSender, ProcessError> {
        let path = self.find_program()?;
        if path.starts_with(&self.data_dir) {
            let problem = format!("the data directory {} hides it; move either", self.data_dir.display());
            return Err(cannot("execute the program")(io::Error::other(problem)));
        }

        let started = host.run_local::<StartedPrograms>();
        let index = started.add((path.clone(), self.args.clone()));
        linux::spawn(host, &self.resolve(&path, index), ends)
    }

    fn find_program(&self) -> Result<PathBuf, ProcessError> {
        let path = which::which(real_path(&self.program, self.project_dir.as_deref()))
            .ok()
            .and_then(|path| std::path::absolute(path).ok());
        path.map(resolve_interpreter).ok_or(ProcessError::NotFound)
    }
}
