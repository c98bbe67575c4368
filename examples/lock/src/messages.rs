//! The gRPC messages.

/// A client's request to acquire, release or inspect a lock.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Request {
    /// The lock's name.
    #[prost(string, tag = "1")]
    pub lock: String,
    /// The ID of the holder that acquires or releases the lock. Each acquisition uses a new ID. `inspect` ignores this
    /// field.
    #[prost(uint64, tag = "2")]
    pub holder: u64,
    /// The client's session. The session and sequence number identify a request for deduplication.
    #[prost(uint64, tag = "3")]
    pub session: u64,
    /// The sequence number of the request within its session.
    #[prost(uint64, tag = "4")]
    pub sequence: u64,
}

/// The state of a lock after a request. An acquire succeeded if the requester is the holder.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct LockStatus {
    /// The holder, or `None` if the lock is free.
    #[prost(uint64, optional, tag = "1")]
    pub holder: Option<u64>,
    /// The fencing token of the latest grant, which is the number of grants so far.
    #[prost(uint64, tag = "2")]
    pub token: u64,
}

/// A Paxos ballot, which is unique to one attempt of one node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct Ballot {
    /// The round number, which is compared first.
    #[prost(uint64, tag = "1")]
    pub round: u64,
    /// The proposing node, which breaks ties between equal rounds.
    #[prost(uint64, tag = "2")]
    pub node: u64,
}

/// The replicated state of a lock.
#[derive(Clone, PartialEq, prost::Message)]
pub struct LockState {
    /// The holder and the fencing token.
    #[prost(message, required, tag = "1")]
    pub status: LockStatus,
    /// The last executed request of each session, and its response.
    #[prost(btree_map = "uint64, message", tag = "2")]
    pub sessions: std::collections::BTreeMap<u64, CachedResponse>,
}

/// The cached response to a session's last request.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct CachedResponse {
    /// The sequence number of the request.
    #[prost(uint64, tag = "1")]
    pub sequence: u64,
    /// The response.
    #[prost(message, required, tag = "2")]
    pub status: LockStatus,
}

/// A request for a promise not to accept any lower ballot.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Prepare {
    /// The lock's name.
    #[prost(string, tag = "1")]
    pub lock: String,
    /// The ballot.
    #[prost(message, required, tag = "2")]
    pub ballot: Ballot,
}

/// The response to [`Prepare`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct Promise {
    /// The promised ballot: the requested one, or a higher one.
    #[prost(message, required, tag = "1")]
    pub promised: Ballot,
    /// The state that this node accepted last, if any.
    #[prost(message, optional, tag = "2")]
    pub accepted: Option<Accept>,
}

/// A request to accept a state.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Accept {
    /// The lock's name.
    #[prost(string, tag = "1")]
    pub lock: String,
    /// The ballot.
    #[prost(message, required, tag = "2")]
    pub ballot: Ballot,
    /// The lock's state.
    #[prost(message, required, tag = "3")]
    pub state: LockState,
}

/// The response to [`Accept`].
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Accepted {
    /// The ballot that was accepted, or a higher one that was promised instead.
    #[prost(message, required, tag = "1")]
    pub promised: Ballot,
}
