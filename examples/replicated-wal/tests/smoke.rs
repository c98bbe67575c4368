//! A scripted test of the store's basic operations and of its recovery.

use replicated_wal::Store;
use schism::prelude::*;
use std::time::Duration;

const NODES: [&str; 3] = ["n1", "n2", "n3"];

/// Long enough for the nodes to elect a leader.
const ELECTION_TIME: Duration = Duration::from_secs(2);

#[schism::test(nodes = 3)]
async fn writes_survive_a_restart_of_all_nodes(cluster: Cluster<Store>) -> Result<(), ClientError> {
    let key = kv::Key(1);
    let cas = |expected, new| Op::Cas {
        key,
        expected: Some(expected),
        new,
    };

    cluster.sleep(ELECTION_TIME).await;
    assert_eq!(cluster.call_any(Op::Get { key }).await?, Response::Value(None));
    assert_eq!(cluster.call_any(Op::Put { key, value: 1 }).await?, Response::Done);
    assert_eq!(cluster.call_any(cas(1, 2)).await?, Response::Swapped);
    assert_eq!(
        cluster.call_any(cas(1, 3)).await?,
        Response::Mismatch { found: Some(2) }
    );

    for node in NODES {
        cluster.crash(node);
    }
    for node in NODES {
        cluster.restart(node);
    }

    cluster.sleep(ELECTION_TIME).await;
    assert_eq!(cluster.call_any(Op::Get { key }).await?, Response::Value(Some(2)));
    assert_eq!(cluster.call_any(cas(2, 4)).await?, Response::Swapped);
    assert_eq!(cluster.call_any(Op::Get { key }).await?, Response::Value(Some(4)));
    Ok(())
}
