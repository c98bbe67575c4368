//! The components that simulated lessons are built from.
//!
//! * `shared_state`: the state that a run's hosts share, and the open-loop client that offers the load.
//! * `requests`: the request log, and the rates and percentiles that are computed from it.
//! * `balancer`: server selection and health checks, for load balancers and for client-side balancing.
//! * `queue`: a server's CPU or link.

mod balancer;
mod queue;
mod requests;
mod shared_state;

pub(crate) use balancer::{BalancingPolicy, HealthCheck, ServerPicker, balancer_name, server_name};
pub(crate) use queue::FifoQueue;
pub(crate) use requests::RequestLog;
pub(crate) use shared_state::LessonSim;
