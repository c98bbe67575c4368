//! Tests of the page that shows a lesson's results.

use schism_lessons::lessons::{compare_variants, find_lesson};
use schism_lessons::report::lesson_html::render_lesson_report;
use schism_report::html_page::content_security_policy;

fn render(title: &str) -> String {
    let mut lesson_file = find_lesson("retry-storm").unwrap();
    lesson_file.title = title.into();
    let comparison = compare_variants(&*lesson_file.model, lesson_file.model.variants().iter().take(2), 7).unwrap();
    render_lesson_report(
        &lesson_file,
        &comparison,
        "cargo run -- lesson retry-storm --seed 7 --reveal",
    )
}

#[test]
fn page_is_self_contained_and_deterministic() {
    let page = render("A stall");

    assert!(!page.contains("{{"), "a placeholder was not replaced");
    for external in ["http://", "https://", "src=", "@import", "url("] {
        assert!(
            !page.replace("http://www.w3.org/2000/svg", "").contains(external),
            "{external}"
        );
    }
    assert_eq!(page, render("A stall"));
}

#[test]
fn policy_allows_only_embedded_script_and_style() {
    let page = render("</script><b>&\"{{data}}");
    let between = |from: &str, to: &str| page.split_once(from).unwrap().1.split_once(to).unwrap().0;
    let policy = content_security_policy(between("</main>", "</body>"), between("<style>", "</style>"));

    assert!(page.contains(&format!("content=\"{policy}\"")));
    assert!(!policy.contains("unsafe"));
    assert!(page.contains("&lt;/script&gt;&lt;b&gt;&amp;&quot;{{data}}"));
    assert!(!page.contains("</script><b>"));
}
