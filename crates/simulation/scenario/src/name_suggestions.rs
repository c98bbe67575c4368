//! Help text for unknown names.

/// Returns help text that lists the allowed `names`, with a "did you mean" suggestion if one is close to `name`.
pub fn allowed_names_help(name: &str, names: Vec<&str>) -> String {
    if names.is_empty() {
        return "no values are allowed here".to_string();
    }
    let list = names.join(", ");
    match similar_name(name, &names) {
        Some(nearest) => format!("did you mean `{nearest}`? allowed: {list}"),
        None => format!("allowed: {list}"),
    }
}

/// Returns the one of `names` that is closest to `name`, if `name` is likely a misspelling of it.
pub fn similar_name<'a>(name: &str, names: &[&'a str]) -> Option<&'a str> {
    let distance = |candidate: &str| strsim::damerau_levenshtein(name, candidate);
    let nearest = names.iter().copied().min_by_key(|candidate| distance(candidate))?;

    let length = nearest.len().max(name.len());
    let max_edits = (length / 3).max(1);
    (distance(nearest) <= max_edits).then_some(nearest)
}
