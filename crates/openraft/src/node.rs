//! A node as the application's reads see it.

use crate::application::{Application, SnapshotData};
use crate::recorded_state_machine::RecordedStateMachine;
use crate::state_machine::StateMachine;
use openraft::Raft;
use openraft::errors::Fatal;
use openraft::storage::RaftStateMachine;
use send_wrapper::SendWrapper;
use std::error::Error;
use std::io;
use tokio::sync::OnceCell;

/// A running node, for [`Application::read`].
pub struct Node<A: Application> {
    pub(crate) raft: Raft<A::Config, RecordedStateMachine<A>>,
    application: &'static A,
    shared_machine: OnceCell<StateMachine<A>>,
}

impl<A: Application> Node<A> {
    pub(crate) fn new(raft: Raft<A::Config, RecordedStateMachine<A>>, application: &'static A) -> Node<A> {
        Node {
            raft,
            application,
            shared_machine: OnceCell::new(),
        }
    }

    /// Returns the node's Raft instance.
    pub fn raft(&self) -> &Raft<A::Config, impl RaftStateMachine<A::Config, SnapshotData = SnapshotData<A>> + use<A>> {
        &self.raft
    }

    /// Returns the result of [`Application::state`], after the node has applied the entries that it knows to be committed.
    ///
    /// # Errors
    /// Returns an error if that does, or if the node has stopped.
    pub async fn state(&self) -> Result<A::State, Box<dyn Error>> {
        let state = self.raft.with_state_machine(|machine| {
            let read_state = async { SendWrapper::new(machine.state().await) };
            Box::pin(SendWrapper::new(read_state))
        });
        Ok(state.await?.take()?)
    }
}

/// These methods are for a state machine whose clones share their data.
impl<A: Application<StateMachine: Clone>> Node<A> {
    /// Returns a handle that reads the state at once, even during `apply`. Unlike [`Node::state`], it does not hide a read that
    /// fails to wait. The first call on a node waits for its turn, so make it before the step that is under test.
    ///
    /// # Errors
    /// Returns an error if the node has stopped.
    pub async fn state_reader(&self) -> Result<StateReader<'_, A>, Fatal<A::Config>> {
        Ok(StateReader {
            application: self.application,
            machine: self.shared_machine().await?,
        })
    }

    /// Returns a clone of the state machine, for example for the application's own server.
    ///
    /// With `threads = true`, it ends the test without a verdict, because the state machine is in another process.
    ///
    /// # Errors
    /// Returns an error if the node has stopped.
    pub async fn state_machine(&self) -> Result<A::StateMachine, Fatal<A::Config>> {
        match self.shared_machine().await? {
            StateMachine::Local(machine) => Ok(machine.clone()),
            #[cfg(feature = "threads")]
            StateMachine::Remote(proxy) => {
                let reason = "`Node::state_machine` is not available with `threads = true`, because the state machine \
                              is in another process; use `Node::state_reader`";
                proxy.abort(reason).await
            }
        }
    }

    async fn shared_machine(&self) -> Result<&StateMachine<A>, Fatal<A::Config>> {
        let share = || {
            self.raft
                .with_state_machine(|machine| Box::pin(SendWrapper::new(machine.share())))
        };
        self.shared_machine.get_or_try_init(share).await
    }
}

/// A handle to a clone of a node's state machine. See [`Node::state_reader`].
pub struct StateReader<'a, A: Application> {
    application: &'a A,
    machine: &'a StateMachine<A>,
}

impl<A: Application> StateReader<'_, A> {
    /// Returns the result of [`Application::state`] for the clone.
    ///
    /// # Errors
    /// Returns its error.
    pub async fn read(&self) -> io::Result<A::State> {
        self.machine.state(self.application).await
    }
}
