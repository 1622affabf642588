//! Asks a pod's node whether a directory holds files, so that an empty one never blocks a change. If the node cannot
//! tell, the directory counts as holding data.

use super::layout::Storage;
use super::rule::Risk;
use crate::api::{ApiClient, ApiRequest};
use std::collections::VecDeque;
use steersman_compose::image_claim;
use steersman_domain::inspection::{FileFacts, FileType, Inspection, MAX_PATHS};
use steersman_domain::{Pod, Resource as _};

/// The requests for one directory. If its first thousand entries are all the image's own, it holds code and not data.
const MAX_REQUESTS: usize = 64;

/// What makes a directory worth protecting.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Evidence {
    /// It has any entry.
    NotEmpty,
    /// It has an entry that is not in the image, or that was modified since the pod started.
    Written,
    /// It has entries, and the image has none of them. Otherwise it is a source folder that the image has a copy of.
    NotInImage,
}

/// Returns whether the path of a risk may hold data.
pub(super) async fn holds_data(api: &ApiClient, risk: &Risk<'_>) -> bool {
    let of_image = image_claim(&risk.old.title, &risk.mount.path.to_string_lossy());
    let evidence = match &risk.from.storage {
        Storage::Anonymous => Evidence::Written,
        Storage::Host(_) if risk.to.storage == Storage::Container => Evidence::NotInImage,
        Storage::Host(_) => Evidence::NotEmpty,
        Storage::Claim(name) if risk.is_nested() || *name == of_image => Evidence::NotEmpty,
        // Someone chose this volume, so its service is about to write to it even if it has not yet.
        _ => return true,
    };
    if risk.old.pods.is_empty() {
        return risk.from.storage.is_persistent();
    }
    for pod in &risk.old.pods {
        let directory = Directory { api, pod, container: &risk.mount.container };
        if directory.shows(evidence, &risk.path.to_string_lossy()).await != Some(false) {
            return true;
        }
    }
    false
}

#[derive(Clone, Copy)]
struct Directory<'a> {
    api: &'a ApiClient,
    pod: &'a Pod,
    container: &'a str,
}

impl Directory<'_> {
    /// Returns `None` if the node cannot tell.
    async fn shows(self, evidence: Evidence, path: &str) -> Option<bool> {
        let root = self.facts(vec![path.to_owned()]).await?.pop()?;
        let has_content = match root.file_type {
            FileType::Directory => !root.names.is_empty(),
            FileType::File => root.size > 0,
            FileType::Other => false,
        };
        if !root.exists() || !has_content {
            return Some(false);
        }
        match evidence {
            Evidence::NotEmpty => Some(true),
            Evidence::Written => self.has_written_file(&root).await,
            Evidence::NotInImage if root.file_type == FileType::File => Some(root.in_image.is_none()),
            Evidence::NotInImage => {
                let visible = entries(&root).filter(|entry| !entry.contains("/.")).take(MAX_PATHS);
                Some(self.facts(visible.collect()).await?.iter().all(|entry| entry.in_image.is_none()))
            }
        }
    }

    /// Searches breadth first. A node keeps the timestamps of the image's files when it fills a volume.
    async fn has_written_file(self, root: &FileFacts) -> Option<bool> {
        let started = self.pod.status.start_time?;
        let mut pending: VecDeque<String> = entries(root).collect();
        for _ in 0..MAX_REQUESTS {
            let batch: Vec<String> = pending.drain(..pending.len().min(MAX_PATHS)).collect();
            // A symbolic link leads to a file that is either checked under its own path, or outside the volume.
            let is_link = |entry: &FileFacts| entry.in_image.is_some() && entry.found != entry.path;
            for entry in self.facts(batch).await?.iter().filter(|entry| !is_link(entry)) {
                let is_modified = entry.file_type == FileType::File && entry.modified >= Some(started);
                // Sockets and pipes hold no data.
                if entry.file_type != FileType::Other && (entry.in_image.is_none() || is_modified) {
                    return Some(true);
                }
                pending.extend(entries(entry));
            }
            if pending.is_empty() {
                break;
            }
        }
        Some(false)
    }

    async fn facts(self, paths: Vec<String>) -> Option<Vec<FileFacts>> {
        let count = paths.len();
        let request = ApiRequest::get(Inspection::path(&self.pod.key())).query("container", self.container);
        let reply = self.api.json(request.queries("path", paths)).await.ok()?;
        let inspection: Inspection = serde_json::from_value(reply).ok()?;
        (inspection.files.len() == count).then_some(inspection.files)
    }
}

fn entries(directory: &FileFacts) -> impl Iterator<Item = String> {
    directory.names.iter().map(|name| format!("{}/{name}", directory.found))
}
