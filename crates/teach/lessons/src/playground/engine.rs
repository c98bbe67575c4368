//! The playground engine as a program: reads a request from stdin and writes its progress and the response to
//! stdout. The `wasm32-wasip1` build runs in the browser.

use schism_lessons::playground::ENGINE;
use std::io::{Read, stdin};

fn main() -> std::io::Result<()> {
    let mut request = String::new();
    stdin().read_to_string(&mut request)?;
    ENGINE.print_response(&request)
}
