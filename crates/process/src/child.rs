//! The handle of a running program.

use crate::exit_description::{describe_event, describe_exit, exit_reason, is_crash, is_orderly_exit};
use crate::output::{Output, OutputTail};
use crate::pipe::{PipeReader, PipeWriter, pipe};
use schism_sim::executor::process_table::ExitReason;
use schism_sim::host::Host;
use std::process::ExitStatus;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::watch;

/// Sends the signal with this name, such as `TERM`, to a program unless it has ended. If the flag is set, the processes
/// that the program has started get it too.
pub(crate) type SignalSender = Box<dyn Fn(&str, bool)>;

/// A program that runs on a simulated host.
pub struct Child {
    /// The program's standard input, if the command is [piped](crate::Command::piped).
    pub stdin: Option<PipeWriter>,
    /// The program's standard output, if the command is [piped](crate::Command::piped).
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
    pub(crate) fn new(host: &Host, program: String, is_piped: bool) -> (Child, ChildEnds) {
        let ((stdin_reader, stdin_writer), (stdout_reader, stdout_writer)) = (pipe(), pipe());
        let (output, (sender, status)) = (Rc::new(Output::new(host, program)), watch::channel(None));
        let stdout = is_piped.then_some(stdout_writer);
        let ends = ChildEnds {
            stdin: stdin_reader,
            stdout,
            output: output.clone(),
            status: sender,
        };
        let (stdin, stdout) = (is_piped.then_some(stdin_writer), is_piped.then_some(stdout_reader));
        (
            Child {
                stdin,
                stdout,
                host: host.clone(),
                output,
                status,
                send_signal: Box::new(|_, _| {}),
            },
            ends,
        )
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
        (self.send_signal)(name, false);
    }

    /// Kills the program and all processes that it has started.
    pub fn kill_all(&self) {
        (self.send_signal)("KILL", true);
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
        let is_expected = |status: &ExitStatus| status.code().is_some_and(|code| expected_exits.contains(&code));
        let descendant = async {
            let mut failures = self.output.failed_descendants.subscribe();
            loop {
                if let Some(failure) = failures.borrow().iter().find(|(status, _)| !is_expected(status)) {
                    return failure.clone();
                }
                failures.changed().await.expect("`self` holds the sender");
            }
        };
        let mut stop = self.host.handle_stop();
        let signal = async {
            stop.requested().await;
            self.signal(stop_signal);
            std::future::pending::<(ExitStatus, ExitReason)>().await
        };
        let (status, reason) = tokio::select! {
            biased;
            failure = descendant => failure,
            status = self.wait() => (status, exit_reason(&self.output.program.borrow(), status, &self.output())),
            ended = signal => ended,
        };
        if stop.is_requested() && !is_crash(status) && (is_orderly_exit(status) || status.code().is_none()) {
            stop.finish();
            std::future::pending::<()>().await;
        }
        if is_orderly_exit(status) || is_expected(&status) {
            self.host.end_process(reason, is_expected(&status))
        }
        self.host
            .sim_state()
            .report_program_panic(self.host.id(), reason.to_string());
        std::future::pending().await
    }

    /// Waits until the program prints the message of a Rust panic, and then fails the run. This detects a panic in a
    /// thread or a tokio task, which does not end the process.
    pub async fn report_first_panic(&self) {
        self.output.panicked.notified().await;
        // Let the thread print the rest of its message.
        tokio::time::sleep(Duration::from_millis(1)).await;
        self.host.sim_state().report_program_panic(
            self.host.id(),
            describe_event(&self.output.program.borrow(), "printed a panic message", &self.output()).to_string(),
        );
    }
}
