//! Searches for an order of the transfers that explains every balance that was read.
//!
//! A transfer writes every account that it reads, so snapshot isolation and serializability coincide for this workload:
//! transfers take effect in some order, and each read returns the balances after a prefix of it. Neither level bounds
//! the age of a snapshot, so a read is treated as if it had been invoked at the start of the history. That search is
//! expensive, and runs only if the history is not linearizable.
//!
//! The general search tries every indeterminate transfer at every later position, which is too slow for a test with
//! faults. The first attempts therefore give such transfers a deadline. They can only prove a history valid.

use super::{account_name, parse_accounts};
use crate::history::columnar::{CompletionType, MAX_TIME_NS};
use crate::history::formats::{Edn, FormatError};
use crate::linearizability::SearchBudget;
use crate::linearizability::sequential_model::{Invocation, Model, ModelVerdict, OperationTimes, ViolationEvidence};
use crate::models::ConsistencyModel;
use crate::models::check_by_model_name::KeyEvents;
use crate::models::fallback_search::{
    BUDGET_EXHAUSTED, IndexedCall, find_breaking_response, is_linearizable, is_linearizable_until,
};
use crate::models::operation_intervals::{OperationSpan, OperationTimeline, ValueInterner};

/// The balance of each account, by account ID. An account that a read omits is empty.
type Balances = Vec<i128>;

/// For each of the first attempts, the number of reads after its invocation within which an indeterminate transfer must
/// take effect.
const PROMPT_READS: [usize; 2] = [16, 256];

#[derive(Clone)]
enum LedgerOp {
    Transfer { from: usize, to: usize, amount: i128 },
    Read { balances: Balances, start_ns: u64 },
}

/// A bank whose initial balances may be unknown. In that case, the first read determines the state.
struct Ledger {
    initial: Option<Balances>,
    /// The time after which the state is known, in nanoseconds. A read that starts later is not the first.
    known_after_ns: u64,
}

impl Model for Ledger {
    type State = Option<Balances>;
    type Op = LedgerOp;
    type Ret = ();

    fn initial(&self) -> Option<Balances> {
        self.initial.clone()
    }

    fn step(&self, state: &Option<Balances>, op: &LedgerOp, _: Option<&()>) -> Option<Option<Balances>> {
        match op {
            LedgerOp::Read { balances, .. } => {
                state.as_ref().is_none_or(|known| known == balances).then(|| Some(balances.clone()))
            }
            LedgerOp::Transfer { from, to, amount } => Some(state.clone().map(|mut balances| {
                balances[*from] -= amount;
                balances[*to] += amount;
                balances
            })),
        }
    }

    fn is_read(&self, op: &LedgerOp) -> bool {
        matches!(op, LedgerOp::Read { start_ns, .. } if self.initial.is_some() || *start_ns > self.known_after_ns)
    }
}

/// A [`Ledger`] whose responses say whether an operation was acknowledged. Other operations may have no effect.
struct OptionalTransfers<'a>(&'a Ledger);

impl Model for OptionalTransfers<'_> {
    type State = Option<Balances>;
    type Op = LedgerOp;
    type Ret = bool;

    fn initial(&self) -> Self::State {
        self.0.initial()
    }

    fn step(&self, state: &Self::State, op: &LedgerOp, _: Option<&bool>) -> Option<Self::State> {
        self.0.step(state, op, None)
    }

    fn steps(&self, state: &Self::State, op: &LedgerOp, is_ok: Option<&bool>, _: OperationTimes) -> Vec<Self::State> {
        self.step(state, op, is_ok).into_iter().chain((is_ok == Some(&false)).then(|| state.clone())).collect()
    }

    fn is_read(&self, op: &LedgerOp) -> bool {
        self.0.is_read(op)
    }
}

/// Returns `true` if the history has indeterminate transfers, and is linearizable with each of them taking effect soon
/// after its invocation or never.
fn is_promptly_linearizable(
    ledger: &Ledger,
    events: &KeyEvents,
    calls: &[IndexedCall<LedgerOp, ()>],
    budget: SearchBudget,
) -> bool {
    let reads: Vec<_> = calls
        .iter()
        .filter(|call| matches!(call.op, LedgerOp::Read { .. }))
        .map(|read| &events.spans[read.at])
        .collect();
    let attempt = |window: usize| {
        let to_invocation = |call: &IndexedCall<LedgerOp, ()>| {
            let OperationSpan { client, is_ok, start_ns, end_ns, .. } = events.spans[call.at];
            let deadline = reads.get(reads.partition_point(|read| read.start_ns <= start_ns) + window);
            let end_ns = if is_ok { end_ns } else { deadline.map_or(MAX_TIME_NS, |read| read.end_ns) };
            Invocation::ok(client, start_ns..end_ns, call.op.clone(), is_ok)
        };
        is_linearizable(&OptionalTransfers(ledger), &calls.iter().map(to_invocation).collect::<Vec<_>>(), budget)
    };
    calls.iter().any(|call| call.ret.is_none()) && PROMPT_READS.into_iter().any(|window| attempt(window) == Some(true))
}

/// Checks the events of a bank that has at least one acknowledged read.
pub(super) fn check(events: &KeyEvents, budget: SearchBudget) -> Result<ModelVerdict, FormatError> {
    let calls = parse_calls(events)?;
    let is_read = |call: &&IndexedCall<LedgerOp, ()>| matches!(call.op, LedgerOp::Read { .. });
    let first = calls.iter().filter(is_read).min_by_key(|call| events.end(call.at)).expect("a read was acknowledged");
    let is_initial = calls.iter().all(|call| is_read(&call) || events.start(call.at) > events.end(first.at));
    let initial = match &first.op {
        LedgerOp::Read { balances, .. } if is_initial => Some(balances.clone()),
        _ => None,
    };
    let mut ledger = Ledger { initial, known_after_ns: events.spans[first.at].end_ns };
    if is_promptly_linearizable(&ledger, events, &calls, budget) {
        return Ok(ModelVerdict::Valid);
    }
    let is_valid_until = |instant_ns| is_linearizable_until(&ledger, events, &calls, instant_ns, budget);
    match is_valid_until(u64::MAX) {
        Some(true) => return Ok(ModelVerdict::Valid),
        Some(false) => {}
        None => return Ok(ModelVerdict::Inconclusive(format!("the totals are correct, but {BUDGET_EXHAUSTED}"))),
    }
    let involved = (0..events.operations.len()).collect();
    let (read, operations) =
        find_breaking_response(events, involved, |instant_ns| is_valid_until(instant_ns) != Some(false));
    let message = format!(
        "{} read balances that the acknowledged and indeterminate transfers do not explain",
        events.describe(read)
    );
    let violation = ModelVerdict::Invalid(vec![ViolationEvidence::new(message.clone(), &operations)]);
    if matches!(events.consistency, ConsistencyModel::Linearizable | ConsistencyModel::STRICT_SERIALIZABLE) {
        return Ok(violation);
    }
    let mut timeline = OperationTimeline::from_events(&events.operations, events.history);
    calls.iter().filter(is_read).for_each(|read| timeline.spans[read.at].start_ns = 0);
    ledger.known_after_ns = u64::MAX;
    Ok(match is_linearizable_until(&ledger, &timeline, &calls, u64::MAX, budget) {
        Some(true) => ModelVerdict::Valid,
        Some(false) => violation,
        None => ModelVerdict::Inconclusive(format!(
            "{message}, unless snapshots were stale; {BUDGET_EXHAUSTED}; use --consistency strict-serializable if \
             the database promises current snapshots"
        )),
    })
}

/// Returns the acknowledged reads and the transfers that did not fail.
fn parse_calls(events: &KeyEvents) -> Result<Vec<IndexedCall<LedgerOp, ()>>, FormatError> {
    let (mut accounts, mut calls) = (ValueInterner::default(), Vec::new());
    for (at, operation) in events.operations.iter().enumerate() {
        let op = match (&*operation.f, operation.completion) {
            ("read", CompletionType::Ok) => {
                let mut balances = Balances::new();
                for (account, balance) in parse_accounts(events, at)? {
                    let account = accounts.intern(account) as usize;
                    balances.resize(accounts.names.len(), 0);
                    if let Edn::Integer(balance) = balance {
                        balances[account] = (*balance).into();
                    }
                }
                LedgerOp::Read { balances, start_ns: operation.start_ns }
            }
            ("transfer", CompletionType::Ok | CompletionType::Info) => {
                let transfer = operation.update_value();
                let [Some(from), Some(to), Some(Edn::Integer(amount))] =
                    ["from", "to", "amount"].map(|name| transfer.get(name))
                else {
                    let expected = "expected a transfer such as {:from 0, :to 1, :amount 5}";
                    return events.reject(at, format!("{expected}, found {}", transfer.abbreviate()));
                };
                let [from, to] = [from, to].map(|account| accounts.intern(account_name(account)) as usize);
                LedgerOp::Transfer { from, to, amount: (*amount).into() }
            }
            _ => continue,
        };
        calls.push(IndexedCall { at, op, ret: events.is_ok(at).then_some(()) });
    }
    for call in &mut calls {
        if let LedgerOp::Read { balances, .. } = &mut call.op {
            balances.resize(accounts.names.len(), 0);
        }
    }
    Ok(calls)
}
