//! End-to-end tests of `playground --class`, with phones on loopback.

mod access;
#[path = "../cli/exit.rs"]
mod exit;
mod game_address;
mod server;
mod storage;
#[path = "../cli/test_dir.rs"]
mod test_dir;
mod voting;
