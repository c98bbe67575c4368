//! The class is the network: each phone in the room is a customer of a simulated store that sells theatre seats.
//!
//! A round is one run. It keeps pace with the clock on the wall while people buy and the teacher breaks things, and is then
//! repeated under Raft with the same purchases and the same faults. What was played is a scenario like any other.
//!
//! * [`players`]: who plays, and how much one phone may do. [`round`]: a sale. [`books`]: who was told what, and who is in the list.
//! * [`play`]: the runs. [`state`]: what the servers and the run share.
//! * [`teacher`]: the page that is projected, for this machine only. [`phones`]: all that the room's network can reach.

pub(crate) mod books;
pub(crate) mod phones;
pub(crate) mod play;
pub(crate) mod players;
pub(crate) mod round;
pub(crate) mod state;
pub(crate) mod teacher;
#[cfg(test)]
mod tests;

pub(crate) use phones::CONNECTIONS;

use axum::Router;
use rand::random_range;
use std::net::SocketAddr;

/// Letters of a join code: those that nobody reads as others.
const LETTERS: &[u8] = b"abcdefghjkmnpqrstuvwxyz";
const CODE: usize = 5;

/// A class that can be joined.
pub(crate) struct Opened {
    /// Where phones go, with the join code.
    pub address: String,
    /// To be served to this machine alone.
    pub teacher: Router,
    /// To be served to the room.
    pub phones: Router,
}

/// Opens a class whose phones come to `address`, and whose sales take `length_ms`.
pub(crate) fn open(address: SocketAddr, length_ms: u64) -> Opened {
    let code: String = (0..CODE).map(|_| char::from(LETTERS[random_range(0..LETTERS.len())])).collect();
    let address = format!("http://{address}/{code}");
    let shared = state::Shared::new(length_ms);
    let teacher = teacher::router(shared.clone(), &address);
    Opened { address, teacher, phones: phones::router(shared, &code) }
}
