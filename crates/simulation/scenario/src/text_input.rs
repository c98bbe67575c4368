//! Reads the text that users give to schism.
//!
//! Text is UTF-8, with or without a byte order mark, or UTF-16 with one, as Windows PowerShell writes it. No other
//! encoding is guessed, because a wrong guess would silently change names and values.

use encoding_rs_io::DecodeReaderBytesBuilder;
use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

/// Reads the file at `path`, like [`read`].
///
/// # Errors
/// Returns an error if the file cannot be opened, or if [`read`] would. The message does not include the path.
pub fn read_file(path: &Path, max_bytes: u64) -> io::Result<String> {
    read(File::open(path)?, max_bytes)
}

/// Reads all of `source` as text. The limit ends the read of an endless source, such as a device.
///
/// # Errors
/// Returns [`ErrorKind::FileTooLarge`] if `source` has more than `max_bytes`, and [`ErrorKind::InvalidData`] with the
/// line if it is not text.
pub fn read(source: impl Read, max_bytes: u64) -> io::Result<String> {
    let mut encoded = Vec::new();
    source.take(max_bytes.saturating_add(1)).read_to_end(&mut encoded)?;
    if encoded.len() as u64 > max_bytes {
        let message = format!("the file exceeds the size limit of {max_bytes} bytes");
        return Err(io::Error::new(ErrorKind::FileTooLarge, message));
    }
    decode(&encoded)
}

/// Decodes a whole file.
///
/// # Errors
/// Returns [`ErrorKind::InvalidData`] with the line if `encoded` is not text.
pub fn decode(encoded: &[u8]) -> io::Result<String> {
    let mut decoded = Vec::with_capacity(encoded.len());
    utf8_stream(encoded).read_to_end(&mut decoded)?;
    let text = String::from_utf8(decoded)
        .map_err(|error| invalid_text(&error.as_bytes()[..error.utf8_error().valid_up_to()]))?;

    // The library replaces invalid UTF-16, and does not say so.
    if let Some(offset) = text.find(char::REPLACEMENT_CHARACTER)
        && str::from_utf8(encoded).is_err()
    {
        return Err(invalid_text(&text.as_bytes()[..offset]));
    }
    Ok(text)
}

/// Converts `source` to UTF-8 without a byte order mark, for input that is parsed as it arrives.
///
/// This does not validate the text: invalid UTF-8 is passed on, and invalid UTF-16 becomes U+FFFD.
pub fn utf8_stream(source: impl Read) -> impl Read {
    DecodeReaderBytesBuilder::new()
        .utf8_passthru(true)
        .strip_bom(true)
        .build(source)
}

fn invalid_text(valid_prefix: &[u8]) -> io::Error {
    let line = valid_prefix.split(|byte| *byte == b'\n').count();
    let message = format!("line {line} is not valid UTF-8 or UTF-16; save the file as UTF-8");
    io::Error::new(ErrorKind::InvalidData, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "title = \"Zürich 🌍\"\r\nversion = 1\r\n";

    fn to_utf16(text: &str, to_bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        format!("\u{feff}{text}").encode_utf16().flat_map(to_bytes).collect()
    }

    #[test]
    fn every_encoding_gives_the_same_text() {
        for encoded in [
            TEXT.as_bytes().to_vec(),
            format!("\u{feff}{TEXT}").into_bytes(),
            to_utf16(TEXT, u16::to_le_bytes),
            to_utf16(TEXT, u16::to_be_bytes),
        ] {
            assert_eq!(read(encoded.as_slice(), 100).unwrap(), TEXT);
        }
        for text in ["", "a", "\u{fffd}"] {
            assert_eq!(decode(text.as_bytes()).unwrap(), text);
        }
    }

    #[test]
    fn invalid_text_is_an_error_with_the_line() {
        let latin_1 = b"version = 1\ntitle = \"Z\xfcrich\"".to_vec();
        let lone_surrogate = [to_utf16("a\n", u16::to_le_bytes), vec![0x00, 0xd8, b'b', 0x00]].concat();
        for encoded in [latin_1, lone_surrogate] {
            let error = decode(&encoded).unwrap_err().to_string();
            assert!(error.starts_with("line 2 is not valid UTF-8 or UTF-16"), "{error}");
        }
    }

    #[test]
    fn endless_source_is_too_large() {
        assert_eq!(read(io::repeat(b' '), 100).unwrap_err().kind(), ErrorKind::FileTooLarge);
    }
}
