//! Tests of the parts of the server that need no engine.

use super::*;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

#[test]
fn only_loopback_hosts_are_accepted() {
    let accepts = |host: &str| is_loopback(&HeaderValue::from_str(host).unwrap());
    assert!(accepts("127.0.0.1:8080"));
    assert!(accepts("localhost"));
    assert!(accepts("[::1]:9"));
    assert!(accepts("localhost:65535"));

    assert!(!accepts("127.0.0.1.example.com"));
    assert!(!accepts("example.com:80"));
    assert!(!accepts("localhost:x"));
    assert!(!accepts(""));
}

#[test]
fn policy_extends_page_policy_and_allows_viewer_script() {
    let index = INDEX.replace("{{page-script}}", &html_page::csp_script_source());
    let policy = content_security_policy(&index);

    assert!(policy.starts_with("default-src 'none'; "), "{policy}");
    assert!(policy.ends_with("frame-ancestors 'none'"), "{policy}");
    assert!(policy.contains(&html_page::csp_script_source()), "{policy}");
    assert!(!policy.contains("'unsafe-inline'"), "{policy}");
}

/// Runs `client` with the port of a server, with a one-minute timeout.
fn with_router<F: Future>(router: Router, limits: &ConnectionLimits, client: impl FnOnce(u16) -> F) -> F::Output {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .unwrap();

    runtime.block_on(async {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let client = timeout(Duration::from_secs(60), client(port));
        tokio::select! {
            never = serve_with_limits(listener, router, limits) => never,
            result = client => result.expect("the server responds within a minute"),
        }
    })
}

#[test]
fn connections_are_limited_per_address() {
    let limits = ConnectionLimits {
        max_total: 9,
        max_per_address: 2,
        max_lifetime: Duration::from_secs(60),
    };
    let router = Router::new().route("/", get(async || "here"));

    with_router(router, &limits, async |port| {
        let address = ("127.0.0.1", port);
        let fetch = async || {
            let mut stream = TcpStream::connect(address).await?;
            stream.write_all(b"GET / HTTP/1.1\r\nhost: x\r\n\r\n").await?;
            let mut response = String::new();
            stream.read_to_string(&mut response).await.map(|_| response)
        };

        // These connections stay idle.
        let idle = [
            TcpStream::connect(address).await.unwrap(),
            TcpStream::connect(address).await.unwrap(),
        ];
        assert!(
            fetch().await.unwrap_or_default().is_empty(),
            "the third connection must be closed"
        );

        // Once the server has noticed that they are closed, it accepts another.
        drop(idle);
        while !fetch().await.unwrap_or_default().ends_with("here") {}
    });
}
