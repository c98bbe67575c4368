//! A lock model with fencing tokens and an optional lease. It is checked by search.

use crate::linearizability::sequential_model::{Model, OperationTimes};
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

impl Model for Lock {
    type State = LockState;
    type Op = LockOp;
    type Ret = LockResponse;

    fn initial(&self) -> LockState {
        LockState {
            max_token: None,
            holder: Holder::Free,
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
        let is_held = state.holder != Holder::Free;
        let is_held_with =
            |presented: u64| matches!(state.holder, Holder::Held { token, .. } if token == Some(presented));
        let may_be_free = match state.holder {
            Holder::Free => true,
            // The lease may have expired before the operation returned.
            Holder::Held { until, .. } => {
                self.lease.is_some() && times.returned.is_none_or(|returned| returned >= until)
            }
        };
        let is_fresh = |token: u64| state.max_token.is_none_or(|max_token| token > max_token);

        let new_lease_end = self.lease.map_or(ScenarioTime::NEVER, |lease| times.called + lease);
        let new_holder = |token| Holder::Held {
            token,
            until: new_lease_end,
        };

        let mut after = *state;
        match (*op, ret.copied()) {
            (LockOp::Acquire, Some(LockResponse::Granted { token })) if may_be_free && is_fresh(token) => {
                after.max_token = Some(token);
                after.holder = new_holder(Some(token));
            }
            (LockOp::Acquire, Some(LockResponse::Busy)) if is_held => {}
            // The lock was granted, with an unknown token.
            (LockOp::Acquire, None) if may_be_free => after.holder = new_holder(None),
            (LockOp::Release { token }, None | Some(LockResponse::Released)) if is_held_with(token) => {
                after.holder = Holder::Free
            }
            (LockOp::Release { token }, Some(LockResponse::NotHeld)) if may_be_free || !is_held_with(token) => {}
            _ => return Vec::new(),
        }
        vec![after]
    }

    fn is_permanently_illegal(&self, state: &LockState, _: &LockOp, ret: &LockResponse) -> bool {
        matches!(ret, LockResponse::Granted { token } if Some(*token) <= state.max_token)
    }
}
