//! The directory of a mirror. Each user of a server has one, since each sees other objects.
//!
//! Its name comes from the server and the name of the user's entry. The first user to record there leaves a
//! fingerprint, and other users with an entry of that name get directories that end with their own.

use crate::client::{ClientFlags, ContextId, user_fingerprint};
use crate::local::default_state_dir;
use anyhow::{Context as _, bail};
use std::fs::{File, TryLockError};
use std::io::Write as _;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::PathBuf;
use steersman_application::controllers::fnv64;

/// The file with the fingerprint of the user. Recordings of 0.1.2 have none.
const USER_FILE: &str = "user";
/// The file that a running mirror locks, with its process ID.
const LOCK_FILE: &str = "mirror.pid";

/// Returns the directory of the first user who has mirrored a context's server with an entry of this name.
///
/// # Errors
/// When there is no state directory.
pub fn directory(context: &ContextId) -> anyhow::Result<PathBuf> {
    let address = context.server.rsplit("://").next().unwrap_or_default();
    let name: String = address.chars().take(60).map(|it| if it.is_ascii_alphanumeric() { it } else { '-' }).collect();
    let hash = fnv64(&[&context.server, &context.user]);
    Ok(default_state_dir()?.join("mirrors").join(format!("{name}-{hash:016x}")))
}

/// The place where a user's mirror of a server records.
pub struct Recording {
    /// The directory, which may not exist yet.
    pub dir: PathBuf,
    user: String,
}

impl Recording {
    /// Returns the recording of the context that the flags select.
    ///
    /// # Errors
    /// When the kubeconfig lacks the context, or there is no state directory.
    pub fn of(flags: &ClientFlags) -> anyhow::Result<Self> {
        let user = format!("{:016x}", user_fingerprint(flags)?);
        let first = directory(&ContextId::of(flags)?)?;
        let own = first.with_extension(&user);
        let is_taken = std::fs::read_to_string(first.join(USER_FILE)).is_ok_and(|owner| owner != user);
        Ok(Recording { dir: if is_taken || own.exists() { own } else { first }, user })
    }

    /// Creates the directory, and reserves it for this process while the returned file is open.
    ///
    /// # Errors
    /// When another mirror runs there, or the directory cannot be written.
    pub fn lock(&self) -> anyhow::Result<File> {
        std::fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.dir)?;
        let path = self.dir.join(LOCK_FILE);
        let mut lock = File::options().append(true).create(true).open(&path)?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => bail!(
                "its mirror is already running as process {}: run `steer dashboard` to get the dashboard link. To use \
                 different flags, stop that process first",
                std::fs::read_to_string(&path)?
            ),
            Err(TryLockError::Error(error)) => return Err(error).context("cannot lock the directory"),
        }
        lock.set_len(0)?;
        write!(lock, "{}", std::process::id())?;
        let user_file = self.dir.join(USER_FILE);
        if !user_file.exists() {
            std::fs::write(user_file, &self.user)?;
        }
        Ok(lock)
    }
}
