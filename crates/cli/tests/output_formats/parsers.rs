//! Reads each output format with a parser that shares no code with schism.

use clojure_reader::edn::Edn;
use html5gum::{DefaultEmitter, Token, Tokenizer};
use pulldown_cmark::{Event, Options, Parser};
use schism_checks::history::text_escaping::escape_control_chars;
use serde_json::Value;
use std::error::Error;
use std::process::Command;

pub(crate) type Parsed = Result<Document, Box<dyn Error>>;

/// An output, divided into what a reader takes as structure and what it takes as text.
pub(crate) struct Document {
    pub markup: Vec<String>,
    content: Content,
}

enum Content {
    /// The strings that a program reads. They must be exact.
    Strings(Vec<String>),
    /// The text that a person sees. Its control characters are spelled out, and its white space may differ.
    Shown(String),
}

impl Document {
    fn from_strings(markup: Vec<String>, strings: Vec<String>) -> Parsed {
        let content = Content::Strings(strings);
        Ok(Document { markup, content })
    }

    fn from_shown_text(markup: Vec<String>, text: String) -> Parsed {
        let is_invisible = |c: &char| (c.is_control() && !matches!(c, '\n' | '\t')) || *c == '\u{202e}';
        if let Some(character) = text.chars().find(is_invisible) {
            return Err(format!("it shows the control character {character:?}").into());
        }
        let content = Content::Shown(text);
        Ok(Document { markup, content })
    }

    pub(crate) fn contains(&self, text: &str) -> bool {
        match &self.content {
            Content::Strings(strings) => strings.iter().any(|string| string.contains(text)),
            Content::Shown(shown) => without_spaces(shown).contains(&without_spaces(&escape_control_chars(text))),
        }
    }
}

/// Removes white space, which an output may rewrap, and may spell out if it is a control character.
fn without_spaces(text: &str) -> String {
    let mut text: String = text.split_whitespace().collect();
    for spelled_out in [r"\u0009", r"\u000b", r"\u000c", r"\u000d", r"\u0085"] {
        text = text.replace(spelled_out, "");
    }
    text
}

pub(crate) fn terminal(output: &str) -> Parsed {
    Document::from_shown_text(Vec::new(), output.to_owned())
}

/// Reads Markdown with GitHub's extensions.
pub(crate) fn markdown(output: &str) -> Parsed {
    let options = Options::ENABLE_TABLES | Options::ENABLE_STRIKETHROUGH | Options::ENABLE_MATH;
    let mut markup = Vec::new();
    let mut text = String::new();
    for event in Parser::new_ext(output, options) {
        match event {
            Event::Text(part) | Event::Code(part) => text += &part,
            other => markup.push(format!("{other:?}")),
        }
    }
    Document::from_shown_text(markup, text)
}

pub(crate) fn xml(output: &str) -> Parsed {
    let mut markup = Vec::new();
    let mut text = String::new();
    for node in roxmltree::Document::parse(output)?.descendants() {
        if node.is_text() {
            text += node.text().unwrap_or_default();
            continue;
        }

        markup.push(format!("{:?} {}", node.node_type(), node.tag_name().name()));
        for attribute in node.attributes() {
            markup.push(attribute.name().to_owned());
            text += attribute.value();
        }
    }
    Document::from_shown_text(markup, text)
}

pub(crate) fn html(output: &str) -> Parsed {
    // Only the embedded scripts and data, in Base64, have such long lines. They would take most of the test's time.
    let lines = output.split_inclusive('\n');
    let page: String = lines.filter(|line| line.len() < 100_000).collect();

    let mut emitter = DefaultEmitter::<()>::default();
    // Read the content of `<script>` and `<title>` as a browser does.
    emitter.naively_switch_states(true);

    let mut markup = Vec::new();
    let mut text = String::new();
    for Ok(token) in Tokenizer::new_with_emitter(page.as_str(), emitter) {
        match token {
            Token::String(part) => text += str::from_utf8(&part)?,
            Token::StartTag(tag) => markup.push(format!("{:?} {:?}", tag.name, tag.attributes.keys())),
            other => markup.push(format!("{other:?}")),
        }
    }
    Document::from_shown_text(markup, text)
}

/// Reads the lines that GitHub Actions takes as commands.
pub(crate) fn annotations(output: &str) -> Parsed {
    let mut markup = Vec::new();
    let mut text = String::new();
    for line in output.lines().filter_map(|line| line.strip_prefix("::error ")) {
        let (properties, message) = line.split_once("::").ok_or("an annotation has no message")?;
        markup.push(format!("{} properties", properties.split(',').count()));
        text += &message.replace("%0A", "\n").replace("%0D", "\r").replace("%25", "%");
    }
    Document::from_shown_text(markup, text)
}

pub(crate) fn csv(output: &str) -> Parsed {
    let mut markup = Vec::new();
    let mut text = String::new();
    for record in csv::Reader::from_reader(output.as_bytes()).into_records() {
        for cell in &record? {
            let is_formula = cell.starts_with(['=', '+', '-', '@', '\t', '\r']);
            markup.push(if is_formula { "formula" } else { "text" }.to_owned());
            text += cell;
        }
    }
    Document::from_shown_text(markup, text)
}

/// Returns the words that bash would pass to a command.
pub(crate) fn shell_command(output: &str) -> Parsed {
    // Text that escapes its quotes may redirect the output to a file.
    let dir = tempfile::tempdir()?;
    let script = format!("printf '%s\\0' {output}");
    let printed = Command::new("bash").args(["-c", &script]).current_dir(&dir).output()?;

    let words = String::from_utf8(printed.stdout)?;
    let words: Vec<String> = words.split_terminator('\0').map(String::from).collect();
    Document::from_strings(vec![format!("{} words", words.len())], words)
}

fn list_strings(value: &Value) -> Vec<String> {
    match value {
        Value::String(text) => vec![text.clone()],
        Value::Array(items) => items.iter().flat_map(list_strings).collect(),
        Value::Object(fields) => fields.values().flat_map(list_strings).collect(),
        _ => Vec::new(),
    }
}

pub(crate) fn json(output: &str) -> Parsed {
    Document::from_strings(Vec::new(), list_strings(&serde_json::from_str(output)?))
}

pub(crate) fn json_lines(output: &str) -> Parsed {
    let lines: Vec<Value> = output.lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
    let markup = vec![format!("{} lines", lines.len())];
    Document::from_strings(markup, list_strings(&lines.into()))
}

/// Reads Porcupine's operations, in which a string that is not a plain word is quoted twice.
pub(crate) fn porcupine(output: &str) -> Parsed {
    let strings = list_strings(&serde_json::from_str(output)?);
    let unquote = |text: String| serde_json::from_str(&text).unwrap_or(text);
    Document::from_strings(Vec::new(), strings.into_iter().map(unquote).collect())
}

pub(crate) fn toml(output: &str) -> Parsed {
    let table: toml::Table = toml::from_str(output)?;
    let markup = table.keys().cloned().collect();
    Document::from_strings(markup, list_strings(&serde_json::to_value(table)?))
}

/// Reads one EDN map on each line.
pub(crate) fn edn(output: &str) -> Parsed {
    let mut markup = Vec::new();
    let mut text = String::new();
    for line in output.lines() {
        // Clojure reads `\u001b`, but this parser does not. The escape is therefore compared as it is spelled.
        let parts: Vec<String> = line.split(r"\\").map(|part| part.replace(r"\u", r"\\u")).collect();
        let line = parts.join(r"\\");

        let (event, rest) = clojure_reader::edn::read(&line).map_err(|error| format!("{error:?}"))?;
        markup.push(rest.to_owned());
        read_edn_value(&event, &mut markup, &mut text);
    }
    Document::from_shown_text(markup, text)
}

fn read_edn_value(value: &Edn<'_>, markup: &mut Vec<String>, text: &mut String) {
    match value {
        // A name is a keyword if it can be one, and otherwise a string.
        Edn::Str(string) | Edn::Key(string) => {
            markup.push("string".to_owned());
            *text += &string.replace('\r', r"\u000d");
        }
        Edn::Vector(items) => {
            for item in items {
                read_edn_value(item, markup, text);
            }
        }
        Edn::Map(entries) => {
            for (key, value) in entries {
                markup.push(key.to_string());
                read_edn_value(value, markup, text);
            }
        }
        other => markup.push(other.to_string()),
    }
}
