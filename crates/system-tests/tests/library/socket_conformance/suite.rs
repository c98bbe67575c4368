//! The cases. A timeout is used only to cancel an operation or to observe one that can never complete, so a slow
//! machine does not change any result.

use super::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use super::net::{TcpListener, TcpStream, UdpSocket};
use super::run;
use futures_util::future::join_all;
use futures_util::{FutureExt, StreamExt, stream::FuturesUnordered};
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::join;
use tokio::time::{sleep, timeout};

/// Longer than a simulated handshake.
const PAUSE: Duration = Duration::from_millis(30);
const ANY_PORT: &str = "127.0.0.1:0";
/// A loopback address that no other test uses, so that nothing takes over a port that a case has just closed.
const PRIVATE_IP: &str = "127.83.0.1";

async fn listen() -> TcpListener {
    TcpListener::bind(ANY_PORT).await.unwrap()
}

async fn connect(listener: &TcpListener) -> TcpStream {
    TcpStream::connect(listener.local_addr().unwrap()).await.unwrap()
}

/// Returns the connecting and the accepting end of a new connection.
async fn pair() -> (TcpStream, TcpStream) {
    let listener = listen().await;
    let client = connect(&listener).await;
    let (server, _) = listener.accept().await.unwrap();
    (client, server)
}

async fn is_refused(addr: SocketAddr) -> bool {
    let result = TcpStream::connect(addr).await;
    result.is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
}

async fn udp() -> UdpSocket {
    UdpSocket::bind(ANY_PORT).await.unwrap()
}

async fn read_all(stream: &mut (impl AsyncRead + Unpin)) -> Vec<u8> {
    let mut bytes = Vec::new();
    stream.read_to_end(&mut bytes).await.unwrap();
    bytes
}

/// Starts `operation` again every millisecond, cancelling the previous attempt, until it completes.
async fn with_cancellations<T>(mut operation: impl AsyncFnMut() -> T) -> T {
    loop {
        if let Some(output) = operation().now_or_never() {
            return output;
        }
        sleep(Duration::from_millis(1)).await;
    }
}

/// Writes until the peer's reset arrives.
async fn write_until_reset(stream: &mut TcpStream) {
    let error = loop {
        if let Err(error) = stream.write(&[0; 16_384]).await {
            break error;
        }
    };
    assert!(
        matches!(error.kind(), ErrorKind::BrokenPipe | ErrorKind::ConnectionReset),
        "{error}"
    );
}

#[test]
fn accept_is_cancel_safe() {
    run(async || {
        let listener = listen().await;
        let connecting = join_all((0..20).map(|_| connect(&listener)));
        let accepting = async {
            for _ in 0..20 {
                with_cancellations(async || listener.accept().await.unwrap()).await;
            }
        };
        join!(connecting, accepting);
    });
}

#[test]
fn concurrent_accepts_each_get_a_connection() {
    run(async || {
        let listener = listen().await;
        // Each future in this collection has its own waker, as separate tasks do.
        let accepting: FuturesUnordered<_> = (0..3).map(|_| listener.accept()).collect();
        join!(accepting.count(), join_all((0..3).map(|_| connect(&listener))));
    });
}

#[test]
fn connections_beyond_the_backlog_wait() {
    run(async || {
        let listener = listen().await;
        let connecting = join_all((0..140).map(async |number| {
            sleep(number * Duration::from_micros(250)).await;
            connect(&listener).await.write_u8(1).await.unwrap();
        }));
        let accepting = async {
            sleep(3 * PAUSE).await;
            for _ in 0..140 {
                listener.accept().await.unwrap();
            }
        };
        join!(connecting, accepting);
    });
}

#[test]
fn cancelled_connect_leaves_no_open_connection() {
    run(async || {
        let listener = listen().await;
        for wait_ms in 0..12 {
            drop(timeout(Duration::from_millis(wait_ms), connect(&listener)).await);
        }
        connect(&listener).await.write_u8(7).await.unwrap();

        // A cancelled connection that stayed open would block this loop.
        loop {
            let (mut server, _) = listener.accept().await.unwrap();
            if server.read_u8().await.is_ok() {
                break;
            }
        }
    });
}

#[test]
fn read_is_cancel_safe() {
    run(async || {
        let (mut client, mut server) = pair().await;
        let writing = async {
            for byte in 0..10 {
                client.write_u8(byte).await.unwrap();
                sleep(Duration::from_millis(2)).await;
            }
        };
        let reading = async {
            for byte in 0..10 {
                assert_eq!(with_cancellations(async || server.read_u8().await.unwrap()).await, byte);
            }
        };
        join!(writing, reading);
    });
}

#[test]
fn data_and_end_of_stream_wait_for_accept() {
    run(async || {
        let listener = listen().await;
        connect(&listener).await.write_all(b"early").await.unwrap();
        sleep(PAUSE).await;

        let (mut server, _) = listener.accept().await.unwrap();
        assert_eq!(read_all(&mut server).await, b"early");
        assert_eq!(read_all(&mut server).await, b"", "the end of the stream should repeat");
    });
}

#[test]
fn shutdown_closes_only_one_direction() {
    run(async || {
        let (mut client, mut server) = pair().await;
        client.write_all(b"request").await.unwrap();
        client.shutdown().await.unwrap();
        assert_eq!(client.write(b"more").await.unwrap_err().kind(), ErrorKind::BrokenPipe);
        assert_eq!(read_all(&mut server).await, b"request");

        server.write_all(b"response").await.unwrap();
        drop(server);
        assert_eq!(read_all(&mut client).await, b"response");
    });
}

#[test]
fn empty_write_does_not_end_the_stream() {
    run(async || {
        let (mut client, mut server) = pair().await;
        assert_eq!(client.write(b"").await.unwrap(), 0);
        client.write_u8(7).await.unwrap();
        assert_eq!(server.read_u8().await.unwrap(), 7);
    });
}

#[test]
fn first_write_to_closed_peer_succeeds() {
    run(async || {
        let (mut client, _) = pair().await;
        assert_eq!(read_all(&mut client).await, b"");
        client.write_u8(1).await.unwrap();
        write_until_reset(&mut client).await;
    });
}

#[test]
fn closing_with_unread_data_resets_the_connection() {
    run(async || {
        let (mut client, mut server) = pair().await;
        client.write_all(b"ab").await.unwrap();
        server.read_u8().await.unwrap();
        drop(server);

        assert_eq!(client.read_u8().await.unwrap_err().kind(), ErrorKind::ConnectionReset);
        assert_eq!(client.write(b"c").await.unwrap_err().kind(), ErrorKind::BrokenPipe);
    });
}

#[test]
fn closing_a_listener_ends_its_pending_connections() {
    run(async || {
        // Close the listener at each stage of the handshake.
        for wait_ms in [0, 3, 7, 12, 30] {
            let listener = TcpListener::bind((PRIVATE_IP, 0)).await.unwrap();
            let addr = listener.local_addr().unwrap();
            let closing = async {
                sleep(Duration::from_millis(wait_ms)).await;
                drop(listener);
            };
            let reading = async { TcpStream::connect(addr).await?.read_u8().await };
            let (result, ()) = join!(reading, closing);

            let kind = result.unwrap_err().kind();
            assert!(
                matches!(kind, ErrorKind::ConnectionRefused | ErrorKind::ConnectionReset),
                "{kind}"
            );
        }
    });
}

#[test]
fn writer_blocks_until_the_peer_reads() {
    run(async || {
        let (mut client, mut server) = pair().await;
        let mut written = 0;
        while let Ok(length) = timeout(PAUSE, client.write(&[7; 16_384])).await {
            written += length.unwrap();
            assert!(written < 1 << 28, "the buffers should be bounded");
        }

        let writing = async {
            client.write_u8(7).await.unwrap();
            drop(client);
        };
        let ((), received) = join!(writing, read_all(&mut server));
        assert_eq!(received.len(), written + 1);
    });
}

#[test]
fn blocked_writer_fails_when_the_peer_closes() {
    run(async || {
        let (mut client, server) = pair().await;
        join!(write_until_reset(&mut client), async {
            sleep(PAUSE).await;
            drop(server);
        });
    });
}

#[test]
fn port_is_exclusive_until_its_listener_closes() {
    run(async || {
        let listener = TcpListener::bind((PRIVATE_IP, 0)).await.unwrap();
        let addr = listener.local_addr().unwrap();
        assert_eq!(TcpListener::bind(addr).await.unwrap_err().kind(), ErrorKind::AddrInUse);

        let mut client = connect(&listener).await;
        let (mut server, _) = listener.accept().await.unwrap();
        drop(listener);

        // A child process that another test is starting holds a copy of the socket for a moment.
        while !is_refused(addr).await {
            sleep(Duration::from_millis(1)).await;
        }
        let _rebound = TcpListener::bind(addr).await.unwrap();

        client.write_u8(7).await.unwrap();
        assert_eq!(
            server.read_u8().await.unwrap(),
            7,
            "a connection should outlive its listener"
        );
    });
}

#[test]
fn invalid_addresses_are_rejected() {
    run(async || {
        // RFC 5737 reserves this address for documentation.
        let foreign = "203.0.113.77:80";
        assert_eq!(
            TcpListener::bind(foreign).await.unwrap_err().kind(),
            ErrorKind::AddrNotAvailable
        );
        assert_eq!(
            UdpSocket::bind(foreign).await.unwrap_err().kind(),
            ErrorKind::AddrNotAvailable
        );
        assert_eq!(
            TcpStream::connect("127.0.0.1").await.unwrap_err().kind(),
            ErrorKind::InvalidInput
        );
    });
}

#[test]
fn both_ends_agree_on_the_addresses() {
    run(async || {
        let listener = TcpListener::bind("0.0.0.0:0").await.unwrap();
        let bound = listener.local_addr().unwrap();
        assert!(bound.ip().is_unspecified(), "{bound}");
        assert_ne!(bound.port(), 0, "{bound}");

        let addr: SocketAddr = ([127, 0, 0, 1], bound.port()).into();
        let client = TcpStream::connect(addr).await.unwrap();
        let (server, peer) = listener.accept().await.unwrap();

        assert_eq!(client.peer_addr().unwrap(), addr);
        assert_eq!(server.local_addr().unwrap(), addr);
        assert_eq!(client.local_addr().unwrap(), peer);
        assert_eq!(server.peer_addr().unwrap(), peer);
        assert!(peer.ip().is_loopback(), "{peer}");
        assert_ne!(peer, addr, "{peer}");
    });
}

#[test]
fn halves_of_a_stream_are_independent() {
    run(async || {
        // Dropping the write half ends the server's input, but the read half still receives the echo.
        let (client, mut server) = pair().await;
        let (mut reader, mut writer): (OwnedReadHalf, OwnedWriteHalf) = client.into_split();
        assert_eq!(reader.peer_addr().unwrap(), server.local_addr().unwrap());
        writer.write_all(b"echo").await.unwrap();
        drop(writer);

        let (mut requests, mut responses) = server.split();
        tokio::io::copy(&mut requests, &mut responses).await.unwrap();
        responses.shutdown().await.unwrap();
        assert_eq!(read_all(&mut reader).await, b"echo");
    });
}

#[test]
fn write_half_outlives_the_read_half() {
    run(async || {
        let (client, mut server) = pair().await;
        let (_, mut writer) = client.into_split();
        writer.write_u8(7).await.unwrap();
        assert_eq!(
            server.read_u8().await.unwrap(),
            7,
            "dropping the read half should not close the stream"
        );
    });
}

#[test]
fn recv_from_is_cancel_safe() {
    run(async || {
        let sender = udp().await;
        let receiver = udp().await;

        let sending = async {
            for byte in 0..10 {
                sender.send_to(&[byte], receiver.local_addr().unwrap()).await.unwrap();
                sleep(Duration::from_millis(2)).await;
            }
        };
        let receiving = async {
            for _ in 0..10 {
                let received = with_cancellations(async || receiver.recv_from(&mut [0; 8]).await.unwrap()).await;
                assert_eq!(received, (1, sender.local_addr().unwrap()));
            }
        };
        join!(sending, receiving);
    });
}

#[test]
fn concurrent_receives_each_get_a_datagram() {
    run(async || {
        let sender = udp().await;
        let receiver = udp().await;

        let receiving: FuturesUnordered<_> = (0..3)
            .map(async |_| receiver.recv(&mut [0; 8]).await.unwrap())
            .collect();
        let sending = (0..3).map(async |_| sender.send_to(b"x", receiver.local_addr().unwrap()).await.unwrap());
        join!(receiving.count(), join_all(sending));
    });
}

#[test]
fn datagrams_keep_their_boundaries() {
    const MAX_PAYLOAD_BYTES: usize = 65_507;

    run(async || {
        let sender = udp().await;
        let receiver = udp().await;
        sender.connect(receiver.local_addr().unwrap()).await.unwrap();
        assert!(
            sender.send(&vec![0; MAX_PAYLOAD_BYTES + 1]).await.is_err(),
            "the datagram should be too long"
        );

        // Each `recv` takes one datagram, and discards what exceeds its buffer of four bytes.
        for (sent, received) in [
            (&b"truncated"[..], &b"trun"[..]),
            (b"", b""),
            (&vec![7; MAX_PAYLOAD_BYTES], &[7; 4]),
        ] {
            assert_eq!(sender.send(sent).await.unwrap(), sent.len());
            let mut buffer = [0; 4];
            let length = receiver.recv(&mut buffer).await.unwrap();
            assert_eq!(&buffer[..length], received);
        }
    });
}

#[test]
fn connected_socket_receives_only_from_its_peer() {
    run(async || {
        let socket = UdpSocket::bind("0.0.0.0:0").await.unwrap();
        let peer = udp().await;
        let stranger = udp().await;

        assert!(socket.local_addr().unwrap().ip().is_unspecified());
        assert_eq!(socket.peer_addr().unwrap_err().kind(), ErrorKind::NotConnected);
        assert!(socket.send(b"x").await.is_err());

        socket.connect(peer.local_addr().unwrap()).await.unwrap();
        assert_eq!(socket.peer_addr().unwrap(), peer.local_addr().unwrap());
        let addr = socket.local_addr().unwrap();
        assert!(addr.ip().is_loopback(), "{addr}");

        stranger.send_to(b"stranger", addr).await.unwrap();
        peer.send_to(b"peer", addr).await.unwrap();
        assert_eq!(socket.recv(&mut [0; 16]).await.unwrap(), 4);
    });
}

#[test]
fn udp_port_is_exclusive_until_its_socket_closes() {
    run(async || {
        let socket = UdpSocket::bind((PRIVATE_IP, 0)).await.unwrap();
        let addr = socket.local_addr().unwrap();
        assert_eq!(UdpSocket::bind(addr).await.unwrap_err().kind(), ErrorKind::AddrInUse);

        drop(socket);
        // A child process that another test is starting holds a copy of the socket for a moment.
        while UdpSocket::bind(addr).await.is_err() {
            sleep(Duration::from_millis(1)).await;
        }
    });
}
