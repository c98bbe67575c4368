//! Generates the message types of raft-rs without `protoc`.
//!
//! The published `protobuf-build` 0.14 runs `protoc` 3, and includes none for Apple silicon, where raft-rs
//! would therefore not build. The workspace replaces it with this crate, which has only the methods that the build
//! script of raft-proto 0.7 calls.

use protobuf_codegen_pure::{Codegen, Customize};
use std::path::{Path, PathBuf};
use std::{env, fs};

/// A code generator for `eraftpb.proto`.
#[derive(Debug, Default)]
pub struct Builder {
    proto_dir: PathBuf,
}

impl Builder {
    /// Creates a generator.
    pub fn new() -> Builder {
        Builder::default()
    }

    /// Sets the directory that contains `eraftpb.proto`.
    pub fn search_dir_for_protos(&mut self, proto_dir: &str) -> &mut Builder {
        self.proto_dir = proto_dir.into();
        self
    }

    /// Does nothing, because the only import of `eraftpb.proto` is built into the parser.
    pub fn includes(&mut self, _dirs: &[String]) -> &mut Builder {
        self
    }

    /// Does nothing, for the same reason as [`Builder::includes`].
    pub fn include_google_protos(&mut self) -> &mut Builder {
        self
    }

    /// Writes the module `protos` to the build script's output directory.
    ///
    /// # Panics
    /// Panics if it is called outside a build script, or if a file cannot be read, parsed or written.
    pub fn generate(&self) {
        let out_dir = Path::new(&env::var_os("OUT_DIR").expect("cargo should set OUT_DIR")).join("protos");
        fs::create_dir_all(&out_dir).expect("the output directory should be writable");

        let options = Customize {
            gen_mod_rs: Some(true),
            ..Customize::default()
        };
        Codegen::new()
            .include(&self.proto_dir)
            .input(self.proto_dir.join("eraftpb.proto"))
            .customize(options)
            .out_dir(out_dir)
            .run()
            .expect("eraftpb.proto should be valid");
    }
}
