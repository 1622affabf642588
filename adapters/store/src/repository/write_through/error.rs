//! Why a write did not reach the repositories, and how to tell the client.

use crate::repository::calls::{CallError, port_of};
use steersman_domain::Key;
use steersman_domain::ports::StoreError;

/// The reason why transactions were not applied.
pub(super) enum WriteError {
    Store(StoreError),
    Call {
        key: Key,
        error: CallError,
        /// True if the call was slow and no other call got a response meanwhile, so the next one may hang too.
        is_stalled: bool,
    },
}

impl From<StoreError> for WriteError {
    fn from(error: StoreError) -> Self {
        WriteError::Store(error)
    }
}

impl From<WriteError> for StoreError {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::Store(error) => error,
            WriteError::Call { key, error, .. } => StoreError::Unavailable(describe(&key, &error)),
        }
    }
}

pub(super) fn describe(key: &Key, error: &CallError) -> String {
    let mut message = format!("cannot write {key} to the {}, which {error}", port_of(key.kind));
    if error.is_conflict() {
        message.push_str(
            ". A running cluster must be the repository's only writer: restart the cluster to pick up the other \
                 change",
        );
    }
    message
}
