//! The wire format: one JSON object per line.

use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io;
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncWrite, AsyncWriteExt};

/// Writes one object as a line of JSON.
///
/// # Errors
/// Returns an error if serialization or the connection fails.
pub async fn write_json_line(to: &mut (impl AsyncWrite + Unpin), object: &impl Serialize) -> io::Result<()> {
    let mut line = serde_json::to_vec(object)?;
    line.push(b'\n');
    to.write_all(&line).await
}

/// Reads one object. Returns `None` at the end of the stream.
///
/// # Errors
/// Returns an error if the connection fails or the line is not a valid object.
pub async fn read_json_line<T: DeserializeOwned>(from: &mut (impl AsyncBufRead + Unpin)) -> io::Result<Option<T>> {
    let mut line = String::new();
    from.read_line(&mut line).await?;
    // An unterminated line means that the writer crashed.
    if line.ends_with('\n') { Ok(Some(serde_json::from_str(&line)?)) } else { Ok(None) }
}
