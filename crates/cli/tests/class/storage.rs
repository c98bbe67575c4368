//! Tests of the file of votes.

use crate::server::{SLIDES, Server, class_directory};
use std::fs;

#[test]
fn class_continues_after_a_kill_during_a_write() {
    let directory = class_directory();
    let server = Server::present(&directory);
    let phone = server.join("Ana");
    server.show(1, "question");
    assert_eq!(phone.vote(1, 2), 200);
    let view = phone.view();
    drop(server);

    let path = directory.path().join("class.votes");
    fs::write(&path, fs::read_to_string(&path).unwrap() + r#"{"vote":{"stud"#).unwrap();

    let server = Server::start(&directory).unwrap();
    assert_eq!(phone.view(), view);
    assert_eq!(phone.vote(1, 1), 200);
    drop(server);

    let _server = Server::start(&directory).unwrap();
    assert_eq!(phone.view()["ballot"]["choice"], 1);
}

#[test]
fn unusable_file_is_explained_and_left_unchanged() {
    let directory = class_directory();
    let path = directory.path().join("class.votes");

    let server = Server::present(&directory);
    assert!(
        Server::start(&directory)
            .unwrap_err()
            .contains("another server is using it")
    );
    drop(server);
    let valid = fs::read_to_string(&path).unwrap();

    let assert_refused = |contents: &str, reason: &str| {
        fs::write(&path, contents).unwrap();
        let message = Server::start(&directory).unwrap_err();
        assert!(message.contains(reason), "{message}");
        assert_eq!(fs::read_to_string(&path).unwrap(), contents);
    };
    assert_refused("name,grade\nAna,A\n", "not a file of votes");
    assert_refused("no line break", "not a file of votes");
    assert_refused(&valid.replace("listen", "?"), "line 2 is corrupt");

    let vote_of_nobody = r#"{"vote":{"student":9,"slide":1,"choice":0}}"#;
    assert_refused(&format!("{valid}{vote_of_nobody}\ntorn"), "line 4 is corrupt");

    fs::write(directory.path().join("slides.toml"), SLIDES.replace("Ana", "Cem")).unwrap();
    assert_refused(&valid, "slides with other questions");
}
