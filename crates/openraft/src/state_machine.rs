//! The application's state machine, wherever it runs.
//!
//! This is an enum and not a type parameter, because [`Application::read`] gets the same type of `Raft` in both cases.

use crate::application::{Application, SnapshotData};
#[cfg(feature = "threads")]
use crate::threads::{BuilderProxy, StateMachineProxy};
use futures_util::Stream;
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::type_config::alias::{LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::{OptionalSend, RaftSnapshotBuilder};
use std::io;

/// A snapshot of the application `A`.
pub(crate) type Snapshot<A> = SnapshotOf<<A as Application>::Config, SnapshotData<A>>;

/// The snapshot builder of the application `A`.
pub(crate) type OwnBuilder<A> =
    <<A as Application>::StateMachine as RaftStateMachine<<A as Application>::Config>>::SnapshotBuilder;

/// A state machine in the simulator's process or in another.
pub(crate) enum StateMachine<A: Application> {
    Local(A::StateMachine),
    #[cfg(feature = "threads")]
    Remote(StateMachineProxy<A>),
}

/// The snapshot builder of a [`StateMachine`].
pub(crate) enum SnapshotBuilder<A: Application> {
    Local(OwnBuilder<A>),
    #[cfg(feature = "threads")]
    Remote(BuilderProxy<A>),
}

/// Calls a method that both variants of an enum in this module have.
macro_rules! forward {
    ($value:ident.$method:ident($($argument:expr),*)) => {
        match $value {
            Self::Local(local) => local.$method($($argument),*).await,
            #[cfg(feature = "threads")]
            Self::Remote(proxy) => proxy.$method($($argument),*).await,
        }
    };
}

impl<A: Application> StateMachine<A> {
    /// Returns the result of [`Application::state`].
    pub(crate) async fn state(&self, application: &A) -> io::Result<A::State> {
        match self {
            Self::Local(local) => application.state(local).await,
            #[cfg(feature = "threads")]
            Self::Remote(proxy) => proxy.state().await,
        }
    }

    /// Returns a handle to a clone of the application's state machine.
    pub(crate) async fn share(&self) -> Self
    where
        A::StateMachine: Clone,
    {
        match self {
            Self::Local(local) => Self::Local(local.clone()),
            #[cfg(feature = "threads")]
            Self::Remote(proxy) => Self::Remote(proxy.share().await),
        }
    }
}

// A method that is not forwarded would silently replace the application's implementation with the default.
#[deny(clippy::missing_trait_methods)]
impl<A: Application> RaftStateMachine<A::Config> for StateMachine<A> {
    type SnapshotData = SnapshotData<A>;
    type SnapshotBuilder = SnapshotBuilder<A>;

    async fn applied_state(&mut self) -> io::Result<(Option<LogIdOf<A::Config>>, StoredMembershipOf<A::Config>)> {
        forward!(self.applied_state())
    }

    async fn apply<E>(&mut self, entries: E) -> io::Result<()>
    where
        E: Stream<Item = io::Result<EntryResponder<A::Config>>> + Unpin + OptionalSend,
    {
        forward!(self.apply(entries))
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<SnapshotBuilder<A>> {
        Some(match self {
            Self::Local(local) => SnapshotBuilder::Local(local.try_create_snapshot_builder(force).await?),
            #[cfg(feature = "threads")]
            Self::Remote(proxy) => SnapshotBuilder::Remote(proxy.try_create_snapshot_builder(force).await?),
        })
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder<A> {
        match self {
            Self::Local(local) => SnapshotBuilder::Local(local.get_snapshot_builder().await),
            #[cfg(feature = "threads")]
            Self::Remote(proxy) => SnapshotBuilder::Remote(proxy.get_snapshot_builder().await),
        }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMetaOf<A::Config>, data: SnapshotData<A>) -> io::Result<()> {
        forward!(self.install_snapshot(meta, data))
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot<A>>> {
        forward!(self.get_current_snapshot())
    }
}

impl<A: Application> RaftSnapshotBuilder<A::Config> for SnapshotBuilder<A> {
    type SnapshotData = SnapshotData<A>;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot<A>> {
        forward!(self.build_snapshot())
    }
}
