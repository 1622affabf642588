//! Cluster startup errors. Each message says how to fix the problem.

#[cfg(feature = "server")]
use crate::data_dir::DataDirError;
use std::net::SocketAddr;
use std::{fmt, io};
use steersman_application::client::ApiError;
#[cfg(feature = "server")]
use steersman_data_path::PathError;
use steersman_domain::Kind;
use steersman_domain::ports::ClusterAdminError;
use steersman_driver::api::InvalidCidr;
#[cfg(feature = "server")]
use steersman_http::auth::pki::PkiError;
#[cfg(feature = "server")]
use steersman_runtime::OpenError;
use steersman_store::{JournalError, KeyError, StateFileError};

/// An error returned when a cluster fails to start. Nothing is left running.
#[derive(thiserror::Error)]
pub enum StartError {
    /// The data directory is unusable.
    #[cfg(feature = "server")]
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// The journal is unreadable, read-only or damaged.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// The database that stores the objects is unusable.
    #[cfg(any(feature = "sqlite", feature = "postgres"))]
    #[error(transparent)]
    Store(#[from] steersman_store::SqlError),
    /// The keys that encrypt Secrets at rest are unusable.
    #[error(transparent)]
    Keys(#[from] KeyError),
    /// The saved state is unusable.
    #[error(transparent)]
    State(#[from] StateFileError),
    /// Saving or restoring the objects failed.
    #[error(transparent)]
    Keeper(#[from] ClusterAdminError),
    /// The objects were moved to another store.
    #[error(
        "the objects of this cluster were moved to {0}: set --store to that location. The old copy is kept; to read \
         it, run `steer state save` with --data-dir or --store"
    )]
    Moved(String),
    /// The store cannot be moved because other servers are using it.
    #[error("the store is in use, or was a few seconds ago, by these servers: {0}; stop them and retry")]
    Others(String),
    /// The objects were copied, but the old store could not be marked as moved.
    #[error(
        "all objects were copied to the new store, but the old store cannot be marked as moved ({0}): rename or \
         remove the old store so that no server uses it"
    )]
    Note(io::Error),
    /// The state would not be persisted, or it belongs to a store that the host program provides.
    #[error("this store is not persistent: configure a data directory or a database")]
    NoPlace,
    /// There are no objects to save.
    #[error("no cluster state in {0}")]
    Absent(std::path::PathBuf),
    /// The database holds encrypted Secrets, so the keys must be stored somewhere else.
    #[cfg(feature = "postgres")]
    #[error("PostgreSQL does not store Secret encryption keys: set `data-dir`, or set `encryption-keys` to a key file")]
    NeedsKeys,
    /// The objects are stored in SQLite, but this program was built without SQLite support.
    #[cfg(not(feature = "sqlite"))]
    #[error(
        "the objects are in the SQLite database {0}, which this program cannot read: build the program with the \
         `sqlite` feature of the `steersman` crate"
    )]
    NeedsSqlite(std::path::PathBuf),
    /// This server cannot take part in its Raft cluster.
    #[cfg(feature = "replication")]
    #[error(transparent)]
    Group(#[from] steersman_raft::GroupError),
    /// Keys or certificates cannot be created or read.
    #[cfg(feature = "server")]
    #[error("keys and certificates: {0}")]
    Pki(#[from] PkiError),
    /// The API's listen address is unavailable.
    #[error("the API cannot listen on {address}: {source}{}", hint(.source))]
    Listen {
        /// The listen address.
        address: SocketAddr,
        /// The underlying OS error.
        source: io::Error,
    },
    /// The process runtime does not work on this host.
    #[cfg(feature = "server")]
    #[error(transparent)]
    Node(#[from] OpenError),
    /// The proxy for Services and pods cannot start.
    #[cfg(feature = "server")]
    #[error(transparent)]
    Path(#[from] PathError),
    /// Nodes cannot be provisioned.
    #[error("provisioned nodes: {0}")]
    Provisioning(String),
    /// Other servers that share this store use a different certificate authority.
    #[error(
        "the other servers use a different certificate authority than {}: copy ca.crt and ca.key from another \
         server's data directory to this server's, and restart", .0.display()
    )]
    OtherAuthority(std::path::PathBuf),
    /// The settings conflict, one of the host program's adapters failed, or the API rejected the initial objects.
    #[error("{}", describe_bootstrap(.0))]
    Bootstrap(#[from] ApiError),
    /// The Service address range is invalid.
    #[error(transparent)]
    Addresses(#[from] InvalidCidr),
}

/// Prints the error message, because returning an error from `main` prints its `Debug` output.
impl fmt::Debug for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Returns the message of a start that has failed with an error of the API.
pub(crate) fn describe_bootstrap(error: &ApiError) -> String {
    match error {
        ApiError::BadRequest(message) | ApiError::Unavailable(message) | ApiError::Late(message) => message.clone(),
        ApiError::Conflict { key, message } if key.kind == Kind::Node => format!("node {}: {message}", key.name),
        rejection => format!("the initial objects of the cluster were rejected: {rejection}"),
    }
}

fn hint(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::AddrInUse => "; stop the program that uses it, or choose another address with --listen",
        _ => "; choose another address with --listen",
    }
}
