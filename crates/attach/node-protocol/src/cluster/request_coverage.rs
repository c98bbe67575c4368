//! Finds the parts of a workload that a run left untested. The checkers see only successful requests, so a node that
//! refuses or ignores a request would otherwise pass.

use super::workload_trait::RequestExchange;
use schism_trace::kv::Response;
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

    let mut messages = Vec::new();
    for (kind, is_success) in &has_succeeded {
        if !is_success {
            messages.push(format!("no {kind} request succeeded"));
        }
    }

    // Every cas that succeeded may merely have created a key.
    let has_any_cas_succeeded = has_succeeded.get("`cas`") == Some(&true);
    if has_any_cas_succeeded && is_replacing_cas_untested(exchanges) {
        messages.push("no value-replacing `cas` request succeeded".to_owned());
    }
    messages
}

/// Returns `true` if, of the cas requests that expect a value, one did not complete and none has swapped.
fn is_replacing_cas_untested(exchanges: &BTreeMap<u32, RequestExchange>) -> bool {
    let outcomes: Vec<Option<Response>> = exchanges
        .values()
        .filter(|cas| cas.request_type() == "cas" && !cas.request["from"].is_null())
        .map(|cas| cas.outcome)
        .collect();
    outcomes.contains(&None) && !outcomes.contains(&Some(Response::Swapped))
}
