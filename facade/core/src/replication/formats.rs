//! Migrations of the data directory.
//!
//! `member.json` has the format version of the log, its snapshots and the file itself. A change that
//! older releases could not read, or would damage, adds a [`Step`] to [`STEPS`]. The version follows
//! from the length of that list, so it cannot increase without a step. Each step must be able to read
//! the objects of the older format: they are saved before the first step runs ([`save_before_migration`]).

use super::identity::Identity;
use super::{GroupError, RAFT_DIR};
use std::future::Future;
use std::path::Path;
use std::pin::Pin;
use steersman_store::{InitialState, KeyRing, save_before_migration};

type StepFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, GroupError>> + Send + 'a>>;

/// A migration to the next format.
#[cfg_attr(not(test), allow(dead_code, reason = "there is only one format"))]
pub(super) struct Step {
    /// Reads the objects of the older format.
    pub(super) read: for<'a> fn(&'a Path, &'a KeyRing) -> StepFuture<'a, InitialState>,
    /// Converts the directory to the newer format. Must be idempotent, since an interrupted start
    /// repeats it.
    pub(super) migrate: for<'a> fn(&'a Path, &'a KeyRing) -> StepFuture<'a, ()>,
}

/// All migrations; the first one leads from format 1 to 2.
const STEPS: &[Step] = &[];

/// Current format of the data directory.
pub(super) const FORMAT: u32 = latest_format(STEPS);

const fn latest_format(steps: &[Step]) -> u32 {
    steps.len() as u32 + 1
}

/// Runs the missing migrations of a data directory. Does nothing without a `member.json`.
///
/// # Errors
/// When the objects cannot be saved; the directory stays unchanged. When a step fails; the next start
/// repeats it.
pub(super) async fn migrate(path: &Path, keys: &KeyRing) -> Result<(), GroupError> {
    run_steps(path, keys, STEPS).await
}

async fn run_steps(path: &Path, keys: &KeyRing, steps: &[Step]) -> Result<(), GroupError> {
    let Some(identity) = Identity::read_up_to(path, latest_format(steps))? else { return Ok(()) };
    let old_format = identity.format();
    let missing = &steps[(old_format as usize - 1).min(steps.len())..];
    if let Some(first) = missing.first() {
        save_before_migration(&(first.read)(path, keys).await?, keys, &path.join(RAFT_DIR), old_format)?;
    }
    for (step, format) in missing.iter().zip(old_format + 1..) {
        (step.migrate)(path, keys).await?;
        Identity::write_format(path, format)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::{bootstrap_from, identity, read};
    use super::*;
    use std::sync::Arc;
    use steersman_domain::ports::{Member, Op, Store as _, Txn};
    use steersman_domain::{ConfigMap, ObjectMeta, Resource as _, Time};
    use steersman_store::{MemoryStore, StateFile};

    /// A step to a fictitious format that renames the log directory.
    const RENAME: Step = Step {
        read: |path, keys| Box::pin(async move { Ok(read(path, keys).await?.0) }),
        migrate: |path, _| {
            Box::pin(async move {
                let renamed = std::fs::rename(path.join(RAFT_DIR), path.join("log"));
                renamed.map_err(|source| GroupError::Io { path: path.to_owned(), source })
            })
        },
    };
    const FAIL: Step = Step {
        read: RENAME.read,
        migrate: |path, _| {
            let path = path.to_owned();
            let source = std::io::Error::other("no power");
            Box::pin(async move { Err(GroupError::Io { path, source }) })
        },
    };

    /// Returns a directory in format 1 with one object.
    async fn old_data_dir() -> (tempfile::TempDir, KeyRing) {
        let dir = tempfile::tempdir().expect("a folder");
        let keys = KeyRing::open(dir.path().join(KeyRing::FILE)).expect("readable");
        let store = MemoryStore::new();
        let metadata = ObjectMeta { name: "bird".into(), namespace: "default".into(), ..ObjectMeta::default() };
        let map = ConfigMap { metadata, ..ConfigMap::default() };
        let ops = vec![Op::Put(map.key(), ConfigMap::into_object(Arc::new(map)))];
        let txn = Txn { preconditions: Vec::new(), ops, at: Time::from_secs(9), by: "me".into() };
        store.commit(vec![txn]).await.expect("in memory");
        bootstrap_from(dir.path(), &keys, &Member::default(), store.initial_state(), 1).await.expect("written");
        std::fs::write(dir.path().join(identity::MEMBER_FILE), r#"{"format":1,"id":1,"servers":[]}"#).expect("written");
        (dir, keys)
    }

    fn format_of(dir: &Path) -> u32 {
        Identity::read_up_to(dir, 9).expect("legible").expect("it is there").format()
    }

    #[tokio::test]
    async fn an_older_directory_is_saved_before_it_is_migrated() {
        let (dir, keys) = old_data_dir().await;
        let path = dir.path();
        run_steps(path, &keys, &[]).await.expect("nothing to do");
        assert!(!path.join("raft.format-1.state").exists());
        run_steps(path, &keys, &[FAIL]).await.expect_err("the step fails");
        assert_eq!((format_of(path), path.join(RAFT_DIR).exists()), (1, true), "the next start repeats it");
        run_steps(path, &keys, &[RENAME]).await.expect("migrated");
        assert_eq!((format_of(path), path.join("log").exists()), (2, true));
        let saved = std::fs::read_to_string(path.join("raft.format-1.state")).expect("saved before");
        let names: Vec<_> = StateFile::read(&saved).expect("whole").objects.into_iter().map(|o| o.key.name).collect();
        assert_eq!(names, ["bird"]);
        run_steps(path, &keys, &[RENAME]).await.expect("nothing to do");
        assert!(matches!(Identity::read(path), Err(GroupError::Newer { found: 2, .. })), "newer than this release");
    }

    #[tokio::test]
    async fn a_directory_that_cannot_be_saved_is_not_migrated() {
        let (dir, keys) = old_data_dir().await;
        // A directory blocks the path of the copy.
        std::fs::create_dir_all(dir.path().join("raft.format-1.state/full")).expect("made");
        let refused = run_steps(dir.path(), &keys, &[RENAME]).await.expect_err("no copy").to_string();
        assert!(refused.contains("must be backed up before it is migrated"), "{refused}");
        assert_eq!((format_of(dir.path()), dir.path().join(RAFT_DIR).exists()), (1, true));
    }
}
