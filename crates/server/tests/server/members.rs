//! Adding, replacing and removing members, and nodes that are none.

use crate::client::request;
use crate::cluster::{Cluster, wait_for};
use std::fs;

fn voters(cluster: &Cluster) -> Vec<u64> {
    let status = cluster.status(cluster.leader());
    let members = status["members"].as_array().unwrap().iter();
    let voters = members.filter(|member| member["votes"] == true);
    voters.map(|member| member["node"].as_u64().unwrap()).collect()
}

#[test]
fn added_node_gets_a_snapshot_of_several_chunks_and_can_serve_alone() {
    let options = ["--snapshot-entries", "2"];
    let mut cluster = Cluster::found(2, &options);
    let value = |key: u8| vec![key; 100 << 10];
    for key in 0..12 {
        assert_eq!(cluster.request(&format!("PUT /kv/{key}"), value(key)).status, 204);
    }

    let absent = request(cluster.port(cluster.leader()), "PUT /members/3", cluster.address(3));
    assert_eq!(absent.status, 503, "{}", absent.text());

    let new = cluster.start_new_node(&options);
    assert!(cluster.log(new).contains("is not a member yet"));
    assert_eq!(cluster.add(new).status, 204);
    assert_eq!(voters(&cluster), [1, 2, 3]);
    assert_eq!(cluster.request("PUT /members/3", cluster.address(4)).status, 409);

    // After its restart, n1 has only the log to tell it where n3 is, and it needs n3 for a majority.
    cluster.wait_for_catch_up(1);
    cluster.kill(1);
    cluster.kill(2);
    cluster.size = 2;
    cluster.start(1, &options);
    assert_eq!(cluster.request("DELETE /members/2", "").status, 204);
    assert_eq!(cluster.request("DELETE /members/2", "").status, 404);
    assert_eq!(cluster.request("DELETE /members/1", "").status, 204);

    cluster.wait_for_catch_up(new);
    cluster.kill(1);
    assert_eq!(voters(&cluster), [3]);
    for key in 0..12 {
        assert!(cluster.request(&format!("GET /kv/{key}"), "").body == value(key));
    }
}

#[test]
fn removal_is_refused_if_the_remaining_voters_have_no_majority() {
    let mut cluster = Cluster::new(3);
    for node in [1, 2] {
        cluster.start(node, &["--new-cluster"]);
    }

    let removal = wait_for("the leader to decide", || {
        let response = request(cluster.port(cluster.leader()), "DELETE /members/2", "");
        (response.status != 307).then_some(response)
    });
    assert_eq!(removal.status, 503, "{}", removal.text());
    assert_eq!(cluster.request("PUT /kv/seat", "Ana").status, 204);

    assert_eq!(cluster.request("DELETE /members/3", "").status, 204);
    assert_eq!(voters(&cluster), [1, 2]);
}

#[test]
fn node_with_a_new_disk_takes_part_only_once_it_is_added() {
    let mut cluster = Cluster::found(3, &[]);
    assert_eq!(cluster.request("PUT /kv/seat", "Ana").status, 204);
    cluster.kill(3);
    fs::remove_dir_all(cluster.node_dir(3)).unwrap();

    cluster.start(3, &[]);
    assert_eq!(cluster.request("PUT /kv/other", "1").status, 204);
    assert!(cluster.status(3)["applied"].is_null());

    assert_eq!(cluster.add(3).status, 204);
    cluster.kill(1);
    assert_eq!(cluster.request("GET /kv/seat", "").text(), "Ana");
}

#[test]
fn nodes_of_different_clusters_refuse_each_other() {
    for other in [["--cluster", "theirs"], ["--system", "dual-primary"]] {
        let mut cluster = Cluster::new(2);
        cluster.start(2, &[&other[..], &["--new-cluster"]].concat());
        cluster.start(1, &["--new-cluster"]);

        let has_refused = |node| cluster.log(node).contains("cluster `") && cluster.log(node).contains(", and this is");
        wait_for("both nodes to refuse", || {
            (has_refused(1) && has_refused(2)).then_some(())
        });
        assert_eq!(request(cluster.port(1), "PUT /kv/a", "1").status, 503);
    }
}

#[test]
fn backup_of_dual_primary_takes_over_with_the_data_and_the_members_are_fixed() {
    let mut cluster = Cluster::found(2, &["--system", "dual-primary"]);
    assert_eq!(cluster.request("PUT /kv/seat", "Ana").status, 204);
    assert_eq!(cluster.request("DELETE /members/2", "").status, 400);

    cluster.kill(1);
    assert_eq!(cluster.request("GET /kv/seat", "").text(), "Ana");
    assert_eq!(cluster.status(2)["role"], "primary");
}
