//! The playground engine as a program: reads a request from stdin and writes the response to stdout. The
//! `wasm32-wasip1` build runs in the browser.

use schism_lessons::playground::ENGINE;
use std::io::{Read, Write, stdin, stdout};

fn main() -> std::io::Result<()> {
    let mut request = String::new();
    stdin().read_to_string(&mut request)?;

    let mut out = stdout().lock();
    out.write_all(ENGINE.handle_request(&request).as_bytes())?;
    out.flush()
}
