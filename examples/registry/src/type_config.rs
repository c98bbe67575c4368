//! The replicated command, and the application's openraft types.

use openraft::impls::OneshotResponder;
use openraft::{BasicNode, Entry, RaftTypeConfig, TokioRuntime};
use serde::{Deserialize, Serialize};
use std::io::Cursor;

/// The command that registers a service or changes its address.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegisterCommand {
    /// The client and its sequence number, which identify the request for deduplication.
    pub request: (u64, u64),
    /// The name of the service.
    pub name: String,
    /// The new address of the service.
    pub address: String,
}

/// The openraft type configuration of this application, for any async runtime.
pub trait RegistryTypeConfig:
    RaftTypeConfig<
        D = RegisterCommand,
        R = (),
        NodeId = u64,
        Node = BasicNode,
        Entry = Entry<Self>,
        SnapshotData = Cursor<Vec<u8>>,
        Responder = OneshotResponder<Self>,
    >
{
}

impl<C> RegistryTypeConfig for C where
    C: RaftTypeConfig<
            D = RegisterCommand,
            R = (),
            NodeId = u64,
            Node = BasicNode,
            Entry = Entry<C>,
            SnapshotData = Cursor<Vec<u8>>,
            Responder = OneshotResponder<C>,
        >
{
}

openraft::declare_raft_types!(
    /// The type configuration for the tokio runtime.
    pub Production:
        D = RegisterCommand,
        R = (),
        NodeId = u64,
        Node = BasicNode,
        Entry = Entry<Production>,
        SnapshotData = Cursor<Vec<u8>>,
        AsyncRuntime = TokioRuntime,
);
