//! The commands that report the status of a node. A server that lacks one may reply anything, disconnect, or stay silent.

use super::{RedisClient, Route, TRIAL_KEY, build_command};
use redis::{Cmd, RedisResult, Value};
use schism_trace::HostId;
use schism_trace::kv::Op;
use std::cell::RefCell;
use std::collections::BTreeMap;

/// The number of times that a node may ignore a query before it is no longer asked. The timeout doubles each time.
const MAX_TIMEOUTS: u32 = 4;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Query {
    Role,
    Info,
    ClusterInfo,
}

impl Query {
    fn command(self) -> Cmd {
        let mut command = Cmd::new();
        match self {
            Query::Role => command.arg("ROLE"),
            Query::Info => command.arg("INFO").arg("cluster"),
            Query::ClusterInfo => command.arg("CLUSTER").arg("INFO"),
        };
        command
    }
}

#[derive(Clone, Copy, PartialEq)]
enum QueryState {
    /// The node has given a valid reply, so a later failure is a problem of that node.
    Answered,
    /// The node has not reacted to the query this many times in a row.
    TimedOut(u32),
}

/// What each node has done with each query.
#[derive(Default)]
pub(super) struct OptionalQueries(RefCell<BTreeMap<(HostId, Query), QueryState>>);

impl RedisClient {
    /// Sends `query` from `node` to itself, and parses the reply. Returns `None` if the server seems to lack the command,
    /// and an error if it is unreachable or has failed a query that it has answered before.
    pub(super) async fn query_optional<T>(
        &self,
        node: HostId,
        query: Query,
        parse: fn(&Value) -> Option<T>,
    ) -> RedisResult<Option<T>> {
        let route = Route::for_monitor(node, self.config.port);
        let states = &self.optional_queries.0;
        let state = states.borrow().get(&(node, query)).copied();
        let timeouts = match state {
            Some(QueryState::Answered) => {
                let reply = self.query(route, &query.command()).await?;
                return Ok(parse(&reply));
            }
            Some(QueryState::TimedOut(count)) => count,
            None => 0,
        };

        self.check_listening(route).await?;
        if timeouts >= MAX_TIMEOUTS {
            return Ok(None);
        }
        // A server that is still starting ignores every command, so wait until it reacts to one that it must have.
        if timeouts > 0 {
            let get = build_command(&Op::Get { key: TRIAL_KEY });
            let _any_reaction = self.query::<Value>(route, &get).await;
        }

        // At its timeout, the caller drops this future.
        states
            .borrow_mut()
            .insert((node, query), QueryState::TimedOut(timeouts + 1));
        let reply = self.query(route, &query.command()).await;

        let parsed = reply.ok().as_ref().and_then(parse);
        match parsed {
            Some(_) => states.borrow_mut().insert((node, query), QueryState::Answered),
            None => states.borrow_mut().remove(&(node, query)),
        };
        Ok(parsed)
    }

    /// Connects to the server for the next query. An older connection could have ended unnoticed.
    async fn check_listening(&self, route: Route) -> RedisResult<()> {
        let connection = self.connect(route).await?;
        self.connections.borrow_mut().insert(route, connection);
        Ok(())
    }
}
