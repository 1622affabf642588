//! A member's files in the data directory. Use these functions while the member is not running.

use super::error::GroupError;
use super::identity::{FIRST_MEMBER_ID, Identity, MEMBER_FILE};
use crate::bootstrap;
use crate::disk::{Disk as _, LocalDisk};
use crate::types::{MemberId, Peer};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use steersman_domain::ports::{self, JoinBundle};
use steersman_store::{InitialState, KeyRing, write_whole};

/// Folder of the Raft log and its snapshots.
pub(super) const RAFT_DIR: &str = "raft";
/// Folder of the CA that signs the certificates between servers.
pub(super) const PEERS_DIR: &str = "peers";
/// Secret files that all servers share: the API's CA, the servers' CA, and the Secret encryption keys.
pub(super) const SHARED_FILES: [&str; 5] = ["ca.crt", "ca.key", "peers/ca.crt", "peers/ca.key", KeyRing::FILE];

/// Returns the folder of the CA for certificates between servers, and creates it if it is missing.
///
/// # Errors
/// Fails if the folder cannot be created.
pub fn ensure_peers_dir(path: &Path) -> Result<PathBuf, GroupError> {
    let dir = path.join(PEERS_DIR);
    let created = std::fs::create_dir_all(&dir);
    created.map(|()| dir.clone()).map_err(|source| GroupError::Io { path: dir, source })
}

/// Returns whether a data directory has the files of a Raft member.
pub fn has_files(path: &Path) -> bool {
    path.join(RAFT_DIR).exists() || path.join(MEMBER_FILE).exists()
}

/// Checks that this release can open a data directory.
///
/// # Errors
/// Fails if a newer release wrote the directory, or if its identity file is unreadable.
pub fn check_format(path: &Path) -> Result<(), GroupError> {
    Identity::read(path).map(drop)
}

/// Returns the identity to start with. A directory without one belongs to the first server of a new cluster.
pub(super) fn identity(path: &Path) -> Result<Identity, GroupError> {
    match Identity::read(path)? {
        Some(identity) if identity.servers.is_empty() && !path.join(RAFT_DIR).exists() => {
            Err(GroupError::Lost { path: path.to_owned() })
        }
        Some(identity) => Ok(identity),
        None => Ok(Identity::new(FIRST_MEMBER_ID, Vec::new())),
    }
}

/// Returns the member ID that the server will start with.
///
/// # Errors
/// Fails if the identity file is unusable, or if the server was a member and has lost its log.
pub fn member_id(path: &Path) -> Result<MemberId, GroupError> {
    identity(path).map(|identity| identity.id)
}

/// Returns whether a server that was told to join a cluster still has to request admission.
///
/// # Errors
/// Fails if the directory belongs to another cluster, or if its identity file is unusable.
pub async fn needs_join(path: &Path, keys: &KeyRing) -> Result<bool, GroupError> {
    // The first server never joined. But once it has peers, the address to join can only be one of theirs.
    if let Some(identity) = Identity::read(path)?
        && (identity.id != FIRST_MEMBER_ID || !other_server_names(path, keys).await.is_empty())
    {
        return Ok(false);
    }
    let cluster_files = ["ca.crt", "objects.db", "journal", RAFT_DIR, KeyRing::FILE, MEMBER_FILE];
    if cluster_files.iter().any(|file| path.join(file).exists()) {
        return Err(GroupError::Occupied { path: path.to_owned() });
    }
    Ok(true)
}

/// Saves the response to a join request: this server's ID, and the CAs and keys that all servers share.
///
/// # Errors
/// Fails if a file cannot be written.
pub fn save_join(path: &Path, id: MemberId, bundle: JoinBundle) -> Result<(), GroupError> {
    ensure_peers_dir(path)?;
    for (name, text) in bundle.files.iter().filter(|(name, _)| SHARED_FILES.contains(&name.as_str())) {
        let target = path.join(name);
        let written = write_whole(&target, |file| file.write_all(text.as_bytes()));
        written.map_err(|source| GroupError::Io { path: target, source })?;
    }
    // The identity comes last, because a directory without it counts as an incomplete join and is rejected.
    Identity::new(id, bundle.servers).save(path)
}

/// Creates the files of a Raft cluster with this server as its only member. The cluster starts with another store's
/// content, and its terms start after `term`.
///
/// # Errors
/// Fails if the files cannot be written.
pub async fn bootstrap_from(
    path: &Path,
    keys: &KeyRing,
    local: &ports::Member,
    initial: InitialState,
    term: u64,
) -> Result<(), GroupError> {
    // The folder is renamed only when it is complete, so that an interrupted start begins again.
    let temp = path.join(format!("{RAFT_DIR}.new"));
    let target = path.join(RAFT_DIR);
    let failed = |source| GroupError::Io { path: temp.clone(), source };
    if temp.exists() {
        std::fs::remove_dir_all(&temp).map_err(failed)?;
    }
    let disk = Arc::new(LocalDisk::open(&temp).map_err(failed)?);
    let peer = Peer { name: local.name.clone(), address: local.address.clone() };
    let written =
        bootstrap::create_single_member(disk.clone(), Some(keys.clone()), FIRST_MEMBER_ID, peer, initial, term).await;
    disk.close();
    written?;
    std::fs::rename(&temp, &target).map_err(failed)
}

/// Reads a stopped member's content, and the names of the other servers.
///
/// # Errors
/// Fails if the files are unreadable, or if a newer release wrote them.
pub async fn read(path: &Path, keys: &KeyRing) -> Result<(InitialState, Vec<String>), GroupError> {
    let id = Identity::read(path)?.map_or(FIRST_MEMBER_ID, |identity| identity.id);
    let dir = path.join(RAFT_DIR);
    let disk = Arc::new(LocalDisk::open(&dir).map_err(|source| GroupError::Io { path: dir, source })?);
    let read = bootstrap::read(disk.clone(), Some(keys.clone()), id).await;
    disk.close();
    let (initial, mut peers) = read?;
    peers.remove(&id);
    Ok((initial, peers.into_values().map(|peer| peer.name.to_string()).collect()))
}

/// Returns the names of the other servers according to a stopped server's files, or nothing if they are unreadable.
pub async fn other_server_names(path: &Path, keys: &KeyRing) -> Vec<String> {
    read(path, keys).await.map(|(_, others)| others).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_store::MemoryStore;

    fn empty_dir() -> (tempfile::TempDir, KeyRing) {
        let dir = tempfile::tempdir().expect("a directory");
        let keys = KeyRing::open(dir.path().join(KeyRing::FILE)).expect("readable");
        (dir, keys)
    }

    #[tokio::test]
    async fn every_released_format_opens_and_a_newer_one_is_refused() {
        let (dir, keys) = empty_dir();
        let path = dir.path();
        let initial = MemoryStore::new().initial_state();
        bootstrap_from(path, &keys, &ports::Member::default(), initial, 1).await.expect("written");
        for text in [r#"{"id":1}"#, r#"{"format":1,"id":1,"servers":[]}"#] {
            std::fs::write(path.join(MEMBER_FILE), text).expect("written");
            assert!(read(path, &keys).await.is_ok(), "{text}");
        }
        std::fs::write(path.join(MEMBER_FILE), r#"{"format":2,"id":1}"#).expect("written");
        assert!(matches!(read(path, &keys).await, Err(GroupError::Newer { found: 2, known: 1, .. })));
        assert!(matches!(member_id(path), Err(GroupError::Newer { .. })));
    }

    #[tokio::test]
    async fn a_join_saves_only_the_shared_files_and_is_not_repeated() {
        let (dir, keys) = empty_dir();
        let path = dir.path().join("joining");
        assert!(needs_join(&path, &keys).await.expect("empty"));
        let files = ["peers/ca.crt", "other"].map(|name| (name.to_owned(), "text".to_owned())).to_vec();
        let servers = vec![(1, "first".to_owned(), "https://first".to_owned())];
        save_join(&path, 7, JoinBundle { files, servers }).expect("written");
        assert!(path.join("peers/ca.crt").exists() && !path.join("other").exists());
        assert!(!needs_join(&path, &keys).await.expect("joined"));
        assert_eq!(member_id(&path).expect("joining"), 7);
    }

    #[tokio::test]
    async fn another_clusters_directory_cannot_join() {
        let (dir, keys) = empty_dir();
        std::fs::write(dir.path().join("ca.crt"), "text").expect("written");
        assert!(matches!(needs_join(dir.path(), &keys).await, Err(GroupError::Occupied { .. })));
    }

    #[test]
    fn a_member_without_its_log_cannot_start() {
        let dir = tempfile::tempdir().expect("a directory");
        assert_eq!(member_id(dir.path()).expect("new"), FIRST_MEMBER_ID);
        Identity::new(7, Vec::new()).save(dir.path()).expect("written");
        assert!(matches!(member_id(dir.path()), Err(GroupError::Lost { .. })));
    }
}
