//! The file to which the programs of a host write the assertions of the Antithesis SDKs.
//!
//! It is a real file, because the SDKs append to it, seek in it or truncate it. The simulator empties it after each write.

use super::sandbox::Sandbox;
use crate::ProcessError;
use crate::command::ASSERTIONS_FILE;
use crate::error::cannot;
use schism_sim::host::{Host, SimStateAccess};
use std::cell::RefCell;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

pub(super) struct AssertionFile {
    pub inode: u64,
    /// The path outside the sandbox.
    path: PathBuf,
    /// The start of a line that has not ended yet.
    partial_line: RefCell<Vec<u8>>,
}

impl AssertionFile {
    pub(super) fn new(sandbox: &Sandbox) -> Result<AssertionFile, ProcessError> {
        sandbox.create_file(ASSERTIONS_FILE, &[])?;
        let path = sandbox.outside_path(ASSERTIONS_FILE);
        let inode = path.metadata().map_err(cannot("access a sandbox"))?.ino();
        Ok(AssertionFile {
            inode,
            path,
            partial_line: RefCell::default(),
        })
    }

    /// Records the lines that have been written since the last call.
    pub(super) fn drain(&self, host: &Host) -> Result<(), ProcessError> {
        let written = fs::read(&self.path).map_err(cannot("read the assertions"))?;
        fs::write(&self.path, []).map_err(cannot("read the assertions"))?;

        let mut pending = self.partial_line.borrow_mut();
        // A writer that does not append leaves a hole where its earlier lines were.
        pending.extend(written.into_iter().filter(|byte| *byte != 0));

        let end = pending
            .iter()
            .rposition(|byte| *byte == b'\n')
            .map_or(0, |newline| newline + 1);
        let complete_lines = String::from_utf8_lossy(&pending[..end]);
        for line in complete_lines.lines().filter(|line| !line.is_empty()) {
            host.sim_state().record_sdk_line(host.id(), line);
        }
        pending.drain(..end);
        Ok(())
    }
}
