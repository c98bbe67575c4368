//! End-to-end tests of `playground --class`, with phones on loopback.

mod access;
mod server;
mod storage;
mod voting;
