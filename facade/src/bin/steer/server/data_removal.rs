//! `steer down --delete-data`: deletes a data directory, and nothing else.

use anyhow::{Context as _, ensure};
use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::Path;

const LOCK_FILE: &str = "lock";
/// The files that every server and agent writes. They are deleted last, so that a failed deletion can be repeated.
const MARKS: [&str; 2] = ["addresses", LOCK_FILE];

/// Checks that a directory may be deleted. It changes nothing, unlike the search for what runs there.
///
/// # Errors
/// When no server or agent has used the directory, or it contains the home or the working directory.
pub(super) fn check(dir: &Path) -> anyhow::Result<()> {
    let shown = dir.display();
    let real = dir.canonicalize().with_context(|| format!("cannot read the data directory {shown}"))?;
    for name in MARKS {
        ensure!(
            holds_number(&real.join(name))?,
            "{shown} is not the data directory of a server or an agent (the file `{name}` is missing): nothing was \
             deleted"
        );
    }
    // After `steer up --data-dir .`, the directory has the user's own files too.
    for (what, own) in [("home", std::env::home_dir()), ("working", std::env::current_dir().ok())] {
        let is_inside = own.and_then(|own| own.canonicalize().ok()).is_some_and(|own| own.starts_with(&real));
        ensure!(
            !is_inside,
            "{shown} contains your {what} directory, so it may hold unrelated files: nothing was deleted"
        );
    }
    Ok(())
}

/// Returns whether a path is a regular file with nothing but a number, as both marks are.
fn holds_number(path: &Path) -> anyhow::Result<bool> {
    let context = || format!("cannot read {}", path.display());
    let found = match fs::symlink_metadata(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(false),
        found => found.with_context(context)?,
    };
    if !found.is_file() || found.len() > 16 {
        return Ok(false);
    }
    let text = fs::read(path).with_context(context)?;
    Ok(String::from_utf8_lossy(&text).trim().parse::<u32>().is_ok())
}

/// Deletes a directory that has passed [`check`], and in which nothing runs. If it is a mount point or is
/// named by a link, it stays behind empty, so that the next start finds it.
///
/// # Errors
/// When a process has started to use it, or a file cannot be deleted.
pub(super) fn delete(dir: &Path) -> anyhow::Result<()> {
    let context = || format!("cannot delete {}", dir.display());
    let lock = File::open(dir.join(LOCK_FILE)).with_context(context)?;
    lock.try_lock().context("another process is using it").with_context(context)?;
    let program = std::env::current_exe().context("cannot find the path of this program")?;
    steersman_runtime::process::empty_data_dir(dir, &MARKS, vec![program.into(), "__shim".into()])
        .with_context(context)?;
    for name in MARKS {
        fs::remove_file(dir.join(name)).with_context(context)?;
    }
    match fs::remove_dir(dir) {
        // The directory is a mount point, a link, or in a directory of another user.
        Err(error)
            if matches!(
                error.kind(),
                ErrorKind::ResourceBusy | ErrorKind::NotADirectory | ErrorKind::PermissionDenied
            ) =>
        {
            Ok(())
        }
        removed => removed.with_context(context),
    }
}
