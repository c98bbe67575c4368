//! Tests of access control and rate limits for phones, and of fault severity tracking.

use super::sale_round::{BreakableComponent, FaultSeverity, Round};
use super::shared_state::SharedGame;
use super::{phone_api, teacher_api};
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::{Request, header};
use schism_core::trace::time::ScenarioTime;
use std::sync::Arc;
use std::time::Duration;
use tower::ServiceExt;

const CODE: &str = "abcde";
const NO_COOKIE: &str = "";

struct TestResponse {
    status: u16,
    body: String,
    cookie: String,
}

fn get(router: &Router, path: &str, cookie: &str) -> TestResponse {
    let request = Request::get(path).header(header::COOKIE, cookie).body(Body::empty());
    send(router, request.unwrap())
}

fn post(router: &Router, path: &str, cookie: &str, body: &str) -> TestResponse {
    let request = Request::post(path)
        .header(header::COOKIE, cookie)
        .header(header::CONTENT_TYPE, "application/json")
        .header(header::CONTENT_LENGTH, body.len())
        .body(Body::from(body.to_owned()));
    send(router, request.unwrap())
}

fn send(router: &Router, request: Request<Body>) -> TestResponse {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build()
        .unwrap();

    runtime.block_on(async {
        let response = router.clone().oneshot(request).await.unwrap();
        let status = response.status().as_u16();
        let set_cookie = response
            .headers()
            .get(header::SET_COOKIE)
            .map_or("", |cookie| cookie.to_str().unwrap());
        // Keep `name=value`, without the cookie's attributes.
        let cookie = set_cookie.split(';').next().unwrap().to_owned();
        let body = to_bytes(response.into_body(), usize::MAX).await.unwrap();

        TestResponse {
            status,
            body: String::from_utf8(body.into()).unwrap(),
            cookie,
        }
    })
}

fn new_class() -> (Arc<SharedGame>, Router) {
    let shared = SharedGame::new(Duration::from_secs(6));
    (shared.clone(), phone_api::router(shared, CODE))
}

fn join(router: &Router, name: &str) -> String {
    let body = format!("{{\"name\":\"{name}\"}}");
    post(router, "/abcde/join", NO_COOKIE, &body).cookie
}

#[test]
fn phones_can_reach_only_game_routes_under_join_code() {
    let (shared, phones) = new_class();
    let teacher = teacher_api::router(shared, "http://192.168.0.1:7879/abcde", "");

    for path in ["/class", "/class/news", "/class/round.toml", "/class/runs"] {
        assert_ne!(
            get(&teacher, path, NO_COOKIE).body,
            "",
            "{path}: the teacher's router must serve it"
        );
        assert_eq!(get(&phones, path, NO_COOKIE).status, 404, "{path}");
    }

    // The join code is `abcde`. These paths lack it, have a wrong one, or use it to reach the teacher's page.
    for path in [
        "/",
        "/ask",
        "/edcba",
        "/news",
        "/edcba/news",
        "/abcde/class",
        "/abcde/../class",
    ] {
        let response = get(&phones, path, NO_COOKIE);
        assert_eq!(response.status, 404, "{path}");
        assert_eq!(response.body.as_str(), "", "{path}");
    }

    assert!(get(&phones, "/abcde", NO_COOKIE).body.contains("Your first name"));
}

#[test]
fn phone_cannot_act_for_another_player() {
    let (shared, phones) = new_class();
    // Joining returns the player's cookie.
    let ana = join(&phones, "Ana");
    let ben = join(&phones, "Ben");
    assert_ne!(ana, ben);

    // Advance a round until its first seat, 14A, is on sale.
    shared.with(|game| {
        let mut round = Round::new(&game.players, 1, Duration::from_secs(6)).unwrap();
        round.step(ScenarioTime::from_millis(1500));
        game.round = Some(round);
    });
    let buy = |cookie: &str, body: &str| post(&phones, "/abcde/buy", cookie, body).status;
    let buyers = || {
        shared.with(|game| {
            let round = game.round.as_ref().unwrap();
            let names = round.outcomes.keys().map(|request| round.customer_name(request.client));
            names.map(String::from).collect::<Vec<_>>()
        })
    };

    // A missing cookie, a forged cookie, an explicit player and the wrong seat all buy nothing.
    assert_eq!(buy(NO_COOKIE, r#"{"seat":"14A"}"#), 403);
    assert_eq!(buy("player=00000000000000000000000000000000", r#"{"seat":"14A"}"#), 403);
    assert_eq!(buy(&ben, r#"{"seat":"14A","player":1}"#), 400);
    assert_eq!(buy(&ben, r#"{"seat":"14B"}"#), 200, "not on sale yet");
    assert_eq!(buyers(), Vec::<String>::new());

    assert_eq!(buy(&ben, r#"{"seat":"14A"}"#), 200);
    assert_eq!(buyers(), ["Ben"]);

    // A returning phone keeps its identity. A removed one loses it.
    let poll = |cookie: &str| get(&phones, "/abcde/news", cookie).body;
    assert!(poll(&ben).contains(r#""name":"Ben""#));
    assert!(poll(&ben).contains(r#""how":"asking""#));
    let late_joiner = join(&phones, "Eve");
    assert_eq!(
        late_joiner.len(),
        ana.len(),
        "joining during a round also yields a cookie"
    );

    let id = shared.with(|game| game.players.iter().find(|player| player.name == "Ben").unwrap().id);
    shared.with(|game| game.players.remove(id));
    assert!(poll(&ben).ends_with(r#""view":null}"#));
}

/// The explanation shown after a round depends on the worst fault, even if it was repaired.
#[test]
fn round_tracks_highest_fault_severity() {
    let (shared, _) = new_class();
    shared.update(|game| game.players.toggle_bots());
    let severity = |components: &[&str]| {
        let mut round = shared.with(|game| Round::new(&game.players, 1, Duration::from_secs(6)).unwrap());
        for component in components {
            match *component {
                "cable" => round.toggle(BreakableComponent::Cable),
                server => round.toggle(BreakableComponent::Server(server.to_owned())),
            }
        }
        round.max_severity
    };

    // The cable connects n1 and n2 to the other three servers. A component that is listed twice is broken and then
    // repaired.
    assert_eq!(severity(&[]), FaultSeverity::None);
    assert_eq!(severity(&["n1", "n2"]), FaultSeverity::Crashed);
    assert_eq!(severity(&["cable", "cable", "n3"]), FaultSeverity::Partitioned);
    assert_eq!(severity(&["n1", "n2", "n3", "n3"]), FaultSeverity::NoMajority);
    assert_eq!(
        severity(&["cable", "n3"]),
        FaultSeverity::NoMajority,
        "two on each side"
    );
}

#[test]
fn oversized_and_excessive_requests_are_rejected() {
    let (_, phones) = new_class();
    let ana = join(&phones, "Ana");

    let long = format!("{{\"name\":\"{}\"}}", "a".repeat(300));
    assert_eq!(post(&phones, "/abcde/join", NO_COOKIE, &long).status, 413);

    let mut rejected = 0;
    for _ in 0..50 {
        let response = get(&phones, "/abcde/news", &ana);
        if response.status == 429 {
            rejected += 1;
        }
    }
    assert!(rejected > 20, "{rejected}");

    let ben = join(&phones, "Ben");
    assert_eq!(get(&phones, "/abcde/news", &ben).status, 200);
}
