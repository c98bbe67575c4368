//! The data directories of the first release open, with all their content.
//!
//! The server of that release has written those in `released/0.1.0/`, and was then killed. Never edit them: if a test
//! fails, the format needs a migration.

use crate::cluster::Cluster;
use std::fs;
use std::path::Path;

/// Starts `nodes` on copies of their released directories.
fn start_released(system: &str, nodes: [u16; 2]) -> Cluster {
    let released = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/server/released/0.1.0");
    let mut cluster = Cluster::new(nodes[1]);
    for node in nodes {
        let copy = cluster.node_dir(node);
        fs::create_dir(&copy).unwrap();
        for file in fs::read_dir(released.join(format!("{system}/n{node}"))).unwrap() {
            let file = file.unwrap();
            fs::copy(file.path(), copy.join(file.file_name())).unwrap();
        }
        cluster.start(node, &["--system", system]);
    }
    cluster
}

/// `sessions` has each key that a session has set to Ana, before another client set it to Ben.
fn assert_has_all_data(cluster: &Cluster, sessions: [(&str, u64); 2]) {
    let get = |key: &str| cluster.request(&format!("GET /kv/{key}"), "");
    assert_eq!(cluster.status(1)["cluster"], "shop");
    assert_eq!(get("%00%FF").body, (0..=255).collect::<Vec<u8>>());
    assert_eq!(get("deleted").status, 404);
    for number in 0..100 {
        assert_eq!(get(&format!("k{number}")).text(), format!("v{number}"));
    }

    for (key, session) in sessions {
        let put = |sequence: u64, value: &str| {
            let head = format!("PUT /kv/{key}\nSchism-Request-Id: {session}-{sequence}");
            assert_eq!(cluster.request(&head, value).status, 204);
        };
        put(1, "Ana");
        assert_eq!(get(key).text(), "Ben", "the retry was applied again");
        put(2, "Cem");
        assert_eq!(get(key).text(), "Cem");
    }
}

/// n1 and n2 founded the cluster. The snapshot has the first session and the addition of n3, which the log has lost.
/// Only the log has the last keys, the removal of n2 and the second session.
#[test]
fn raft_keeps_its_keys_sessions_and_members() {
    let cluster = start_released("raft", [1, 3]);
    assert_has_all_data(&cluster, [("early", 5), ("late", 111)]);

    for node in [1, 3] {
        cluster.wait_for_catch_up(node);
        let status = cluster.status(node);
        let members = status["members"].as_array().unwrap();
        let voters = members.iter().filter(|member| member["votes"] == true);
        assert_eq!(voters.map(|voter| &voter["node"]).collect::<Vec<_>>(), [1, 3]);
    }
}

#[test]
fn dual_primary_keeps_its_keys_and_sessions() {
    let cluster = start_released("dual-primary", [1, 2]);
    let sessions = [
        ("early", 7_318_836_136_297_109_172),
        ("late", 7_568_175_485_885_912_260),
    ];
    assert_has_all_data(&cluster, sessions);
}
