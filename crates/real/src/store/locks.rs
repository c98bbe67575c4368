//! A lock on top of a store: clients acquire, hold and release it, and believe in it for as long as their session lasts.
//!
//! The clients of a site are one contender: an application server that wants the lock whenever one of them writes, and lets it go when
//! one reads. What it believes is recorded as of a primary (`Role`, `Leased`), so that `crates/check/src/leases.rs` judges both.

use super::{Asking, Done, Local, Store, Trouble};
use schism::host::fabric::Fabric;
use schism::kv::Response;
use schism::trace::{HostId, Role, Scope, What};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

/// What a contender wants of its session.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Wish {
    /// Nothing but that it lasts.
    Renew,
    /// The lock.
    Acquire,
    /// To be rid of it.
    Release,
}

/// What it gets.
pub(crate) struct Answer {
    /// Whether the wish was granted; not so if somebody else has the lock.
    pub is_granted: bool,
    /// Until when its holder may count on the session from now on, if that has changed.
    pub until: Option<Instant>,
}

/// A session with a store.
pub(crate) trait Lease {
    /// Asks for something. After an error the session is lost.
    fn ask(&mut self, wish: Wish) -> Local<'_, io::Result<Answer>>;
}

/// A wish, and who waits for the answer.
type Wished = (Wish, oneshot::Sender<bool>);

/// Contenders for one lock.
pub(crate) struct Locks {
    contenders: Contenders,
    /// Each contender's session.
    sessions: RefCell<BTreeMap<HostId, mpsc::UnboundedSender<Wished>>>,
}

#[derive(Clone)]
struct Contenders {
    store: Rc<dyn Store>,
    fabric: Arc<Fabric>,
    session: Duration,
}

impl Locks {
    /// Contenders with sessions of this length.
    pub(crate) fn new(store: Rc<dyn Store>, fabric: Arc<Fabric>, session: Duration) -> Locks {
        Locks { contenders: Contenders { store, fabric, session }, sessions: RefCell::default() }
    }

    /// Acquires the lock for a write, and releases it for a read.
    pub(crate) async fn perform(&self, asking: &Asking) -> Result<Done, Trouble> {
        let wish = if asking.op.is_write() { Wish::Acquire } else { Wish::Release };
        let known = self.sessions.borrow().get(&asking.client).filter(|session| !session.is_closed()).cloned();
        let session = known.unwrap_or_else(|| {
            let (session, wishes) = mpsc::unbounded_channel();
            tokio::task::spawn_local(self.contenders.clone().contend(asking.client, asking.node, wishes));
            self.sessions.borrow_mut().insert(asking.client, session.clone());
            session
        });
        let (answer, answered) = oneshot::channel();
        session.send((wish, answer)).map_err(|_| Trouble::Refused)?;
        // A lock that is acquired when nobody waits for it any more is held all the same, and the next one to ask is told.
        let outcome = match answered.await {
            Ok(true) if wish == Wish::Release => Response::Value(None),
            Ok(true) => Response::Done,
            // Somebody else has it, which is an answer.
            Ok(false) => Response::Unmatched,
            Err(_) => return Err(Trouble::Refused),
        };
        Ok(Done { outcome, by: asking.node, term: 0 })
    }
}

impl Contenders {
    /// One session of a contender at a node, from its beginning until it is lost.
    async fn contend(self, host: HostId, node: HostId, mut wishes: mpsc::UnboundedReceiver<Wished>) {
        let opened = self.store.open(host, node, self.session);
        let Ok(Ok((mut lease, mut until))) = tokio::time::timeout(self.session, opened).await else { return };
        let (mut holds, mut renew_at) = (false, Instant::now() + self.session / 3);
        self.count_on(host, node, until);
        loop {
            let wished = tokio::time::timeout_at(renew_at, wishes.recv()).await;
            let (wish, answer) = match wished {
                Ok(Some((wish, answer))) => (wish, Some(answer)),
                Ok(None) => break,
                Err(_) => (Wish::Renew, None),
            };
            // It has what it wants, and believes so without asking.
            if (wish == Wish::Acquire) == holds && wish != Wish::Renew {
                answer.map(|answer| answer.send(true));
                continue;
            }
            if wish == Wish::Release {
                holds = false;
                self.record(host, Role::Backup);
            }
            let Ok(Ok(Answer { is_granted, until: now })) = tokio::time::timeout_at(until, lease.ask(wish)).await
            else {
                break;
            };
            if let Some(now) = now {
                (until, renew_at) = (now, Instant::now() + self.session / 3);
                self.count_on(host, node, until);
            }
            if wish == Wish::Acquire && is_granted {
                holds = true;
                self.record(host, Role::Primary);
            }
            answer.map(|answer| answer.send(is_granted));
        }
        if holds {
            self.record(host, Role::Backup);
        }
    }

    fn record(&self, host: HostId, role: Role) {
        self.fabric.recorder().record(host, What::Role { role, scope: Scope::Shard(0), term: 0 });
    }

    fn count_on(&self, host: HostId, node: HostId, until: Instant) {
        let local_ns = self.fabric.recorder().now_ns();
        let left_ns = until.saturating_duration_since(Instant::now()).as_nanos() as u64;
        self.fabric.recorder().record(host, What::Leased { by: node, local_ns, until_ns: local_ns + left_ns });
    }
}
