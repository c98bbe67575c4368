//! Shortens a program's input and output for error messages.

use serde_json::Value;

/// Truncates a line for use in an error message.
pub fn abbreviate(line: &str) -> String {
    const MAX_CHARS: usize = 160;
    truncate(line.trim(), MAX_CHARS)
}

fn truncate(text: &str, max_chars: usize) -> String {
    match text.char_indices().nth(max_chars) {
        Some((offset, _)) => format!("{}...", &text[..offset]),
        None => text.to_owned(),
    }
}

/// Describes the line of a lockstep event.
pub fn describe_event(line: &str) -> String {
    // A program can send a body that is nested too deeply to be parsed.
    let Ok(event) = serde_json::from_str::<Value>(line) else {
        return abbreviate(line);
    };

    match event["event"].as_str() {
        Some("init") => format!("init with disk {}", abbreviate_fields(&event["disk"])),
        Some("timer") => format!("timer {}", abbreviate_fields(&event["timer"])),
        _ => {
            let sender = event["src"].as_str().unwrap_or_default();
            format!("message from {sender} {}", abbreviate_fields(&event["body"]))
        }
    }
}

/// Formats JSON with each field shortened by itself, so that a long one does not hide those after it. `type` comes first.
pub fn abbreviate_fields(value: &Value) -> String {
    const LEVELS: usize = 2;
    abbreviate_levels(value, LEVELS)
}

fn abbreviate_levels(value: &Value, levels: usize) -> String {
    const MAX_FIELDS: usize = 12;
    const MAX_FIELD_CHARS: usize = 48;

    let (Value::Object(object), 1..) = (value, levels) else {
        return truncate(&value.to_string(), MAX_FIELD_CHARS);
    };

    let mut fields: Vec<String> = Vec::new();
    for (name, value) in object {
        let field = format!(
            "{}: {}",
            truncate(name, MAX_FIELD_CHARS),
            abbreviate_levels(value, levels - 1)
        );
        let position = if name == "type" { 0 } else { fields.len() };
        fields.insert(position, field);
    }

    if fields.len() > MAX_FIELDS {
        let middle = MAX_FIELDS / 2..fields.len() - MAX_FIELDS / 2;
        fields.splice(middle, ["...".to_owned()]);
    }
    format!("{{{}}}", fields.join(", "))
}
