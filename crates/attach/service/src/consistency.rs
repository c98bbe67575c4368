//! The consistency that a service promises.

use schism_checks::workload::Workload;
use schism_models::models::ConvergentModel;
use schism_models::workloads::{ModelWorkload, WorkloadModel};
use schism_run::KeyValueWorkload;
use schism_run::systems::PromisedConsistency;
use std::time::Duration;

/// The consistency that a [`Service`](crate::Service) with the model `M` promises.
pub struct Consistency<M> {
    promise: PromisedConsistency,
    create_workload: fn(M) -> Box<dyn Workload>,
}

impl<M: WorkloadModel> Consistency<M> {
    /// Each operation takes effect at one instant between its invocation and its completion.
    pub fn linearizable() -> Consistency<M> {
        let create_workload = |model| -> Box<dyn Workload> {
            if M::IS_KEY_VALUE {
                Box::new(KeyValueWorkload)
            } else {
                Box::new(ModelWorkload::linearizable(model))
            }
        };
        Consistency {
            promise: PromisedConsistency::Linearizable,
            create_workload,
        }
    }

    /// Reads may be stale, but the replicas converge to a state that includes every acknowledged update.
    ///
    /// After the last fault, the network gets the scenario's recovery time (10 s by default) to deliver the requests
    /// that the faults have delayed. The replicas must then converge `within` the given time, after which clients read
    /// every key from every node. A scripted test has no such final reads.
    pub fn eventual(within: Duration) -> Consistency<M>
    where
        M: ConvergentModel,
    {
        Consistency {
            promise: PromisedConsistency::Eventual { within },
            create_workload: |model| Box::new(ModelWorkload::eventual(model)),
        }
    }

    /// Returns the promise for [`SystemProperties`](schism_run::systems::SystemProperties).
    #[doc(hidden)]
    pub fn promise(&self) -> PromisedConsistency {
        self.promise
    }

    /// Returns the workload that checks this promise for `model`.
    #[doc(hidden)]
    pub fn workload(&self, model: M) -> Box<dyn Workload> {
        (self.create_workload)(model)
    }
}
