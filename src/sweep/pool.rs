//! A pool of [`Worker`] processes.
//!
//! Several requests may share a worker, one after the other: a process for each would cost more, and would reveal less about
//! state that is kept from run to run. A worker that fails is replaced.

use super::worker::{Worker, WorkerError};
use crate::host::lock;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::sync::Mutex;
use std::time::Duration;

/// Starts workers on demand and keeps the idle ones.
pub struct WorkerPool {
    spawn: Box<dyn Fn() -> Result<Worker, WorkerError> + Send + Sync>,
    max_requests: u64,
    timeout: Duration,
    /// Each with the number of requests that it has served, at least one.
    idle: Mutex<Vec<(Worker, u64)>>,
}

impl WorkerPool {
    /// Creates an empty pool. A worker is retired after `max_requests`, and killed if one takes longer than `timeout`.
    pub fn new(
        spawn: impl Fn() -> Result<Worker, WorkerError> + Send + Sync + 'static,
        max_requests: u64,
        timeout: Duration,
    ) -> WorkerPool {
        WorkerPool { spawn: Box::new(spawn), max_requests, timeout, idle: Mutex::default() }
    }

    /// Sends a request to an idle worker, or to a new one, and returns the reply.
    ///
    /// # Errors
    /// If there is no reply.
    pub fn call<T: DeserializeOwned>(&self, request: &impl Serialize) -> Result<T, WorkerError> {
        let idle = lock(&self.idle).pop();
        let (mut worker, served) = match idle {
            Some(idle) => idle,
            None => ((self.spawn)()?, 0),
        };
        worker.send(request);
        let reply = worker.receive(self.timeout)?;
        if served + 1 < self.max_requests {
            lock(&self.idle).push((worker, served + 1));
        }
        Ok(reply)
    }

    /// Sends a request to a new worker, after `before` if given. If the reply differs from that of [`WorkerPool::call`], state
    /// leaks from one request to the next.
    ///
    /// # Errors
    /// If there is no reply to either request.
    pub fn repeat<R: Serialize, T: DeserializeOwned>(&self, before: Option<&R>, request: &R) -> Result<T, WorkerError> {
        let mut worker = (self.spawn)()?;
        if let Some(before) = before {
            worker.send(before);
            worker.receive::<T>(self.timeout)?;
        }
        worker.send(request);
        worker.receive(self.timeout)
    }
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;
    use std::process::Command;

    /// Workers that run a shell's loop over seeds; `$n` counts the seeds of a process.
    fn pool(body: &str, max_requests: u64) -> WorkerPool {
        let script = format!("read setup; n=0; while read seed; do n=$((n+1)); {body}; done");
        let spawn = move || {
            let mut command = Command::new("sh");
            command.args(["-c", &script]);
            let mut worker = Worker::spawn(command, |_| ())?;
            worker.send(&42);
            Ok(worker)
        };
        WorkerPool::new(spawn, max_requests, Duration::from_secs(60))
    }

    #[test]
    fn requests_share_a_process_up_to_the_limit() {
        let pool = pool("echo \"[$setup,$seed,$n]\"", 2);
        let replies: Vec<[u64; 3]> = (5..9).map(|seed| pool.call(&seed).unwrap()).collect();
        assert_eq!(replies, [[42, 5, 1], [42, 6, 2], [42, 7, 1], [42, 8, 2]]);
    }

    #[test]
    fn a_worker_that_dies_costs_one_request_and_says_why() {
        let pool =
            pool("[ $seed = 1 ] && { echo out of luck >&2; echo '  7: main' >&2; kill -ABRT $$; }; echo $seed", 100);
        assert_eq!(pool.call(&0).ok(), Some(0));
        let why = pool.call::<u64>(&1).unwrap_err().to_string();
        assert!(why.contains("SIGABRT") && why.ends_with(": out of luck"), "{why}");
        assert_eq!(pool.call(&2).ok(), Some(2));
    }

    #[test]
    fn a_worker_that_hangs_is_killed_and_replaced() {
        let patient = pool("[ $seed = 1 ] && exec sleep 3600; echo $seed", 100);
        let pool = WorkerPool { timeout: Duration::from_millis(300), ..patient };
        assert!(matches!(pool.call::<u64>(&1), Err(WorkerError::TimedOut)));
        // On a busy machine a new worker may be slow to start.
        assert!((0..50).any(|_| pool.call(&2).ok() == Some(2)));
    }

    #[test]
    fn repeating_a_request_shows_leaked_state() {
        let leaky = pool("echo $n", 100);
        assert_eq!([6, 7].map(|seed| leaky.call(&seed).ok()), [Some(1), Some(2)]);
        assert_eq!(leaky.repeat(None, &7).ok(), Some(1));
        assert_eq!(leaky.repeat(Some(&6), &7).ok(), Some(2));
    }

    #[test]
    fn a_missing_program_is_reported() {
        let pool = WorkerPool::new(|| Worker::spawn(Command::new("/nowhere/at/all"), |_| ()), 1, Duration::MAX);
        assert!(
            matches!(pool.call::<u64>(&0), Err(WorkerError::Spawn(why)) if why.to_string().contains("No such file"))
        );
    }
}
