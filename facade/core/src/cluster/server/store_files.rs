//! The files of a store, and the marker beside them that says where the objects were moved.

use super::{ClusterBuilder, Storage};
#[cfg(feature = "replication")]
use crate::replication;
use std::path::PathBuf;

/// Name of the SQLite file in the data directory.
pub(super) const SQLITE_FILE: &str = "objects.db";
/// Name of the journal in the data directory.
pub(super) const JOURNAL: &str = "journal";

/// Returns the path of the marker that says where the objects were moved, so that no server keeps
/// using the old ones.
pub(super) fn marker_path(options: &ClusterBuilder) -> Option<PathBuf> {
    let store = match (&options.storage, &options.data_dir) {
        #[cfg(feature = "replication")]
        (Storage::DataDir | Storage::Raft, Some(path)) if replication::has_files(path) => path.join("raft"),
        #[cfg(feature = "replication")]
        (Storage::Raft, Some(path)) => path.join(SQLITE_FILE),
        (Storage::DataDir, Some(path)) => path.join(SQLITE_FILE),
        #[cfg(feature = "sqlite")]
        (Storage::Sqlite(path), _) => path.clone(),
        _ => return None,
    };
    Some(marker_beside(store))
}

/// Returns the path of the marker beside a store.
pub(super) fn marker_beside(file: PathBuf) -> PathBuf {
    let mut name = file.into_os_string();
    name.push(".moved");
    name.into()
}

/// Writes the marker at `old_marker`, the path that [`marker_path`] returned before the move.
pub(super) fn mark_moved(old_marker: Option<PathBuf>, to: &ClusterBuilder) -> std::io::Result<()> {
    if let Some(marker) = marker_path(to).filter(|marker| marker.exists()) {
        std::fs::remove_file(marker)?;
    }
    let location = match &to.storage {
        Storage::DataDir => "the data directory".to_owned(),
        #[cfg(feature = "replication")]
        Storage::Raft => "raft".to_owned(),
        Storage::Memory => "memory".to_owned(),
        #[cfg(feature = "sqlite")]
        Storage::Sqlite(path) => format!("sqlite:{}", path.display()),
        #[cfg(feature = "postgres")]
        Storage::Postgres(url) => without_credentials(url),
    };
    old_marker.map_or(Ok(()), |old_marker| std::fs::write(old_marker, location))
}

/// Returns a PostgreSQL URL without its user and its parameters: both can contain a password.
#[cfg(feature = "postgres")]
fn without_credentials(url: &str) -> String {
    let rest = url.split_once("//").map_or("", |(_, rest)| rest);
    let rest = rest.split('?').next().unwrap_or_default();
    format!("postgres://{}", rest.rsplit('@').next().unwrap_or_default())
}

#[cfg(all(test, feature = "postgres"))]
mod tests {
    use super::*;

    #[test]
    fn marker_contains_no_password() {
        for url in ["postgres://me:secret@db/x", "postgresql://db/x?password=secret", "postgres://me@db/x?password=a@b"]
        {
            assert_eq!(without_credentials(url), "postgres://db/x");
        }
    }
}
