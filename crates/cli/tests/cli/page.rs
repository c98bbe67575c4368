//! `--html` and the exports of whole runs: files for other programs to show.

use super::folder::Folder;

#[test]
fn a_page_is_written_named_and_the_same_each_time() {
    let folder = Folder::new();
    let plain = folder.run("compare brief.toml");
    for name in ["one.html", "pages/two.html"] {
        let ran = folder.run(&format!("compare brief.toml --html {name}"));
        assert_eq!(ran.code, 0, "{}{}", ran.out, ran.err);
        assert_eq!(ran.out, format!("{}page: {name}\n", plain.out));
    }
    let page = folder.read("one.html");
    assert_eq!(page, folder.read("pages/two.html"), "nothing but the runs is in it");
    for part in ["<title>brief, seed 0: raft and dual-primary", "schism compare brief.toml --seed 0", "</html>"] {
        assert!(page.contains(part), "{part}");
    }
}

#[test]
fn a_page_of_one_run_keeps_json_on_stdout() {
    let folder = Folder::new();
    let ran = folder.run("run brief.toml --system dual-primary --no-record --format json --html run.html");
    assert_eq!(ran.code, 1, "{}{}", ran.out, ran.err);
    assert_eq!((ran.out.lines().count(), ran.last()["kind"].as_str()), (1, Some("outcome")));
    assert_eq!(ran.err, "page: run.html\n");
    assert!(folder.read("run.html").contains("schism run brief.toml --system dual-primary --seed 0"));
}

#[test]
fn a_whole_run_goes_to_the_viewers_of_others() {
    let folder = Folder::new();
    let ran = folder.run("export small.toml --system raft --to perfetto --out trace.json");
    assert_eq!(ran.code, 0, "{}{}", ran.out, ran.err);
    let trace: serde_json::Value = serde_json::from_str(&folder.read("trace.json")).unwrap();
    assert!(trace["traceEvents"].as_array().unwrap().len() > 1000);
    let ran = folder.run("export small.toml --system raft --to shiviz");
    // ShiViz takes the first two lines of a file for expressions.
    let mut lines = ran.out.lines().skip(2);
    while let (Some(event), Some(clock)) = (lines.next(), lines.next()) {
        let (host, clock) = clock.split_once(" {").unwrap_or_else(|| panic!("{clock}"));
        assert!(clock.contains(&format!("\"{host}\":")) && event.contains(host), "{clock}\n{event}");
    }
}
