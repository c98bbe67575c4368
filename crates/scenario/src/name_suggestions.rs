//! Help text for unknown names.

/// Returns help text that lists the allowed `names`, with a "did you mean" suggestion if one is close to `name`.
pub fn allowed_names_help(name: &str, names: Vec<&str>) -> String {
    if names.is_empty() {
        return "no values are allowed here".to_string();
    }
    let list = names.join(", ");
    let distance = |candidate: &str| strsim::damerau_levenshtein(name, candidate);
    match names.iter().min_by_key(|candidate| distance(candidate)) {
        Some(nearest) if distance(nearest) <= (nearest.len().max(name.len()) / 3).max(1) => {
            format!("did you mean `{nearest}`? allowed: {list}")
        }
        _ => format!("allowed: {list}"),
    }
}
