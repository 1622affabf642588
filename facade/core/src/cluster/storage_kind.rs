//! The stores that a cluster can use, and their names.

#[cfg(feature = "sqlite")]
use std::path::PathBuf;
use std::str::FromStr;

/// The store of a cluster's objects.
///
/// ```
/// let builder = steersman::Cluster::builder().storage("memory".parse()?);
/// # Ok::<(), steersman::InvalidStorage>(())
/// ```
#[derive(Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Storage {
    /// In the data directory: in SQLite, or without the feature `sqlite` in a journal, which can
    /// lose its last seconds in a power failure. Without a data directory, in memory.
    #[default]
    DataDir,
    /// In the data directory, replicated by Raft: other servers can join this one, and the cluster
    /// survives the loss of any minority.
    ///
    /// Needs the feature `raft`.
    #[cfg(feature = "replication")]
    Raft,
    /// In memory. Lost when the cluster ends, even if it has a data directory.
    Memory,
    /// In this SQLite file.
    ///
    /// Needs the feature `sqlite`.
    #[cfg(feature = "sqlite")]
    Sqlite(PathBuf),
    /// In this PostgreSQL database, which several servers can share:
    /// `postgres://USER:PASSWORD@HOST:PORT/DATABASE`. Missing parts of the URL come from
    /// PostgreSQL's own variables and files (`PGPASSWORD`, `~/.pgpass`).
    ///
    /// Needs the feature `postgres`.
    #[cfg(feature = "postgres")]
    Postgres(String),
}

impl std::fmt::Debug for Storage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Storage::DataDir => f.write_str("DataDir"),
            #[cfg(feature = "replication")]
            Storage::Raft => f.write_str("Raft"),
            Storage::Memory => f.write_str("Memory"),
            #[cfg(feature = "sqlite")]
            Storage::Sqlite(path) => f.debug_tuple("Sqlite").field(path).finish(),
            // The URL may contain a password.
            #[cfg(feature = "postgres")]
            Storage::Postgres(_) => f.write_str("Postgres(..)"),
        }
    }
}

/// The error for a string that names no [`Storage`].
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[error("unknown store: use raft, sqlite:PATH, postgres://USER@HOST/DATABASE or memory")]
pub struct InvalidStorage;

/// Shows the message, since a `main` that returns an error prints its `Debug`.
impl std::fmt::Debug for InvalidStorage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Display::fmt(self, f)
    }
}

impl FromStr for Storage {
    type Err = InvalidStorage;

    fn from_str(text: &str) -> Result<Self, InvalidStorage> {
        match text.split_once(':') {
            None if text == "memory" => Ok(Storage::Memory),
            #[cfg(feature = "replication")]
            None if text == "raft" => Ok(Storage::Raft),
            #[cfg(feature = "sqlite")]
            Some(("sqlite", path)) if !path.is_empty() => Ok(Storage::Sqlite(path.into())),
            #[cfg(feature = "postgres")]
            Some(("postgres" | "postgresql", rest)) if rest.starts_with("//") => Ok(Storage::Postgres(text.to_owned())),
            _ => Err(InvalidStorage),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_stores_are_parsed_and_others_rejected() {
        assert_eq!("memory".parse(), Ok(Storage::Memory));
        #[cfg(feature = "sqlite")]
        assert_eq!("sqlite:/var/lib/objects.db".parse(), Ok(Storage::Sqlite("/var/lib/objects.db".into())));
        #[cfg(feature = "postgres")]
        {
            let storage: Storage = "postgres://me:secret@db/steersman".parse().expect("a place");
            assert_eq!(format!("{storage:?}"), "Postgres(..)", "the password is redacted");
        }
        for wrong in ["", "disk", "sqlite", "sqlite:", "memory:x", "mysql://host"] {
            assert_eq!(wrong.parse::<Storage>(), Err(InvalidStorage));
        }
    }
}
