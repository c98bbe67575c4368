//! The optional behaviour that a built-in system and a user's service declare in the same way.

use super::{ReconfigureFuture, ReconfigureRequest, RoleNames};
use schism_scenario::{FaultAssumptions, HostSettings, KnownFailure};
use schism_trace::kv::{Op, RequestId};
use std::collections::BTreeMap;

/// The limits, readiness and administration of a system. This is the supertrait of [`Cluster`](super::Cluster) and of
/// the harness's `Service`.
///
/// Every method has a default, so an empty implementation is often enough.
#[diagnostic::on_unimplemented(
    message = "`{Self}` must also implement `SystemUnderTest`",
    note = "all of its methods have defaults, so you can add `impl SystemUnderTest for {Self} {{}}`"
)]
pub trait SystemUnderTest {
    /// Returns the operation that a client performs in place of the scenario's `op`. For example, a store that has no
    /// compare-and-set can replace it with a put. The default is `op` itself.
    fn adapt_operation(&self, op: Op) -> Op {
        op
    }

    /// Returns the features that the run did not test because the system turned out to lack them, such as `cas`, each with
    /// the reason. Any entry makes the run inconclusive, so a lack that the user has declared is not one.
    #[doc(hidden)]
    fn untested_features(&self) -> BTreeMap<String, String> {
        BTreeMap::new()
    }

    /// Returns the conditions under which the system keeps its promises, such as its number of nodes or its bound on
    /// clock drift. The default scenario generates no others.
    fn assumptions(&self) -> FaultAssumptions {
        FaultAssumptions::default()
    }

    /// Returns the nodes that are stateless, and the host names and the date that programs see.
    #[doc(hidden)]
    fn hosts(&self) -> HostSettings {
        HostSettings::default()
    }

    /// Returns the names by which reports call the roles of the nodes. Called after the run.
    fn role_names(&self) -> RoleNames {
        RoleNames::LeaderAndFollower
    }

    /// Returns the failures that a sweep or test counts without failing, so that it goes on to find others.
    fn known_failures(&self) -> Vec<KnownFailure> {
        Vec::new()
    }

    /// Explains why the node with this name is not ready to take part in the cluster, if the system can tell. The
    /// warm-up waits for every node, and every node must be ready again after the faults.
    fn describe_unready(&self, _node: &str) -> Option<String> {
        None
    }

    /// Returns what may explain why no request succeeds, such as the last error of the client. It is shown if the
    /// warm-up fails.
    fn describe_unserved(&self) -> Option<String> {
        None
    }

    /// Returns the requests of the warm-up and their responses as text, in order, if the client follows a description
    /// that may be wrong. A violation in the warm-up then shows them, and replaces the violations that may follow from it.
    #[doc(hidden)]
    fn warm_up_exchanges(&self) -> Vec<(RequestId, String)> {
        Vec::new()
    }

    /// Makes one attempt to change the members of the cluster, for a `membership` fault or after a `wipe`. Returns `None`
    /// if they are fixed, or if the request has learners and the system does not support them.
    fn reconfigure<'a>(&'a self, _request: ReconfigureRequest<'a>) -> Option<ReconfigureFuture<'a>> {
        None
    }
}
