//! A Raft voter that stores its votes in SQLite. It must remember the one candidate for which it voted in each term.
//!
//! SQLite commits a transaction by deleting its journal. "EXTRA synchronous is like FULL with the addition that the
//! directory containing a rollback journal is synced after that journal is unlinked to commit a transaction in DELETE
//! mode" (<https://www.sqlite.org/pragma.html#pragma_synchronous>). The default is FULL, which does not sync the
//! directory. If power is lost shortly after a commit, the journal therefore reappears and the transaction is rolled
//! back. On ext4 with default options, this can happen for up to 5 s after the commit. It can also happen on any file
//! system that requires directories to be synced.

use crate::line_protocol::{send_request, serve};
use rusqlite::Connection;
use schism::prelude::*;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A candidate's vote request.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
struct Candidate {
    term: u64,
    id: u64,
}

/// The model of a voter: the response names the first candidate that requested a vote in that term.
struct Votes;

impl Model for Votes {
    type State = Option<u64>;
    type Op = Candidate;
    type Ret = u64;

    fn initial(&self) -> Option<u64> {
        None
    }

    fn step(&self, vote: &Option<u64>, candidate: &Candidate, response: Option<&u64>) -> Option<Option<u64>> {
        let vote = vote.unwrap_or(candidate.id);
        let is_legal = response.is_none_or(|response| *response == vote);
        is_legal.then_some(Some(vote))
    }

    fn key(&self, candidate: &Candidate) -> u64 {
        candidate.term
    }
}

impl WorkloadModel for Votes {
    fn map_operation(&self, op: &Op) -> Candidate {
        Candidate {
            term: op.key().0.into(),
            id: op.written_value().unwrap_or(0),
        }
    }
}

struct Voter<const SYNCS_DIR: bool>;

impl<const SYNCS_DIR: bool> Service for Voter<SYNCS_DIR> {
    type Model = Votes;

    fn model(&self) -> Votes {
        Votes
    }

    async fn run_node(self: Arc<Self>, host: Host) {
        let mut database = Connection::open(host.data_dir().join("vote.db")).unwrap();
        if SYNCS_DIR {
            database.pragma_update(None, "synchronous", "EXTRA").unwrap();
        }
        let schema = "create table if not exists votes (term integer primary key, id integer)";
        database.execute(schema, ()).unwrap();

        let handler = move |Candidate { term, id }: Candidate| {
            let transaction = database.transaction()?;
            transaction.execute("insert or ignore into votes values (?1, ?2)", (term, id))?;
            let vote = transaction.query_row("select id from votes where term = ?1", (term,), |row| row.get(0))?;
            transaction.commit()?;
            Ok::<u64, _>(vote)
        };
        serve(handler).await;
    }

    async fn call(&self, _: &Host, call: CallRequest<'_, Candidate>) -> CallResult<u64> {
        send_request(call.node, call.op).await
    }
}

impl<const SYNCS_DIR: bool> SystemUnderTest for Voter<SYNCS_DIR> {}

/// Cuts the power between the requests of two candidates in each term.
async fn elections(cluster: Cluster<impl Service<Model = Votes>>) -> Result<(), ClientError> {
    for term in 1..=10 {
        cluster.call_any(Candidate { term, id: 1 }).await?;
        cluster.power_off("n1");
        cluster.restart("n1");
        cluster.call_any(Candidate { term, id: 2 }).await?;
    }
    Ok(())
}

#[schism::test(nodes = 1, service = Voter::<true>)]
async fn votes_once(cluster: Cluster<Voter<true>>) -> Result<(), ClientError> {
    elections(cluster).await
}

#[schism::test(nodes = 1, service = Voter::<false>)]
#[ignore = "expected to fail"]
async fn votes_twice(cluster: Cluster<Voter<false>>) -> Result<(), ClientError> {
    elections(cluster).await
}
