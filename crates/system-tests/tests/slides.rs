//! Slides are accepted if their runs agree with them, and rejected otherwise.

use schism_kv::SYSTEMS;
use schism_report::slides::{Deck, DeckError, Presentation};

const ONE_SLIDE: &str = r#"version = 1
title = "One slide"
scenario = "seat-14c"
seed = 7
variants.short = { sim = "fast", timing.duration_ms = 17_000 }
runs.sale = { title = "Raft", system = "raft", variant = "short" }

[[slides]]
question = { prompt = "Leaders now: {sale.leaders}. And later?", choices = ["1", "2"], answer = "{sale.leaders}" }
show = ["sale"]
from = { "sale.started_faults" = 1 }
until = { "sale.purchase(Ben)" = "receipt" }
expect = { "sale.receipts(14C)" = 1 }
text = "Ana: {sale.purchase(Ana)}, {sale.copies(Ana)} copies. Owner: {sale.owner(14C)}."
"#;

fn present(text: &str) -> Result<Presentation, DeckError> {
    let deck = Deck::parse("mine.toml", text)?;
    deck.present(&SYSTEMS, deck.seed())
}

/// Asserts that replacing `old` with `new` gives an error at `line` that contains `expected`.
#[track_caller]
fn assert_rejected(old: &str, new: &str, line: usize, expected: &str) {
    let Err(error) = present(&ONE_SLIDE.replace(old, new)) else {
        panic!("`{new}` was accepted");
    };

    let message = error.to_string();
    assert!(message.starts_with(&format!("mine.toml:{line}:")), "{message}");
    assert!(message.contains(expected), "{message}");
}

#[test]
fn first_class_agrees_with_its_runs_for_several_seeds() {
    let deck = Deck::first_class();
    for seed in [deck.seed(), 0, 1] {
        if let Err(error) = deck.present(&SYSTEMS, seed) {
            panic!("seed {seed}: {error}");
        }
    }
}

#[test]
fn question_describes_the_start_and_text_describes_the_stop() {
    let presentation = present(ONE_SLIDE).unwrap();

    let slide = &presentation.slides[0];
    assert_eq!(slide.from.as_millis(), 4000);
    assert_eq!(slide.heading, "Leaders now: 1. And later?");
    assert_eq!(slide.question.as_ref().unwrap().answer, 1);
    assert_eq!(slide.text, "Ana: waiting, 2 copies. Owner: disputed.");
}

#[test]
fn slide_that_its_run_contradicts_is_rejected() {
    assert_rejected(
        r#""raft""#,
        r#""dual-primary""#,
        8,
        "`sale.receipts(14C)` is `2`, not `1`",
    );
    assert_rejected("purchase(Ben)", "purchase(Ana)", 8, "its event never occurs");
    assert_rejected(r#"["1", "2"]"#, r#"["0", "1"]"#, 8, "unknown answer `2`");
}

#[test]
fn unknown_name_is_reported_with_its_line() {
    assert_rejected("seat-14c", "seat-14", 3, "did you mean `seat-14c`?");
    assert_rejected("timing.duration_ms", "timing.duration_s", 5, "duration_ms");
    assert_rejected(r#""raft""#, r#""paxos""#, 6, "unknown system `paxos`");
    assert_rejected(r#""short""#, r#""long""#, 6, "unknown variant `long`");
    assert_rejected(r#"["sale"]"#, r#"["other"]"#, 8, "unknown run `other`");
    assert_rejected("copies(Ana)", "copies(Anna)", 8, "unknown customer `Anna`");
    assert_rejected("copies(Ana)", "price", 8, "unknown fact `price`");
    assert_rejected("expect =", "expects =", 13, "did you mean `expect`?");
}

#[test]
fn picture_names_only_nodes_and_customers_of_its_runs() {
    let assert_field_rejected = |field: &str, expected| {
        assert_rejected("expect =", &format!("{field}\nexpect ="), 8, expected);
    };
    assert_field_rejected(r#"picture.focus = ["n6"]"#, "unknown node or customer `n6`");
    assert_field_rejected(r#"picture.groups.a = ["Ana"]"#, "unknown node `Ana`");
    assert_field_rejected("picture.groups.a = []", "the group `a` is empty");
    assert_field_rejected(r#"notes_table = [["a", "b"], ["c"]]"#, "a row of `notes_table` is 1");
    assert_rejected("expect =", "picture.layers = [\"vote\"]\nexpect =", 13, "`votes`");
}

#[test]
fn only_a_title_slide_has_no_runs() {
    assert_rejected(r#"["sale"]"#, "[]", 8, "runs in `show` is 0");

    let title_slide = "[[slides]]\ntitle = \"A title\"\nshow = []\ntext = \"A subtitle\"\n";
    let presentation = present(&format!("{ONE_SLIDE}{title_slide}")).unwrap();
    assert!(presentation.slides[1].runs.is_empty());
}

#[test]
fn empty_file_is_reported_with_an_example() {
    assert_rejected(ONE_SLIDE, "", 1, "first-class.toml");
}

#[test]
fn text_that_does_not_fit_is_rejected() {
    assert_rejected("Owner:", &"word ".repeat(21), 8, "words in `text` is 26");
    assert_rejected(r#"["1", "2"]"#, r#"["1", "2", "3", "4", "5"]"#, 8, "choices is 5");
}
