//! The HTTP interface, the subcommand `kv`, and malformed input.

use crate::client::{Connection, request};
use crate::cluster::{Cluster, PEER_PORT_OFFSET, assert_exits, server, wait_for};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;

const SYSTEMS: [[&str; 2]; 2] = [["--system", "raft"], ["--system", "dual-primary"]];

fn kv(peers: &str, arguments: &str) -> Command {
    let mut command = server();
    command.args(["kv", "--peers", peers]).args(arguments.split(' '));
    command
}

#[test]
fn both_stores_serve_plain_and_conditional_requests() {
    for system in SYSTEMS {
        let cluster = Cluster::found(3, &system);

        for (head, body, status, value) in [
            ("GET /kv/seat", "", 404, None),
            ("PUT /kv/seat\nIf-Match: *", "free", 412, None),
            ("PUT /kv/seat\nIf-None-Match: *", "free", 204, Some("free")),
            ("PUT /kv/seat\nIf-None-Match: *", "Eva", 412, Some("free")),
            ("PUT /kv/seat\nIf-Match: \"free\"", "Ana", 204, Some("Ana")),
            ("PUT /kv/seat\nIf-Match: \"free\"", "Ben", 412, Some("Ana")),
            ("DELETE /kv/seat\nIf-Match: \"Ben\"", "", 412, Some("Ana")),
            ("PUT /kv/seat\nSchism-Request-Id: 1-1", "", 204, Some("")),
            ("DELETE /kv/seat", "", 204, None),
            ("PUT /kv/seat\nSchism-Request-Id: 1-1", "", 204, None),
        ] {
            assert_eq!(cluster.request(head, body).status, status, "{system:?}: {head}");
            let read = cluster.request("GET /kv/seat", "");
            assert_eq!(
                (read.status == 200).then(|| read.text()).as_deref(),
                value,
                "{system:?}: {head}"
            );
        }
    }
}

#[test]
fn keys_and_values_are_any_bytes_and_the_etag_of_a_read_matches() {
    let cluster = Cluster::found(1, &[]);
    let every_byte: Vec<u8> = (0..=255).collect();

    for value in [&b"\"\xff, \0"[..], &every_byte] {
        assert_eq!(cluster.request("PUT /kv/a/%00%ff", value).status, 204);
        let read = cluster.request("GET /kv/a%2F%00%FF", "");
        assert_eq!(read.body, value);

        let replace = format!("PUT /kv/a/%00%ff\nIf-Match: {}", read.header("etag").unwrap());
        assert_eq!(cluster.request(&replace, "new").status, 204);
        assert_eq!(cluster.request(&replace, "newer").status, 412);
    }
}

#[test]
fn follower_redirects_to_the_leader() {
    let cluster = Cluster::found(3, &[]);
    let leader = cluster.leader();
    let follower = leader % 3 + 1;

    let redirect = wait_for("a redirect", || {
        Some(request(cluster.port(follower), "PUT /kv/a%20b", "1")).filter(|response| response.status == 307)
    });
    let location = format!("http://{}/kv/a%20b", cluster.address(leader));
    assert_eq!(redirect.header("location"), Some(&*location));
    assert_exits(&mut kv(&cluster.address(follower), "put a 1"), 0);
}

#[test]
fn write_without_a_majority_is_first_unknown_and_then_refused() {
    // The long lease keeps the leader accepting the first write, even on a busy machine.
    let mut cluster = Cluster::found(2, &["--election-ms", "3000"]);
    let leader = cluster.leader();
    let follower = 3 - leader;
    let port = cluster.port(leader);

    cluster.kill(follower);
    assert_eq!(request(port, "PUT /kv/unknown", "1").status, 504);
    wait_for("a refusal", || {
        (request(port, "DELETE /kv/other", "").status == 503).then_some(())
    });
    assert_eq!(request(port, "PUT /kv/refused", "1").status, 503);
    assert_eq!(request(port, "GET /kv/unknown", "").status, 503);
    assert_exits(&mut kv(&cluster.peers(), "put refused 1 --timeout 0s"), 69);

    // Only the old leader has the entry, so only it can lead. It may serve a read before it has committed that entry, but
    // it cannot acknowledge a later write.
    cluster.start(follower, &[]);
    assert_eq!(cluster.request("PUT /kv/later", "1").status, 204);
    assert_eq!(cluster.request("GET /kv/unknown", "").status, 200);
    assert_eq!(cluster.request("GET /kv/refused", "").status, 404);
}

#[test]
fn kv_prints_values_and_has_an_exit_code_for_each_outcome() {
    let cluster = Cluster::found(1, &[]);
    let run = |arguments, code| assert_exits(&mut kv(&cluster.peers(), arguments), code);

    run("get seat?", 1);
    run("put seat? Ana --if-absent", 0);
    run("put seat? Ben --if-value free", 1);
    assert_eq!(run("get seat?", 0), "Ana\n");
    run("delete seat? --if-value Ana", 0);
    run("get seat?", 1);
    run("put seat", 64);
}

/// Passes requests to the node on `port`. It loses the response to each put, and then calls `after_loss`, until that returns
/// `false`. Returns its own address.
fn start_lossy_proxy(port: u16, mut after_loss: impl FnMut() -> bool + Send + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();

    std::thread::spawn(move || {
        let mut loses_puts = true;
        for mut client in listener.incoming().flatten() {
            // The puts of these tests have a value that ends in `!`.
            let mut bytes = Vec::new();
            let is_complete =
                |bytes: &[u8]| bytes.ends_with(if bytes.starts_with(b"PUT") { b"!" } else { b"\r\n\r\n" });
            while !is_complete(&bytes) {
                let mut byte = [0];
                client.read_exact(&mut byte).unwrap();
                bytes.extend(byte);
            }

            let response = Connection::open(port).unwrap().send(&bytes).unwrap();
            if loses_puts && bytes.starts_with(b"PUT") {
                loses_puts = after_loss();
                continue;
            }
            let body = response.text();
            write!(
                client,
                "HTTP/1.1 {} -\r\ncontent-length: {}\r\n\r\n{body}",
                response.status,
                body.len()
            )
            .unwrap();
        }
    });
    address
}

#[test]
fn kv_applies_a_write_once_although_its_response_is_lost() {
    for system in SYSTEMS {
        let cluster = Cluster::found(1, &system);
        let port = cluster.port(1);
        let proxy = start_lossy_proxy(port, move || {
            assert_eq!(request(port, "PUT /kv/seat\nIf-Match: \"Ana!\"", "Ben").status, 204);
            false
        });

        assert_exits(&mut kv(&proxy, "put seat Ana!"), 0);
        assert_eq!(cluster.request("GET /kv/seat", "").text(), "Ben", "{system:?}");
    }
}

#[test]
fn kv_reports_an_unknown_outcome_if_every_response_is_lost() {
    let cluster = Cluster::found(1, &[]);
    let proxy = start_lossy_proxy(cluster.port(1), || true);
    assert_exits(&mut kv(&proxy, "put seat Ana! --timeout 1s"), 2);
}

#[test]
fn malformed_request_gets_a_client_error_and_writes_nothing() {
    let cluster = Cluster::found(1, &[]);
    let port = cluster.port(1);
    let put_key_of = |length| format!("PUT /kv/{}", "k".repeat(length));

    for (head, status) in [
        ("PUT /kv/", 404),
        ("POST /kv/a", 405),
        ("PUT /kv/a?if=absent", 400),
        ("PUT /kv/a\nIf-Match: free", 400),
        ("PUT /kv/a\nIf-Match: \"a\", \"b\"", 400),
        ("PUT /kv/a\nIf-None-Match: \"a\"", 400),
        ("PUT /kv/a\nIf-Match: *\nIf-None-Match: *", 400),
        ("PUT /kv/a\nSchism-Request-Id: 7", 400),
        ("PUT /kv/a\nSchism-Request-Id: 1000-1", 409),
        (&format!("PUT /kv/a\nIf-Match: \"{}\"", "0".repeat(65)), 400),
        ("PUT /members/0", 400),
        ("PUT /members/2", 400),
        ("DELETE /members/1", 409),
        (&put_key_of(1025), 414),
        (&put_key_of(1024), 204),
    ] {
        assert_eq!(request(port, head, "no address").status, status, "{head}");
    }
    assert_eq!(request(port, "PUT /kv/a", vec![0; (256 << 10) + 1]).status, 413);
    assert_eq!(request(port, "PUT /kv/b", vec![0; 256 << 10]).status, 204);

    let send = |bytes: &[u8]| Connection::open(port).unwrap().send(bytes).unwrap();
    assert_eq!(send(b"hello\r\n\r\n").status, 400);
    // With more than the node reads, it would reset the connection.
    let mut incomplete_head = b"PUT /kv/a HTTP/1.1\r\nLong: ".to_vec();
    incomplete_head.resize(64 << 10, b'x');
    assert_eq!(send(&incomplete_head).status, 431);

    assert_eq!(request(port, "GET /kv/a", "").status, 404);
}

#[test]
fn dual_primary_refuses_more_data_than_it_can_exchange() {
    let cluster = Cluster::found(2, &SYSTEMS[1]);
    let put = |key| cluster.request(&format!("PUT /kv/{key}"), vec![0; 256 << 10]).status;

    let statuses: Vec<u16> = (0..9).map(put).collect();
    assert_eq!(statuses[..8], [204; 8]);
    assert_eq!(statuses[8], 507);

    assert_eq!(cluster.request("DELETE /kv/0", "").status, 204);
    assert_eq!(put(8), 204);

    let mut connection = Connection::open(cluster.port(cluster.leader())).unwrap();
    let is_refused = |key| {
        connection
            .request(&format!("DELETE /kv/{key:1>1000}"), "")
            .unwrap()
            .status
            == 507
    };
    assert!((0..3000).any(is_refused), "tombstones should count too");
}

#[test]
fn malformed_frame_closes_only_its_connection() {
    let mut cluster = Cluster::new(2);
    for node in [1, 2] {
        cluster.start(node, &["--new-cluster", "--cluster", "c"]);
    }
    let frame = |content: &[u8]| [&(content.len() as u32).to_be_bytes(), content].concat();
    // Version 1, Raft, the cluster `c` and n9.
    let hello = frame(&[0, 1, 0, 1, b'c', 9]);
    let undecodable_request = frame(&[1, 1, 1, 99]);

    let inputs = [
        (b"GET / HTTP/1.1\r\n\r\n".to_vec(), "too big"),
        (frame(b"\x07 is no kind of frame"), "malformed"),
        (frame(&[0, 2, 0, 1, b'c', 9]), "version 2"),
        (undecodable_request.clone(), "has not said who it is"),
        ([hello, undecodable_request].concat(), "could not be handled"),
    ];
    for (bytes, reason) in inputs {
        let mut stream = TcpStream::connect(("127.0.0.1", cluster.port(1) + PEER_PORT_OFFSET)).unwrap();
        stream.write_all(&bytes).unwrap();

        // The node's own hello comes first, and the connection may be reset.
        let _ = stream.read_to_end(&mut Vec::new());
        wait_for(reason, || cluster.log(1).contains(reason).then_some(()));
        assert_eq!(cluster.request("PUT /kv/a", "1").status, 204);
    }
}

#[test]
fn client_beyond_the_limit_waits_until_a_connection_ends() {
    let cluster = Cluster::found(1, &[]);
    let open = |_| {
        let mut connection = Connection::open(cluster.port(1)).unwrap();
        connection.request("GET /status", "").unwrap();
        connection
    };
    let mut idle: Vec<Connection> = (0..512).map(open).collect();

    // None of the others is closed by the test, so this is served only once the node has closed the oldest.
    assert_eq!(request(cluster.port(1), "GET /status", "").status, 200);
    assert!(idle[0].request("GET /status", "").is_err());
}

#[test]
fn client_that_reads_no_response_loses_its_connection() {
    let cluster = Cluster::found(1, &[]);
    assert_eq!(cluster.request("PUT /kv/large", vec![0; 256 << 10]).status, 204);

    let mut stream = TcpStream::connect(cluster.address(1)).unwrap();
    let request = b"GET /kv/large HTTP/1.1\r\nHost: test\r\n\r\n";
    wait_for("the node to close the connection", || stream.write_all(request).err());
}
