//! The state machine and its snapshot builders, as openraft sees them in the simulator.

use super::connection::Connection;
use super::protocol::{Codec, EncodedSnapshot, Id, Inspection, Request, StateMachineCall};
use crate::application::{Application, SnapshotData};
use crate::state_machine::Snapshot;
use futures_util::{Stream, TryStreamExt};
use openraft::storage::{ApplyResponder, EntryResponder};
use openraft::type_config::alias::{LogIdOf, SnapshotMetaOf, StoredMembershipOf};
use serde::de::DeserializeOwned;
use serde_bytes::ByteBuf;
use std::io;

/// The state machine of another process. It has the methods of `RaftStateMachine`.
pub(crate) struct StateMachineProxy<A: Application> {
    connection: Connection,
    codec: Codec<A>,
    /// Whether it stands for the clone of the state machine, which only returns its state.
    is_shared: bool,
}

impl<A: Application> StateMachineProxy<A> {
    pub(super) fn new(connection: Connection, codec: Codec<A>) -> StateMachineProxy<A> {
        StateMachineProxy {
            connection,
            codec,
            is_shared: false,
        }
    }

    /// Ends the run without a verdict.
    pub(crate) async fn abort(&self, reason: &str) -> ! {
        self.connection.abort(reason);
        std::future::pending().await
    }

    /// Clones the state machine, and returns the proxy of the clone.
    pub(crate) async fn share(&self) -> StateMachineProxy<A> {
        let shared = self.inspect(Inspection::Share).await;
        let () = shared.expect("this call has no error");

        StateMachineProxy {
            is_shared: true,
            ..StateMachineProxy::new(self.connection.clone(), self.codec)
        }
    }

    pub(crate) async fn state(&self) -> io::Result<A::State> {
        let inspection = if self.is_shared {
            Inspection::SharedState
        } else {
            Inspection::State
        };

        let bytes: ByteBuf = self.inspect(inspection).await?;
        match (self.codec.decode_state)(&bytes) {
            Ok(state) => Ok(state),
            Err(error) => self.abort(&error.to_string()).await,
        }
    }

    pub(crate) async fn applied_state(
        &self,
    ) -> io::Result<(Option<LogIdOf<A::Config>>, StoredMembershipOf<A::Config>)> {
        self.inspect(Inspection::AppliedState).await
    }

    pub(crate) async fn apply(
        &self,
        entries: impl Stream<Item = io::Result<EntryResponder<A::Config>>>,
    ) -> io::Result<()> {
        let entries = entries.map_ok(|(entry, responder)| {
            let id = responder.map(|responder| self.register(responder));
            (entry, id)
        });
        self.call(StateMachineCall::Apply(entries.try_collect().await?)).await
    }

    pub(crate) async fn try_create_snapshot_builder(&self, force: bool) -> Option<BuilderProxy<A>> {
        self.create_builder(StateMachineCall::TryCreateSnapshotBuilder { force })
            .await
    }

    pub(crate) async fn get_snapshot_builder(&self) -> BuilderProxy<A> {
        let builder = self.create_builder(StateMachineCall::GetSnapshotBuilder).await;
        builder.expect("this call always creates a builder")
    }

    pub(crate) async fn install_snapshot(
        &self,
        meta: &SnapshotMetaOf<A::Config>,
        data: SnapshotData<A>,
    ) -> io::Result<()> {
        let encoded = (self.codec.encode_snapshot)(&data);
        let bytes = self.connection.unwrap(encoded).await;
        self.call(StateMachineCall::InstallSnapshot((meta.clone(), bytes)))
            .await
    }

    pub(crate) async fn get_current_snapshot(&self) -> io::Result<Option<Snapshot<A>>> {
        match self.call(StateMachineCall::GetCurrentSnapshot).await? {
            Some(snapshot) => Ok(Some(decode_snapshot(&self.connection, self.codec, snapshot).await)),
            None => Ok(None),
        }
    }

    async fn call<T: DeserializeOwned>(&self, call: StateMachineCall<A::Config>) -> io::Result<T> {
        self.connection.call(Request::StateMachine(call)).await
    }

    async fn inspect<T: DeserializeOwned>(&self, inspection: Inspection) -> io::Result<T> {
        self.connection.call(Request::<A::Config>::Inspect(inspection)).await
    }

    fn register(&self, responder: ApplyResponder<A::Config>) -> Id {
        self.connection.register(|response| {
            // An error means that the process has ended.
            if let Ok(response) = response {
                responder.send(response);
            }
        })
    }

    async fn create_builder(&self, call: StateMachineCall<A::Config>) -> Option<BuilderProxy<A>> {
        let call = self.connection.start(&Request::StateMachine(call));
        let id = call.id;
        let is_created: bool = self.connection.wait(call).await.expect("this call has no error");

        is_created.then(|| BuilderProxy {
            connection: self.connection.clone(),
            codec: self.codec,
            id,
        })
    }
}

/// A snapshot builder of another process.
pub(crate) struct BuilderProxy<A: Application> {
    connection: Connection,
    codec: Codec<A>,
    id: Id,
}

impl<A: Application> BuilderProxy<A> {
    pub(crate) async fn build_snapshot(&self) -> io::Result<Snapshot<A>> {
        let snapshot = self
            .connection
            .call(Request::<A::Config>::BuildSnapshot(self.id))
            .await?;
        Ok(decode_snapshot(&self.connection, self.codec, snapshot).await)
    }
}

impl<A: Application> Drop for BuilderProxy<A> {
    fn drop(&mut self) {
        self.connection.release::<A::Config>(self.id);
    }
}

async fn decode_snapshot<A: Application>(
    connection: &Connection,
    codec: Codec<A>,
    (meta, bytes): EncodedSnapshot<A::Config>,
) -> Snapshot<A> {
    let snapshot = connection.unwrap((codec.decode_snapshot)(&bytes)).await;
    Snapshot::<A> { meta, snapshot }
}
