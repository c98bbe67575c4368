//! Reads histories, optionally gzipped, from files and standard input.

use clap::{Args, ValueEnum};
use flate2::read::MultiGzDecoder;
use schism_commands::CliError;
use schism_commands::Terminal;
use schism_models::history::formats::{self, FormatError, HistoryFileContents, HistoryFormat};
use schism_scenario::text_input::utf8_stream;
use std::fs::File;
use std::io::{BufReader, Cursor, Read, stdin};

/// A history format that can be selected with `--input-format`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum InputFormat {
    /// JSON: schism's JSON lines, events, or Porcupine operations.
    Json,
    /// EDN: Jepsen events, or Porcupine's key-value text.
    Edn,
    /// A Jepsen log or history.txt.
    Log,
}

impl From<InputFormat> for HistoryFormat {
    fn from(format: InputFormat) -> HistoryFormat {
        match format {
            InputFormat::Json => HistoryFormat::Json,
            InputFormat::Edn => HistoryFormat::Edn,
            InputFormat::Log => HistoryFormat::Log,
        }
    }
}

/// The number of bytes read per progress update. The format must be recognizable from the first chunk.
const CHUNK_SIZE: u64 = 4 << 20;

/// The options for reading histories.
#[derive(Args)]
pub(crate) struct HistoryInputArgs {
    /// Format of the input files [default: detected for each file].
    #[arg(long, value_enum)]
    input_format: Option<InputFormat>,
    /// Maximum size of a history in MiB, after decompression.
    #[arg(long, value_name = "MIB", default_value_t = 128, value_parser = clap::value_parser!(u32).range(1..))]
    input_limit: u32,
}

impl HistoryInputArgs {
    /// Reads a history from `file`, or from standard input if `file` is `-`.
    pub(crate) fn read(&self, file: &str, terminal: &Terminal) -> Result<HistoryFileContents, CliError> {
        let bytes = read_bytes(file, self.input_format, self.input_limit, terminal)?;
        formats::parse_history(&bytes, self.input_format.map(HistoryFormat::from))
            .map_err(|error| history_error(file, error))
    }
}

/// Returns the path of the file that [`HistoryInputArgs::read`] reads for the argument `file`.
pub(crate) fn input_path(file: &str) -> &str {
    if file == "-" { "/dev/stdin" } else { file }
}

/// Converts a parse error to an input error with the file name and line.
pub(crate) fn history_error(file: &str, error: FormatError) -> CliError {
    CliError::input(format!("{file}, line {}: {}", error.line, error.reason))
}

/// Opens `file`, or standard input for `-`. Returns the reader and its length in bytes, which is 0 if it is unknown.
fn open_with_length(file: &str) -> std::io::Result<(Box<dyn Read>, u64)> {
    if file == "-" {
        return Ok((Box::new(stdin().lock()), 0));
    }
    let opened = File::open(file)?;
    let length = opened.metadata()?.len();
    Ok((Box::new(opened), length))
}

/// Reads a file as uncompressed UTF-8. Stops early if the input is clearly not a history, because the input may be an
/// endless stream.
fn read_bytes(
    file: &str,
    format: Option<InputFormat>,
    limit_mib: u32,
    terminal: &Terminal,
) -> Result<Vec<u8>, CliError> {
    let unreadable = |error: std::io::Error| CliError::input(format!("{file}: {error}"));
    let (source, length) = open_with_length(file).map_err(unreadable)?;
    let bar = terminal.progress_bar(length, &format!("reading {file}"));
    let decompressed = decompress_if_gzip(BufReader::new(bar.wrap_read(source))).map_err(unreadable)?;
    // The parsers validate only the values, because a log may quote arbitrary bytes from a server.
    let mut reader = utf8_stream(decompressed);

    let mut bytes = Vec::new();
    loop {
        let chunk_length = reader
            .by_ref()
            .take(CHUNK_SIZE)
            .read_to_end(&mut bytes)
            .map_err(unreadable)?;
        if chunk_length == 0 {
            break;
        }

        // An input that is shorter than one chunk has ended, and needs no early check.
        let is_first_full_chunk = bytes.len() as u64 == CHUNK_SIZE;
        if is_first_full_chunk && format.is_none() && formats::detect_format(&bytes).is_none() {
            if bytes.trim_ascii().is_empty() {
                let blank = format!("{file}: the first {} MiB are blank; remove them", CHUNK_SIZE >> 20);
                return Err(CliError::input(blank));
            }
            // The parser reports that the format is unknown.
            break;
        }

        let limit_bytes = u64::from(limit_mib) << 20;
        if bytes.len() as u64 > limit_bytes {
            return Err(CliError::input(format!(
                "{file}: the history is larger than {limit_mib} MiB; raise --input-limit, or split the history \
                 by key"
            )));
        }
    }

    bar.finish_and_clear();
    Ok(bytes)
}

fn decompress_if_gzip<'a>(mut source: impl Read + 'a) -> std::io::Result<Box<dyn Read + 'a>> {
    // Use `read_to_end`, because a pipe may deliver one byte at a time.
    let mut magic = Vec::new();
    source.by_ref().take(2).read_to_end(&mut magic)?;
    let is_gzip = magic == GZIP_MAGIC;

    let input = Cursor::new(magic).chain(source);
    if is_gzip {
        Ok(Box::new(MultiGzDecoder::new(input)))
    } else {
        Ok(Box::new(input))
    }
}

/// The magic number of gzip data.
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];
