//! Tests of the address on which the class game listens for phones.

use super::test_dir::{TestDir, assert_mentions};
use crate::exit;

/// On Linux, every address in 127.0.0.0/8 is local, so a server on all interfaces would accept both connections.
#[cfg(target_os = "linux")]
#[test]
fn phones_can_connect_only_to_the_given_address() {
    use std::io::{BufRead, BufReader};

    let dir = TestDir::new();
    let mut command = dir.command("playground --port 0 --class --address 127.0.0.2 --format json");
    let mut server = command.stdout(std::process::Stdio::piped()).spawn().unwrap();

    let line = BufReader::new(server.stdout.take().unwrap())
        .lines()
        .next()
        .unwrap()
        .unwrap();
    let port = line
        .split_once("http://127.0.0.2:")
        .and_then(|(_, rest)| rest.split_once('/'))
        .map(|(port, _)| port);

    // Assert only after the server is stopped, so that a failure does not leave it running.
    let accepts = |host| port.is_some_and(|port| std::net::TcpStream::connect(format!("{host}:{port}")).is_ok());
    let accepts_given = accepts("127.0.0.2");
    let accepts_other = accepts("127.0.0.3");
    server.kill().unwrap();
    server.wait().unwrap();

    assert!(accepts_given, "{line}");
    assert!(!accepts_other, "{line}");
}

#[test]
fn address_of_no_interface_is_rejected() {
    let dir = TestDir::new();
    for address in [
        "203.0.113.77",
        "0.0.0.0",
        "::",
        "::ffff:0.0.0.0",
        "224.0.0.1",
        "255.255.255.255",
    ] {
        let output = dir.run_expecting(exit::USAGE, &format!("playground --port 0 --class --address {address}"));
        assert_mentions(&output.err, "is not an address of this machine");
    }
}
