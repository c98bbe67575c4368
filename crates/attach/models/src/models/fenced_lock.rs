//! A lock model with fencing tokens and an optional lease. It is checked by search.

use schism_checks::linearizability::sequential_model::{Model, OperationTimes};
use schism_trace::time::ScenarioTime;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A model of a lock with fencing tokens. Each acquisition returns a token greater than all earlier ones, which the
/// holder uses to release the lock.
#[derive(Debug, Clone, Copy, Default)]
pub struct Lock {
    /// The time after which an unreleased lock becomes free, or `None` if it never does. The lock is held for at least
    /// this long after the acquire was invoked.
    pub lease: Option<Duration>,
}

/// A request to a [`Lock`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum LockOp {
    /// Acquires the lock if it is free.
    Acquire,
    /// Releases the lock.
    Release {
        /// The token that was returned on acquisition.
        token: u64,
    },
}

/// A response from a [`Lock`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum LockResponse {
    /// The client acquired the lock.
    Granted {
        /// The fencing token, which is greater than all earlier tokens.
        token: u64,
    },
    /// Another client holds the lock.
    Busy,
    /// The lock was released.
    Released,
    /// The token does not belong to the current holder, for example because the lease expired.
    NotHeld,
}

/// The state of a [`Lock`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct LockState {
    /// The greatest token known to have been issued.
    pub(super) max_token: Option<u64>,
    holder: Holder,
    /// The latest expiry that an operation so far has relied on. No later operation can have returned before it.
    expired_at: ScenarioTime,
}

impl LockState {
    /// Returns this state at a time when the lease of its holder, if any, has expired.
    fn after_expiry(self) -> LockState {
        match self.holder {
            Holder::Free => self,
            Holder::Held { until, .. } => LockState {
                expired_at: self.expired_at.max(until),
                ..self
            },
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Holder {
    Free,
    /// The holder's token, unless the response was lost, and the earliest time at which the lease may expire.
    Held {
        token: Option<u64>,
        until: ScenarioTime,
    },
}

impl Lock {
    /// Returns `true` if there is no holder, or if its lease may have expired before the operation returned.
    fn may_be_free(&self, holder: Holder, times: &OperationTimes) -> bool {
        match holder {
            Holder::Free => true,
            Holder::Held { until, .. } => {
                self.lease.is_some() && times.returned.is_none_or(|returned| returned >= until)
            }
        }
    }

    /// Returns the state after an acquire, or `None` if it cannot have this response.
    fn acquire(&self, state: LockState, response: Option<LockResponse>, times: &OperationTimes) -> Option<LockState> {
        let may_be_free = self.may_be_free(state.holder, times);
        let is_fresh = |token: u64| state.max_token.is_none_or(|max_token| token > max_token);
        let until = self.lease.map_or(ScenarioTime::NEVER, |lease| times.called + lease);

        match response {
            Some(LockResponse::Granted { token }) if may_be_free && is_fresh(token) => Some(LockState {
                max_token: Some(token),
                holder: Holder::Held {
                    token: Some(token),
                    until,
                },
                ..state.after_expiry()
            }),
            Some(LockResponse::Busy) if state.holder != Holder::Free => Some(state),
            // The response was lost, so the lock is granted with an unknown token.
            None if may_be_free => Some(LockState {
                holder: Holder::Held { token: None, until },
                ..state.after_expiry()
            }),
            _ => None,
        }
    }

    /// Returns the state after a release, or `None` if it cannot have this response.
    fn release(
        &self,
        state: LockState,
        presented_token: u64,
        response: Option<LockResponse>,
        times: &OperationTimes,
    ) -> Option<LockState> {
        let is_holder = matches!(state.holder, Holder::Held { token, .. } if token == Some(presented_token));
        match response {
            None | Some(LockResponse::Released) if is_holder => Some(LockState {
                holder: Holder::Free,
                ..state
            }),
            Some(LockResponse::NotHeld) if !is_holder => Some(state),
            Some(LockResponse::NotHeld) if self.may_be_free(state.holder, times) => Some(state.after_expiry()),
            _ => None,
        }
    }
}

impl Model for Lock {
    type State = LockState;
    type Op = LockOp;
    type Ret = LockResponse;

    fn initial(&self) -> LockState {
        LockState {
            max_token: None,
            holder: Holder::Free,
            expired_at: ScenarioTime::ZERO,
        }
    }

    fn step(&self, state: &LockState, op: &LockOp, ret: Option<&LockResponse>) -> Option<LockState> {
        let times = OperationTimes {
            called: ScenarioTime::ZERO,
            returned: Some(ScenarioTime::ZERO),
        };
        self.steps(state, op, ret, times).pop()
    }

    /// Returns the state after the operation, or no state if it cannot have this response. `ret` is `None` if the
    /// response was lost.
    fn steps(
        &self,
        state: &LockState,
        op: &LockOp,
        ret: Option<&LockResponse>,
        times: OperationTimes,
    ) -> Vec<LockState> {
        if times.returned.is_some_and(|returned| returned < state.expired_at) {
            return Vec::new();
        }

        let after = match *op {
            LockOp::Acquire => self.acquire(*state, ret.copied(), &times),
            LockOp::Release { token } => self.release(*state, token, ret.copied(), &times),
        };
        match after {
            Some(after) => vec![after],
            None => Vec::new(),
        }
    }

    fn is_permanently_illegal(&self, state: &LockState, _: &LockOp, ret: &LockResponse) -> bool {
        matches!(ret, LockResponse::Granted { token } if Some(*token) <= state.max_token)
    }
}
