//! Checks that the working directory holds what the user means to release.

use super::DeployOptions;
use crate::errors::{Error, Result};
use crate::host::Host;
use crate::releases::history::author;
use steersman_application::releases::{Release, current};

/// Stops a release that would revert the current release's commit. Previews follow branches, which are often rebased.
pub(super) async fn check_commit(host: &Host, options: &DeployOptions, earlier: &[Release]) -> Result<()> {
    let Some(running) = current(earlier) else { return Ok(()) };
    let Some(commit) = running.spec.commit.as_deref().map(|commit| commit.trim_end_matches("-dirty")) else {
        return Ok(());
    };
    if options.allow_stale_checkout
        || options.preview.is_some()
        || host.workspace.contains_commit(options.folder(host), commit).await != Some(false)
    {
        return Ok(());
    }
    Err(Error::Refused(format!(
        "this checkout does not contain commit {commit}, which {} released as {}, so deploying it reverts those \
         changes: pull or merge that commit first, or add --allow-stale-checkout",
        author(running),
        running.metadata.name
    )))
}
