//! Keeps the logs of a node's runs when their runtime deletes them:
//!
//! ```text
//! NODE/kept-logs/UID_CONTAINER_ATTEMPT/run.json       the record, written last
//! NODE/kept-logs/UID_CONTAINER_ATTEMPT/0.log, 1.log …
//! ```
//!
//! The files are hard links, which are made before the runtime deletes its own. So nothing is copied, and a run is
//! in at least one of the two places at any moment. A reader that looks at the pods first finds every run.

mod files;
mod port;
#[cfg(test)]
mod tests;

use crate::layout;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;
use std::{fmt, fs, io};
use steersman_domain::Uid;
use steersman_domain::pod_logs::{
    KeptRun, LogOrigin, LogPage, LogRetention, LogRun, PageQuery, RunFilter, RunId, take_portion,
};

const DIRECTORY: &str = "kept-logs";

/// The logs of one node, which all of its runtimes share. Clones are cheap. All methods that touch files block.
#[derive(Clone)]
pub struct LogArchive(Arc<State>);

struct State {
    directory: PathBuf,
    retention: LogRetention,
    /// The directory `pods` of each runtime.
    pod_directories: Mutex<Vec<PathBuf>>,
    /// The records, read at their first use so that they do not delay the start. Locked during each change of the files.
    index: Mutex<Option<Vec<KeptRun>>>,
}

impl fmt::Debug for LogArchive {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LogArchive").field("directory", &self.0.directory).finish_non_exhaustive()
    }
}

impl LogArchive {
    /// Creates the archive in the data directory of a node. It writes nothing until it keeps a run.
    pub fn new(node_directory: &Path, retention: LogRetention) -> Self {
        let directory = node_directory.join(DIRECTORY);
        LogArchive(Arc::new(State { directory, retention, pod_directories: Mutex::default(), index: Mutex::default() }))
    }

    /// Makes the live pods of a runtime readable.
    pub(crate) fn add_runtime(&self, pods: &Path) {
        self.0.pod_directories.lock().push(pods.to_owned());
    }

    /// Keeps all runs of a pod whose containers have ended.
    pub(crate) fn keep_pod(&self, pod: &Path) {
        self.keep(pod, files::run_ids(pod));
    }

    /// Keeps the earlier runs of a container, since its shim deletes all but one of them at the next start.
    pub(crate) fn prepare_start(&self, pod: &Path, next: &RunId) {
        // A node that stops before it has reported a run uses the number of that run again.
        if self.run_directory(next).is_some_and(|directory| directory.exists()) {
            self.delete(|runs| runs.extract_if(.., |kept| kept.run.id == *next).collect());
        }
        let mut earlier = files::run_ids(pod);
        earlier.retain(|id| id.container == next.container && id.attempt < next.attempt);
        self.keep(pod, earlier);
    }

    /// A failure costs only the log: a full disk must not hold up the removal of a pod.
    fn keep(&self, pod: &Path, ids: Vec<RunId>) {
        if ids.is_empty() {
            return;
        }
        let Some(origin) = files::origin(pod) else { return };
        let passwords = files::passwords(pod);
        let now = files::time_of(SystemTime::now());
        self.delete(|runs| {
            for id in ids {
                let source = layout::attempt_dir(pod, &id.container, id.attempt);
                if !runs.iter().any(|kept| kept.run.id == id)
                    && let Some(target) = self.run_directory(&id)
                    && let Some(run) = files::describe(&source, id, &origin)
                {
                    let kept = KeptRun { run, kept: now };
                    match files::link(&source, &target, &kept, &passwords) {
                        Ok(()) => runs.push(kept),
                        Err(error) => tracing::warn!(pod = %origin.pod, %error, "failed to archive a container's log"),
                    }
                }
            }
            self.0.retention.take_surplus(runs, now.0)
        });
    }

    /// Deletes a part of the kept runs. Returns false if there are none.
    pub(crate) fn delete_portion(&self) -> bool {
        let count = self.delete(take_portion);
        if count > 0 {
            tracing::info!(count, "deleted the logs of terminated containers because the disk is nearly full");
        }
        count > 0
    }

    /// Returns whether a deletion frees space on the file system of a path.
    pub(crate) fn shares_disk_with(&self, path: &Path) -> bool {
        let device = |path: &Path| fs::metadata(path).ok().map(|metadata| metadata.dev());
        device(&self.0.directory).is_some_and(|own| Some(own) == device(path))
    }

    /// Deletes the files of the runs that `take` removes from the index, and returns their number.
    fn delete(&self, take: impl FnOnce(&mut Vec<KeptRun>) -> Vec<KeptRun>) -> usize {
        self.with_index(|runs| {
            let taken = take(runs);
            for directory in taken.iter().filter_map(|kept| self.run_directory(&kept.run.id)) {
                files::remove(&directory);
            }
            taken.len()
        })
    }

    fn with_index<T>(&self, action: impl FnOnce(&mut Vec<KeptRun>) -> T) -> T {
        action(self.0.index.lock().get_or_insert_with(|| files::load(&self.0.directory)))
    }

    /// Returns the directory of a kept run, or `None` for names that could lead elsewhere.
    fn run_directory(&self, id: &RunId) -> Option<PathBuf> {
        let RunId { uid, container, attempt } = id;
        let is_safe = layout::is_safe_name(uid.as_str()) && layout::is_safe_name(container);
        is_safe.then(|| self.0.directory.join(format!("{uid}_{container}_{attempt}")))
    }

    /// Returns the directory of a pod that has a sandbox.
    fn pod_directory(&self, uid: &Uid) -> Option<PathBuf> {
        if !layout::is_safe_name(uid.as_str()) {
            return None;
        }
        let all = self.0.pod_directories.lock().clone();
        all.iter().map(|pods| pods.join(uid.as_str())).find(|pod| pod.join(layout::SANDBOX).exists())
    }

    fn list(&self, namespace: &Uid, filter: &RunFilter) -> Vec<LogRun> {
        let mut found = BTreeMap::new();
        let pod_directories = self.0.pod_directories.lock().clone();
        for pod in pod_directories.iter().flat_map(|pods| files::entries(pods)) {
            let Some(origin) = files::origin(&pod).filter(|it| filter.selects_pod(namespace, it)) else { continue };
            for id in files::run_ids(&pod) {
                let directory = layout::attempt_dir(&pod, &id.container, id.attempt);
                found.extend(files::describe(&directory, id, &origin).map(|run| (run.id.clone(), run)));
            }
        }
        // A record replaces what was read from a directory that may have been half deleted.
        self.with_index(|runs| {
            let selected = runs.iter().filter(|kept| filter.selects_pod(namespace, &kept.run.origin));
            found.extend(selected.map(|kept| (kept.run.id.clone(), kept.run.clone())));
        });
        found.into_values().filter(|run| filter.selects(namespace, run)).collect()
    }

    fn read(&self, namespace: &Uid, query: &PageQuery) -> io::Result<LogPage> {
        let RunId { uid, container, attempt } = &query.run;
        let is_allowed = |origin: &LogOrigin| origin.namespace_uid == *namespace && origin.pod == query.pod;
        let kept = self.run_directory(&query.run).ok_or(io::ErrorKind::NotFound)?;
        let is_kept = || files::record(&kept).is_some_and(|kept| is_allowed(&kept.run.origin));
        if !is_kept() {
            let pod = self.pod_directory(uid).filter(|pod| files::origin(pod).is_some_and(|it| is_allowed(&it)));
            let page = pod.map(|pod| {
                files::read_page(&layout::attempt_dir(&pod, container, *attempt), query, files::passwords(&pod))
            });
            // If the run is kept by now, its runtime may have deleted files during the read.
            if !is_kept() {
                return page.ok_or(io::ErrorKind::NotFound)?;
            }
        }
        files::read_page(&kept, query, files::passwords(&kept))
    }
}
