//! A lock with fencing tokens and an optional lease. It is checked by search.

use crate::linearizability::model::{Model, Times};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A lock. Whoever gets it is given a token that is greater than all before, and lets it go with that token.
#[derive(Debug, Clone, Copy, Default)]
pub struct Lock {
    /// After how long a lock that was not released is free again; `None`: never. It is held for at least that long after its
    /// holder asked for it.
    pub lease: Option<Duration>,
}

/// What a [`Lock`] is asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum LockOp {
    /// Get the lock, if it is free.
    Acquire,
    /// Let it go.
    Release {
        /// The token that was given with it.
        token: u64,
    },
}

/// What a [`Lock`] answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum LockAnswer {
    /// The lock is its client's.
    Granted {
        /// Greater than all tokens before.
        token: u64,
    },
    /// Somebody else holds it.
    Busy,
    /// It was let go.
    Released,
    /// The token is not that of the holder: the lease has ended.
    NotHeld,
}

/// What is known of a [`Lock`] at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct LockState {
    /// The greatest token that is known to have been given.
    pub(super) newest: Option<u64>,
    holder: Holder,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Holder {
    Nobody,
    /// Its token, unless the answer was lost; and the earliest instant at which the lease may end, in nanoseconds.
    Somebody {
        token: Option<u64>,
        until_ns: u64,
    },
}

impl Model for Lock {
    type State = LockState;
    type Op = LockOp;
    type Ret = LockAnswer;

    fn initial(&self) -> LockState {
        LockState { newest: None, holder: Holder::Nobody }
    }

    fn step(&self, state: &LockState, op: &LockOp, ret: Option<&LockAnswer>) -> Option<LockState> {
        self.steps(state, op, ret, Times { called_ns: 0, returned_ns: Some(0) }).pop()
    }

    fn steps(&self, state: &LockState, op: &LockOp, ret: Option<&LockAnswer>, times: Times) -> Vec<LockState> {
        let (is_held, token, until_ns) = match state.holder {
            Holder::Nobody => (false, None, 0),
            Holder::Somebody { token, until_ns } => (true, token, until_ns),
        };
        let may_be_over = self.lease.is_some() && times.returned_ns.is_none_or(|at_ns| at_ns >= until_ns);
        let may_be_free = !is_held || may_be_over;
        let lease_ns = self.lease.map_or(u64::MAX, |lease| lease.as_nanos() as u64);
        let held = |token| Holder::Somebody { token, until_ns: times.called_ns.saturating_add(lease_ns) };
        let after = match (op, ret) {
            (LockOp::Acquire, Some(LockAnswer::Granted { token })) if may_be_free && Some(*token) > state.newest => {
                Some(LockState { newest: Some(*token), holder: held(Some(*token)) })
            }
            (LockOp::Acquire, Some(LockAnswer::Busy)) if is_held => Some(*state),
            (LockOp::Acquire, None) if may_be_free => Some(LockState { holder: held(None), ..*state }),
            (LockOp::Release { token: shown }, None | Some(LockAnswer::Released))
                if is_held && token == Some(*shown) =>
            {
                Some(LockState { holder: Holder::Nobody, ..*state })
            }
            (LockOp::Release { token: shown }, Some(LockAnswer::NotHeld))
                if !is_held || token != Some(*shown) || may_be_over =>
            {
                Some(*state)
            }
            _ => None,
        };
        after.into_iter().collect()
    }

    fn is_too_late(&self, state: &LockState, _: &LockOp, ret: &LockAnswer) -> bool {
        matches!(ret, LockAnswer::Granted { token } if Some(*token) <= state.newest)
    }
}
