//! Tests of the server's limits, and of the conditions for building the complete executable.

use schism_commands::CliError;
use schism_playground::engine::{Engine, MAX_REQUEST_BYTES};
use schism_playground::http_server::{
    Backend, MAX_CONCURRENT_LARGE_READS, QUEUED_PER_JOB, RequestQueue, serve, student_router,
};
use serde_json::{Value, json};
use std::sync::{Arc, Barrier};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

// The prefixes of the paths at which the server answers the teacher and the phones.
const TEACHER: &str = "";
const PHONE: &str = "/phone";

/// Runs `client` against a playground server that uses `queue`.
fn with_server<F: Future>(queue: &Arc<RequestQueue>, client: impl FnOnce(u16) -> F) -> F::Output {
    let backend = Backend::new(Engine::STORES_ONLY, || unreachable!("no request needs a build"));
    with_backend(&backend, queue, client)
}

/// Runs `client` with the port of a server for `backend`, with a one-minute timeout.
fn with_backend<F: Future>(backend: &Backend, queue: &Arc<RequestQueue>, client: impl FnOnce(u16) -> F) -> F::Output {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .unwrap();

    runtime.block_on(async {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let phone_routes = student_router(backend.clone(), PHONE);
        let client = timeout(Duration::from_secs(60), client(port));
        tokio::select! {
            never = serve(listener, backend.clone(), Arc::clone(queue), "", phone_routes) => never,
            result = client => result.expect("the server responds within a minute"),
        }
    })
}

async fn send(port: u16, prefix: &str, headers: &str, body: &str) -> TcpStream {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    let head =
        format!("POST {prefix}/ask HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\n{headers}\r\n");
    stream.write_all((head + body).as_bytes()).await.unwrap();
    stream
}

async fn post_json(port: u16, prefix: &str, request: &Value) -> TcpStream {
    let body = request.to_string();
    send(port, prefix, &format!("content-length: {}\r\n", body.len()), &body).await
}

async fn status(mut stream: TcpStream) -> u16 {
    let mut response = Vec::new();
    stream.read_to_end(&mut response).await.unwrap();
    String::from_utf8_lossy(&response)
        .split(' ')
        .nth(1)
        .map_or(0, |status| status.parse().unwrap())
}

/// Returns a request that takes minutes to run.
fn long_run_request() -> Value {
    let (_, text) = schism_scenario::built_in_sources()
        .iter()
        .find(|(name, _)| *name == "chaos")
        .unwrap();
    let long = |line: &str| match line.split(" = ").next() {
        Some("duration_ms") => "duration_ms = 120000\n".to_owned(),
        Some("operations") => "operations = 10000\n".to_owned(),
        _ => format!("{line}\n"),
    };
    let toml: String = text.lines().map(long).collect();

    let systems = ["raft", "dual-primary", "raft", "raft", "raft", "raft", "raft"];
    json!({"request": "run", "config": {"toml": toml, "seed": 1}, "systems": systems})
}

#[test]
fn disconnect_cancels_run_and_frees_queue() {
    let jobs = 1;
    let queue = RequestQueue::new(jobs);
    with_server(&queue, async |port| {
        // Fill the queue: one request runs, and the others wait.
        let mut waiting = Vec::new();
        for _ in 0..=QUEUED_PER_JOB {
            waiting.push(post_json(port, TEACHER, &long_run_request()).await);
        }
        while queue.admitted.available_permits() > 0 {
            sleep(Duration::from_millis(5)).await;
        }

        // The queue is full, so another run is rejected, but requests that need no run still succeed.
        assert_eq!(status(post_json(port, TEACHER, &long_run_request()).await).await, 503);
        assert_eq!(
            status(post_json(port, TEACHER, &json!({"request": "catalogue"})).await).await,
            200
        );
        let plan = json!({"request": "plan", "config": {"scenario": "chaos", "seed": 1}});
        assert_eq!(status(post_json(port, TEACHER, &plan).await).await, 200);

        // Closing the connections must return every permit.
        drop(waiting);
        while queue.admitted.available_permits() < 1 + QUEUED_PER_JOB {
            sleep(Duration::from_millis(5)).await;
        }
        assert_eq!(queue.running.available_permits(), jobs);
    });
}

#[test]
fn only_local_requests_for_the_extension_start_the_build() {
    static BUILD_END: Barrier = Barrier::new(2);
    let backend = Backend::new(Engine::STORES_ONLY, || {
        BUILD_END.wait();
        Err(CliError::Harness("the disk is full".into()))
    });

    let ask = |prefix: &str, request: &Value| {
        with_backend(&backend, &RequestQueue::new(1), async |port| {
            status(post_json(port, prefix, request).await).await
        })
    };
    let run = |system| json!({"request": "run", "config": {"scenario": "seat-14c", "seed": 7}, "systems": [system]});
    let lesson = json!({"request": "lesson", "lesson": "split-brain"});

    // If one of these started the build, the last would get 202.
    assert_eq!(ask(TEACHER, &json!({"request": "catalogue"})), 200);
    assert_eq!(ask(TEACHER, &run("raft")), 200);
    assert_eq!(ask(PHONE, &lesson), 403);

    // The stores work during the build.
    assert_eq!(ask(TEACHER, &run("raft-paper")), 202);
    assert_eq!(ask(TEACHER, &run("dual-primary")), 200);

    // Only the teacher sees why it failed.
    BUILD_END.wait();
    while ask(TEACHER, &lesson) == 202 {}
    assert_eq!(ask(TEACHER, &lesson), 500);
    assert_eq!(ask(PHONE, &lesson), 403);
    assert_eq!(ask(PHONE, &run("raft")), 200);
}

#[test]
fn oversized_or_unsized_bodies_are_rejected() {
    with_server(&RequestQueue::new(1), async |port| {
        let length = |bytes: usize| format!("content-length: {bytes}\r\n");
        // The bodies are never sent.
        assert_eq!(
            status(send(port, TEACHER, &length(MAX_REQUEST_BYTES + 1), "").await).await,
            413
        );
        assert_eq!(
            status(send(port, TEACHER, "transfer-encoding: chunked\r\n", "").await).await,
            411
        );
    });
}

#[test]
fn stalled_large_bodies_do_not_block_small_requests() {
    with_server(&RequestQueue::new(1), async |port| {
        let length_header = format!("content-length: {MAX_REQUEST_BYTES}\r\n");
        let mut slow = Vec::new();
        for _ in 0..2 * MAX_CONCURRENT_LARGE_READS {
            slow.push(send(port, TEACHER, &length_header, "{").await);
        }

        assert_eq!(
            status(post_json(port, TEACHER, &json!({"request": "catalogue"})).await).await,
            200
        );
    });
}
