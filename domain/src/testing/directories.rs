//! Conformance suite for [`VolumeDirectories`].

use crate::ports::{RuntimeError, VolumeDirectories};

/// Runs all cases on an empty root.
///
/// # Panics
/// When a case fails.
pub async fn conformance(directories: &dyn VolumeDirectories) {
    let exists = async |name: &str| directories.exists(name).await.expect("the lookup succeeds");
    assert!(!exists("pvc-a").await);
    directories.remove("pvc-a").await.expect("removing a missing directory succeeds");
    for _ in 0..2 {
        directories.make("pvc-a").await.expect("creation is idempotent");
        assert!(exists("pvc-a").await);
    }
    directories.make("pvc-b").await.expect("creation succeeds");
    for _ in 0..2 {
        directories.remove("pvc-a").await.expect("removal is idempotent");
        assert!(!exists("pvc-a").await && exists("pvc-b").await, "only the named directory is removed");
    }
    for bad in ["", ".", "..", "../pvc-b", "a/b", "/etc", ".hidden", "a\0b"] {
        let refused = |result: Result<(), RuntimeError>| matches!(result, Err(RuntimeError::Refused(_)));
        assert!(refused(directories.make(bad).await), "{bad:?} was created");
        assert!(refused(directories.remove(bad).await), "{bad:?} is removed");
        assert!(directories.exists(bad).await.is_err(), "{bad:?} was accepted");
    }
    assert!(exists("pvc-b").await);
}
