//! Checks that the working directory holds what the user means to release.

use super::DeployOptions;
use crate::host::Host;
use crate::releases::history::author;
use crate::sources::Sources;
use anyhow::bail;
use steersman_application::releases::{CHECKS_COMMITS, Release, current};

/// Warns if the release includes a Compose override file that nobody named. Such files usually hold development settings.
pub(super) fn warn_of_override_file(host: &Host, options: &DeployOptions, sources: &Sources) {
    let Some([main, rest @ ..]) = sources.compose.as_ref().map(|compose| compose.project.compose_files.as_slice())
    else {
        return;
    };
    for file in rest {
        let is_override = file.file_stem().is_some_and(|stem| stem.to_string_lossy().ends_with("compose.override"));
        if is_override && !options.files.iter().any(|named| named.file_name() == file.file_name()) {
            host.note(format!(
                "Warning: this release includes {}, which usually holds development settings. To leave it out, add \
                 --environment NAME or -f {}",
                host.relative(file),
                host.relative(main)
            ));
        }
    }
}

/// Returns whether a stale checkout is an error for the project. Projects from before this check only get a warning,
/// because their pipelines may deploy older commits on purpose.
pub(super) fn is_enforced(earlier: &[Release]) -> bool {
    earlier.is_empty() || earlier.iter().any(|release| release.metadata.annotations.contains_key(CHECKS_COMMITS))
}

/// Stops a release that would revert the current release's commit. Previews follow branches, which are often rebased.
pub(super) async fn check_commit(host: &Host, options: &DeployOptions, earlier: &[Release]) -> anyhow::Result<()> {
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
    let problem = format!(
        "this checkout does not contain commit {commit}, which {} released as {}, so deploying it reverts those changes",
        author(running),
        running.metadata.name
    );
    if options.compose.environment.is_some() || is_enforced(earlier) {
        bail!("{problem}: pull or merge that commit first, or add --allow-stale-checkout");
    }
    host.note(format!("Warning: {problem}"));
    Ok(())
}
