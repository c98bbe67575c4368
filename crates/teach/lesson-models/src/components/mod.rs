//! The components that simulated lessons are built from.
//!
//! * `shared_state`: the state that a run's hosts share, and the open-loop client that offers the load.
//! * `request_log`: the request log, and the rates and percentiles that are computed from it.
//! * `server_picker`: server selection and health checks, for load balancers and for client-side balancing.
//! * `fifo_queue`: a server's CPU or link.

mod fifo_queue;
mod request_log;
mod server_picker;
mod shared_state;

pub(crate) use fifo_queue::{FifoQueue, run_scheduled_job};
pub(crate) use request_log::RequestLog;
pub(crate) use server_picker::{BalancingPolicy, HealthCheck, ServerPicker, balancer_name, server_name};
pub(crate) use shared_state::LessonSim;
