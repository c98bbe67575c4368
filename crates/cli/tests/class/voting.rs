//! Tests of which votes count.

use crate::server::{Response, SLIDES, Server, class_directory};
use serde_json::json;
use std::collections::BTreeSet;
use std::sync::Barrier;
use std::thread;

const PHONES: usize = 300;

/// Calls `action` with the number of each phone, on threads that start together.
fn on_all_phones<T: Send>(action: impl Fn(usize) -> T + Sync) -> Vec<T> {
    let start = Barrier::new(PHONES);
    let run = &|number| {
        start.wait();
        action(number)
    };

    thread::scope(|scope| {
        let threads: Vec<_> = (0..PHONES).map(|number| scope.spawn(move || run(number))).collect();
        threads.into_iter().map(|thread| thread.join().unwrap()).collect()
    })
}

/// Allows this process a poll and a request for each phone. The default limit of macOS is 256 files.
#[cfg(unix)]
fn raise_open_file_limit() {
    use rustix::process::{Resource, getrlimit, setrlimit};

    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.current.map(|current| current.max(3 * PHONES as u64));
    setrlimit(Resource::Nofile, limit).unwrap();
}

#[test]
fn three_hundred_phones_at_one_address_lose_no_vote() {
    let directory = class_directory();
    let server = Server::present(&directory);
    #[cfg(unix)]
    raise_open_file_limit();

    let phones = on_all_phones(|number| server.join(&format!("Student {number}")));
    let polls = on_all_phones(|number| phones[number].start_poll());
    server.show(1, "question");
    for poll in polls {
        assert_eq!(Response::read(poll).json()["view"]["ballot"]["is_open"], true);
    }

    let _open_polls = on_all_phones(|number| phones[number].start_poll());
    assert_eq!(
        on_all_phones(|number| phones[number].vote(1, number % 3)),
        [200; PHONES]
    );

    drop(server);
    let server = Server::start(&directory).unwrap();
    let results = ["'-1,false", "5,true", "7,false"];
    let row = |number: usize| format!("Student {number},1,How many servers?,{}", results[number % 3]);
    let rows: BTreeSet<String> = server.csv().lines().skip(1).map(String::from).collect();
    assert_eq!(rows, (0..PHONES).map(row).collect());

    // The game has places for only some of them.
    server.teacher.post("/game/act", &json!({"do": "show"}));
    let views = on_all_phones(|number| phones[number].view());
    assert_eq!(views.iter().filter(|view| view["customer"].is_object()).count(), 100);
}

#[test]
fn vote_can_change_until_its_answer_has_been_shown() {
    let directory = class_directory();
    let server = Server::present(&directory);
    let phone = server.join("=SUM(A1)");

    server.show(2, "question");
    assert_eq!(phone.vote(2, 0), 200);
    server.show(2, "distribution");
    assert_eq!(phone.vote(2, 1), 409);
    server.show(2, "question");
    assert_eq!(phone.vote(2, 1), 200);

    server.show(2, "playing");
    server.show(2, "question");
    assert_eq!(phone.vote(2, 0), 409);

    drop(server);
    let server = Server::present(&directory);
    server.show(2, "question");
    assert_eq!(phone.vote(2, 0), 409);
    assert_eq!(
        server.csv(),
        "name,slide,question,choice,correct\n'=SUM(A1),2,\"Who owns 14C, in the end?\",Ben,true\n"
    );
}

#[test]
fn rehearsal_closes_no_question() {
    let directory = class_directory();
    let server = Server::present(&directory);
    server.show(1, "result");

    let phone = server.join("Ana");
    assert!(phone.view()["ballot"]["answer"].is_null());
    server.show(1, "question");
    assert_eq!(phone.vote(1, 0), 200);
}

#[test]
fn contradicted_slide_affects_only_its_page() {
    let directory = class_directory();
    std::fs::write(directory.path().join("slides.toml"), SLIDES.replace("= 5", "= 4")).unwrap();
    let server = Server::start(&directory).unwrap();

    assert!(
        server
            .teacher
            .get("/class")
            .body
            .contains("slide 1: the run contradicts it")
    );
    for path in ["/", "/game", "/class/votes.csv"] {
        assert_eq!(server.teacher.get(path).status, 200, "{path}");
    }
    assert_eq!(server.join("Ana").get("/playground/").status, 200);
}
