//! The parts that simulated lessons are built from.
//!
//! * `scene`: the state that a run's hosts share, and the open-loop client that offers the load.
//! * `requests`: the request log, and the rates and percentiles that are computed from it.
//! * `balancer`: server selection and health checks, for balancers and for clients that balance by themselves.
//! * `queue`: a server's processor.

mod balancer;
mod queue;
mod requests;
mod scene;

pub(crate) use balancer::{HealthCheck, Picker, Policy, balancer_name, server_name};
pub(crate) use queue::Queue;
pub(crate) use requests::Requests;
pub(crate) use scene::Scene;
