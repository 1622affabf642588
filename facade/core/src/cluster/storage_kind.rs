//! The stores that a cluster can use, and their names.

#[cfg(feature = "sqlite")]
use std::path::PathBuf;
use std::str::FromStr;

/// Where a cluster stores its objects.
///
/// ```
/// let builder = steersman::Cluster::builder().storage("memory".parse()?);
/// # Ok::<(), steersman::InvalidStorage>(())
/// ```
#[derive(Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Storage {
    /// In the data directory, or in memory if there is none.
    ///
    /// The data directory uses SQLite if the `sqlite` feature is enabled. Otherwise it uses a journal file.
    #[default]
    DataDir,
    /// In the data directory, replicated with Raft. Other servers can join this one, and the cluster survives losing
    /// any minority of servers.
    ///
    /// Requires the `raft` feature.
    #[cfg(feature = "replication")]
    Raft,
    /// In memory. Objects are lost when the cluster stops, even if it has a data directory.
    Memory,
    /// In this SQLite file.
    ///
    /// Requires the `sqlite` feature.
    #[cfg(feature = "sqlite")]
    Sqlite(PathBuf),
    /// In this PostgreSQL database, which several servers can share.
    ///
    /// The URL has the form `postgres://USER:PASSWORD@HOST:PORT/DATABASE`. Any parts you omit are read from the
    /// standard PostgreSQL variables and files (`PGPASSWORD`, `~/.pgpass`).
    ///
    /// Requires the `postgres` feature.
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

/// An error returned when a string cannot be parsed as a [`Storage`].
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[error("unknown store: use raft, sqlite:PATH, postgres://USER@HOST/DATABASE or memory")]
pub struct InvalidStorage;

/// Prints the error message, because returning an error from `main` prints its `Debug` output.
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
