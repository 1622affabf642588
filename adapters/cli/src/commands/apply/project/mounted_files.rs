//! The state of the files that a one-off service mounts. A migration runs again when its folder has a new script.

use super::super::last_applied;
use super::carried;
use super::existing::Existing;
use crate::out;
use crate::project::services::Service;
use crate::project::stage::Stage;
use crate::sources::Compose;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use steersman_application::controllers::fnv64;
use steersman_compose::model::{self, MountKind, Restart};
use steersman_compose::object_name;
use steersman_domain::Kind;

/// On a workload: the state of its bind mounts when it last started.
const MOUNTED_FILES: &str = "steersman.io/mounted-files";
/// The files and directories of one service that are compared. A mount may be the whole host.
const MAX_ENTRIES: usize = 10_000;
/// The state of more files than that. It counts as changed.
const TOO_MANY: &str = "too-many";

/// Writes the state of the mounted files on the workloads that can end. Returns the names of those that have ended, and
/// whose files have changed since their start.
pub(super) fn record(compose: &mut Compose, services: &[Service], existing: &[Existing]) -> BTreeSet<String> {
    let mut changed = BTreeSet::new();
    // The paths are those of another machine.
    if compose.options.node.is_none() {
        return changed;
    }
    let written: BTreeMap<String, _> =
        compose.project.services.iter().map(|(key, it)| (object_name(key), it)).collect();
    // A change of carried files is a change of the template.
    let carried = carried::sources(compose);
    let services: BTreeMap<&str, &Service> = services.iter().map(|service| (service.name(), service)).collect();
    let existing: BTreeMap<_, &Existing> = existing.iter().map(|object| (&object.metadata.uid, object)).collect();
    for workload in compose.translation.objects.iter_mut().filter(|object| object.is_workload()) {
        let Some(service) = written.get(workload.name()) else { continue };
        let mut sources = bind_sources(service);
        sources.retain(|source| !carried.contains(*source));
        let always_restarts = matches!(service.restart, Some(Restart::Always | Restart::UnlessStopped));
        if sources.is_empty() || always_restarts && workload.kind() != "Job" {
            continue;
        }
        let has_same_template = |earlier: &&&Service| {
            let applied = existing.get(&earlier.metadata.uid).map(|object| last_applied(&object.object));
            applied.is_some_and(|applied| applied["spec"]["template"] == workload.manifest["spec"]["template"])
        };
        let Some(earlier) = services.get(workload.name()).filter(has_same_template) else {
            workload.annotate(MOUNTED_FILES, &state(&sources));
            continue;
        };
        let recorded = earlier.annotation(MOUNTED_FILES);
        if has_ended(earlier) {
            let state = state(&sources);
            // An earlier release has recorded nothing.
            if recorded.map_or(earlier.kind == Kind::Job, |recorded| recorded != state || state == TOO_MANY) {
                changed.insert(earlier.name().to_owned());
            }
            workload.annotate(MOUNTED_FILES, &state);
        } else if let Some(recorded) = recorded {
            if earlier.kind == Kind::Job && recorded != state(&sources) {
                let key = &earlier.key;
                out::eprintln(format!(
                    "Warning: the files of {key} have changed while it runs: apply again when it has ended"
                ));
            }
            workload.annotate(MOUNTED_FILES, recorded);
        }
    }
    changed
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

/// Returns a checksum of the names, sizes and times of all files. A missing source equals an empty directory, which a
/// node makes of it.
fn state(sources: &[&Path]) -> String {
    let mut files = BTreeSet::new();
    let mut open: Vec<(PathBuf, _)> =
        sources.iter().map(|source| (source.to_path_buf(), fs::metadata(source))).collect();
    let mut count = open.len();
    while let Some((path, metadata)) = open.pop() {
        let Ok(metadata) = metadata else { continue };
        if !metadata.is_dir() {
            let modified = format!("{}.{}", metadata.mtime(), metadata.mtime_nsec());
            files.insert(format!("{} {} {modified}", path.display(), metadata.len()));
            continue;
        }
        for entry in fs::read_dir(&path).into_iter().flatten().flatten() {
            count += 1;
            if count > MAX_ENTRIES {
                return TOO_MANY.to_owned();
            }
            open.push((entry.path(), entry.metadata()));
        }
    }
    format!("{:016x}", fnv64(&files.iter().map(String::as_str).collect::<Vec<_>>()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_change_of_a_file_changes_the_state() {
        let folder = tempfile::tempdir().unwrap();
        let scripts = folder.path().join("scripts");
        let missing = state(&[&scripts]);
        fs::create_dir_all(scripts.join("empty")).unwrap();
        assert_eq!(state(&[&scripts]), missing);
        std::os::unix::fs::symlink(&scripts, scripts.join("loop")).unwrap();
        fs::write(scripts.join("1.sql"), "one").unwrap();
        let first = state(&[&scripts]);
        assert!(first != missing && first == state(&[&scripts]));
        fs::write(scripts.join("1.sql"), "one more").unwrap();
        assert_ne!(state(&[&scripts]), first);
    }
}
