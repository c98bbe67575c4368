//! Finds the parts of a workload that a run left untested. The checkers see only successful requests, so a node that
//! refuses or ignores a request would otherwise pass.

use super::workload_trait::RequestExchange;
use schism::kv::Response;
use schism::trace::HostId;
use std::collections::BTreeMap;
use std::time::Duration;

/// Returns a message for each kind of request that was sent but never succeeded. Maelstrom's `stats` checker has the
/// same rule.
pub(super) fn find_unsuccessful_requests(exchanges: &BTreeMap<u32, RequestExchange>) -> Vec<String> {
    let mut has_succeeded: BTreeMap<String, bool> = BTreeMap::new();
    for exchange in exchanges.values() {
        let (kind, is_success) = match exchange.request_type() {
            "cas" => ("`cas`".to_owned(), exchange.outcome == Some(Response::Swapped)),
            "txn" if exchange.is_update => ("appending `txn`".to_owned(), exchange.outcome.is_some()),
            "txn" => ("read-only `txn`".to_owned(), exchange.outcome.is_some()),
            other => (format!("`{other}`"), exchange.outcome.is_some()),
        };
        *has_succeeded.entry(kind).or_default() |= is_success;
    }
    // A cas that creates a key says nothing about one that replaces a value, unless all of those were answered.
    let replacing = || exchanges.values().filter(|cas| cas.request_type() == "cas" && !cas.request["from"].is_null());
    if has_succeeded.get("`cas`") == Some(&true) && replacing().any(|cas| cas.outcome.is_none()) {
        let has_swapped = replacing().any(|cas| cas.outcome == Some(Response::Swapped));
        has_succeeded.insert("value-replacing `cas`".to_owned(), has_swapped);
    }
    let unsuccessful = has_succeeded.into_iter().filter(|(_, has_succeeded)| !has_succeeded);
    unsuccessful.map(|(kind, _)| format!("no {kind} request succeeded")).collect()
}

/// Returns the operation ID of each node's final read: the last read that the node answered, if that read started at
/// least `convergence_delay` after every update.
pub(super) fn find_final_reads(
    exchanges: &BTreeMap<u32, RequestExchange>,
    convergence_delay: Duration,
) -> BTreeMap<HostId, u32> {
    let updates = exchanges.values().filter(|exchange| exchange.is_update);
    let converged_ns = updates.map(|update| update.start_ns).max().unwrap_or(0) + convergence_delay.as_nanos() as u64;
    let reads = exchanges.iter().filter(|(_, read)| read.start_ns >= converged_ns && read.outcome.is_some());
    reads.map(|(id, read)| (read.addressee, *id)).collect()
}
