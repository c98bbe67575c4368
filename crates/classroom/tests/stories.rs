//! The stories' claims hold: every seed meets the predictions; a parameter changed without the prediction's knowledge
//! breaks it; and a process without any network shows what the chapters do.
//!
//! To tell all stories takes a minute or more of both cores, so no test tells all of them that need not.

use super::folder::{Folder, Ran};
use schism::rng::seeds::{SEEDS, Seeds};
use schism::run::life::{Life, Part};
use schism_classroom::report::drawn::Chart;
use schism_classroom::stories::Variant;
use schism_classroom::stories::claim::{Claim, Decides, join};
use schism_classroom::stories::lesson::{grade, seed_of};
use schism_classroom::stories::list::{Listed, STORIES, listed};
use schism_classroom::stories::question::{Choice, Question, letter_of};
use schism_classroom::stories::trial::play;
use schism_classroom::stories::{self, Comparison, StoryFile, StoryRun, catalogue, find};
use std::ffi::OsStr;
use std::process::Command;

/// All variants under one seed.
pub(crate) fn tell(story: &StoryFile, seed: u64) -> Comparison {
    stories::compare(&*story.model, story.model.variants(), seed).unwrap()
}

/// An answer of a student: this number, and choices that are all right or all wrong. Their letters differ from student to
/// student.
pub(crate) fn answer_of(lesson: &str, student: &str, number: &str, is_right: bool) -> String {
    let story = find(lesson).unwrap().told(seed_of(student, lesson));
    let answer = |question: &Question| match question.number() {
        Some(_) => number.to_string(),
        None => letter_of(&question.choices, |choice| choice.right == is_right),
    };
    story.lesson.questions.iter().map(answer).collect::<Vec<_>>().join(",")
}

/// Runs a command that must end with this code.
fn run(folder: &Folder, words: &str, code: i32) -> Ran {
    let ran = folder.run(words);
    assert_eq!(ran.code, code, "{words}: {}{}", ran.out, ran.err);
    ran
}

/// Stories of one or two seconds, for what is the same in all.
fn brief() -> impl Iterator<Item = StoryFile> {
    ["latency-not-bandwidth", "tcp-states", "head-of-line", "retry-storm"].into_iter().map(|name| find(name).unwrap())
}

/// What runs each story many times does so for brief ones, and for all if `SCHISM_SEEDS` is set.
pub(crate) fn brief_or_all() -> Vec<StoryFile> {
    if std::env::var_os(SEEDS).is_some() { catalogue() } else { brief().collect() }
}

/// As [`Folder::run`], without a network; where user namespaces are switched off, with the one that there is.
fn run_cut_off(folder: &Folder, words: &str) -> Ran {
    let unshare = |program: &OsStr| {
        let mut command = Command::new("unshare");
        command.arg("-rn").arg(program);
        command
    };
    if !unshare("true".as_ref()).status().is_ok_and(|status| status.success()) {
        return folder.run(words);
    }
    let schism = folder.command(words);
    let mut command = unshare(schism.get_program());
    command.args(schism.get_args()).current_dir(schism.get_current_dir().unwrap());
    Ran::from(command.output().unwrap())
}

pub(crate) fn broken(claims: &[Claim]) -> Vec<String> {
    let shown = |claim: &Claim| {
        format!("{}: {} {:?} instead of {}", claim.variant, claim.name, claim.measured, claim.predicted)
    };
    claims.iter().filter(|claim| !claim.holds).map(shown).collect()
}

/// What is wrong with the `answers` of a lesson: one that the run contradicts, or a number that comes with none.
fn wrong_answers(story: &StoryFile, compared: &Comparison) -> Vec<String> {
    let mut wrong = Vec::new();
    let questions = &story.lesson.questions;
    for (number, question) in questions.iter().enumerate().filter(|(_, question)| question.number().is_some()) {
        let Some(answers) = question.answers.as_ref().filter(|all| !all.right.is_empty() && !all.wrong.is_empty())
        else {
            wrong.push(format!("question {} says neither what is right nor what is wrong", number + 1));
            continue;
        };
        for (answer, is_right) in
            answers.right.iter().map(|answer| (answer, true)).chain(answers.wrong.iter().map(|answer| (answer, false)))
        {
            let mut given = vec![String::new(); questions.len()];
            given[number] = answer.to_string();
            if grade(&story.lesson, &given, &compared.claims)[number].right != is_right {
                wrong.push(format!("question {}: {answer} is not {is_right}", number + 1));
            }
        }
    }
    wrong
}

/// Whatever a request did is accounted for: its spans follow each other from its beginning to its end, and their sum is the
/// latency that its story measured.
fn spans_add_up(story: &StoryFile, compared: &Comparison) {
    for run in &compared.runs {
        let (name, variant) = (&story.name, run.setup.variant);
        let lives = &run.observed.lives;
        assert!(lives.len() > 1, "{name}, {variant}: no request is followed");
        for life in lives {
            let mut at_ns = life.at_ns;
            for span in &life.spans {
                assert_eq!(span.from_ns, at_ns, "{name}, {variant}: {life:?}");
                at_ns = span.until_ns;
            }
            assert!(life.ended_ns.is_none_or(|ended_ns| ended_ns == at_ns), "{name}, {variant}: {life:?}");
            assert!(life.served.is_some() || life.ended_ns.is_none(), "{name}, {variant}: served or not? {life:?}");
        }
        // What ends at once (a client without a free port) has no span.
        let ended = lives.iter().filter(|life| life.ended_ns.is_some_and(|ended_ns| ended_ns > life.at_ns));
        let spans: usize = ended.clone().map(|life| life.spans.len()).sum();
        assert!(spans >= ended.count(), "{name}, {variant}: {spans} spans");
    }
}

/// A lesson shows its evidence as pictures: there is something to draw.
fn evidence_can_be_drawn(story: &StoryFile, compared: &Comparison) {
    let shown = compared.runs.iter().find(|run| run.setup.variant == story.lesson.evidence).unwrap();
    let mut charts = shown.observed.evidence.iter().map(Chart::of);
    assert!(charts.any(|chart| !chart.series.is_empty() && !chart.labels.is_empty()), "{}", story.name);
}

/// The naive variants fail where the fixed ones do not.
fn naive_ones_fail(story: &StoryFile, compared: &Comparison) {
    let Decides { claim, more_is_better } = story.decides.clone().unwrap_or_else(|| panic!("{}", story.name));
    let name = &story.name;
    let of = |naive: bool| {
        let variants = story.model.variants().iter().filter(move |variant| variant.naive == naive);
        variants.filter_map(|variant| {
            let found = compared.claims.iter().find(|found| found.variant == variant.name && found.name == claim)?;
            found.measured
        })
    };
    let sign = if more_is_better { 1.0 } else { -1.0 };
    let best_naive = of(true).map(|value| sign * value).fold(f64::NEG_INFINITY, f64::max);
    let worst_fixed = of(false).map(|value| sign * value).fold(f64::INFINITY, f64::min);
    assert!(best_naive.is_finite() && worst_fixed.is_finite(), "{name}: both kinds measure `{claim}`");
    assert!(best_naive < worst_fixed, "{name}: {claim}, naive {best_naive}, fixed {worst_fixed}");
}

/// `SCHISM_SEEDS=20` is what the project's figures are from. Whether the claims of every story hold under one seed, its chapter
/// shows.
#[test]
fn every_seed_meets_every_prediction() {
    let seeds = Seeds::from_environment(1).unwrap();
    for story in brief_or_all() {
        for seed in seeds.iter() {
            let compared = tell(&story, seed);
            naive_ones_fail(&story, &compared);
            spans_add_up(&story, &compared);
            evidence_can_be_drawn(&story, &compared);
            assert!(compared.holds(), "{}, seed {seed}: {:?}", story.name, broken(&compared.claims));
            assert_eq!(wrong_answers(&story, &compared), Vec::<String>::new(), "{}, seed {seed}", story.name);
            // A formula for the least latency that distance allows must not be above the measurement.
            for claim in compared.claims.iter().filter(|claim| story.name == "five-data-centres" && claim.unit == "ms")
            {
                assert!(claim.measured >= Some(claim.predicted), "seed {seed}: {claim:?}");
            }
        }
    }
}

/// What is wrong with the marks of a lesson's choices: one that its run contradicts, or that nothing tries.
fn wrong_marks(story: &StoryFile, seed: u64) -> Vec<String> {
    let questions = story.lesson.questions.iter().filter(|question| !question.choices.is_empty());
    let choices = questions.flat_map(|question| question.choices.iter().map(move |choice| (question, choice)));
    let mark = |(question, choice): (&Question, &Choice)| {
        let wrong = |why: &str| Some(format!("{}: `{}`, marked {}: {why}", story.name, choice.text, choice.right));
        if question.trials.is_empty() {
            return wrong("its question has no trials");
        }
        // A choice that cannot be run says why; otherwise the file is refused.
        let tried = play(&*story.model, question, choice, seed).unwrap()?;
        let cures = tried.iter().all(|tried| tried.met);
        if cures == choice.right { None } else { wrong(&format!("{tried:?}")) }
    };
    std::thread::scope(|scope| {
        let started: Vec<_> = choices.map(|choice| scope.spawn(move || mark(choice))).collect();
        started.into_iter().filter_map(|thread| thread.join().unwrap()).collect()
    })
}

#[test]
fn each_choice_is_marked_as_its_run_shows() {
    for story in brief_or_all() {
        for seed in Seeds::from_environment(1).unwrap().iter() {
            let wrong = wrong_marks(&story, seed);
            assert!(wrong.is_empty(), "seed {seed}: {wrong:#?}");
        }
    }
}

/// The proof that it can fail: in a world in which a wrong choice is a cure, or the right one is none, it is noticed.
#[test]
fn a_choice_that_is_marked_wrongly_is_noticed() {
    for (name, from, to, noticed) in [
        // A sixth vote beside three and two does not help the west.
        ("split-brain", "east_beside_witness = 2, west", "east_beside_witness = 3, west", "one in the third place"),
        // A database that can do all audit records at once: then a bigger pool is what is missing.
        ("pool-exhaustion", "slow_at_once = 100", "slow_at_once = 250", "Give the pool more connections"),
        // Half a second of backlog is served before any client gives up, whatever the clients do.
        ("retry-storm", "stall_s = 2.0", "stall_s = 0.4", "Exponential back-off"),
    ] {
        let text = listed(name).unwrap().text;
        assert!(text.contains(from), "`{from}` is in {name}");
        let story = StoryFile::parse("own.toml", &text.replace(from, to)).unwrap();
        let wrong = wrong_marks(&story, 11);
        assert!(wrong.iter().any(|wrong| wrong.contains(noticed)), "{name}: {noticed} in {wrong:#?}");
    }
}

/// With other parameters another choice may be right; an explanation says which story its figures are from.
#[test]
fn a_changed_story_is_marked_by_its_own_runs() {
    let text = listed("pool-exhaustion").unwrap().text;
    let changed = |to: &str| {
        let mut story = StoryFile::parse("own.toml", &text.replace("slow_at_once = 100", to)).unwrap().told(7);
        story.lesson.mark_by_runs(&*story.model, 7).unwrap();
        story.lesson
    };
    let lesson = changed("slow_at_once = 400");
    assert!(lesson.setting.ends_with("Changed in this file: slow_at_once is 400, not 100.\n"), "{}", lesson.setting);
    assert!(lesson.questions[0].because.as_ref().unwrap().starts_with("In the story as it is shipped: "));
    let bigger = letter_of(&lesson.questions[1].choices, |choice| choice.text.starts_with("Give the pool more"));
    let judged = grade(&lesson, &["50".into(), bigger], &[]).remove(1);
    assert!(judged.right, "{judged:?}");
    assert_eq!(judged.because, "Fast calls served in time: 100.0 %. Good.");
    // "Three seconds instead of one" says nothing about a story in which it was two.
    let text = text.replace("patience_s = 1.0", "patience_s = 2.0");
    let mut lesson = StoryFile::parse("own.toml", &text).unwrap().lesson;
    lesson.mark_by_runs(&*find("pool-exhaustion").unwrap().model, 7).unwrap();
    assert_eq!((lesson.questions.len(), lesson.left_out.len()), (1, 1));
}

/// A request that is on its way at the moment of the move is refused after it, not before.
#[test]
fn nothing_is_refused_before_the_move() {
    let story = stories::find("dns-failover").unwrap();
    for seed in 0..3 {
        let compared = stories::compare(&*story.model, story.model.variant("ttl-hour"), seed).unwrap();
        let rows = &compared.runs[0].observed.evidence[0].rows;
        let refused = |row: &Vec<String>| row[3].parse::<u32>().unwrap();
        let (before, after): (Vec<_>, Vec<_>) = rows.iter().partition(|row| row[0].starts_with('-'));
        assert!(before.len() == 2 && before.iter().all(|row| refused(row) == 0), "seed {seed}: {rows:?}");
        assert!(after.iter().all(|row| refused(row) > 100), "seed {seed}: {rows:?}");
    }
}

/// The proof that the claims can fail: the runs use another parameter than the prediction.
#[test]
fn a_parameter_changed_behind_its_back_breaks_the_prediction() {
    for story in brief_or_all() {
        let unaware = story.model.predict();
        let breaks = |variant: &'static Variant| {
            let compared = stories::compare(&*story.perturbed, [variant], 11).unwrap();
            assert!(
                compared.holds(),
                "{}: a prediction that is compared of it holds: {:?}",
                story.name,
                broken(&compared.claims)
            );
            !broken(&join(&unaware, variant.name, &compared.runs[0].observed.measured)).is_empty()
        };
        let is_noticed = story.perturbed.variants().iter().any(breaks);
        assert!(is_noticed, "{}: {:?} changes nothing", story.name, story.perturbed.parameters());
    }
}

/// Any parameter, however absurd, gives a clear error or a run, never a panic.
#[test]
fn no_parameter_makes_it_panic() {
    for Listed { name, text, .. } in STORIES {
        let story = stories::find(name).unwrap();
        for (field, value) in story.model.parameters() {
            let extremes: &[&str] =
                if value.is_integer() { &["0", "4294967295", "-1"] } else { &["0.0", "-1.0", "1e300", "nan", "inf"] };
            for extreme in extremes {
                let from = text.lines().find(|line| line.starts_with(&format!("{field} = "))).unwrap();
                let own = text.replacen(from, &format!("{field} = {extreme}"), 1);
                if let Err(error) = StoryFile::parse("own.toml", &own) {
                    let said = error.plain();
                    assert!(said.starts_with("own.toml:") && said.contains("help: "), "{name}, {field}: {said}");
                }
            }
        }
    }
}

#[test]
fn another_process_shows_the_same() {
    let folder = Folder::new();
    for story in brief_or_all() {
        let words = format!("lesson {} --seed 5 --answer {} --format json", story.name, story.lesson.example());
        let there = run(&folder, &words, 0).last();
        assert_eq!(there["digest"], tell(&story, 5).digest().to_string(), "{}", story.name);
    }
}

#[test]
fn a_lesson_gives_nothing_away_before_an_answer() {
    let folder = Folder::new();
    for story in brief_or_all() {
        for form in ["text", "json"] {
            let asked = run(&folder, &format!("lesson {} --seed 5 --format {form}", story.name), 0);
            let hidden = story.lesson.questions.iter().flat_map(|question| &question.choices);
            for text in hidden.map(|choice| choice.because.as_str()).chain([story.lesson.moral.as_str()]) {
                let start: String = text.chars().take(30).collect();
                assert!(!asked.out.contains(&start), "{} {form} tells `{start}`", story.name);
            }
            assert!(!asked.out.contains("claims hold") && !asked.out.contains("\"claims\""), "{}", asked.out);
            assert!(!asked.out.contains("\"right\""), "{}", asked.out);
        }
    }
    let revealed = run(&folder, "lesson retry-storm --seed 5 --reveal", 0);
    assert!(revealed.out.contains("claims hold"), "{}", revealed.out);
}

#[test]
fn a_class_is_graded_and_what_was_tampered_with_is_listed() {
    let folder = Folder::new();
    let choices =
        [("ada", "0", true), ("bob", "0", false), ("eve", "99", true), ("old", "0", true), ("two", "0", true)];
    let answers = choices.map(|(student, number, right)| (student, answer_of("retry-storm", student, number, right)));
    for (student, answer) in &answers {
        run(&folder, &format!("lesson retry-storm --student {student} --out class --answer {answer}"), 0);
    }
    let again = run(&folder, "lesson retry-storm --student ada --out class --answer 0,a,a", 64);
    assert!(again.err.contains("the first one counts"), "{}", again.err);
    let file = |student: &str| format!("class/{student}-retry-storm.json");
    let read = |student: &str| std::fs::read_to_string(folder.path(&file(student))).unwrap();
    folder.write(&file("eve"), &read("eve").replace("\"99\"", "\"0\""));
    folder.write(&file("old"), &read("old").replace("\"lesson_version\": 3", "\"lesson_version\": 0"));
    std::fs::create_dir(folder.path("class/late")).unwrap();
    folder.write("class/late/two-retry-storm.json", &read("two"));
    folder.write(&file("mal"), &read("ada"));
    folder.write("class/notes.json", "{}");

    let ran = run(&folder, "lesson grade class --format json", 1);
    let summary = ran.last();
    for (state, count) in
        [("files", 8), ("ok", 3), ("edited", 1), ("duplicate", 2), ("wrong_version", 1), ("unreadable", 1)]
    {
        assert_eq!(summary[state], count, "{state} in {}", ran.out);
    }
    let csv = run(&folder, "lesson grade class --csv", 1);
    assert!(csv.out.starts_with("student,lesson,score,of,answer,state,why,file\n"), "{}", csv.out);
    let [(_, ada), (_, bob), ..] = &answers;
    assert!(csv.out.contains(&format!("ada,retry-storm,3,3,\"{ada}\",ok,,ada-retry-storm.json")), "{}", csv.out);
    assert!(csv.out.contains(&format!("bob,retry-storm,1,3,\"{bob}\",ok,")), "{}", csv.out);
    run(&folder, "lesson grade nowhere", 65);
}

/// Who waits has something to read, and is told that it takes a while.
#[cfg(unix)]
#[test]
fn the_story_comes_before_the_run() {
    for (name, before, after) in [
        ("retry-storm", "You look at", "1. The stall is over"),
        ("dns-is-slow", "Is it an attack", "You have 30 minutes"),
    ] {
        let both = format!("{} lesson {name} 2>&1 < /dev/null", super::PROGRAM);
        let said = String::from_utf8(Command::new("sh").args(["-c", &both]).output().unwrap().stdout).unwrap();
        let at =
            [before, "Simulating ...", after].map(|part| said.find(part).unwrap_or_else(|| panic!("{part}: {said}")));
        assert!(at.is_sorted(), "{said}");
    }
}

#[test]
fn what_cannot_be_asked_is_told_what_can() {
    let folder = Folder::new();
    for (words, code, part) in [
        ("lesson retry-strom", 65, "mean `retry-storm`?"),
        ("lesson retry-storm --answer 1", 64, "3 questions and 1 answers"),
        ("lesson retry-storm --answer 1,z,a", 64, "allowed: a, b, c, d"),
        ("lesson retry-storm --answer 150,a,a", 64, "`150` is a percentage that cannot be; allowed: 0 to 100"),
        ("lesson dns-outage --answer=-27,a", 64, "allowed: 0 or more queries"),
        ("lesson retry-storm --student ../x --answer 1,a", 64, "an ID is up to 64"),
        ("lesson retry-storm --html page.html", 64, "--reveal"),
        ("lesson retry-storm --ask 1", 64, "`retry-storm` is a lesson and has no --ask; answer with --answer 50,a,a"),
        ("lesson", 64, "Usage"),
    ] {
        let ran = run(&folder, words, code);
        assert!(ran.err.contains(part), "{words}: {}", ran.err);
    }
}

#[test]
fn a_story_of_ones_own_is_run_by_its_path() {
    let folder = Folder::new();
    let text = listed("retry-storm").unwrap().text;
    folder.write("own.toml", &text.replace("stall_s = 2.0", "stall_s = 1.5"));
    let own = run(&folder, "lesson own.toml --reveal --format json", 0).last();
    assert_ne!(own["digest"], run(&folder, "lesson retry-storm --reveal --format json", 0).last()["digest"]);
    let answered = run(&folder, "lesson own.toml --answer 0,a,a", 0).out;
    assert!(answered.contains("All measurements: schism-classroom lesson own.toml --seed 0 --reveal"), "{answered}");
    folder.write("own.toml", &text.replace("stall_s = 2.0", "stall_s = \"2 s\""));
    let line = text.lines().position(|line| line == "stall_s = 2.0").unwrap() + 1;
    let ran = run(&folder, "lesson own.toml", 65);
    assert!(ran.err.contains(&format!("own.toml:{line}:")), "{}", ran.err);
    // A question that the changed parameters leave without an answer is named, and does not keep the others from being asked.
    folder.write("own.toml", &listed("head-of-line").unwrap().text.replace("work_ms = 1000.0", "work_ms = 30.0"));
    let ran = run(&folder, "lesson own.toml", 0);
    assert!(ran.out.contains("Not asked, since it is about the story as it is shipped: "), "{}", ran.out);
    folder.write("scenario.toml", schism::scenario::embedded()[0].1);
    let ran = run(&folder, "lesson scenario.toml", 65);
    assert!(ran.err.contains("scenario.toml holds no lesson"), "{}", ran.err);
}

/// A story about systems of the testbed has the page of their runs.
#[test]
fn a_lesson_is_written_as_a_page() {
    let folder = Folder::new();
    for (name, part) in [("retry-storm", "claims hold"), ("split-brain", "schism compare split-brain --seed 7")] {
        run(&folder, &format!("lesson {name} --seed 7 --reveal --html page.html"), 0);
        let page = std::fs::read_to_string(folder.path("page.html")).unwrap();
        assert!(page.contains(part), "{name}");
    }
}

mod chapters {
    //! Each story's chapter shows what its lesson prints.

    use super::*;
    use schism_classroom::stories::case::cases;
    use std::path::{Path, PathBuf};

    /// The seed of every transcript.
    const SEED: u64 = 7;

    fn command(story: &StoryFile) -> String {
        format!("lesson {} --seed {SEED} --answer {}", story.name, story.lesson.example())
    }

    fn chapter(name: &str) -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/lessons").join(name)
    }

    /// Compares what a chapter shows after a command with what that prints, and takes it over where that is asked for.
    fn shown(page: &str, command: &str, folder: &Folder) {
        let path = chapter(page);
        let text = std::fs::read_to_string(&path).unwrap_or_default();
        let start = format!("```console\n$ cargo classroom {command}\n");
        let at = text.find(&start).unwrap_or_else(|| panic!("{} shows `{command}`", path.display())) + start.len();
        let end = at + text[at..].find("```").unwrap();
        let printed = run_cut_off(folder, &format!("{command} --ascii")).out;
        assert!(!printed.contains(" ."), "a quantity without its unit in:\n{printed}");
        assert!(printed.lines().all(|line| line.chars().count() <= 80), "a line is too long in:\n{printed}");
        if text[at..end] == printed {
            return;
        }
        let may_write = std::env::var_os("BLESS").is_some() && std::env::var_os("CI").is_none();
        assert!(
            may_write,
            "{} shows\n{}\nbut the command prints\n{printed}\nto take it over: BLESS=1 cargo test -p schism-classroom chapters",
            path.display(),
            &text[at..end]
        );
        std::fs::write(&path, format!("{}{printed}{}", &text[..at], &text[end..])).unwrap();
    }

    #[test]
    fn show_what_the_lesson_prints() {
        let folder = Folder::checkout();
        catalogue().iter().for_each(|story| shown(&format!("{}.md", story.name), &command(story), &folder));
    }

    #[test]
    fn show_what_the_case_prints() {
        let folder = Folder::checkout();
        for case in cases() {
            let case = case.told(SEED);
            let letter = letter_of(&case.causes, |cause| cause.right);
            let cause = case.causes.iter().find(|cause| cause.right).unwrap();
            let asked: Vec<String> = cause.seen_by.iter().map(usize::to_string).collect();
            let asked = asked.join(",");
            let command = format!("lesson {} --seed {SEED} --ask {asked} --cause {letter} --cure a", case.name);
            shown("cases.md", &command, &folder);
        }
    }

    #[test]
    fn are_all_named_by_the_teachers_page() {
        let page = std::fs::read_to_string(chapter("README.md")).unwrap();
        for story in catalogue() {
            assert!(page.contains(&format!("({}.md)", story.name)), "docs/lessons/README.md names {}", story.name);
        }
    }
}

/// What the spans are called agrees with what stories measure by other means.
#[test]
fn the_parts_of_requests_are_what_their_stories_measure() {
    let mean_ms = |lives: &[Life], part: Part| {
        let of = lives.iter().flat_map(|life| &life.spans).filter(|span| span.part == part);
        let sum: u64 = of.map(|span| span.until_ns - span.from_ns).sum();
        sum as f64 / lives.len() as f64 / 1e6
    };
    let measured = |run: &StoryRun, claim: &str| {
        run.observed.measured.iter().find(|found| found.claim == claim).map(|found| found.value).unwrap()
    };
    for run in tell(&find("latency-not-bandwidth").unwrap(), 7).runs {
        let lives = &run.observed.lives;
        let (distance, queue) = (mean_ms(lives, Part::Distance), mean_ms(lives, Part::Queueing));
        let expected = [measured(&run, "of it, distance"), measured(&run, "of it, waiting for the server")];
        // The story counts as distance what is left: also the rest of a step with which each of 30 answers ends.
        assert!((0.0..=31.0).contains(&(expected[0] - distance)), "{distance} and {expected:?}");
        assert!((queue - expected[1]).abs() < 0.1, "{queue} and {expected:?}");
    }
    // A second of work is no distance: of the first page's files each is one second in work, and twice 40 ms under way.
    let head_of_line = find("head-of-line").unwrap();
    for run in tell(&head_of_line, 7).runs {
        let page = &run.observed.lives[..50];
        let (work, distance) = (mean_ms(page, Part::Processing), mean_ms(page, Part::Distance));
        assert!((1000.0..1010.0).contains(&work), "{}: {work}", run.setup.variant);
        assert!((80.0..100.0).contains(&distance), "{}: {distance}", run.setup.variant);
    }
    // However long a request waits for a place in a queue, or for an answer that was lost: distance is what the links take.
    let crowd = "phones = 100000\naccepted_per_s = 1000.0".parse().unwrap();
    for (name, changes, naive, longest_ms) in [
        ("consistency-or-availability", toml::Table::new(), "dual-primary", 4 * 10),
        ("million-connections", crowd, "one-address", 4 * 20),
    ] {
        let model = find(name).unwrap().model.with(&changes).unwrap();
        let run = stories::compare(&*model, model.variant(naive), 7).unwrap().runs.remove(0);
        let spans = run.observed.lives.iter().flat_map(|life| &life.spans);
        let distances = spans.filter(|span| span.part == Part::Distance);
        let longest = distances.max_by_key(|span| span.until_ns - span.from_ns).unwrap();
        assert!(longest.until_ns - longest.from_ns <= longest_ms * 1_000_000, "{name}: {longest:?}");
    }
    // Who gave up was not served.
    let one_region = find("one-region").unwrap();
    let compared = stories::compare(&*one_region.model, one_region.model.variant("ipv6-first"), 7).unwrap();
    let lives = compared.runs[0].observed.lives.iter().filter(|life| life.at_ns > 5_000_000_000);
    let (served, unserved): (Vec<&Life>, Vec<&Life>) = lives.partition(|life| life.served == Some(true));
    let share = 100.0 * unserved.len() as f64 / (served.len() + unserved.len()) as f64;
    let expected = measured(&compared.runs[0], "cannot connect, of all users");
    assert!((share - expected).abs() < 0.5, "{share} and {expected}");
    // In a storm, requests stand in a queue for nothing; before it they hardly wait.
    let compared = tell(&find("retry-storm").unwrap(), 7);
    let storm = &compared.runs.iter().find(|run| run.setup.variant == "immediate").unwrap().observed.lives;
    let (before, after): (Vec<Life>, Vec<Life>) =
        storm.iter().filter(|life| life.ended_ns.is_some()).cloned().partition(|life| life.at_ns < 10_000_000_000);
    assert!(mean_ms(&before, Part::Queueing) < 10.0 && mean_ms(&after, Part::Queueing) > 1000.0);
    assert!(before.iter().all(|life| life.served == Some(true)), "each was served before");
}
