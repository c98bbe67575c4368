//! The handle of a running program.

use crate::Command;
use crate::exit_description::{
    PRINTED_PANIC, describe_event, describe_exit, exit_reason, is_crash, is_orderly_exit, is_unintended_crash,
};
use crate::output::{Output, OutputTail};
use crate::pipe::{PipeReader, PipeWriter, pipe};
use schism_sim::executor::process_table::ExitReason;
use schism_sim::host::{Host, SimStateAccess};
use std::process::ExitStatus;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::watch;

/// Sends the signal with this name, such as `TERM`, to a program unless it has ended.
pub(crate) type SignalSender = Box<dyn Fn(&str, SignalScope)>;

/// The processes that get a signal.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum SignalScope {
    Program,
    WithDescendants,
}

/// A program that runs on a simulated host.
pub struct Child {
    /// The program's standard input, if the command is [piped](Command::piped).
    pub stdin: Option<PipeWriter>,
    /// The program's standard output, if the command is [piped](Command::piped).
    pub stdout: Option<PipeReader>,
    host: Host,
    output: Rc<Output>,
    status: watch::Receiver<Option<ExitStatus>>,
    pub(crate) send_signal: SignalSender,
}

/// The counterparts of a [`Child`] that belong to the process.
pub(crate) struct ChildEnds {
    pub stdin: PipeReader,
    pub stdout: Option<PipeWriter>,
    pub output: Rc<Output>,
    pub status: watch::Sender<Option<ExitStatus>>,
}

impl Child {
    /// Creates the handle of a program, and the ends of its pipes and status channel that the process uses. Unless
    /// `command` is piped, its input is closed and its output is only captured.
    pub(crate) fn new(host: &Host, command: &Command) -> (Child, ChildEnds) {
        let is_piped = command.is_piped;
        let (stdin_reader, stdin_writer) = pipe();
        let (stdout_reader, stdout_writer) = pipe();
        let (sender, status) = watch::channel(None);
        let output = Rc::new(Output::new(host, command));

        let ends = ChildEnds {
            stdin: stdin_reader,
            stdout: is_piped.then_some(stdout_writer),
            output: output.clone(),
            status: sender,
        };
        let child = Child {
            stdin: is_piped.then_some(stdin_writer),
            stdout: is_piped.then_some(stdout_reader),
            host: host.clone(),
            output,
            status,
            send_signal: Box::new(|_, _| {}),
        };
        (child, ends)
    }

    /// Waits for the program to exit. This never completes if the program could not be simulated.
    pub async fn wait(&self) -> ExitStatus {
        let status = self
            .status
            .clone()
            .wait_for(Option::is_some)
            .await
            .ok()
            .and_then(|status| *status);
        match status {
            Some(status) => status,
            None => std::future::pending().await,
        }
    }

    /// Sends the signal with this name, such as `STOP`, to the program but not to the processes that it has started.
    pub fn signal(&self, name: &str) {
        (self.send_signal)(name, SignalScope::Program);
    }

    /// Kills the program and all processes that it has started.
    pub fn kill_all(&self) {
        (self.send_signal)("KILL", SignalScope::WithDescendants);
    }

    /// Returns the last 64 KiB of the program's standard error and, unless it is piped, its standard output.
    pub fn output(&self) -> String {
        self.output.tail.to_string()
    }

    /// Returns a handle to [`Child::output`] that outlives the program.
    pub fn output_tail(&self) -> OutputTail {
        self.output.tail.clone()
    }

    /// Describes the program's exit in one line, followed by the relevant part of its output.
    pub fn describe_exit(&self, status: ExitStatus) -> String {
        describe_exit(&self.output.program.borrow(), status, &self.output())
    }

    /// Waits for the program to exit or for one of its descendants to crash, and then ends the node's other processes, as
    /// a service manager would. The node restarts one second later.
    ///
    /// This fails the run, unless the exit code is one of `expected_exits` or a disk fault explains it. A `stop` fault
    /// sends the signal named `stop_signal`, such as `TERM`, after which only a crash fails the run.
    ///
    /// # Panics
    /// Panics if the host is not a node.
    pub async fn supervise(&self, expected_exits: &[i32], stop_signal: &str) -> ! {
        let mut stop = self.host.handle_stop();
        let forward_stop = async {
            stop.requested().await;
            self.signal(stop_signal);
            std::future::pending::<(ExitStatus, ExitReason)>().await
        };
        let (status, reason) = tokio::select! {
            biased;
            failure = self.descendant_failure(expected_exits) => failure,
            status = self.wait() => (status, exit_reason(&self.output.program.borrow(), status, &self.output())),
            never = forward_stop => never,
        };

        // The program has stopped as requested.
        let ended_by_harmless_signal = status.code().is_none() && !is_crash(status);
        if stop.is_requested() && (is_orderly_exit(status) || ended_by_harmless_signal) {
            stop.finish();
            std::future::pending::<()>().await;
        }

        // The program has exited by itself. Unless that is expected or a fault explains it, the checks fail the run.
        // `end_process` does not return.
        let is_expected = has_exit_code(status, expected_exits);
        if is_orderly_exit(status) || is_expected {
            self.host.end_process(reason, is_expected)
        }

        // Anything else is a crash.
        let sim_state = self.host.sim_state();
        if is_unintended_crash(status) {
            sim_state.report_program_crash(self.host.id(), reason.to_string());
        } else {
            sim_state.report_program_panic(self.host.id(), reason.to_string());
        }
        std::future::pending().await
    }

    /// Waits until a descendant fails other than with one of `expected_exits`.
    async fn descendant_failure(&self, expected_exits: &[i32]) -> (ExitStatus, ExitReason) {
        let is_unexpected = |status: &ExitStatus| !has_exit_code(*status, expected_exits);
        let mut failures = self.output.failed_descendants.subscribe();
        loop {
            if let Some(failure) = failures.borrow().iter().find(|(status, _)| is_unexpected(status)) {
                return failure.clone();
            }
            failures.changed().await.expect("`self` holds the sender");
        }
    }

    /// Waits until the program prints the message of a Rust panic, and then fails the run. This detects a panic in a
    /// thread or a tokio task, which does not end the process.
    pub async fn report_first_panic(&self) {
        self.output.panicked.notified().await;
        // Let the thread print the rest of its message.
        tokio::time::sleep(Duration::from_millis(1)).await;

        let reason = describe_event(&self.output.program.borrow(), PRINTED_PANIC, &self.output());
        self.host
            .sim_state()
            .report_program_panic(self.host.id(), reason.to_string());
    }
}

fn has_exit_code(status: ExitStatus, codes: &[i32]) -> bool {
    status.code().is_some_and(|code| codes.contains(&code))
}
