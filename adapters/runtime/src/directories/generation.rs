//! The file with the generation of a volume that was a standby. It lies outside the volume, where no pod can change it.

use std::fs;
use std::io;
use std::path::Path;
use steersman_files::{Durability, Replacement};

/// Returns the generation, which is 0 without a file.
pub(super) fn read(file: &Path) -> io::Result<u64> {
    match fs::read_to_string(file) {
        Ok(text) => text.parse().map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
        Err(error) => Err(error),
    }
}

/// Stores the generation, unless [`read`] returns it already.
pub(super) fn write(file: &Path, generation: u64) -> io::Result<()> {
    if read(file).is_ok_and(|stored| stored == generation) {
        return Ok(());
    }
    if let Some(directory) = file.parent() {
        fs::create_dir_all(directory)?;
    }
    Replacement::new(file, Durability::Full).write(generation.to_string().as_bytes())
}
