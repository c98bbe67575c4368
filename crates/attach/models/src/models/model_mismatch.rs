//! Finds the operation that keeps the model of a history from being inferred.

use super::{MODELS, NamedModel};
use crate::history::formats::{FormatError, RawHistory};

/// The operations of a history that a model does not accept.
struct Mismatches {
    model: &'static NamedModel,
    count: usize,
    first: Option<FormatError>,
}

impl Mismatches {
    /// Returns `None` if `model` accepts no update of `history`. Reads alone do not suggest a model.
    fn find(model: &'static NamedModel, history: &RawHistory) -> Option<Mismatches> {
        let mut mismatches = Mismatches {
            model,
            count: 0,
            first: None,
        };
        let mut accepts_update = false;

        for (index, operation) in history.operations.iter().enumerate() {
            match model.validate_operation(history, index) {
                Ok(()) => accepts_update |= &*operation.f != "read",
                Err(error) => {
                    mismatches.count += 1;
                    mismatches.first.get_or_insert(error);
                }
            }
        }
        accepts_update.then_some(mismatches)
    }
}

/// Returns an error for the first operation that contradicts the model which accepts the most operations of `history`.
///
/// Returns `None` if no model accepts more operations than a register does, or if one accepts all. Then no single
/// operation is at fault.
pub fn find_model_mismatch(history: &RawHistory) -> Option<FormatError> {
    let register_mismatches = history.count_non_register_operations();
    if register_mismatches == 0 {
        return None;
    }

    let candidates = MODELS.iter().filter_map(|model| Mismatches::find(model, history));
    let closest = candidates.min_by_key(|candidate| candidate.count)?;
    if closest.count >= register_mismatches {
        return None;
    }

    let FormatError { line, reason } = closest.first?;
    let name = closest.model.name;
    let reason = format!("this operation contradicts --model {name}, which the others suggest: {reason}");
    Some(history.locate_error(FormatError { line, reason }))
}
