//! Returns a project to an earlier release, by creating a new release with the same objects.

use super::history::{History, Waivers, author, next_number};
use super::kept_access::{AccessChoice, keep_access, with_removed_ingresses};
use super::kept_routes::keep_forbidden_routes;
use super::kept_values::{Keep, RevertedValues, configs, sets_variable};
use super::verdict::verify_release;
use super::{DATA_NOTE, diff, numbered, progress};
use crate::api::{ApiRequest, path_of};
use crate::data::Guard;
use crate::errors::{Error, Result};
use crate::files::Document;
use crate::host::Host;
use crate::maintenance;
use crate::manifest::claims;
use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;
use steersman_application::releases::{DEFAULT_TIMEOUT_SECONDS, KEEPS_VALUES, Phase, Record, Release, Spec, current};
use steersman_domain::{Kind, Str};

/// The default observation period for a rollback that restores old secrets. Pods with an outdated password often become
/// ready, and fail only when they use it.
const OBSERVE_OLD_SECRETS: Duration = Duration::from_secs(30);

const RESTORE_HINT: &str = "To get the old values back, roll back with --restore-secrets, or with \
    --restore-variable NAME for one variable";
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
    pub secrets: SecretChoice,
    /// Variables that keep their current values, whether or not they look secret.
    pub kept_variables: Vec<String>,
    /// Variables that get their old values, even if the other secrets keep their current ones.
    pub restored_variables: Vec<String>,
    /// True to give the sites their old access rules without asking, even if that removes a password or an allowlist.
    pub restores_access: bool,
    /// How long a crash or a rise in errors can still undo the rollback. By default, a rollback is observed only if it
    /// restores old secrets.
    pub observe: Option<Duration>,
    /// True to print the changes without making them.
    pub dry_run: bool,
    /// True to roll back even if a path that holds data would get another volume, or none.
    pub allow_volume_change: bool,
    /// The number that the rollback must get, so that it cannot override a release that the user has not seen.
    pub expected_number: Option<u64>,
}

/// What a rollback does with secrets that have changed since the release that it returns to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SecretChoice {
    /// Ask the user. If nobody can answer, keep the current values.
    #[default]
    Ask,
    /// Keep the current values.
    Keep,
    /// Restore the old values.
    Restore,
}

impl Default for RollbackOptions {
    fn default() -> Self {
        RollbackOptions {
            number: None,
            timeout: Duration::from_secs(DEFAULT_TIMEOUT_SECONDS),
            waivers: Waivers::default(),
            secrets: SecretChoice::Ask,
            kept_variables: Vec::new(),
            restored_variables: Vec::new(),
            restores_access: false,
            observe: None,
            dry_run: false,
            allow_volume_change: false,
            expected_number: None,
        }
    }
}

impl RollbackOptions {
    /// Returns whether a rollback that is already in progress treats the secrets as these options ask.
    fn agrees_with(&self, other: &Release) -> bool {
        let keeps_values = self.secrets == SecretChoice::Keep || !self.kept_variables.is_empty();
        let restores_values =
            self.secrets == SecretChoice::Restore || !self.restored_variables.is_empty() || self.restores_access;
        if other.metadata.annotations.contains_key(KEEPS_VALUES) { !restores_values } else { !keeps_values }
    }

    /// Fails if a flag names a variable that release `number` does not set.
    fn check_variables(&self, record: &Record, number: u64) -> Result<()> {
        let named = [("--keep-variable", &self.kept_variables), ("--restore-variable", &self.restored_variables)];
        for (flag, names) in named {
            if let Some(name) = names.iter().find(|name| !sets_variable(record, name)) {
                return Err(Error::Invalid(format!(
                    "{flag}: no container in release {number} sets the variable {name}"
                )));
            }
        }
        Ok(())
    }

    fn check_number(&self, all: &[Release], project: &str) -> Result<()> {
        if self.expected_number.is_some_and(|number| number != next_number(all)) {
            return Err(Error::Conflict(format!("another release of {project} has started: check its result first")));
        }
        Ok(())
    }

    /// A caller that has already decided about secrets does not expect a question.
    fn access(&self) -> AccessChoice {
        match self.secrets {
            _ if self.restores_access => AccessChoice::Restore,
            SecretChoice::Ask if !self.dry_run => AccessChoice::Ask,
            _ => AccessChoice::Keep,
        }
    }

    fn keep(&self, secrets: bool) -> Keep<'_> {
        Keep { secrets, variables: &self.kept_variables, except: &self.restored_variables }
    }
}

/// What a rollback will change.
#[derive(Default)]
struct RollbackPlan {
    changes: Vec<String>,
    record: Record,
    /// True if the objects keep current values or include routes, and so have to be sent. Otherwise the
    /// cluster reads the earlier release.
    is_edited: bool,
    /// Says which secrets are kept.
    note: Option<String>,
    /// These say which sites keep their access rules, and which routes stay as they are.
    kept_notes: Vec<String>,
    /// Says which secrets get their old values.
    warning: Option<String>,
}

impl RollbackPlan {
    async fn new(history: History<'_>, all: &[Release], target: &Release, options: &RollbackOptions) -> Result<Self> {
        let number = target.spec.number;
        // The server explains why it rejects such a rollback.
        if target.phase() != Phase::Succeeded && !options.dry_run {
            return Ok(Self::default());
        }
        let source = history.record(target).await?.filter(|_| target.phase() == Phase::Succeeded);
        let source =
            source.ok_or_else(|| Error::NotFound(format!("release {number} did not succeed, or is no longer kept")))?;
        let running = history.record(current(all).unwrap_or(target)).await?.unwrap_or_default();
        let mut record = source.for_rollback(&running);
        let routes_note = keep_forbidden_routes(history, &running, &mut record).await?;
        let has_moved_configs = configs::move_to_secrets(&mut record, &running);
        options.check_variables(&record, number)?;
        let live = history.live_objects(&record).await?;
        if let Some(claim) = missing_claim(history, &record).await? {
            return Err(Error::NotFound(format!(
                "release {number} needs the volume {claim}, which has been deleted. To get its data back, run `steer \
                 backup restore -n {}`. To start with an empty volume, run `steer deploy`",
                history.namespace
            )));
        }
        Guard::check_rollback(history.api, history.namespace, &record, options.allow_volume_change).await?;

        // The values of a release in progress are unproven, and may be the very reason for the rollback.
        let is_aborting = all.iter().any(|release| !release.phase().is_final());
        let reverted = RevertedValues::find(if is_aborting { &running } else { &live }, &record);
        let undecided = &reverted.secrets(options.keep(true)).kept - &reverted.secrets(options.keep(false)).kept;
        let keep = options.keep(wants_to_keep(&history.api.host, &undecided, number, options)?);
        let current =
            if is_aborting { running.clone() } else { with_removed_ingresses(history, &live, &record).await? };
        let access_note = keep_access(&history.api.host, &current, &running, &mut record, options.access())?;
        let has_routes = !record.route_checksums().is_empty();
        let is_edited = reverted.keep(&mut record, keep) || has_moved_configs || access_note.is_some() || has_routes;
        if is_edited {
            history.api.require_0_1_5("a rollback that keeps current values").await?;
        }
        // The record may have gained a password Secret.
        let live = if access_note.is_some() { history.live_objects(&record).await? } else { live };
        let is_futile = !is_aborting && !options.dry_run && !diff::has_effect(&live, &record);
        let kept_notes = Vec::from_iter(access_note.into_iter().chain(routes_note));
        let secrets = reverted.secrets(keep);
        let kept = (!secrets.kept.is_empty()).then(|| format!("{}. {RESTORE_HINT}", listed(&secrets.kept)));
        if is_futile && let Some(message) = futility(number, &kept_notes, kept.as_deref()) {
            return Err(Error::Refused(message));
        }
        let changes = diff::of_rollback(&live, &record);
        let note = kept.map(|kept| format!("note: these secrets keep their current values: {kept}"));
        let mut plan = RollbackPlan { changes, is_edited, kept_notes, note, ..Self::default() };
        if !secrets.restored.is_empty() {
            plan.warning =
                Some(format!("Warning: these secrets get their old values back: {}", listed(&secrets.restored)));
        }
        Ok(RollbackPlan { record, ..plan })
    }

    /// Creates the rollback to `target` as release `number`. Returns `None` if another client has taken that number.
    async fn start(
        &self,
        history: History<'_>,
        target: u64,
        number: u64,
        options: &RollbackOptions,
    ) -> Result<Option<Release>> {
        let observe = options.observe.or(self.warning.is_some().then_some(OBSERVE_OLD_SECRETS));
        let spec = Spec {
            observe_seconds: observe.unwrap_or_default().as_secs(),
            project: history.project.to_owned(),
            number,
            rollback_to: Some(target),
            timeout_seconds: Some(options.timeout.as_secs()),
            ..Spec::default()
        };
        let mut annotations = self.record.route_checksums();
        annotations.extend(self.is_edited.then(|| (KEEPS_VALUES.to_owned(), "true".to_owned())));
        let Some(release) = history.create_annotated(&spec, &options.waivers, annotations).await? else {
            return Ok(None);
        };
        if self.is_edited {
            history.send(&release, &self.record).await?;
        }
        Ok(Some(release))
    }

    fn show(&self, host: &Host) {
        self.changes.iter().for_each(|line| host.show(&format!("  {line}")));
        self.kept_notes.iter().for_each(|text| host.note(format!("note: {text}")));
        self.note.iter().chain(&self.warning).for_each(|text| host.note(text));
    }
}

/// Explains why a rollback would change nothing, if that is because it keeps some of the current state.
fn futility(number: u64, kept_notes: &[String], kept_secrets: Option<&str>) -> Option<String> {
    let because =
        (!kept_notes.is_empty()).then(|| format!("nothing was rolled back, because {}", kept_notes.join(", and ")));
    match (because, kept_secrets) {
        (Some(because), Some(kept)) => Some(format!("{because}. These secrets also keep their current values: {kept}")),
        (None, Some(kept)) => Some(format!(
            "nothing was rolled back: release {number} differs only in secrets, which keep their current values because \
             the old ones may have been revoked: {kept}"
        )),
        (because, None) => because,
    }
}

/// Returns a claim that a workload mounts and that no longer exists. A release does not contain its claims, so its pods
/// would wait until the timeout.
async fn missing_claim(history: History<'_>, record: &Record) -> Result<Option<Str>> {
    let path = path_of(Kind::PersistentVolumeClaim, Some(history.namespace));
    for claim in record.objects.iter().flat_map(|entry| claims(&entry.manifest)) {
        if history.api.find(ApiRequest::get(format!("{path}/{claim}"))).await?.is_none() {
            return Ok(Some(claim));
        }
    }
    Ok(None)
}

fn listed(names: &BTreeSet<String>) -> String {
    Vec::from_iter(names.iter().map(String::as_str)).join(", ")
}

fn wants_to_keep(host: &Host, secrets: &BTreeSet<String>, number: u64, options: &RollbackOptions) -> Result<bool> {
    if options.secrets != SecretChoice::Ask || options.dry_run || secrets.is_empty() {
        return Ok(options.secrets != SecretChoice::Restore);
    }
    let secrets = listed(secrets);
    let question =
        format!("These secrets have changed since release {number}: {secrets}.\nKeep their current values? [y/n] ");
    match host.output.ask(&question).map(|answer| answer.to_ascii_lowercase()).as_deref() {
        Some("y" | "yes") | None => Ok(true),
        Some("n" | "no") => Ok(false),
        Some(_) => Err(Error::Refused(
            "nothing was changed: answer y or n, or add --keep-secrets or --restore-secrets".to_owned(),
        )),
    }
}

/// Rolls a project back and waits for the result. A release that is still in progress is aborted.
///
/// If `interrupt` completes, this function stops waiting and the cluster continues the rollback.
///
/// # Errors
/// When there is no such release, it differs only in secrets that are kept, its pods do not become ready, or visitors
/// cannot reach one of its sites.
pub async fn rollback(
    history: History<'_>,
    options: &RollbackOptions,
    interrupt: impl Future<Output = ()>,
) -> Result<()> {
    let host = &history.api.host;
    history.api.announce(history.namespace, &[]);
    // The releases from this number on started while this command was running.
    let mut first_concurrent = None;
    loop {
        let all = history.list().await?;
        options.check_number(&all, history.project)?;
        let first_concurrent = *first_concurrent.get_or_insert(next_number(&all));
        let unfinished: Vec<&Release> = all.iter().filter(|release| !release.phase().is_final()).collect();
        // During an incident, two people often run the same command.
        if let Some(other) =
            all.last().filter(|other| !other.phase().is_final() || other.spec.number >= first_concurrent)
            && !matches!(other.phase(), Phase::Undoing | Phase::Undone | Phase::Failed)
            && let Some(target) = other.spec.rollback_to
            && options.number.is_none_or(|number| number == target)
            && !options.waivers.no_site_checks
            && !options.dry_run
            && options.agrees_with(other)
        {
            let name = &other.metadata.name;
            host.show(&format!("release {name} by {} is already rolling back to release {target}", author(other)));
            return conclude(history, other, &options.waivers, interrupt).await;
        }
        let target = match options.number {
            Some(number) => numbered(&all, number)?,
            None if !unfinished.is_empty() => {
                current(&all).ok_or_else(|| Error::NotFound(NOTHING_SUCCEEDED.to_owned()))?
            }
            None => match last_good(history, &all).await {
                // Another release may have changed the workloads, or have removed the oldest record.
                Err(_) if history.has_grown_since(&all).await => continue,
                found => found?,
            },
        };
        // The controller would refuse this too, but only after it has aborted the release in progress.
        let number = target.spec.number;
        if !unfinished.is_empty() && target.phase() != Phase::Succeeded {
            return Err(Error::Invalid(format!(
                "release {number} has not succeeded, so you cannot roll back to it: see `steer releases` for the others"
            )));
        }
        let plan = RollbackPlan::new(history, &all, target, options).await?;
        if options.dry_run {
            host.show(&format!("a rollback to release {number} would make these changes:"));
            if plan.changes.is_empty() {
                host.show("  none");
            }
            plan.show(host);
            return Ok(());
        }
        let Some(release) = plan.start(history, number, next_number(&all), options).await? else { continue };
        for aborted in unfinished {
            host.show(&format!("aborting release {} by {}", aborted.metadata.name, author(aborted)));
        }
        host.show(&format!("release {} rolls back to release {number}", release.metadata.name));
        plan.show(host);
        host.note(format!("note: {DATA_NOTE}"));
        return conclude(history, &release, &options.waivers, interrupt).await;
    }
}

/// Waits for a rollback, and then checks its sites as a deploy does.
async fn conclude(
    history: History<'_>,
    release: &Release,
    waivers: &Waivers,
    interrupt: impl Future<Output = ()>,
) -> Result<()> {
    let mut interrupt = pin!(interrupt);
    progress::follow(history, release, &mut interrupt).await?;
    let record = history.record(release).await?.unwrap_or_default();
    maintenance::note_if_on(history, &record).await;
    let documents =
        record.objects.into_iter().map(|it| Document { origin: it.reference.to_string(), object: it.manifest });
    let documents: Vec<Document> = documents.collect();
    verify_release(history.api, release, &documents, !waivers.no_site_checks, interrupt).await?;
    let all = history.list().await?;
    let mut later = all
        .iter()
        .filter(|it| it.spec.number > release.spec.number && !matches!(it.phase(), Phase::Undone | Phase::Failed));
    match later.find(|it| it.spec.rollback_to.is_some_and(|target| Some(target) != release.spec.rollback_to)) {
        Some(other) => Err(Error::Conflict(format!(
            "rollback {} by {} has already replaced this one: see `steer releases`",
            other.metadata.name,
            author(other)
        ))),
        None => Ok(()),
    }
}

/// Returns the last release that differs from the current one and was never rolled back. If the workloads were changed
/// outside a release, returns the current one.
async fn last_good<'a>(history: History<'_>, all: &'a [Release]) -> Result<&'a Release> {
    let running = current(all).ok_or_else(|| Error::NotFound(NOTHING_SUCCEEDED.to_owned()))?;
    if has_drifted(history, running).await? {
        return Ok(running);
    }
    let number = running.spec.number;
    let mut unwanted = vec![state_of(history, running).await?];
    let mut last_rolled_back = None;
    for earlier in all.iter().rev().filter(|it| it.phase() == Phase::Succeeded && it.spec.number < number) {
        let state = state_of(history, earlier).await?;
        // A rollback that kept the current secrets differs from its origin, but runs the same version.
        let is_running_version = origin(earlier, all) == origin(running, all);
        if is_running_version || unwanted.iter().any(|other| diff::lines(other, &state, false).is_empty()) {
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
        Some(bad) => Err(Error::NotFound(format!(
            "release {bad} was already rolled back, and no earlier good release is retained: to restore it anyway, run \
             `steer rollback {bad}`"
        ))),
        None => Err(Error::NotFound(format!(
            "release {number} is running, and there is nothing to roll back to: no retained good release differs from \
             it"
        ))),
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
async fn state_of(history: History<'_>, release: &Release) -> Result<Record> {
    let record = history.record(release).await?.unwrap_or_default();
    Ok(Record { objects: record.state().cloned().collect(), ..Record::default() })
}

/// Returns whether a workload has another pod template than a release gave it, as after `steer apply`.
async fn has_drifted(history: History<'_>, release: &Release) -> Result<bool> {
    const TEMPLATE: &str = "/spec/template";
    for entry in history.record(release).await?.unwrap_or_default().objects {
        if entry.reference.released_kind().is_none_or(|kind| kind.group != "apps") {
            continue;
        }
        let live = history.live(&entry.reference).await?.unwrap_or_default();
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
