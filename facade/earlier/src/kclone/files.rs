//! Saved states: JSON, or a database if the path ends in `.db`.

use super::database::{self, Database};
use super::state::State;
use super::{codec, decisions};
use anyhow::{Context as _, bail};
use std::path::Path;
use steersman_files::{Durability, Replacement};

fn is_database(path: &Path) -> bool {
    path.extension().is_some_and(|ending| ending.eq_ignore_ascii_case("db"))
}

/// Saves a state. The old contents stay until the new state is complete.
///
/// # Errors
/// When the file cannot be written, or is a database of another program.
pub(super) async fn save(path: &Path, state: &State) -> anyhow::Result<()> {
    if is_database(path) {
        return Database::open(path).await?.0.save(state).await;
    }
    let json = codec::write(state, &decisions::endpoints(&state.services, &state.pods)?);
    let text = serde_json::to_string_pretty(&json)? + "\n";
    write(path, &text).with_context(|| format!("cannot write {}", path.display()))
}

fn write(path: &Path, text: &str) -> std::io::Result<()> {
    // Pipes and terminals are written directly, and links are followed.
    let path = path.canonicalize().unwrap_or_else(|_| path.to_owned());
    if path.symlink_metadata().is_ok_and(|metadata| !metadata.is_file()) {
        return std::fs::write(&path, text);
    }
    let replacement = Replacement::new(&path, Durability::Content).temporary(path.with_added_extension("new"));
    replacement.with_default_permissions().write(text.as_bytes())
}

/// Reads a saved state of the Python or the Go program.
///
/// # Errors
/// When the file does not exist or has an invalid part, which the error names.
pub(super) async fn load(path: &Path) -> anyhow::Result<State> {
    let location = || path.display().to_string();
    if is_database(path) {
        return match database::read(path).await? {
            Some(state) => Ok(state),
            None => bail!("{} not found", location()),
        };
    }
    let bytes = std::fs::read(path).with_context(location)?;
    if bytes.starts_with(b"SQLite format 3\0") {
        bail!("{} is a database: rename it with a .db extension", location());
    }
    let text = String::from_utf8(bytes).ok().with_context(|| format!("{} is not text", location()))?;
    database::parse(&text).with_context(location)
}
