//! A bank: transfers move money between accounts, and a read answers the balances of all.
//!
//! A store that reads one state of all accounts, as snapshot isolation promises, shows the same total each time, and no balance
//! below zero (Jepsen's `bank`). Which total is right is not in a history: it is the one that most reads have, and no less than
//! what was transferred at once.

use super::events::{NamedModel, Object};
use super::timeline::Timeline;
use crate::history::columns::Ending;
use crate::history::formats::{Edn, FormatError, RawOperation};
use crate::linearizability::Budget;
use crate::linearizability::model::{Evidence, Finding, Invocation, Model};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Accounts between which money is moved. None is ever overdrawn, and a read sees all of them at one moment.
#[derive(Debug, Clone, Copy)]
pub struct Bank {
    /// How many accounts there are, at least 2.
    pub accounts: usize,
    /// What each holds at first. The service must begin with it.
    pub opening: u64,
}

/// Five accounts with 100 each.
impl Default for Bank {
    fn default() -> Bank {
        Bank { accounts: 5, opening: 100 }
    }
}

/// What a [`Bank`] is asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum BankOp {
    /// Move money between two accounts, which are counted from 0.
    Transfer {
        /// The account that pays.
        from: usize,
        /// The account that is paid.
        to: usize,
        /// How much.
        amount: u64,
    },
    /// Tell the balances of all accounts.
    Read,
}

/// What a [`Bank`] answers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum BankAnswer {
    /// The money was moved.
    Transferred,
    /// There was too little in the account, so nothing was moved.
    TooLittle,
    /// The balances of all accounts, in order.
    Balances(Vec<u64>),
}

impl Model for Bank {
    type State = Vec<u64>;
    type Op = BankOp;
    type Ret = BankAnswer;

    fn initial(&self) -> Vec<u64> {
        vec![self.opening; self.accounts]
    }

    fn step(&self, balances: &Vec<u64>, op: &BankOp, ret: Option<&BankAnswer>) -> Option<Vec<u64>> {
        let mut after = balances.clone();
        let answer = match *op {
            BankOp::Transfer { from, amount, .. } if balances[from] < amount => BankAnswer::TooLittle,
            BankOp::Transfer { from, to, amount } => {
                after[from] -= amount;
                after[to] += amount;
                BankAnswer::Transferred
            }
            BankOp::Read => BankAnswer::Balances(balances.clone()),
        };
        ret.is_none_or(|ret| *ret == answer).then_some(after)
    }

    fn is_read(&self, op: &BankOp) -> bool {
        matches!(op, BankOp::Read)
    }

    /// Only refutes: equal totals do not show that there is an order.
    fn fast_check(&self, history: &[Invocation<&BankOp, &BankAnswer>], _: Budget) -> Option<Finding> {
        let mut reads = Vec::new();
        for (at, call) in history.iter().enumerate() {
            match (call.op, call.ret) {
                (BankOp::Read, Some(BankAnswer::Balances(balances))) => {
                    let total = balances.iter().copied().map(i128::from).sum();
                    reads.push(Read { at, total, has_accounts: !balances.is_empty() });
                }
                (BankOp::Read, Some(_)) => return None,
                _ => {}
            }
        }
        Some(Finding::Broken(vec![total_changed(&Timeline::new(history), &reads)?]))
    }
}

pub(super) const MODEL: NamedModel = NamedModel {
    name: "bank",
    object: "a bank, by its totals",
    promise: "snapshot-isolated",
    operations: &["transfer", "read"],
    is_sure: |operations: &[RawOperation]| {
        let mut reads = operations.iter().filter(|operation| &*operation.f == "read" && operation.ending == Ending::Ok);
        let is_balance = |(_, balance): &(Edn, Edn)| matches!(balance, Edn::Integer(_));
        let is_bank = |read: &RawOperation| matches!(&read.told, Edn::Map(accounts) if accounts.iter().all(is_balance));
        operations.iter().any(|operation| &*operation.f == "transfer")
            || reads.clone().next().is_some() && reads.all(is_bank)
    },
    judge,
};

/// A bank that allows more.
const OVERDRAFT: &str = "a bank whose accounts may be overdrawn";

/// A read that was answered.
struct Read {
    at: usize,
    total: i128,
    /// Whether it had any account.
    has_accounts: bool,
}

fn judge(object: &Object, _: Budget) -> Result<Finding, FormatError> {
    let (mut reads, mut wrong) = (Vec::new(), Vec::new());
    for (at, operation) in object.operations.iter().enumerate() {
        if &*operation.f != "read" || operation.ending != Ending::Ok {
            continue;
        }
        let accounts: Vec<(String, &Edn)> = match &operation.told {
            Edn::Map(accounts) => accounts.iter().map(|(account, balance)| (account.spelt(), balance)).collect(),
            Edn::Vector(balances) => {
                balances.iter().enumerate().map(|(account, balance)| (account.to_string(), balance)).collect()
            }
            other => {
                return object.refuse(at, format!("a read of a bank answers a map of balances, not {}", other.spelt()));
            }
        };
        let mut total = 0;
        for (account, balance) in &accounts {
            match balance {
                Edn::Integer(balance) => {
                    total += i128::from(*balance);
                    if *balance < 0 {
                        wrong.push((
                            at,
                            format!("{} read {balance} in account {account}: it was overdrawn", object.who(at)),
                            true,
                        ));
                    }
                }
                Edn::Nil => {
                    wrong.push((at, format!("{} read no balance of account {account}", object.who(at)), false));
                }
                other => return object.refuse(at, format!("a balance is a whole number, not {}", other.spelt())),
            }
        }
        reads.push(Read { at, total, has_accounts: !accounts.is_empty() });
    }
    if reads.is_empty() {
        return Ok(Finding::Undecided("the balances were never read".to_owned()));
    }
    let evidence = |(at, sentence, may_be)| {
        let explained_by = if may_be { Some(OVERDRAFT.to_owned()) } else { None };
        Evidence { sentence, operations: vec![at], explained_by }
    };
    let wrong = wrong.into_iter().next().map(evidence);
    let evidence = total_changed(object, &reads).or_else(|| too_little(object, &reads)).into_iter().chain(wrong);
    let evidence: Vec<Evidence> = evidence.collect();
    Ok(if evidence.is_empty() { Finding::Holds } else { Finding::Broken(evidence) })
}

/// A read of less than what was moved in one transfer: that was in some account all the while.
fn too_little(object: &Object, reads: &[Read]) -> Option<Evidence> {
    let moved =
        object.operations.iter().enumerate().filter_map(|(at, operation)| match operation.asked.get("amount") {
            Some(Edn::Integer(amount)) if &*operation.f == "transfer" && operation.ending == Ending::Ok => {
                Some((i128::from(*amount), at))
            }
            _ => None,
        });
    let (amount, transfer) = moved.max()?;
    let read = reads.iter().find(|read| read.total < amount)?;
    let sentence = format!(
        "{} read {} in all accounts together, but {} had transferred {amount}",
        object.who(read.at),
        read.total,
        object.who(transfer)
    );
    let explained_by = read.has_accounts.then(|| OVERDRAFT.to_owned());
    Some(Evidence { sentence, operations: vec![transfer, read.at], explained_by })
}

fn total_changed(timeline: &Timeline, reads: &[Read]) -> Option<Evidence> {
    let mut times: BTreeMap<i128, usize> = BTreeMap::new();
    reads.iter().for_each(|read| *times.entry(read.total).or_default() += 1);
    let most = times.values().copied().max()?;
    let usual = reads.iter().find(|read| times[&read.total] == most)?;
    let other = reads.iter().find(|read| read.total != usual.total)?;
    let sentence = format!(
        "{} read {} in all accounts together, and {} read {}: no transfer changes the total",
        timeline.who(other.at),
        other.total,
        timeline.who(usual.at),
        usual.total
    );
    Some(Evidence::new(sentence, &[usual.at, other.at]))
}
