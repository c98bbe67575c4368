//! Saving and loading recorded runs.
//!
//! A recording is a TOML file with the settings, schedule, script, message faults, verdict and digest. An
//! optional `.trace` file next to it is used only to locate the first event that differs in a replay. A trace file
//! consists of a magic line followed by zlib-compressed postcard data: the build ID, the host names, the number of
//! nodes and the events.

use super::atomic_file::write_atomic;
use flate2::Compression;
use flate2::read::ZlibDecoder;
use flate2::write::ZlibEncoder;
use postcard::de_flavors::Flavor;
use schism_run::CompletedRun;
use schism_scenario::Recording;
use schism_trace::{Event, MAX_EVENTS, Trace, rng};
use serde::de::{SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use std::fmt;
use std::fs::File;
use std::io::{self, BufReader, Read, Write};
use std::marker::PhantomData;
use std::path::{Path, PathBuf};

const MAGIC: &[u8] = b"schism-trace 3\n";
/// The maximum number of events in a trace file. This exceeds `MAX_EVENTS` because more events may be recorded after
/// the last simulator step.
const MAX_RECORDED_EVENTS: usize = MAX_EVENTS + MAX_EVENTS / 4;
/// The maximum number of hosts in a trace file.
const MAX_HOSTS: usize = 1_000;
/// The maximum total size of the strings in a trace file.
const MAX_STRING_BYTES: usize = 1 << 20;

/// A recorded trace, and the build that recorded it.
#[derive(Debug, Clone, PartialEq)]
pub struct RecordedTrace {
    /// The ID of the executable that produced the run. The same build must produce identical runs.
    pub build: String,
    /// The events.
    pub trace: Trace,
}

#[derive(Serialize, Deserialize)]
struct EncodedTrace {
    build: String,
    #[serde(deserialize_with = "deserialize_bounded::<_, _, MAX_HOSTS>")]
    names: Vec<String>,
    nodes: u32,
    #[serde(deserialize_with = "deserialize_bounded::<_, _, MAX_RECORDED_EVENTS>")]
    events: Vec<Event>,
}

/// Returns the file name for a recording, such as `split-brain-raft-17-8c1f03ab.toml`. `suffix` follows the seed, as in
/// `split-brain-raft-17-shrunk-5e20c9d7.toml`.
pub fn recording_file_name(recorded: &Recording, suffix: &str) -> String {
    file_name_from_parts(
        &recorded.spec.settings.name,
        &recorded.system,
        recorded.spec.seed,
        suffix,
        &recorded.to_toml(),
    )
}

/// Like [`recording_file_name`], but takes the scenario name, system, seed and file contents directly.
///
/// Characters other than ASCII letters, digits and underscores in the system name are replaced by hyphens, because the
/// name may be a command line.
pub fn file_name_from_parts(scenario: &str, system: &str, seed: u64, suffix: &str, text: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let parts: Vec<&str> = system.split(|c| !is_plain(c)).filter(|part| !part.is_empty()).collect();
    let system: String = parts.join("-").chars().take(80).collect();
    file_name_with_hash(&format!("{scenario}-{system}-{seed}{suffix}"), text)
}

/// Returns a file name that ends in a hash of `text`, so that different recordings do not overwrite each other.
pub fn file_name_with_hash(stem: &str, text: &str) -> String {
    format!("{stem}-{:08x}.toml", rng::hash_bytes(0, text.as_bytes()) >> 32)
}

/// Writes the recording of `run` to `path`, creating parent directories.
///
/// # Errors
/// Returns an error if the file cannot be written.
pub fn save_run(run: &CompletedRun, path: &Path) -> io::Result<()> {
    write_atomic(path, run.to_recording().to_toml())
}

/// Returns the path of the trace file for the recording at `path`.
pub fn trace_path(path: &Path) -> PathBuf {
    path.with_extension("trace")
}

/// Returns `true` if `path` is a file that is neither empty nor a trace of any version.
pub fn holds_other_data(path: &Path) -> bool {
    const PREFIX: &[u8] = b"schism-trace";

    if !path.is_file() {
        return false;
    }
    let Ok(file) = File::open(path) else {
        return false;
    };

    let mut start = Vec::new();
    let result = file.take(PREFIX.len() as u64).read_to_end(&mut start);
    result.is_ok() && !PREFIX.starts_with(&start)
}

/// Reads a trace file.
///
/// # Errors
/// Returns an error if the file cannot be read or is not a valid trace in the current format.
pub fn load_trace(path: &Path) -> io::Result<RecordedTrace> {
    let message = "the file is too large or is not a trace file from this version of schism";
    let invalid = |message| io::Error::new(io::ErrorKind::InvalidData, message);
    if !std::fs::metadata(path)?.is_file() {
        return Err(invalid("not a regular file"));
    }
    decode_trace(File::open(path)?).ok_or_else(|| invalid(message))
}

/// Encodes `trace` in the trace file format.
///
/// # Panics
/// Panics if an event cannot be serialized, which indicates a bug.
pub fn encode_trace(trace: &Trace, build: &str) -> Vec<u8> {
    let encoded = EncodedTrace {
        build: build.to_string(),
        names: trace.names.clone(),
        nodes: trace.nodes as u32,
        events: trace.events.clone(),
    };
    let uncompressed = postcard::to_vec(&encoded).expect("every event should serialize with postcard");

    let mut encoder = ZlibEncoder::new(MAGIC.to_vec(), Compression::default());
    encoder.write_all(&uncompressed).expect("writing to a Vec cannot fail");
    encoder.finish().expect("writing to a Vec cannot fail")
}

/// Decodes a trace file. Returns `None` if it is invalid or exceeds the size limits.
///
/// The data is streamed, because an untrusted file may decompress to a thousand times its size.
pub fn decode_trace(mut file: impl Read) -> Option<RecordedTrace> {
    let mut magic = [0; MAGIC.len()];
    file.read_exact(&mut magic).ok()?;
    if magic != MAGIC {
        return None;
    }

    let mut uncompressed = BufReader::new(ZlibDecoder::new(BufReader::new(file)));
    let mut string_buffer = vec![0; MAX_STRING_BYTES];
    let input = StreamInput {
        reader: &mut uncompressed,
        string_buffer: &mut string_buffer,
    };
    let encoded = EncodedTrace::deserialize(&mut postcard::Deserializer::from_flavor(input)).ok()?;

    // Read to the end so that the decoder verifies the checksum.
    let trailing_bytes = uncompressed.read(&mut [0]).ok()?;
    if trailing_bytes > 0 {
        return None;
    }

    let trace = Trace {
        names: encoded.names,
        nodes: encoded.nodes as usize,
        events: encoded.events,
        ..Trace::default()
    };
    Some(RecordedTrace {
        build: encoded.build,
        trace,
    })
}

/// A source of postcard data that is not in memory. postcard itself reads only slices.
struct StreamInput<'de, R> {
    reader: R,
    /// The unused part of the memory from which strings are borrowed.
    string_buffer: &'de mut [u8],
}

impl<'de, R: Read> Flavor<'de> for StreamInput<'de, R> {
    type Remainder = ();
    type PopError = io::Error;
    type FinalizeError = !;

    fn pop(&mut self) -> io::Result<u8> {
        let mut byte = [0];
        self.reader.read_exact(&mut byte)?;
        Ok(byte[0])
    }

    fn try_take_n(&mut self, length: usize) -> io::Result<&'de [u8]> {
        let Some(bytes) = self.string_buffer.split_off_mut(..length) else {
            return Err(io::Error::other("the strings are too long"));
        };
        self.reader.read_exact(bytes)?;
        Ok(bytes)
    }

    fn finalize(self) -> Result<(), !> {
        Ok(())
    }
}

/// Deserializes a list, failing as soon as it exceeds `MAX` elements.
fn deserialize_bounded<'de, D: Deserializer<'de>, T: Deserialize<'de>, const MAX: usize>(
    deserializer: D,
) -> Result<Vec<T>, D::Error> {
    struct BoundedVisitor<T, const MAX: usize>(PhantomData<T>);

    impl<'de, T: Deserialize<'de>, const MAX: usize> Visitor<'de> for BoundedVisitor<T, MAX> {
        type Value = Vec<T>;

        fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
            write!(formatter, "at most {MAX} elements")
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut access: A) -> Result<Vec<T>, A::Error> {
            let mut items = Vec::new();
            while let Some(item) = access.next_element()? {
                if items.len() == MAX {
                    return Err(serde::de::Error::invalid_length(MAX + 1, &self));
                }
                items.push(item);
            }
            Ok(items)
        }
    }

    deserializer.deserialize_seq(BoundedVisitor::<T, MAX>(PhantomData))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oversized_list_is_rejected() {
        let list = postcard::to_vec(&vec![7_u8; 4]).unwrap();
        let read = |bytes: &[u8]| deserialize_bounded::<_, u8, 4>(&mut postcard::Deserializer::from_bytes(bytes));
        assert_eq!(read(&list), Ok(vec![7; 4]));
        assert!(read(&postcard::to_vec(&vec![7_u8; 5]).unwrap()).is_err());
    }

    #[test]
    fn strings_are_limited_in_total() {
        let decode_with_name = |name: &str| {
            let trace = Trace {
                names: vec![name.to_owned()],
                ..Trace::default()
            };
            let build = "b".repeat(MAX_STRING_BYTES - 2);
            decode_trace(&encode_trace(&trace, &build)[..])
        };
        assert_eq!(decode_with_name("n1").unwrap().trace.names, ["n1"]);
        assert!(decode_with_name("n10").is_none());
    }
}
