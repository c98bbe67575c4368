//! Converts snapshots that refer to a node's files into values that can be sent to another node.

use futures_util::Stream;
use openraft::base::BoxFuture;
use openraft::storage::{EntryResponder, RaftStateMachine, Snapshot};
use openraft::type_config::alias::{LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::{OptionalSend, RaftSnapshotBuilder, RaftTypeConfig};
use std::io;
use std::marker::PhantomData;
use std::ops::Deref;
use std::sync::Arc;

type Conversion<From, To> = Arc<dyn Fn(From) -> BoxFuture<'static, io::Result<To>> + Send + Sync>;

/// A state machine `M` whose snapshots travel as values of the type `T`, such as the bytes of a file.
///
/// Use it as [`Application::StateMachine`](crate::Application::StateMachine) if the `SnapshotData` of `M` refers to files,
/// which another node cannot read. It dereferences to `M`.
pub struct PortableSnapshots<C: RaftTypeConfig, M: RaftStateMachine<C>, T> {
    machine: M,
    export: Conversion<M::SnapshotData, T>,
    import: Conversion<T, M::SnapshotData>,
}

impl<C: RaftTypeConfig, M: RaftStateMachine<C>, T> PortableSnapshots<C, M, T> {
    /// Wraps `machine`. `export` reads its current snapshot, and `import` stores one on this node's disk before
    /// `install_snapshot`, as the application's network would. Their errors count as errors of those calls.
    pub fn new<E, I>(
        machine: M,
        export: impl Fn(M::SnapshotData) -> E + Send + Sync + 'static,
        import: impl Fn(T) -> I + Send + Sync + 'static,
    ) -> Self
    where
        E: Future<Output = io::Result<T>> + OptionalSend + 'static,
        I: Future<Output = io::Result<M::SnapshotData>> + OptionalSend + 'static,
    {
        PortableSnapshots {
            machine,
            export: Arc::new(move |data| Box::pin(export(data))),
            import: Arc::new(move |value| Box::pin(import(value))),
        }
    }
}

impl<C: RaftTypeConfig, M: RaftStateMachine<C> + Clone, T> Clone for PortableSnapshots<C, M, T> {
    fn clone(&self) -> Self {
        PortableSnapshots {
            machine: self.machine.clone(),
            export: self.export.clone(),
            import: self.import.clone(),
        }
    }
}

impl<C: RaftTypeConfig, M: RaftStateMachine<C>, T> Deref for PortableSnapshots<C, M, T> {
    type Target = M;

    fn deref(&self) -> &M {
        &self.machine
    }
}

// A method that is not forwarded would silently replace the application's implementation with the default.
#[deny(clippy::missing_trait_methods)]
impl<C, M, T> RaftStateMachine<C> for PortableSnapshots<C, M, T>
where
    C: RaftTypeConfig,
    M: RaftStateMachine<C>,
    T: Default + OptionalSend + 'static,
{
    type SnapshotData = T;
    type SnapshotBuilder = PortableBuilder<C, M, T>;

    async fn applied_state(&mut self) -> io::Result<(Option<LogIdOf<C>>, StoredMembershipOf<C>)> {
        self.machine.applied_state().await
    }

    async fn apply<E>(&mut self, entries: E) -> io::Result<()>
    where
        E: Stream<Item = io::Result<EntryResponder<C>>> + Unpin + OptionalSend,
    {
        self.machine.apply(entries).await
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Self::SnapshotBuilder> {
        let builder = self.machine.try_create_snapshot_builder(force).await?;
        Some(PortableBuilder(builder, PhantomData))
    }

    async fn get_snapshot_builder(&mut self) -> Self::SnapshotBuilder {
        let builder = self.machine.get_snapshot_builder().await;
        PortableBuilder(builder, PhantomData)
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMetaOf<C>, value: T) -> io::Result<()> {
        let data = (self.import)(value).await?;
        self.machine.install_snapshot(meta, data).await
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<C, T>>> {
        let Some(Snapshot { meta, snapshot }) = self.machine.get_current_snapshot().await? else {
            return Ok(None);
        };
        let snapshot = (self.export)(snapshot).await?;
        Ok(Some(Snapshot { meta, snapshot }))
    }
}

/// The snapshot builder of [`PortableSnapshots`].
pub struct PortableBuilder<C: RaftTypeConfig, M: RaftStateMachine<C>, T>(M::SnapshotBuilder, PhantomData<fn() -> T>);

impl<C, M, T> RaftSnapshotBuilder<C> for PortableBuilder<C, M, T>
where
    C: RaftTypeConfig,
    M: RaftStateMachine<C>,
    T: Default + OptionalSend + 'static,
{
    type SnapshotData = T;

    /// openraft uses only the metadata of this result. The data need not be readable, because a snapshot that was installed
    /// meanwhile may have replaced its files.
    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<C, T>> {
        let meta = self.0.build_snapshot().await?.meta;
        Ok(Snapshot {
            meta,
            snapshot: T::default(),
        })
    }
}
