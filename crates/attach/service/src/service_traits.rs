//! The traits that describe a user's service to the harness: its nodes, its client, and its model.

use crate::consistency::Consistency;
use schism_checks::history::{Call, Reply};
use schism_checks::linearizability::sequential_model::Model;
use schism_checks::workload::Workload;
use schism_models::workloads::{WorkloadModel, to_reply};
use schism_run::systems::{
    ExecutorRequirement, Observability, PromisedAvailability, SystemCapabilities, SystemProperties, SystemUnderTest,
};
use schism_sim::host::Host;
use schism_trace::kv::RequestId;
use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// A service under test, defined by the code that each node runs and the way a client calls it.
///
/// Each run creates one instance. The instance outlives node processes, so a node can store its durable state in it.
/// All other state is lost in a crash.
///
/// A service must also implement [`SystemUnderTest`], all of whose methods are optional.
pub trait Service: SystemUnderTest + 'static {
    /// The sequential model that the service should implement.
    type Model: WorkloadModel;

    /// Returns the model against which the history is checked.
    fn model(&self) -> Self::Model;

    /// Runs one node until it crashes. Called again after each restart.
    ///
    /// To run an unmodified binary, call `Program::run`. Otherwise, the node must listen and connect through `host`,
    /// and should start tasks with [`Host::spawn`]. [`Host::nodes`] returns the members of the cluster.
    ///
    /// A panic fails the test. If the future returns, the tasks that it spawned keep running, and the node is not
    /// restarted until a fault crashes it.
    fn run_node(self: Arc<Self>, host: Host) -> impl Future<Output = ()> + 'static;

    /// Makes one attempt at an operation from the `client` host, as the service's client library would.
    ///
    /// The future is dropped after [`CallRequest::timeout`], in which case the outcome is unknown. The client retries
    /// after [`CallResult::Refused`]. It retries after [`CallResult::Unknown`] only if [`Service::is_idempotent`]
    /// returns `true`.
    fn call(
        &self,
        client: &Host,
        call: CallRequest<'_, <Self::Model as Model>::Op>,
    ) -> impl Future<Output = CallResult<<Self::Model as Model>::Ret>>;

    /// Returns the workload of the clients. A service whose model is known only at run time overrides this and
    /// [`Service::send_call`].
    #[doc(hidden)]
    fn workload(&self) -> Box<dyn Workload> {
        self.consistency().workload(self.model())
    }

    /// Like [`Service::call`], for a request that [`Service::workload`] has made.
    #[doc(hidden)]
    fn send_call(&self, client: &Host, request: CallRequest<'_, Call>) -> impl Future<Output = CallResult<Reply>> {
        async move {
            let op = request
                .op
                .value
                .get()
                .expect("a request should have the type of its model");
            let result = self.call(client, request.with_op(op)).await;
            result.map(|ret| to_reply(&self.model(), ret))
        }
    }

    /// Returns `true` if a client may retry `op` after an attempt with an unknown outcome.
    ///
    /// This is safe if the service deduplicates requests by [`CallRequest::request_id`], or if executing the operation
    /// twice has the same effect as executing it once. The default is `false`, because unsafe retries make a correct
    /// service appear faulty.
    fn is_idempotent(&self, _op: &<Self::Model as Model>::Op) -> bool {
        false
    }

    /// Returns the consistency against which the history is checked. The default is linearizability.
    fn consistency(&self) -> Consistency<Self::Model> {
        Consistency::linearizable()
    }

    /// Returns what the service promises and how it must be run. The default suits any code in the test's process.
    /// `consistency` must be the promise of [`Service::consistency`].
    #[doc(hidden)]
    fn properties(&self) -> SystemProperties {
        default_properties(self)
    }

    /// Returns `true` if the scenario should begin only once a write and a read have succeeded. Return `true` if the
    /// nodes have their own start-up time or election timeout, as most unmodified programs do.
    fn needs_warm_up(&self) -> bool {
        false
    }

    /// Asserts invariants that span nodes, such as "at most one node owns each shard". Called after every tick of the
    /// simulator, while no node runs. A panic fails the run.
    ///
    /// The nodes must publish the state to check in the fields of the service.
    fn check_invariants(&self) {}

    /// Asserts what must hold at the end of a run, such as "all replicas are equal". A panic fails the run.
    ///
    /// Called when the clients have finished, while the nodes still run. If it panics, the nodes may not have caught
    /// up, so it is called again until the scenario's recovery time is over. In a scripted test, it is called once,
    /// when the test function returns.
    fn check_final_state(&self) {}
}

/// The parameters of one attempt at an operation.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct CallRequest<'a, Op> {
    /// The name of the target node, as accepted by [`Host::connect`].
    pub node: &'a str,
    /// The number of the client, counted across all sites. Several clients share a host.
    pub client_id: u32,
    /// The operation to perform.
    pub op: &'a Op,
    /// The idempotency key, which is the same for all attempts of an operation.
    pub request_id: RequestId,
    /// The timeout for this attempt.
    pub timeout: Duration,
}

impl<'a, Op> CallRequest<'a, Op> {
    /// Returns the same attempt with another form of its operation.
    #[doc(hidden)]
    pub fn with_op<T>(&self, op: &'a T) -> CallRequest<'a, T> {
        CallRequest {
            node: self.node,
            client_id: self.client_id,
            op,
            request_id: self.request_id,
            timeout: self.timeout,
        }
    }
}

/// The result of one attempt at an operation.
///
/// Return `Refused` only if the attempt definitely had no effect. Client libraries often report a definite failure
/// when the outcome is in fact unknown.
///
/// A result describes only its own attempt. After an `Unknown` attempt, the operation's outcome stays unknown even if
/// all later attempts are refused.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum CallResult<Ret> {
    /// The operation took effect and returned this value (Jepsen's `ok`).
    Ok(Ret),
    /// Like `Ok`, for a client that knows more about the response than the node that it was asked to call.
    OkFrom {
        /// The value that the operation returned.
        ret: Ret,
        /// The name of the node that responded.
        node: String,
        /// The term or epoch that the node reported, or 0.
        term: u64,
    },
    /// This attempt did not and will not take effect (Jepsen's `fail`). The client may retry at another node.
    Refused {
        /// The node to try instead, if known.
        leader_hint: Option<String>,
    },
    /// The operation may have taken effect, or may do so later (Jepsen's `info`).
    Unknown,
    /// No correct service gives this response, for example a value that no client wrote. The run fails with this
    /// message.
    Invalid(String),
}

impl<Ret> CallResult<Ret> {
    /// Creates a refusal without a leader hint.
    pub fn refused() -> CallResult<Ret> {
        CallResult::Refused { leader_hint: None }
    }

    /// Converts the value that the operation returned, if it took effect.
    #[doc(hidden)]
    pub fn map<T>(self, convert: impl FnOnce(Ret) -> T) -> CallResult<T> {
        match self {
            CallResult::Ok(ret) => CallResult::Ok(convert(ret)),
            CallResult::OkFrom { ret, node, term } => CallResult::OkFrom {
                ret: convert(ret),
                node,
                term,
            },
            CallResult::Refused { leader_hint } => CallResult::Refused { leader_hint },
            CallResult::Unknown => CallResult::Unknown,
            CallResult::Invalid(message) => CallResult::Invalid(message),
        }
    }
}

/// The error returned when a call is refused or its outcome is unknown.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ClientError {
    /// The operation did not and will not take effect. Over UDP, this must also hold for any duplicate of the request.
    #[error("request refused{}", .leader_hint.as_ref().map_or(String::new(), |node| format!(" (try {node})")))]
    Refused {
        /// The node to try instead, if known.
        leader_hint: Option<String>,
    },
    /// The operation may have taken effect, or may do so later.
    #[error("the outcome of the request is unknown")]
    Unknown,
}

/// A refused connection or an unknown host means that the request was never sent. After any other error, the request
/// may have arrived.
impl<Ret> From<io::Error> for CallResult<Ret> {
    fn from(error: io::Error) -> CallResult<Ret> {
        match error.kind() {
            io::ErrorKind::ConnectionRefused | io::ErrorKind::NotFound => CallResult::refused(),
            _ => CallResult::Unknown,
        }
    }
}

/// Returns the default of [`Service::properties`]. Use it to change one field:
/// `SystemProperties { deduplicates_requests: true, ..default_properties(self) }`.
pub fn default_properties<S: Service + ?Sized>(service: &S) -> SystemProperties {
    SystemProperties {
        consistency: service.consistency().promise(),
        availability: PromisedAvailability::EventuallyWithMajority,
        needs_warm_up: service.needs_warm_up(),
        exposes_state: false,
        has_unique_terms: true,
        must_fail_over: false,
        deduplicates_requests: false,
        // The harness cannot tell whether the service uses its disks. If it does, disk faults still affect it.
        capabilities: SystemCapabilities {
            disks: false,
            members: false,
            leader: true,
        },
        observability: Observability::Events,
        executor: ExecutorRequirement::RuntimePerHost,
        election_timeout: None,
        max_round_trip: None,
    }
}
