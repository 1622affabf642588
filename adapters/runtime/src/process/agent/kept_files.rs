//! The changes of a container to its image, for a pod that keeps them as Docker does.
//!
//! They are beside the directories of the pods, since a node that stops removes those.

use super::Inner;
use crate::layout;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use steersman_domain::Uid;

impl Inner {
    /// Returns the directory for the changes of a container. Changes to another image do not fit, and are removed. Blocks.
    pub(super) fn kept_root(&self, pod: &Path, container: &str, image_id: &str) -> io::Result<PathBuf> {
        let all = layout::kept_dir(pod).join(container);
        let own = all.join(image_id.trim_start_matches("sha256:"));
        // A container may leave set-user-ID programs, which other users of the host must not reach.
        DirBuilder::new().recursive(true).mode(0o700).create(&own)?;
        for entry in fs::read_dir(&all)? {
            let path = entry?.path();
            if path != own {
                self.remove_tree(&path)?;
            }
        }
        Ok(own)
    }

    /// Returns the pods that have kept files. Blocks.
    pub(super) fn pods_with_kept_files(&self) -> Vec<Uid> {
        let entries = fs::read_dir(self.pods_dir.with_file_name(layout::KEPT)).into_iter().flatten().flatten();
        entries.filter_map(|entry| entry.file_name().to_str().map(Uid::from)).collect()
    }
}
