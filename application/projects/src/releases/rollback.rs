//! Returns a project to an earlier release, by creating a new release with the same objects.

use super::history::{History, Waivers, author, next_number};
use super::{DATA_NOTE, diff, numbered, progress};
use crate::api::{ApiRequest, Discovery};
use anyhow::{Context as _, bail, ensure};
use std::time::Duration;
use steersman_application::releases::{DEFAULT_TIMEOUT_SECONDS, Phase, Record, Release, Spec, current};

const NOTHING_SUCCEEDED: &str = "no release of the project has succeeded, so there is nothing to roll back to. To stop \
    a first release, run `steer delete release NAME`";

/// Which release to return to, and how. The defaults are those of `steer rollback`.
#[derive(Clone, Debug)]
pub struct RollbackOptions {
    /// The release to return to. The default is the last good one.
    pub number: Option<u64>,
    /// The rollback is undone if the pods are not ready within this time.
    pub timeout: Duration,
    /// The checks to waive.
    pub waivers: Waivers,
}

impl Default for RollbackOptions {
    fn default() -> Self {
        RollbackOptions {
            number: None,
            timeout: Duration::from_secs(DEFAULT_TIMEOUT_SECONDS),
            waivers: Waivers::default(),
        }
    }
}

/// Rolls a project back and waits for the result. A release that is still in progress is aborted.
///
/// If `interrupt` completes, this function stops waiting and the cluster continues the rollback.
///
/// # Errors
/// When there is no such release, or its pods do not become ready.
pub async fn rollback(
    history: History<'_>,
    options: &RollbackOptions,
    interrupt: impl Future<Output = ()>,
) -> anyhow::Result<()> {
    let host = &history.api.host;
    loop {
        let all = history.list().await?;
        let unfinished: Vec<&Release> = all.iter().filter(|release| !release.phase().is_final()).collect();
        // During an incident, two people often run the same command.
        if let Some(other) = unfinished.last().filter(|other| other.phase() != Phase::Undoing)
            && let Some(target) = other.spec.rollback_to
            && options.number.is_none_or(|number| number == target)
            && !options.waivers.no_site_checks
        {
            let name = &other.metadata.name;
            host.show(&format!("release {name} by {} is already rolling back to release {target}", author(other)));
            return progress::follow(history, other, interrupt).await;
        }
        let target = match options.number {
            Some(number) => numbered(&all, number)?,
            None if !unfinished.is_empty() => current(&all).context(NOTHING_SUCCEEDED)?,
            None => match last_good(history, &all).await {
                // Another release may have changed the workloads, or have removed the oldest record.
                Err(_) if history.has_grown_since(&all).await => continue,
                found => found?,
            },
        };
        // The controller would refuse this too, but only after it has aborted the release in progress.
        let number = target.spec.number;
        ensure!(
            unfinished.is_empty() || target.phase() == Phase::Succeeded,
            "release {number} has not succeeded, so you cannot roll back to it: see `steer releases` for the others"
        );
        let spec = Spec {
            project: history.project.to_owned(),
            number: next_number(&all),
            rollback_to: Some(number),
            timeout_seconds: Some(options.timeout.as_secs()),
            ..Spec::default()
        };
        let Some(release) = history.create(&spec, &options.waivers).await? else { continue };
        for aborted in unfinished {
            host.show(&format!("aborting release {} by {}", aborted.metadata.name, author(aborted)));
        }
        host.show(&format!("release {} rolls back to release {number}", release.metadata.name));
        host.note(format!("note: {DATA_NOTE}"));
        return progress::follow(history, &release, interrupt).await;
    }
}

/// Returns the last release that differs from the current one and was never rolled back. If the workloads were changed
/// outside a release, returns the current one.
async fn last_good<'a>(history: History<'_>, all: &'a [Release]) -> anyhow::Result<&'a Release> {
    let running = current(all).context(NOTHING_SUCCEEDED)?;
    if has_drifted(history, running).await? {
        return Ok(running);
    }
    let number = running.spec.number;
    let mut unwanted = vec![state_of(history, running).await?];
    let mut last_rolled_back = None;
    for earlier in all.iter().rev().filter(|it| it.phase() == Phase::Succeeded && it.spec.number < number) {
        let state = state_of(history, earlier).await?;
        if unwanted.iter().any(|other| diff::lines(other, &state).is_empty()) {
            continue;
        }
        if earlier.status.as_ref().is_some_and(|status| status.is_site_down) {
            continue;
        }
        if !was_rolled_back(earlier, all) {
            return Ok(earlier);
        }
        unwanted.push(state);
        last_rolled_back.get_or_insert(origin(earlier, all));
    }
    match last_rolled_back {
        Some(bad) => bail!(
            "release {bad} was already rolled back, and no earlier good release is retained: to restore it anyway, run \
             `steer rollback {bad}`"
        ),
        None => bail!("release {number} is running, and no good release with different objects is kept"),
    }
}

/// Returns whether a later rollback went back to an older version than this release has.
fn was_rolled_back(release: &Release, all: &[Release]) -> bool {
    let later = all.iter().filter(|other| other.spec.number > release.spec.number && other.phase() == Phase::Succeeded);
    later.map(|other| origin(other, all)).any(|version| version < origin(release, all))
}

/// Returns the number of the deploy whose objects a release has. A rollback may return to another rollback.
fn origin(release: &Release, all: &[Release]) -> u64 {
    let mut number = release.spec.number;
    for earlier in all.iter().rev() {
        if earlier.spec.number == number {
            number = earlier.spec.rollback_to.unwrap_or(number);
        }
    }
    number
}

/// Returns the objects of a release to which a rollback would return.
async fn state_of(history: History<'_>, release: &Release) -> anyhow::Result<Record> {
    let record = history.record(release).await?.unwrap_or_default();
    Ok(Record { objects: record.state().cloned().collect(), ..Record::default() })
}

/// Returns whether a workload has another pod template than a release gave it, as after `steer apply`.
async fn has_drifted(history: History<'_>, release: &Release) -> anyhow::Result<bool> {
    const TEMPLATE: &str = "/spec/template";
    let discovery = Discovery::load(history.api).await?;
    for entry in history.record(release).await?.unwrap_or_default().objects {
        let Some(kind) = entry.reference.released_kind().filter(|kind| kind.group == "apps") else { continue };
        let resource = discovery.of_kind(kind.api_version, kind.kind)?;
        let path = resource.path(Some(history.namespace), Some(&entry.reference.name));
        let live = history.api.find(ApiRequest::get(path)).await?.unwrap_or_default();
        if live.pointer(TEMPLATE) != entry.manifest.pointer(TEMPLATE) {
            return Ok(true);
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_application::releases::Status;

    #[test]
    fn a_rollback_counts_as_the_deploy_that_it_returned_to() {
        // Release 4 returns to 3, release 5 to 2, and release 7 to 5.
        let targets = [None, None, None, Some(3), Some(2), None, Some(5)];
        let release = |(number, rollback_to)| Release {
            spec: Spec { number, rollback_to, ..Spec::default() },
            status: Some(Status { phase: Phase::Succeeded, ..Status::default() }),
            ..Release::default()
        };
        let all: Vec<Release> = (1..).zip(targets).map(release).collect();
        assert_eq!(origin(&all[6], &all), 2);
        let rolled_back = all.iter().filter(|release| was_rolled_back(release, &all));
        assert_eq!(Vec::from_iter(rolled_back.map(|release| release.spec.number)), [3, 4, 6]);
    }
}
