//! Keeps data attached to its services across an apply, a release or a rollback.
//!
//! | Module | Job |
//! |---|---|
//! | `layout` | reads what a workload mounts at each path |
//! | `rule` | compares the layouts before and after, and finds the paths that would lose their files |
//! | `contents` | asks the cluster whether such a path holds any files |
//! | `refusal` | words the result, with the key that keeps the data |
//! | `record` | notes the mounts on each claim, which outlives its workloads |
//! | `folders` | finds the volumes of a project whose folder was renamed |

mod contents;
pub(crate) mod folders;
pub(crate) mod layout;
pub(crate) mod record;
mod refusal;
mod rule;
#[cfg(test)]
mod tests;

use crate::api::{ApiClient, ApiRequest, encode, path_of};
use crate::errors::{DataAtRisk, Explanation, Result};
use crate::files::object_kind;
use crate::project::list;
use crate::typed;
use layout::{Storage, Workload};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use steersman_application::releases::{Record, Reference};
use steersman_compose::model::Project;
use steersman_domain::{PersistentVolumeClaim, Pod};

/// The command that makes a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Command {
    Apply,
    ComposeUp,
    Deploy,
    Rollback,
}

/// Checks the changes that one command makes in a namespace.
#[derive(Clone, Copy)]
pub(crate) struct Guard<'a> {
    pub(crate) api: &'a ApiClient,
    pub(crate) namespace: &'a str,
    pub(crate) command: Command,
    /// True if the user asked for the change with `--allow-volume-change`.
    pub(crate) is_waived: bool,
}

/// The workloads before and after a change. Those that the change leaves alone are in both lists.
#[derive(Default)]
pub(crate) struct Change {
    pub(crate) before: Vec<Workload>,
    pub(crate) after: Vec<Workload>,
}

impl Guard<'_> {
    /// Fails if a change would take data away from a workload. Otherwise returns the claims that it detaches, which are
    /// empty or which the user gave up. `file` is the Compose project that the workloads come from.
    pub(crate) async fn check(self, change: &Change, file: Option<&Project>) -> Result<BTreeSet<String>> {
        let mut risks = rule::risks(&change.before, &change.after);
        // Docker users swap source folders all day, and the files stay in plain sight.
        if self.command == Command::ComposeUp {
            risks.retain(|risk| !risk.only_moves_bind_mount());
        }
        let claims = risks.iter().filter_map(|risk| risk.from.storage.claim());
        let detached: BTreeSet<String> = claims.map(str::to_owned).collect();
        let bound = if detached.is_empty() { None } else { self.bound_claims().await? };
        let mut lines = Vec::new();
        for risk in &risks {
            let is_unused = risk.from.storage.claim().zip(bound.as_ref()).is_some_and(|(it, all)| !all.contains(it));
            if !is_unused && !self.has_moved_with_folder(risk) && contents::holds_data(self.api, risk).await {
                lines.push(refusal::describe(risk, self.command, file));
            }
        }
        self.refuse(lines)?;
        Ok(detached)
    }

    /// Checks manifests against their live objects. `removed` are the objects that the change deletes.
    pub(crate) async fn check_manifests(self, manifests: &[&Value], removed: &[Reference]) -> Result<()> {
        let wanted = manifests.iter().copied().filter(|it| layout::workload_kind(object_kind(it).1).is_some());
        let wanted: Vec<&Value> = wanted.collect();
        let mut live = BTreeMap::new();
        for reference in wanted.iter().map(|it| crate::manifest::reference(it)).chain(removed.iter().cloned()) {
            let Some(kind) = layout::workload_kind(&reference.kind) else { continue };
            let mut path = format!("{}/", path_of(kind, Some(self.namespace)));
            encode(&reference.name, &mut path);
            live.extend(self.api.find(ApiRequest::get(path)).await?.map(|object| (reference, object)));
        }
        let pods: Vec<Pod> = if live.is_empty() { Vec::new() } else { self.list().await?.unwrap_or_default() };
        let mut change = Change::default();
        for (reference, object) in &live {
            change.before.extend(Workload::live(&reference.kind, object, &pods));
        }
        for manifest in wanted {
            change.after.extend(Workload::wanted(manifest, live.get(&crate::manifest::reference(manifest))));
        }
        self.check(&change, None).await.map(drop)
    }

    /// Checks the objects that a rollback writes and deletes.
    pub(crate) async fn check_rollback(
        api: &ApiClient,
        namespace: &str,
        record: &Record,
        is_waived: bool,
    ) -> Result<()> {
        let guard = Guard { api, namespace, command: Command::Rollback, is_waived };
        let manifests: Vec<&Value> = record.objects.iter().map(|entry| &entry.manifest).collect();
        Box::pin(guard.check_manifests(&manifests, &record.removed)).await
    }

    /// Fails with these risks, or prints them if the user has accepted them.
    fn refuse(self, risks: Vec<Explanation>) -> Result<(), DataAtRisk> {
        if !self.is_waived && !risks.is_empty() {
            return Err(DataAtRisk { risks, is_apply: self.command == Command::Apply });
        }
        risks.iter().for_each(|risk| self.api.host.note(format!("note: {}", risk.problem)));
        Ok(())
    }

    /// Returns whether a bind mount's files were moved to its new path, as after the project's folder was renamed.
    fn has_moved_with_folder(self, risk: &rule::Risk<'_>) -> bool {
        let (Storage::Host(old), Storage::Host(new)) = (&risk.from.storage, &risk.to.storage) else { return false };
        let workspace = &self.api.host.workspace;
        if !workspace.file_kind(old).is_err_and(|error| error.kind() == std::io::ErrorKind::NotFound) {
            return false;
        }
        match workspace.read_dir(new) {
            // A checkout has placeholders such as `.gitkeep` in its data directories.
            Ok(entries) => entries.iter().filter_map(|it| it.file_name()?.to_str()).any(|it| !it.starts_with(".git")),
            // A database closes its directory to other users, and a bind mount can also be a single file.
            Err(error) => error.kind() != std::io::ErrorKind::NotFound,
        }
    }

    /// Returns the names of the claims that have a volume, or `None` if the user may not list them.
    async fn bound_claims(self) -> Result<Option<BTreeSet<String>>> {
        let Some(claims) = self.list::<PersistentVolumeClaim>().await? else { return Ok(None) };
        Ok(Some(claims.iter().filter(|claim| is_bound(claim)).map(|claim| claim.metadata.name.to_string()).collect()))
    }

    async fn list<T>(self) -> Result<Option<Vec<T>>>
    where
        T: steersman_domain::Resource + serde::de::DeserializeOwned,
    {
        match list(self.api, Some(self.namespace), "").await {
            Err(error) if error.has_status(403) => Ok(None),
            listed => listed.map(Some),
        }
    }
}

/// Returns whether a claim has a volume. One without a volume cannot hold any data.
fn is_bound(claim: &PersistentVolumeClaim) -> bool {
    !claim.spec.volume_name.is_empty() && claim.status.phase != "Lost" && !claim.metadata.is_deleting()
}

/// Checks the manifests that are applied together with a project. Each is in its own namespace, or else in `default`.
pub(crate) async fn check_by_namespace(default: Guard<'_>, documents: &[crate::files::Document]) -> Result<()> {
    let mut by_namespace: BTreeMap<String, Vec<&Value>> = BTreeMap::new();
    for document in documents {
        let own = typed::metadata(&document.object).namespace;
        let namespace = if own.is_empty() { default.namespace } else { own.as_str() };
        by_namespace.entry(namespace.to_owned()).or_default().push(&document.object);
    }
    for (namespace, manifests) in by_namespace {
        Guard { namespace: &namespace, ..default }.check_manifests(&manifests, &[]).await?;
    }
    Ok(())
}
