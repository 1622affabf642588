//! Errors from a server that replicates its store with Raft.

use crate::member::MemberError;
use std::path::PathBuf;

/// An error that prevents a server from taking part in its Raft cluster. Nothing is left running.
#[derive(Debug, thiserror::Error)]
pub enum GroupError {
    /// The Raft log or its snapshots are unusable.
    #[error(transparent)]
    Member(#[from] MemberError),
    /// A server rejected the join request, or was unreachable.
    #[error("joining {server}: {source}")]
    Join {
        /// The address of that server.
        server: String,
        /// The error that the request failed with.
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// No token was given, and there is no saved state from an earlier join.
    #[error("joining needs a token: run `steer cluster add` on a running server")]
    NoToken,
    /// The directory belongs to another cluster.
    #[error(
        "{path} already holds the state of a cluster, and joining needs an empty directory: choose another directory \
         with --data-dir, or remove --join"
    )]
    Occupied {
        /// The data directory.
        path: PathBuf,
    },
    /// The directory was written by a newer release. It is left unchanged.
    #[error(
        "{path} was written by a newer version of steer: it has format {found}, and this version supports up to \
            {known}; install the newer version"
    )]
    Newer {
        /// The data directory.
        path: PathBuf,
        /// The directory's format version.
        found: u32,
        /// The newest format version that this release supports.
        known: u32,
    },
    /// The identity file is damaged.
    #[error(
        "the server identity file {path} is damaged: join the cluster again with an empty directory and a token \
         (`steer cluster add`)"
    )]
    Unreadable {
        /// The file.
        path: PathBuf,
    },
    /// The Raft log is missing, along with the votes and entries that this server acknowledged to its peers.
    #[error(
        "this server's Raft log is missing in {path}: if there are other servers, join them again with an empty \
            directory and a token (`steer cluster add`); if this is the only server, restore a backup of its whole \
            data directory, or a saved state"
    )]
    Lost {
        /// The data directory.
        path: PathBuf,
    },
    /// This server was removed from the cluster.
    #[error(
        "this server was removed from the cluster: to return, it must join again with an empty directory and a token \
            (`steer cluster add`)"
    )]
    Dismissed,
    /// The other servers could not reach this one.
    #[error(
        "a joining server must be reachable by the others: set --listen, and use a non-loopback address if they run on \
            other hosts"
    )]
    Unheard,
    /// A file cannot be read or written.
    #[error("{path}: {source}")]
    Io {
        /// The file.
        path: PathBuf,
        /// The underlying OS error.
        source: std::io::Error,
    },
}

impl GroupError {
    /// Returns the error of a server whose cluster was restored from a state older than its own.
    pub fn replaced(reason: String) -> Self {
        GroupError::Member(MemberError::Impossible(format!(
            "{reason}. This server's data is unchanged, and you can export it for comparison with `steer state save \
                --data-dir`. To return, the server must join again with an empty directory and a token (`steer cluster \
                add`)"
        )))
    }
}
