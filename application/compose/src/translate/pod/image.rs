//! The image of a container, and the claims for the directories that it declares as `VOLUME`.

use super::mounts::{last_part, mount};
use super::{Kind, Pod};
use crate::translate::{databases, names, pull_secret, shared};
use std::collections::BTreeSet;
use std::path::{Component, Path, PathBuf};
use steersman_domain::Preserved;
use steersman_domain::compose::{IMAGE_ID, IMAGE_SOURCE, REQUIRES_VOLUMES};

/// Maximum number of claims for one image, which may declare any number. A node warns of the other directories.
const MAX_IMAGE_CLAIMS: usize = 16;

impl Pod<'_> {
    pub(super) fn add_image(&mut self) {
        self.add_pull_policy();
        self.add_platform();
        if let Some(image) = &self.service.image
            && let Some(secret) = pull_secret::reference(self.project, self.options, image)
        {
            self.spec.image_pull_secrets = Preserved::new(vec![secret]);
        }
        let Some(image) = self.options.images.get(self.key) else { return };
        if let Some(id) = &image.id {
            self.annotate(IMAGE_ID, id);
        }
        if let Some(source) = &image.source {
            self.annotate(IMAGE_SOURCE, source);
        }
    }

    fn add_pull_policy(&mut self) {
        let service = self.service;
        let policy = match service.pull_policy.as_deref() {
            // With a name to pull, this policy replaces the build.
            Some("always") if service.image.is_some() => "Always",
            // The image of a build is in no registry.
            _ if service.build.is_some() => "IfNotPresent",
            None | Some("missing" | "build") => "IfNotPresent",
            Some("never") => "Never",
            Some(other) => {
                self.warn(
                    "pull_policy",
                    format!("pull_policy {other} is treated as `missing`: use `always` or `missing`"),
                );
                "IfNotPresent"
            }
        };
        self.container.image_pull_policy = Preserved::new(policy.into());
    }

    fn add_platform(&mut self) {
        let Some(platform) = self.service.platform.as_deref() else { return };
        let platform = platform.to_ascii_lowercase();
        let mut parts = platform.split('/');
        let architecture = match (parts.next(), parts.next()) {
            (Some("linux"), None) => return,
            (Some("linux"), Some(architecture)) | (Some(architecture), None) if architecture != "windows" => {
                architecture
            }
            _ => {
                return self.refuse(
                    "platform",
                    "nodes run only containers for Linux: use an image for linux/amd64 or linux/arm64",
                );
            }
        };
        let architecture = match architecture {
            "x86_64" => "amd64",
            "aarch64" => "arm64",
            other => other,
        };
        self.spec.node_selector.insert("kubernetes.io/arch", architecture.into());
    }

    /// Gives a claim to each volume of the image that none of the mounts so far has.
    pub(super) fn add_image_volumes(&mut self) {
        // Replicas must not share a directory, and the files of a Job need not outlast it.
        if self.has_several_replicas() || self.kind() == Kind::Job {
            return;
        }
        if self.options.unread_images.contains(self.key) {
            self.annotate(REQUIRES_VOLUMES, "true");
        }
        match self.options.images.get(self.key) {
            Some(image) => {
                // In this order, a directory comes before those within it.
                let directories: BTreeSet<PathBuf> = image.volumes.iter().filter_map(|path| clean(path)).collect();
                for directory in directories.iter().take(MAX_IMAGE_CLAIMS) {
                    if !self.is_within_mount(directory) {
                        self.add_image_claim(self.earlier_claim(directory).unwrap_or(directory));
                    }
                }
            }
            None => {
                if let Some(database) = databases::served_by(self.service)
                    && !self.is_within_mount(Path::new(database.data))
                {
                    self.add_image_claim(Path::new(database.volume));
                }
            }
        }
    }

    /// Returns the directory of a claim that has the files of `directory` already. An earlier image may have declared
    /// one of its parents.
    fn earlier_claim<'p>(&self, directory: &'p Path) -> Option<&'p Path> {
        let mut parents = directory.ancestors().filter(|path| path.parent().is_some());
        parents.find(|path| self.options.claims.contains(&names::image_claim(self.key, &path.to_string_lossy())))
    }

    fn add_image_claim(&mut self, directory: &Path) {
        let directory = directory.to_string_lossy();
        let claim = names::image_claim(self.key, &directory);
        // `/a/b` and `/a-b` would have one claim.
        if self.claims.contains(&claim) {
            return;
        }
        self.objects.push(shared::claim(self.service.keys.of("image"), &claim));
        self.has_storage = true;
        let source = self.use_claim(claim);
        let name = self.volumes.add(last_part(&directory), source, true);
        self.add_mount(mount(&name, &directory, false));
    }
}

/// Returns the path of a volume as a mount point, if it can be one.
fn clean(declared: &str) -> Option<PathBuf> {
    let path: PathBuf = Path::new("/").join(declared).components().collect();
    let is_plain = !path.components().any(|part| part == Component::ParentDir) && !declared.contains(':');
    (is_plain && path.parent().is_some()).then_some(path)
}
