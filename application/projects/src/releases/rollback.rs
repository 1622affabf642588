//! Returns a project to an earlier release, by creating a new release with the same objects.

use super::history::{History, next_number};
use super::{DATA_NOTE, diff, numbered, progress};
use crate::api::{ApiRequest, Discovery};
use anyhow::{Context as _, bail};
use std::time::Duration;
use steersman_application::releases::{Phase, Record, Release, Spec, current};

/// Rolls back to the release with this `number`, or to the last good one, and waits for the result.
///
/// The rollback is undone if the pods are not ready within `timeout`. If `interrupt` completes, this function stops
/// waiting and the cluster continues the rollback.
///
/// # Errors
/// When there is no such release, or its pods do not become ready.
pub async fn rollback(
    history: History<'_>,
    number: Option<u64>,
    timeout: Duration,
    interrupt: impl Future<Output = ()>,
) -> anyhow::Result<()> {
    let host = &history.api.host;
    loop {
        let all = progress::wait_for_earlier_releases(history).await?;
        let target = match number {
            Some(number) => numbered(&all, number)?,
            None => match last_good(history, &all).await {
                // Another release may have changed the workloads, or have removed the oldest record.
                Err(_) if history.has_grown_since(&all).await => continue,
                found => found?,
            },
        };
        let spec = Spec {
            project: history.project.to_owned(),
            number: next_number(&all),
            rollback_to: Some(target.spec.number),
            timeout_seconds: Some(timeout.as_secs()),
            ..Spec::default()
        };
        let Some(release) = history.create(&spec).await? else { continue };
        host.show(&format!("release {} returns to release {}", release.metadata.name, target.spec.number));
        host.note(format!("note: {DATA_NOTE}"));
        return progress::follow(history, &release, interrupt).await;
    }
}

/// Returns the last release with other objects than the current one, or the current one if the workloads have been
/// changed since.
async fn last_good<'a>(history: History<'_>, all: &'a [Release]) -> anyhow::Result<&'a Release> {
    let running = current(all).context("no release of the project has succeeded")?;
    if has_drifted(history, running).await? {
        return Ok(running);
    }
    let number = running.spec.number;
    let state = state_of(history, running).await?;
    for earlier in all.iter().rev().filter(|it| it.phase() == Phase::Succeeded && it.spec.number < number) {
        if !diff::lines(&state, &state_of(history, earlier).await?).is_empty() {
            return Ok(earlier);
        }
    }
    bail!("release {number} runs, and no good release with other objects is kept")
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
