//! Placeholders in the arguments and files of a program.

/// Replaces each `{name}` in `text` with its value. `{{` is a literal brace.
///
/// # Errors
/// Returns the first name that has no value.
pub fn expand_placeholders(text: &str, value: &dyn Fn(&str) -> Option<String>) -> Result<String, String> {
    let (mut expanded, mut rest) = (String::new(), text);
    while let Some((before, after)) = rest.split_once('{') {
        if let Some(after) = after.strip_prefix('{') {
            expanded.extend([before, "{"]);
            rest = after;
            continue;
        }
        let Some((name, after)) = after.split_once('}') else { break };
        expanded.push_str(before);
        expanded.push_str(&value(name).ok_or_else(|| name.to_owned())?);
        rest = after;
    }
    expanded.push_str(rest);
    Ok(expanded)
}
