//! The part of the server that depends on neither the engine nor the runtime.

use crate::Result;
use crate::engine::{Durability, Engine};
use std::fs::{self, File};
use std::path::Path;
use std::sync::Mutex;

const DATA_DIR: &str = "data";
const NEW_DATA_DIR: &str = "data.new";

pub struct Store<E> {
    /// The lock keeps a read from seeing a write before its sync.
    engine: Mutex<E>,
    durability: Durability,
}

impl<E: Engine> Store<E> {
    /// Opens the data directory, and creates it at the first start.
    pub fn open(durability: Durability) -> Result<Store<E>> {
        if !Path::new(DATA_DIR).exists() {
            create_data_dir::<E>()?;
        }
        File::open(".")?.sync_all()?;

        let engine = Mutex::new(E::open(Path::new(DATA_DIR))?);
        Ok(Store { engine, durability })
    }

    /// Returns the HTTP response to `request_line`, which is `GET /KEY` or `PUT /KEY/VALUE` and a version.
    ///
    /// Ends the process after an error of the engine, which might then return a value that is not durable.
    pub fn respond(&self, request_line: &str) -> String {
        let words: Vec<&str> = request_line.split([' ', '/']).collect();
        let mut engine = self.engine.lock().expect("the engine should not panic");
        let result = match words[..] {
            ["GET", "", key, "HTTP", _] => engine.get(key).map(|value| match value {
                Some(value) => response("200 OK", &value),
                None => response("404 Not Found", ""),
            }),
            ["PUT", "", key, value, "HTTP", _] => {
                engine.put(key, value, self.durability).map(|()| response("200 OK", ""))
            }
            _ => Ok(response("400 Bad Request", "")),
        };

        result.unwrap_or_else(|error| {
            eprintln!("{error}");
            std::process::exit(1)
        })
    }
}

/// Creates the data directory under another name, because an engine may be unable to open one that it has half created.
fn create_data_dir<E: Engine>() -> Result<()> {
    let dir = Path::new(NEW_DATA_DIR);
    if dir.exists() {
        fs::remove_dir_all(dir)?;
    }
    fs::create_dir(dir)?;
    drop(E::open(dir)?);

    File::open(dir)?.sync_all()?;
    Ok(fs::rename(dir, DATA_DIR)?)
}

fn response(status: &str, body: &str) -> String {
    let length = body.len();
    format!("HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n{body}")
}
