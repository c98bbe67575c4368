//! A pool of [`WorkerProcess`]es.
//!
//! A worker handles several requests in sequence. This is cheaper than one process per request, and can expose state
//! that leaks between runs. A worker that fails is replaced.

use super::worker_process::{WorkerError, WorkerProcess};
use schism_sim::host::lock;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::sync::Mutex;
use std::time::Duration;

/// A pool that starts worker processes on demand and reuses idle ones.
pub struct WorkerPool {
    spawn: Box<dyn Fn() -> Result<WorkerProcess, WorkerError> + Send + Sync>,
    max_requests: u64,
    timeout: Duration,
    /// The idle workers, each with the number of requests that it has served.
    idle: Mutex<Vec<(WorkerProcess, u64)>>,
}

impl WorkerPool {
    /// Creates an empty pool. A worker is retired after `max_requests` requests, and is killed if a request takes
    /// longer than `timeout`.
    pub fn new(
        spawn: impl Fn() -> Result<WorkerProcess, WorkerError> + Send + Sync + 'static,
        max_requests: u64,
        timeout: Duration,
    ) -> WorkerPool {
        WorkerPool {
            spawn: Box::new(spawn),
            max_requests,
            timeout,
            idle: Mutex::default(),
        }
    }

    /// Sends a request to an idle or new worker and returns the reply. Kills the worker if `is_needed` returns `false`
    /// before that.
    ///
    /// # Errors
    /// Returns an error if the worker cannot be started, exits, times out, or sends an invalid reply.
    pub fn call<T: DeserializeOwned>(
        &self,
        request: &impl Serialize,
        is_needed: &dyn Fn() -> bool,
    ) -> Result<T, WorkerError> {
        let idle = lock(&self.idle).pop();
        let (mut worker, served) = match idle {
            Some(idle) => idle,
            None => ((self.spawn)()?, 0),
        };

        worker.send(request);
        let reply = worker.receive_while(self.timeout, is_needed)?;

        if served + 1 < self.max_requests {
            lock(&self.idle).push((worker, served + 1));
        }
        Ok(reply)
    }

    /// Sends `request` to a new worker.
    ///
    /// Use this method to detect state that leaks between requests, by comparing the reply with the one from
    /// [`WorkerPool::call`].
    ///
    /// # Errors
    /// Returns an error if [`WorkerPool::call`] would.
    pub fn call_in_new_worker<T: DeserializeOwned>(
        &self,
        request: &impl Serialize,
        is_needed: &dyn Fn() -> bool,
    ) -> Result<T, WorkerError> {
        let mut worker = (self.spawn)()?;
        worker.send(request);
        worker.receive_while(self.timeout, is_needed)
    }
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;
    use std::process::Command;

    /// Returns a pool whose workers run the shell code `body` for each seed. `$n` counts the seeds handled by the
    /// process.
    fn pool(body: &str, max_requests: u64) -> WorkerPool {
        let script = format!("read setup; n=0; while read seed; do n=$((n+1)); {body}; done");
        let spawn = move || {
            let mut command = Command::new("sh");
            command.args(["-c", &script]);
            let mut worker = WorkerProcess::spawn(command, |_| ())?;
            worker.send(&42);
            Ok(worker)
        };
        WorkerPool::new(spawn, max_requests, Duration::from_secs(60))
    }

    #[test]
    fn requests_share_a_process_up_to_the_limit() {
        let workers = pool("echo \"[$setup,$seed,$n]\"", 2);
        let replies: Vec<[u64; 3]> = (5..9).map(|seed| workers.call(&seed, &|| true).unwrap()).collect();
        assert_eq!(replies, [[42, 5, 1], [42, 6, 2], [42, 7, 1], [42, 8, 2]]);
    }

    #[test]
    fn worker_crash_fails_one_request_and_reports_stderr() {
        let workers = pool(
            "[ $seed = 1 ] && { echo out of luck >&2; echo '  7: main' >&2; kill -ABRT $$; }; echo $seed",
            100,
        );
        assert_eq!(workers.call(&0, &|| true).ok(), Some(0));

        let reason = workers.call::<u64>(&1, &|| true).unwrap_err().to_string();
        assert!(reason.contains("SIGABRT"), "{reason}");
        assert!(reason.ends_with(": out of luck"), "{reason}");

        assert_eq!(workers.call(&2, &|| true).ok(), Some(2));
    }

    #[test]
    fn hung_worker_is_killed_and_replaced() {
        let with_long_timeout = pool("[ $seed = 1 ] && exec sleep 3600; echo $seed", 100);
        let workers = WorkerPool {
            timeout: Duration::from_millis(300),
            ..with_long_timeout
        };
        assert!(matches!(workers.call::<u64>(&1, &|| true), Err(WorkerError::TimedOut)));

        // On a busy machine a new worker may be slow to start.
        assert!((0..50).any(|_| workers.call(&2, &|| true).ok() == Some(2)));
    }

    #[test]
    fn cancelled_request_does_not_wait_for_its_worker() {
        let workers = pool("exec sleep 3600", 100);
        let reply = workers.call::<u64>(&1, &|| false);
        assert!(matches!(reply, Err(WorkerError::Cancelled)));
    }

    #[test]
    fn missing_program_is_reported() {
        let workers = WorkerPool::new(
            || WorkerProcess::spawn(Command::new("/nowhere/at/all"), |_| ()),
            1,
            Duration::MAX,
        );

        let Err(WorkerError::Spawn(reason)) = workers.call::<u64>(&0, &|| true) else {
            panic!("the worker should not start");
        };
        assert!(reason.to_string().contains("No such file"), "{reason}");
    }
}
