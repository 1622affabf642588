//! The commit from which the files of a folder come.

use std::path::Path;
use std::process::{Output, Stdio};
use std::time::Duration;
use tokio::process::Command;

/// The time for one call of `git`. A commit is only a note, and must not hold up an apply on a slow disk.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the short name of the commit, such as `1f0c2a3`. It ends with `-dirty` if the folder has changes or new files
/// that are not committed. There is none without the program `git`, or outside of a repository.
pub(crate) async fn of_folder(folder: &Path) -> Option<String> {
    let commit = git(folder, &["rev-parse", "--short", "HEAD"]).await?;
    let changes = git(folder, &["status", "--porcelain", "--untracked-files=normal", "--", "."]).await?;
    Some(if changes.is_empty() { commit } else { format!("{commit}-dirty") })
}

/// Returns whether the folder's checked-out commit is `commit` or descends from it. A complete clone that has never seen
/// the commit does not contain it, but a shallow clone cannot tell.
pub(crate) async fn contains(folder: &Path, commit: &str) -> Option<bool> {
    // The name comes from the cluster, and must not become an option of git.
    if commit.is_empty() || !commit.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    let is_shallow = git(folder, &["rev-parse", "--is-shallow-repository"]).await? != "false";
    let is_ancestor = run(folder, &["merge-base", "--is-ancestor", commit, "HEAD"]).await?.status.success();
    (is_ancestor || !is_shallow).then_some(is_ancestor)
}

/// Returns the output of a call that succeeds.
async fn git(folder: &Path, arguments: &[&str]) -> Option<String> {
    let output = run(folder, arguments).await?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

async fn run(folder: &Path, arguments: &[&str]) -> Option<Output> {
    let mut command = Command::new("git");
    // The call must neither lock the index against its user nor start a daemon.
    command.args(["--no-optional-locks", "-c", "core.fsmonitor=false"]).args(arguments);
    command.current_dir(folder).stdin(Stdio::null()).kill_on_drop(true);
    tokio::time::timeout(TIMEOUT, command.output()).await.ok()?.ok()
}
