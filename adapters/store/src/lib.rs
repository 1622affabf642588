//! Store implementations:
//!
//! - in memory, the reference for all others
//! - in databases, each behind a feature
//! - the state machine of a replicated log
//!
//! The crate also contains what the stores share: Secret encryption, the saved state file and crash-safe restores.
//! Three wrappers work with any store: one keeps lease renewals in memory, one writes through to pod and node
//! repositories, and one replaces a store that is in use. The repositories, the job stores and single-server consensus are here
//! too.

#![warn(missing_docs)]

mod heartbeats;
mod jobs;
mod keys;
mod lines;
mod memory;
mod migration_backup;
mod migration_error;
mod old_state;
mod replaceable;
mod repository;
mod reserve;
mod signal;
mod single_member;
#[cfg(feature = "sql")]
mod sql;
mod state_file;
mod store_lease;
mod whole_file;

pub use heartbeats::{HeartbeatStore, LeaseObserver};
pub use jobs::{MemoryJobs, ObjectJobs};
pub use keys::{KeyError, KeyRing};
pub use lines::JournalError;
pub use memory::{InitialState, MemoryStore, Replica, ReplicaSnapshot, SnapshotReader};
pub use old_state::OldState;
pub use replaceable::ReplaceableStore;
#[cfg(feature = "postgres")]
pub use repository::postgres::PostgresRepository;
pub use repository::write_through::WriteThroughStore;
pub use repository::{InMemoryNodeRepository, InMemoryPodRepository, InMemoryRepository};
pub use reserve::Reserve;
pub use single_member::SingleMemberGroup;
#[cfg(feature = "postgres")]
pub use sql::{DatabaseGroup, InsertTarget, InsertedJob, PostgresJobs, insert_jobs};
#[cfg(feature = "sql")]
pub use sql::{SqlError, SqlStore};
pub use state_file::{SavedObject, StateFile, StateFileError, StateText};
pub use store_lease::StoreLease;
pub use whole_file::write_whole;
