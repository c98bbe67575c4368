//! Sends Raft's messages as bytes over the host's network, and snapshots in chunks (Raft paper, figure 13).

use super::node_id::NodeId;
use super::type_config::{LogId, SnapshotMeta, TypeConfig};
use crate::encoding::{decode, encode};
use crate::host::{Host, NodeNumber, RpcError, RpcKind};
use crate::shared::Shared;
use bytes::Bytes;
use schism_raft_network::transport::{Assembly, CallError, Request, RequestOf, Response, Rpc, Transport};
use serde::{Deserialize, Serialize};
use std::num::NonZeroUsize;
use std::time::Duration;

/// The transport of one node.
#[derive(Clone)]
pub struct HostTransport<H> {
    host: H,
    chunk_bytes: NonZeroUsize,
    incoming: Shared<IncomingSnapshot>,
}

/// A part of a snapshot's data.
#[derive(Clone, Serialize, Deserialize)]
pub struct Chunk {
    offset: usize,
    data: Bytes,
    is_last: bool,
}

impl<H: Host> HostTransport<H> {
    pub(super) fn new(host: H, chunk_bytes: NonZeroUsize) -> HostTransport<H> {
        HostTransport {
            host,
            chunk_bytes,
            incoming: Shared::default(),
        }
    }

    /// Frees the memory of a snapshot that has been installed.
    pub(super) fn discard_complete_snapshot(&self) {
        let mut incoming = self.incoming.lock();
        if incoming.complete.is_some() {
            *incoming = IncomingSnapshot::default();
        }
    }
}

impl<H: Host> Transport for HostTransport<H> {
    type Config = TypeConfig<H>;
    type Address = NodeNumber;
    type SnapshotData = Bytes;
    type Chunk = Chunk;

    fn local_address(&self) -> NodeNumber {
        self.host.number()
    }

    fn address(&self, id: &NodeId) -> NodeNumber {
        id.number
    }

    async fn call(
        &self,
        to: NodeNumber,
        request: RequestOf<Self>,
        timeout: Duration,
    ) -> Result<Response<TypeConfig<H>>, CallError> {
        let kind = match &request {
            Request::Raft { rpc, .. } => match rpc {
                Rpc::Append(_) => RpcKind::Append,
                Rpc::Vote(_) | Rpc::PreVote(_) => RpcKind::Vote,
                Rpc::Snapshot(..) => RpcKind::Snapshot,
                Rpc::Transfer(_) => RpcKind::Control,
            },
            Request::Identify | Request::Probe => RpcKind::Control,
        };

        match self.host.call(to, kind, encode(&request), timeout).await {
            Ok(response) => decode(&response).ok_or(CallError::NoResponse),
            Err(RpcError::NotSent) => Err(CallError::NotSent),
            Err(RpcError::NoResponse) => Err(CallError::NoResponse),
        }
    }

    fn split_snapshot(&self, data: Bytes) -> Vec<Chunk> {
        split(&data, self.chunk_bytes)
    }

    async fn assemble_snapshot(&self, meta: &SnapshotMeta, chunk: Chunk) -> Assembly<Bytes> {
        self.incoming.lock().add(meta.last_log_id, chunk)
    }
}

fn split(data: &Bytes, chunk_bytes: NonZeroUsize) -> Vec<Chunk> {
    assert!(!data.is_empty(), "even the empty state has an encoding");

    let chunk_at = |offset: usize| {
        let end = offset + chunk_bytes.get().min(data.len() - offset);
        Chunk {
            offset,
            data: data.slice(offset..end),
            is_last: end == data.len(),
        }
    };
    (0..data.len()).step_by(chunk_bytes.get()).map(chunk_at).collect()
}

/// The snapshot that this node is receiving. The chunks may come from different leaders, because all snapshots that end at the
/// same committed entry have the same bytes.
#[derive(Default)]
struct IncomingSnapshot {
    last_log_id: Option<LogId>,
    /// The data from offset 0, without gaps.
    received: Vec<u8>,
    /// The whole data, once it is there. The leader repeats the last chunk for as long as the installation takes.
    complete: Option<Bytes>,
}

impl IncomingSnapshot {
    fn add(&mut self, last_log_id: Option<LogId>, chunk: Chunk) -> Assembly<Bytes> {
        if last_log_id != self.last_log_id {
            if chunk.offset != 0 {
                return Assembly::Failed;
            }
            *self = IncomingSnapshot {
                last_log_id,
                ..IncomingSnapshot::default()
            };
        }

        if self.complete.is_none() {
            // The chunk may repeat data that has arrived before, but must not leave a gap.
            let Some(repeated_bytes) = self.received.len().checked_sub(chunk.offset) else {
                return Assembly::Failed;
            };
            let new_data = chunk.data.get(repeated_bytes..).unwrap_or_default();
            self.received.extend_from_slice(new_data);

            if chunk.is_last {
                self.complete = Some(std::mem::take(&mut self.received).into());
            }
        }

        match &self.complete {
            Some(data) if chunk.is_last => Assembly::Complete(data.clone()),
            _ => Assembly::Incomplete,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::type_config::LeaderId;
    use super::*;
    use openraft::vote::RaftLeaderId;
    use proptest::prelude::*;
    use proptest::sample::Index;

    /// Returns the ID of the last entry of a snapshot, and its data, which differs from that of any other.
    fn snapshot(index: u8) -> (Option<LogId>, Bytes) {
        let leader = LeaderId::new(1, 1.into());
        let data: Vec<u8> = (0..10).map(|offset| 10 * index + offset).collect();
        (Some(LogId::new(leader.to_committed(), index.into())), data.into())
    }

    proptest! {
        #[test]
        fn chunks_in_any_order_never_yield_wrong_data_or_block_a_later_transfer(
            stray_chunks in prop::collection::vec((0..2u8, 1..12usize, any::<Index>()), 0..30),
            final_size in 1..12usize,
        ) {
            let mut incoming = IncomingSnapshot::default();
            for (index, size, position) in stray_chunks {
                let (last_log_id, data) = snapshot(index);
                let chunks = split(&data, size.try_into().unwrap());
                if let Assembly::Complete(assembled) = incoming.add(last_log_id, position.get(&chunks).clone()) {
                    prop_assert_eq!(assembled, data);
                }
            }

            let (last_log_id, data) = snapshot(0);
            for chunk in split(&data, final_size.try_into().unwrap()) {
                let expected = if chunk.is_last { Assembly::Complete(data.clone()) } else { Assembly::Incomplete };
                prop_assert_eq!(&incoming.add(last_log_id, chunk.clone()), &expected);
                prop_assert_eq!(&incoming.add(last_log_id, chunk), &expected, "a repetition should get the same result");
            }
        }
    }
}
