//! A client that follows the leader. It repeats a write only if the previous attempt certainly had no effect.

use crate::rpc::{CallError, Peer, Request};
use bank::{Accounts, Command, Outcome};
use openraft::BasicNode;
use serde::de::DeserializeOwned;
use std::error::Error;
use std::time::{Duration, Instant};

const RETRY_DELAY: Duration = Duration::from_millis(100);
const RETRY_TIMEOUT: Duration = Duration::from_secs(20);

/// A client for one operation.
pub struct Client {
    addresses: Vec<String>,
    /// The address of the presumed leader.
    target: String,
    /// The index in `addresses` of the last node that was tried without a redirect.
    position: usize,
    deadline: Instant,
}

impl Client {
    /// Creates a client from a comma-separated list of addresses.
    pub fn new(addresses: &str) -> Client {
        let addresses: Vec<String> = addresses.split(',').map(String::from).collect();
        Client {
            target: addresses[0].clone(),
            addresses,
            position: 0,
            deadline: Instant::now() + RETRY_TIMEOUT,
        }
    }

    /// Forms a cluster of the nodes, whose IDs must be 1, 2 and so on, in the order of their addresses.
    pub async fn init(self) -> Result<(), CallError> {
        let nodes = self.addresses.iter().map(BasicNode::new);
        let members = (1..).zip(nodes).collect();
        Peer::new(&self.target).call(&Request::Init(members)).await
    }

    /// Returns the address of the leader.
    pub async fn leader(mut self) -> Result<String, Box<dyn Error>> {
        self.find_leader().await?;
        Ok(self.target)
    }

    /// Returns the current accounts.
    pub async fn accounts(mut self) -> Result<Accounts, Box<dyn Error>> {
        self.read(&Request::Read).await
    }

    /// Executes `command` at most once.
    pub async fn write(mut self, command: Command) -> Result<Outcome, Box<dyn Error>> {
        let request = Request::Write(command);
        loop {
            // A write to an unresponsive node could not be repeated, so the search uses reads.
            self.find_leader().await?;

            match Peer::new(&self.target).call(&request).await {
                Ok(outcome) => return Ok(outcome),
                Err(CallError::Other(cause)) => {
                    return Err(format!("unknown outcome: the command may or may not take effect ({cause})").into());
                }
                Err(error @ (CallError::Unreachable(_) | CallError::NotLeader { .. })) => {
                    self.prepare_retry(error).await?;
                }
            }
        }
    }

    async fn find_leader(&mut self) -> Result<(), Box<dyn Error>> {
        self.read(&Request::ConfirmLeadership).await
    }

    /// Repeats a request that changes nothing until the leader responds.
    async fn read<T: DeserializeOwned>(&mut self, request: &Request) -> Result<T, Box<dyn Error>> {
        loop {
            match Peer::new(&self.target).call(request).await {
                Ok(response) => return Ok(response),
                Err(error) => self.prepare_retry(error).await?,
            }
        }
    }

    /// Chooses the next target and waits, or fails if the deadline has passed.
    async fn prepare_retry(&mut self, error: CallError) -> Result<(), Box<dyn Error>> {
        if Instant::now() >= self.deadline {
            return Err(format!("no leader: start a majority of the nodes, and run `bank init` once ({error})").into());
        }

        if let CallError::NotLeader { leader: Some(leader) } = error {
            self.target = leader;
        } else {
            self.position = (self.position + 1) % self.addresses.len();
            self.target = self.addresses[self.position].clone();
        }

        tokio::time::sleep(RETRY_DELAY).await;
        Ok(())
    }
}
