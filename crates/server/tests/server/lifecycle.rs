//! Starting and stopping, and the data directory.

use crate::client::Connection;
use crate::cluster::{Cluster, Process, assert_exits, server, wait_for};
use std::fs;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

fn local_cluster(cluster: &Cluster, options: &[&str]) -> Command {
    let mut command = server();
    command.args([
        "serve",
        "--nodes",
        &cluster.size.to_string(),
        "--port",
        &cluster.port(1).to_string(),
    ]);
    command.arg("--dir").arg(cluster.dir.path()).args(options);
    command
}

/// Starts `serve --nodes`, and returns it with the commands that it suggests.
fn start_local_cluster(cluster: &Cluster, options: &[&str]) -> (Process, Vec<String>) {
    let mut process = Process(local_cluster(cluster, options).stdout(Stdio::piped()).spawn().unwrap());

    let lines = BufReader::new(process.0.stdout.as_mut().unwrap())
        .lines()
        .map(Result::unwrap);
    let introduction = lines.take_while(|line| !line.contains("Ctrl-C"));
    let commands = introduction.filter(|line| line.starts_with("  curl")).collect();
    (process, commands)
}

fn wait_until_stopped(cluster: &Cluster) {
    let is_unlocked = |node| {
        fs::File::open(cluster.node_dir(node).join("lock"))
            .unwrap()
            .try_lock()
            .is_ok()
    };
    let has_stopped = |node| Connection::open(cluster.port(node)).is_err() && is_unlocked(node);
    wait_for("the nodes to stop", || {
        (1..=cluster.size).all(has_stopped).then_some(())
    });
}

#[test]
fn local_cluster_ends_with_its_parent_and_keeps_its_data() {
    for system in ["raft", "dual-primary"] {
        let cluster = Cluster::new(3);
        let kv =
            |arguments: &[&str]| assert_exits(server().args(["kv", "--peers", &cluster.peers()]).args(arguments), 0);

        let (parent, _) = start_local_cluster(&cluster, &["--system", system]);
        kv(&["put", "seat", "Ana"]);
        drop(parent);
        wait_until_stopped(&cluster);

        let (parent, _) = start_local_cluster(&cluster, &[]);
        assert_eq!(kv(&["get", "seat"]), "Ana\n");
        assert_eq!(cluster.status(1)["system"], system);
        drop(parent);
        wait_until_stopped(&cluster);
    }
}

#[test]
#[cfg(unix)]
fn suggested_commands_work_and_sigterm_stops_the_cluster_cleanly() {
    let cluster = Cluster::new(3);
    let (mut parent, commands) = start_local_cluster(&cluster, &[]);

    let run = |command: &String| {
        let command = format!("{command} --silent --fail --retry 5 --noproxy '*'");
        assert_exits(Command::new("sh").args(["-c", &command]), 0)
    };
    let outputs: Vec<String> = commands.iter().map(run).collect();
    assert_eq!(outputs[2], "Ana");

    terminate(&mut parent);
    assert!(Connection::open(cluster.port(1)).is_err());
}

/// Sends SIGTERM, and asserts that the process ends successfully.
#[cfg(unix)]
fn terminate(process: &mut Process) {
    assert_exits(
        Command::new("sh").args(["-c", &format!("kill -TERM {}", process.0.id())]),
        0,
    );
    assert_eq!(process.0.wait().unwrap().code(), Some(0));
}

#[test]
#[cfg(unix)]
fn sigterm_stops_a_node_cleanly_despite_an_idle_client() {
    let mut cluster = Cluster::found(1, &[]);
    let mut client = Connection::open(cluster.port(1)).unwrap();
    assert_eq!(client.request("PUT /kv/a", "1").unwrap().status, 204);

    terminate(cluster.processes.get_mut(&1).unwrap());
    assert!(cluster.log(1).ends_with("n1 has stopped\n"), "{}", cluster.log(1));
}

#[test]
fn local_cluster_reports_a_port_in_use_and_a_directory_of_another_size() {
    let mut cluster = Cluster::new(2);
    let occupied = std::net::TcpListener::bind(cluster.address(2)).unwrap();
    let printed = assert_exits(&mut local_cluster(&cluster, &[]), 70);
    assert!(printed.contains("cannot listen on port"), "{printed}");
    drop(occupied);

    // The interrupted founding is completed.
    drop(start_local_cluster(&cluster, &[]));
    wait_until_stopped(&cluster);

    cluster.size = 3;
    let printed = assert_exits(&mut local_cluster(&cluster, &[]), 65);
    assert!(printed.contains("a raft cluster of 2 nodes"), "{printed}");
}

#[test]
fn directory_is_locked_and_belongs_to_one_node() {
    let mut cluster = Cluster::new(2);
    cluster.start(1, &["--new-cluster"]);
    assert!(assert_exits(&mut cluster.command(2, 1), 65).contains("another process is using"));
    cluster.kill(1);

    for (node, options) in [
        (2, &[][..]),
        (1, &["--system", "dual-primary"]),
        (1, &["--cluster", "other"]),
    ] {
        let printed = assert_exits(cluster.command(node, 1).args(options), 65);
        assert!(printed.contains("belongs to n1 of the raft cluster"), "{printed}");
    }

    let identity = cluster.node_dir(1).join("identity.json");
    fs::rename(&identity, cluster.dir.path().join("saved")).unwrap();
    assert!(assert_exits(&mut cluster.command(1, 1), 65).contains("it is missing"));

    // This is what an interrupted first start leaves.
    fs::rename(cluster.dir.path().join("saved"), identity.with_extension("pending")).unwrap();
    cluster.start(1, &[]);
}

#[test]
fn damaged_journal_is_refused_and_left_unchanged() {
    for system in ["raft", "dual-primary"] {
        let mut cluster = Cluster::found(1, &["--system", system]);
        assert_eq!(cluster.request("PUT /kv/seat", "acknowledged").status, 204);
        cluster.kill(1);

        let path = cluster.node_dir(1).join("journal");
        let intact = fs::read(&path).unwrap();
        let value_offset = intact.windows(12).position(|bytes| bytes == b"acknowledged").unwrap();
        let flipped_at = |offset: usize| {
            let mut bytes = intact.clone();
            bytes[offset] ^= 1;
            bytes
        };

        for damaged in [
            flipped_at(20),
            flipped_at(value_offset),
            intact[..value_offset].to_vec(),
            Vec::new(),
        ] {
            fs::write(&path, &damaged).unwrap();
            let printed = assert_exits(&mut cluster.command(1, 1), 65);
            assert!(printed.contains("journal: "), "{printed}");
            assert!(fs::read(&path).unwrap() == damaged);
        }

        fs::write(&path, &intact).unwrap();
        cluster.start(1, &[]);
        assert_eq!(cluster.request("GET /kv/seat", "").text(), "acknowledged");
    }
}

#[test]
fn only_a_node_beyond_loopback_warns_that_it_has_no_authentication() {
    let mut cluster = Cluster::found(1, &[]);
    assert!(!cluster.log(1).contains("WARN"), "{}", cluster.log(1));
    cluster.kill(1);

    cluster.start(1, &["--listen", "0.0.0.0"]);
    assert!(cluster.log(1).contains("no authentication"));
}

#[test]
fn invalid_options_are_usage_errors_and_create_nothing() {
    let dir = tempfile::tempdir().unwrap();
    for options in [
        "",
        "--nodes 0",
        "--nodes 3 --port 65500",
        "--nodes 3 --new-cluster",
        "--nodes 3 --election-ms 200",
        "--id 1",
        "--id 3 --peers a,b",
        "--id 1 --peers a,a:7401",
        "--id 1 --peers a:port",
    ] {
        assert_exits(
            server()
                .arg("serve")
                .args(options.split_whitespace())
                .current_dir(dir.path()),
            64,
        );
    }
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
}
