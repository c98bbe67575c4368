//! Finds the parts of a workload that a run left untested. The checkers see only successful requests, so a node that
//! refuses or ignores a request would otherwise pass.

use super::workload_trait::RequestExchange;
use schism::kv::Response;
use std::collections::BTreeMap;

/// Returns a message for each kind of request that was sent but never succeeded. Maelstrom's `stats` checker has the
/// same rule.
pub(super) fn find_unsuccessful_requests(exchanges: &BTreeMap<u32, RequestExchange>) -> Vec<String> {
    let mut has_succeeded: BTreeMap<String, bool> = BTreeMap::new();
    for exchange in exchanges.values() {
        let kind = exchange.request_type();
        let is_success = match kind {
            "cas" => exchange.outcome == Some(Response::Swapped),
            _ => exchange.outcome.is_some(),
        };
        *has_succeeded.entry(format!("`{kind}`")).or_default() |= is_success;
    }

    // The only cas that succeeded may have created a key. If a cas that replaces a value went unanswered, those
    // requests count as a kind of their own.
    let replacing = || {
        exchanges
            .values()
            .filter(|cas| cas.request_type() == "cas" && !cas.request["from"].is_null())
    };
    let has_any_cas_succeeded = has_succeeded.get("`cas`") == Some(&true);
    if has_any_cas_succeeded && replacing().any(|cas| cas.outcome.is_none()) {
        let has_swapped = replacing().any(|cas| cas.outcome == Some(Response::Swapped));
        has_succeeded.insert("value-replacing `cas`".to_owned(), has_swapped);
    }

    let unsuccessful = has_succeeded.into_iter().filter(|(_, has_succeeded)| !has_succeeded);
    unsuccessful
        .map(|(kind, _)| format!("no {kind} request succeeded"))
        .collect()
}
