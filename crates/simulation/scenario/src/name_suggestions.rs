//! Help text for unknown names.

use crate::units::unit_of;

/// The length in bytes beyond which names are not compared. That takes memory for the product of their lengths.
const MAX_COMPARED_BYTES: usize = 255;

/// Returns help text that lists the allowed `names`, with a "did you mean" suggestion if one is close to `name`.
pub fn allowed_names_help(name: &str, names: Vec<&str>) -> String {
    if names.is_empty() {
        return "no values are allowed here".to_string();
    }
    let list = names.join(", ");
    let Some(nearest) = similar_name(name, &names).or_else(|| same_quantity(name, &names)) else {
        return format!("allowed: {list}");
    };

    // With another unit, the value has to change too.
    match unit_of(nearest) {
        Some(unit) if unit_of(name) != Some(unit) => format!("did you mean `{nearest}`, in {unit}? allowed: {list}"),
        _ => format!("did you mean `{nearest}`? allowed: {list}"),
    }
}

/// Returns the one of `names` that differs from `name` only in its unit, as `loss_ppm` does from `loss`.
fn same_quantity<'a>(name: &str, names: &[&'a str]) -> Option<&'a str> {
    let stem = name.rsplit_once('_').map(|(stem, _)| stem);
    names.iter().copied().find(|candidate| {
        let Some((quantity, _)) = candidate.rsplit_once('_') else {
            return false;
        };
        unit_of(candidate).is_some() && (quantity == name || Some(quantity) == stem)
    })
}

/// Returns the one of `names` that is closest to `name`, if `name` is likely a misspelling of it.
pub fn similar_name<'a>(name: &str, names: &[&'a str]) -> Option<&'a str> {
    let distance = |candidate: &str| strsim::damerau_levenshtein(name, candidate);
    let is_comparable = |candidate: &&str| name.len().max(candidate.len()) <= MAX_COMPARED_BYTES;
    let candidates = names.iter().copied().filter(is_comparable);
    let nearest = candidates.min_by_key(|candidate| distance(candidate))?;

    let length = nearest.len().max(name.len());
    let max_edits = (length / 3).max(1);
    (distance(nearest) <= max_edits).then_some(nearest)
}
