//! Tests of what a phone cannot read or do.

use crate::server::{Client, Server, class_directory};
use serde_json::json;

#[test]
fn phone_learns_only_the_current_question_before_its_result() {
    let directory = class_directory();
    let server = Server::present(&directory);
    let phone = server.join("Ana");
    assert!(phone.view()["ballot"].is_null());

    for (stage, answer) in [
        ("question", None),
        ("distribution", None),
        ("playing", None),
        ("result", Some(1)),
    ] {
        server.show(1, stage);
        let ballot = json!({
            "slide": 1,
            "prompt": "How many servers?",
            "choices": ["-1", "5", "7"],
            "is_open": stage == "question",
            "choice": null,
            "answer": answer,
        });
        assert_eq!(
            phone.view(),
            json!({"activity": "slides", "name": "Ana", "ballot": ballot})
        );
    }

    // The description of the scenario alone would answer the next question.
    let ask_engine = || phone.post("/playground/ask", &json!({"request": "catalogue"})).status;
    assert_eq!(ask_engine(), 403);
    assert_eq!(phone.get("/playground/").status, 403);

    server.teacher.post("/game/act", &json!({"do": "show"}));
    assert_eq!(ask_engine(), 403);

    server.show(2, "result");
    assert_eq!(ask_engine(), 200);
}

#[test]
fn playground_closes_again_for_a_question_that_was_skipped() {
    let directory = class_directory();
    let server = Server::present(&directory);
    let phone = server.join("Ana");

    server.show(2, "result");
    assert_eq!(phone.get("/playground/").status, 200);

    server.show(1, "question");
    assert_eq!(phone.get("/playground/").status, 403);
}

#[test]
fn phones_port_has_no_route_of_the_teacher_and_requires_the_code() {
    let directory = class_directory();
    let server = Server::present(&directory);
    let phone = &server.join("Ana");
    let stranger = &Client::new(&phone.address);

    // Each refusal is delayed, so wait for them in parallel. A route for POST would answer with 405.
    std::thread::scope(|scope| {
        for path in [
            "/class",
            "/class/news",
            "/class/show",
            "/class/votes.csv",
            "/game/news",
            "/game/act",
        ] {
            assert_ne!(server.teacher.get(path).status, 404, "{path}");

            scope.spawn(move || assert_eq!(stranger.get(path).status, 404, "{path}"));
            for prefix in ["", "/..", "/playground"] {
                scope.spawn(move || assert_eq!(phone.get(&format!("{prefix}{path}")).status, 404, "{path}"));
            }
        }
        for path in ["/", "/ask", "/news", "/wrong", "/wrong/news"] {
            scope.spawn(move || assert_eq!(stranger.get(path).status, 404, "{path}"));
        }
    });
}

#[test]
fn invalid_requests_change_nothing() {
    let directory = class_directory();
    let server = Server::present(&directory);
    let removed = server.join("Eve");
    let phone = server.join("Ana");
    let forged = Client {
        cookie: "student=0".into(),
        ..phone.clone()
    };
    server.teacher.post("/game/act", &json!({"do": "remove", "player": 1}));
    server.show(1, "question");

    for client in [&server.visitor, &forged, &removed] {
        assert!(client.view().is_null());
        assert_eq!(client.vote(1, 0), 403);
        assert_eq!(client.post("/buy", &json!({"seat": "14A"})).status, 403);
    }

    assert_eq!(phone.vote(1, 3), 400);
    assert_eq!(phone.vote(2, 0), 409);
    assert_eq!(phone.vote(2, 3), 409, "the number of later choices is hidden");
    assert_eq!(
        phone
            .post("/vote", &json!({"slide": 1, "choice": 0, "student": 1}))
            .status,
        400
    );
    assert_eq!(phone.post("/buy", &json!({"seat": "14A", "player": 1})).status, 400);
    assert_eq!(
        server.visitor.post("/join", &json!({"name": "a".repeat(300)})).status,
        413
    );
    assert!((0..1000).any(|_| phone.get("/news").status == 429));

    let from_old_page = json!({"join_code": "wrong", "step": null});
    assert_eq!(server.teacher.post("/class/show", &from_old_page).status, 409);
    assert_eq!(server.csv().lines().count(), 1);
}
