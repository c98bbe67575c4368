//! A node whose threads write to one file concurrently. The test passes only if the threads interleave in the same way
//! in every run with the same seed.

use crate::line_protocol::{send_request, serve};
use crate::logs::{append, read};
use schism::prelude::*;
use std::sync::Arc;

#[derive(Default)]
struct ConcurrentWriters;

/// A model that accepts any order of writes.
struct AnyOrder;

impl Model for AnyOrder {
    type State = ();
    type Op = ();
    type Ret = Vec<u64>;

    fn initial(&self) {}

    fn step(&self, (): &(), (): &(), _: Option<&Vec<u64>>) -> Option<()> {
        Some(())
    }
}

impl WorkloadModel for AnyOrder {
    fn map_operation(&self, _: &Op) {}
}

impl Service for ConcurrentWriters {
    type Model = AnyOrder;

    fn model(&self) -> AnyOrder {
        AnyOrder
    }

    async fn run_node(self: Arc<Self>, host: Host) {
        for writer in 0..8 {
            let dir = host.data_dir().to_owned();
            std::thread::spawn(move || (0..5).try_for_each(|_| append(&dir, 0, writer, true).map(drop)));
        }
        serve(move |()| Ok(read(host.data_dir(), 0)?)).await;
    }

    async fn call(&self, _: &Host, call: CallRequest<'_, ()>) -> CallResult<Vec<u64>> {
        send_request(call.node, call.op).await
    }
}

#[schism::test(nodes = 1)]
async fn threads_interleave_deterministically(cluster: Cluster<ConcurrentWriters>) -> Result<(), ClientError> {
    assert_eq!(cluster.call_any(()).await?.len(), 40);
    Ok(())
}
