//! The state of the files that a one-off service mounts. A migration runs again when its folder has a new script.

use super::existing::LiveObject;
use super::file_secrets;
use crate::manifest::last_applied;
use crate::ports::Workspace;
use crate::project::services::Service;
use crate::project::stage::Stage;
use crate::sources::Compose;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use steersman_compose::model::{self, MountKind, Restart};
use steersman_compose::{Object, object_name};
use steersman_domain::{Kind, Uid};

/// On a workload: the state of its bind mounts the last time it started.
const MOUNTED_FILES: &str = "steersman.io/mounted-files";
/// The state if there are too many files to compare. It always counts as changed.
const TOO_MANY: &str = "too-many";

/// Writes the state of the mounted files on the workloads that can end. Returns the names of those that have ended, and
/// whose files have changed since their start.
pub(super) fn record(compose: &mut Compose, services: &[Service], existing: &[LiveObject]) -> BTreeSet<String> {
    let host = compose.host().clone();
    let mut changed = BTreeSet::new();
    // The paths are those of another machine.
    if compose.options.node.is_none() {
        return changed;
    }
    let written: BTreeMap<String, _> =
        compose.project.services.iter().map(|(key, it)| (object_name(key), it)).collect();
    // A change of carried files is a change of the template.
    let carried = file_secrets::sources(compose);
    let services: BTreeMap<&str, &Service> = services.iter().map(|service| (service.name(), service)).collect();
    let existing: BTreeMap<_, &LiveObject> = existing.iter().map(|object| (&object.metadata.uid, object)).collect();
    for workload in compose.translation.objects.iter_mut().filter(|object| object.is_workload()) {
        let Some(service) = written.get(workload.name()) else { continue };
        let mut sources = bind_sources(service);
        sources.retain(|source| !carried.contains(*source));
        let always_restarts = matches!(service.restart, Some(Restart::Always | Restart::UnlessStopped));
        if sources.is_empty() || always_restarts && workload.kind() != "Job" {
            continue;
        }
        let earlier = services.get(workload.name()).filter(|earlier| has_same_template(earlier, workload, &existing));
        let Some(earlier) = earlier else {
            workload.annotate(MOUNTED_FILES, &state(&*host.workspace, &sources));
            continue;
        };
        let recorded = earlier.annotation(MOUNTED_FILES);
        if has_ended(earlier) {
            let state = state(&*host.workspace, &sources);
            // An earlier release has recorded nothing.
            if recorded.map_or(earlier.kind == Kind::Job, |recorded| recorded != state || state == TOO_MANY) {
                changed.insert(earlier.name().to_owned());
            }
            workload.annotate(MOUNTED_FILES, &state);
        } else if let Some(recorded) = recorded {
            if earlier.kind == Kind::Job && recorded != state(&*host.workspace, &sources) {
                let key = &earlier.key;
                host.note(format!(
                    "Warning: the files mounted by {key} changed while it was running: apply again after it exits"
                ));
            }
            workload.annotate(MOUNTED_FILES, recorded);
        }
    }
    changed
}

/// Returns whether a service was last applied with the pod template that `workload` has now.
fn has_same_template(earlier: &Service, workload: &Object, existing: &BTreeMap<&Uid, &LiveObject>) -> bool {
    let applied = existing.get(&earlier.metadata.uid).map(|object| last_applied(&object.object));
    applied.is_some_and(|applied| applied["spec"]["template"] == workload.manifest["spec"]["template"])
}

fn has_ended(service: &Service) -> bool {
    if service.kind == Kind::Job {
        return service.outcome.is_some();
    }
    !service.pods.is_empty() && service.pods.iter().all(|pod| Stage::of(pod).is_at_rest())
}

fn bind_sources(service: &model::Service) -> Vec<&Path> {
    let binds = service.volumes.iter().filter(|mount| mount.kind == MountKind::Bind);
    binds.filter_map(|mount| mount.source.as_deref()).map(Path::new).collect()
}

/// Returns the fingerprint of the files under some paths.
fn state(workspace: &dyn Workspace, sources: &[&Path]) -> String {
    workspace.fingerprint(sources).unwrap_or_else(|| TOO_MANY.to_owned())
}
