//! The bank model: transfers move money between accounts, and a read returns all balances.
//!
//! Under snapshot isolation, every read sees the same total and no negative balance (Jepsen's `bank` workload). A
//! history does not record the correct total, so the checker uses the total that was read most often. This total must
//! be at least as large as the largest transfer. If the totals are correct, the `transfer_order` module checks that the
//! transfers explain the individual balances.

mod transfer_order;

use super::ConsistencyModel;
use super::check_by_model_name::{KeyEvents, NamedModel};
use super::operation_intervals::OperationTimeline;
use crate::history::columnar::CompletionType;
use crate::history::formats::{Edn, FormatError, RawOperation};
use crate::history::list_append::ConsistencyLevel;
use crate::linearizability::SearchBudget;
use crate::linearizability::sequential_model::{Invocation, Model, ModelVerdict, ViolationEvidence};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A model of accounts with atomic transfers. No account can be overdrawn, and a read returns a consistent snapshot of
/// all balances.
#[derive(Debug, Clone, Copy)]
pub struct Bank {
    /// The number of accounts. Must be at least 2.
    pub accounts: usize,
    /// The initial balance of each account. The service must start with the same balances.
    pub initial_balance: u64,
}

/// Five accounts with a balance of 100 each.
impl Default for Bank {
    fn default() -> Bank {
        Bank { accounts: 5, initial_balance: 100 }
    }
}

/// A request to a [`Bank`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum BankOp {
    /// Transfers money between two accounts, which are numbered from 0.
    Transfer {
        /// The account to debit.
        from: usize,
        /// The account to credit.
        to: usize,
        /// The amount to transfer.
        amount: u64,
    },
    /// Reads the balances of all accounts.
    Read,
}

/// A response from a [`Bank`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum BankResponse {
    /// The transfer succeeded.
    Transferred,
    /// The transfer was rejected because the source account's balance was too low.
    InsufficientFunds,
    /// The balances of all accounts, in order.
    Balances(Vec<u64>),
}

impl Model for Bank {
    type State = Vec<u64>;
    type Op = BankOp;
    type Ret = BankResponse;

    fn initial(&self) -> Vec<u64> {
        vec![self.initial_balance; self.accounts]
    }

    fn step(&self, balances: &Vec<u64>, op: &BankOp, ret: Option<&BankResponse>) -> Option<Vec<u64>> {
        let mut after = balances.clone();
        let response = match *op {
            BankOp::Transfer { from, amount, .. } if balances[from] < amount => BankResponse::InsufficientFunds,
            BankOp::Transfer { from, to, amount } => {
                after[from] -= amount;
                after[to] += amount;
                BankResponse::Transferred
            }
            BankOp::Read => BankResponse::Balances(balances.clone()),
        };
        ret.is_none_or(|ret| *ret == response).then_some(after)
    }

    fn is_read(&self, op: &BankOp) -> bool {
        matches!(op, BankOp::Read)
    }

    /// Detects only violations, because equal totals do not imply linearizability.
    fn fast_check(&self, history: &[Invocation<&BankOp, &BankResponse>], _: SearchBudget) -> Option<ModelVerdict> {
        let mut reads = Vec::new();
        for (at, call) in history.iter().enumerate() {
            match (call.op, call.ret) {
                (BankOp::Read, Some(BankResponse::Balances(balances))) => {
                    let total = balances.iter().copied().map(i128::from).sum();
                    reads.push(Read { at, total, has_accounts: !balances.is_empty() });
                }
                (BankOp::Read, Some(_)) => return None,
                _ => {}
            }
        }
        Some(ModelVerdict::Invalid(vec![total_changed(&OperationTimeline::new(history), &reads)?]))
    }
}

pub(super) const MODEL: NamedModel = NamedModel {
    name: "bank",
    description: "a bank",
    consistency_models: &[
        ConsistencyModel::Isolation(ConsistencyLevel::SnapshotIsolation),
        ConsistencyModel::Isolation(ConsistencyLevel::Serializable),
        ConsistencyModel::STRICT_SERIALIZABLE,
        ConsistencyModel::Linearizable,
    ],
    operations: &["transfer", "read"],
    is_unambiguous: |operations: &[RawOperation]| {
        let mut reads =
            operations.iter().filter(|operation| &*operation.f == "read" && operation.completion == CompletionType::Ok);
        let is_balance = |(_, balance): &(Edn, Edn)| matches!(balance, Edn::Integer(_));
        let is_bank =
            |read: &RawOperation| matches!(&read.result, Edn::Map(accounts) if accounts.iter().all(is_balance));
        operations.iter().any(|operation| &*operation.f == "transfer")
            || reads.clone().next().is_some() && reads.all(is_bank)
    },
    check_events,
};

/// The weaker model that allows negative balances.
const OVERDRAFT: &str = "a bank whose accounts may be overdrawn";

/// An acknowledged read.
struct Read {
    at: usize,
    total: i128,
    /// Whether the read returned at least one account.
    has_accounts: bool,
}

fn check_events(events: &KeyEvents, budget: SearchBudget) -> Result<ModelVerdict, FormatError> {
    let (mut reads, mut anomalies) = (Vec::new(), Vec::new());
    for (at, operation) in events.operations.iter().enumerate() {
        if &*operation.f != "read" || operation.completion != CompletionType::Ok {
            continue;
        }
        let accounts = parse_accounts(events, at)?;
        let mut total = 0;
        for (account, balance) in &accounts {
            match balance {
                Edn::Integer(balance) => {
                    total += i128::from(*balance);
                    if *balance < 0 {
                        anomalies.push((
                            at,
                            format!("{} read {balance} in account {account}: it was overdrawn", events.describe(at)),
                            true,
                        ));
                    }
                }
                Edn::Nil => {
                    anomalies.push((
                        at,
                        format!("{} read no balance for account {account}", events.describe(at)),
                        false,
                    ));
                }
                other => {
                    return events.reject(at, format!("expected an integer balance, found {}", other.to_edn_string()));
                }
            }
        }
        reads.push(Read { at, total, has_accounts: !accounts.is_empty() });
    }
    if reads.is_empty() {
        return Ok(ModelVerdict::Inconclusive("the balances were never read".to_owned()));
    }
    let evidence = |(at, message, is_overdraft)| {
        let explained_by = if is_overdraft { Some(OVERDRAFT.to_owned()) } else { None };
        ViolationEvidence { message, operations: vec![at], explained_by }
    };
    let anomalies = anomalies.into_iter().next().map(evidence);
    let evidence =
        total_changed(events, &reads).or_else(|| total_below_transfer(events, &reads)).into_iter().chain(anomalies);
    let evidence: Vec<ViolationEvidence> = evidence.collect();
    if evidence.is_empty() { transfer_order::check(events, budget) } else { Ok(ModelVerdict::Invalid(evidence)) }
}

/// Returns the name and the balance of each account in the result of a read.
fn parse_accounts<'a>(events: &KeyEvents<'a>, at: usize) -> Result<Vec<(String, &'a Edn)>, FormatError> {
    match &events.operations[at].result {
        Edn::Map(accounts) => Ok(accounts.iter().map(|(account, balance)| (account_name(account), balance)).collect()),
        Edn::Vector(balances) => Ok((0..).map(|account: usize| account.to_string()).zip(balances).collect()),
        other => events
            .reject(at, format!("expected a bank read to return a map of balances, found {}", other.to_edn_string())),
    }
}

/// Returns the name of an account. `"3"` and `3` are the same account, because the keys of a JSON object are strings.
fn account_name(account: &Edn) -> String {
    account.name().map_or_else(|| account.to_edn_string(), str::to_owned)
}

/// Finds a read whose total is less than the amount of a single transfer. The accounts must always have held at least
/// that amount.
fn total_below_transfer(events: &KeyEvents, reads: &[Read]) -> Option<ViolationEvidence> {
    let moved =
        events.operations.iter().enumerate().filter_map(|(at, operation)| match operation.argument.get("amount") {
            Some(Edn::Integer(amount)) if &*operation.f == "transfer" && operation.completion == CompletionType::Ok => {
                Some((i128::from(*amount), at))
            }
            _ => None,
        });
    let (amount, transfer) = moved.max()?;
    let read = reads.iter().find(|read| read.total < amount)?;
    let message = format!(
        "{} read a total balance of {}, which is too low: {} had transferred {amount}",
        events.describe(read.at),
        read.total,
        events.describe(transfer)
    );
    let explained_by = read.has_accounts.then(|| OVERDRAFT.to_owned());
    Some(ViolationEvidence { message, operations: vec![transfer, read.at], explained_by })
}

fn total_changed(timeline: &OperationTimeline, reads: &[Read]) -> Option<ViolationEvidence> {
    let mut counts: BTreeMap<i128, usize> = BTreeMap::new();
    reads.iter().for_each(|read| *counts.entry(read.total).or_default() += 1);
    let max = counts.values().copied().max()?;
    let usual = reads.iter().find(|read| counts[&read.total] == max)?;
    let other = reads.iter().find(|read| read.total != usual.total)?;
    let message = format!(
        "{} read a total balance of {}, but {} read {}; transfers must not change the total",
        timeline.describe(other.at),
        other.total,
        timeline.describe(usual.at),
        usual.total
    );
    Some(ViolationEvidence::new(message, &[usual.at, other.at]))
}
