//! One file for each key, which a write replaces.

use super::{Durability, Engine};
use crate::Result;
use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

pub struct Files {
    dir: PathBuf,
}

impl Engine for Files {
    fn open(dir: &Path) -> Result<Files> {
        File::open(dir)?.sync_all()?;
        Ok(Files { dir: dir.to_owned() })
    }

    fn get(&self, key: &str) -> Result<Option<String>> {
        match fs::read_to_string(self.dir.join(key)) {
            Ok(value) => Ok(Some(value)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    fn put(&mut self, key: &str, value: &str, durability: Durability) -> Result<()> {
        let temporary = self.dir.join(".new");
        let mut file = File::create(&temporary)?;
        file.write_all(value.as_bytes())?;
        if durability == Durability::Synced {
            file.sync_all()?;
        }

        fs::rename(temporary, self.dir.join(key))?;
        if durability == Durability::Synced {
            File::open(&self.dir)?.sync_all()?;
        }
        Ok(())
    }
}
