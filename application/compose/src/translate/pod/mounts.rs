//! The volumes, secrets and configs in a container.

use super::{Pod, volumes};
use crate::model::{self, FileMount, Mount, MountKind};
use crate::translate::mount_options::{MountSettings, Storage};
use crate::translate::names;
use crate::translate::one_off::is_one_off;
use crate::translate::shared::{self, Backing, FileKind};
use serde_json::json;
use std::path::Path;
use steersman_domain::compose::{ANONYMOUS_VOLUMES, FILL_VOLUMES};
use steersman_domain::restrictions::{MOUNT_OPTIONS, MountOptions};
use steersman_domain::{ConfigMapVolumeSource, SecretVolumeSource, Volume, VolumeMount};

const SHARED_MEMORY: &str = "/dev/shm";
/// The permission bit that lets every user read a file.
const READABLE_BY_ALL: u32 = 0o004;

impl Pod<'_> {
    pub(super) fn add_mounts(&mut self) {
        let service = self.service;
        self.annotate(ANONYMOUS_VOLUMES, "true");
        for mount in &service.volumes {
            self.add_volume_entry(self.key, mount, mount.read_only);
        }
        for entry in &service.tmpfs {
            self.add_tmpfs_entry(entry);
        }
        for entry in &service.volumes_from {
            self.add_volumes_from(entry);
        }
        if service.shm_size.is_some() && !self.mount_points.contains(SHARED_MEMORY) {
            self.mount_memory(SHARED_MEMORY, MountSettings { size: service.shm_size, ..MountSettings::default() });
        }
        for kind in FileKind::ALL {
            for mount in kind.mounts(service) {
                self.add_file(kind, mount);
            }
        }
        if !self.mount_options.is_empty() {
            self.annotate(MOUNT_OPTIONS, &json!(self.mount_options).to_string());
        }
        self.add_image_volumes();
        if !self.volumes.filled.is_empty() {
            self.annotate(FILL_VOLUMES, &self.volumes.filled.join(","));
        }
    }

    /// Adds an entry of the `volumes` of the service `owner`, which is another service for `volumes_from`.
    fn add_volume_entry(&mut self, owner: &str, mount: &Mount, read_only: bool) {
        let project = self.project;
        let place = &mount.keys.place;
        let target = mount.target.as_str();
        match (mount.kind, mount.source.as_deref()) {
            (MountKind::Bind, Some(path)) => self.add_bind_mount(mount, path, read_only),
            (MountKind::Volume, Some(key)) => self.add_named_volume(mount, key, &project.volumes[key], read_only),
            (MountKind::Volume, None) => self.add_anonymous_volume(owner, mount, read_only),
            (MountKind::Tmpfs, _) => {
                let defaults = MountSettings::of_tmpfs();
                let options = MountOptions { mode: mount.tmpfs.mode, ..defaults.options };
                self.mount_memory(target, MountSettings { options, size: mount.tmpfs.size, read_only });
            }
            (MountKind::Image, Some(image)) => {
                let name = self.volumes.add(last_part(target), volumes::image(image), false);
                self.add_mount(self::mount(&name, target, true));
            }
            _ => self.report.refuse(place, "this mount needs a source, and the type volume, bind, tmpfs or image"),
        }
    }

    fn add_anonymous_volume(&mut self, owner: &str, written: &Mount, read_only: bool) {
        let place = &written.keys.place;
        let target = written.target.as_str();
        // Replicas must not share a directory. In a built image, such a volume usually has the libraries of the last
        // build, and an earlier copy would hide them.
        let ends_with_pod = self.has_several_replicas() || self.service.build.is_some();
        let source = if owner == self.key && is_one_off(self.service) {
            volumes::empty_directory()
        } else if ends_with_pod && !self.context.relations.lenders.contains(owner) {
            let message =
                format!("each new pod resets {target} to the image's files: use a named volume to keep your data");
            self.report.warn(place, message);
            volumes::empty_directory()
        } else {
            let claim = names::dns_label(&format!("{owner}{target}"));
            if owner == self.key {
                self.objects.push(shared::claim(place, &claim));
            }
            self.has_storage = true;
            self.use_claim(claim)
        };
        let name = self.volumes.add(last_part(target), source, !written.volume.nocopy);
        self.add_mount(mount(&name, target, read_only));
    }

    /// Records a claim of the pod, and returns the source of its volume.
    pub(super) fn use_claim(&mut self, claim: String) -> Volume {
        let source = volumes::claim(&claim);
        self.claims.insert(claim);
        source
    }

    fn add_named_volume(&mut self, written: &Mount, key: &str, volume: &model::Volume, read_only: bool) {
        let backing = Backing::of(key, volume);
        // A node copies nothing to a path of its host or of a server.
        let is_filled = matches!(backing, Backing::Claim(_) | Backing::Memory) && !written.volume.nocopy;
        let storage = if matches!(backing, Backing::Memory) { Storage::Memory } else { Storage::Existing };
        let options = shared::driver_option(volume, "o");
        let settings = match backing {
            // The volume itself has been reported.
            Backing::Unsupported => MountSettings::default(),
            _ => MountSettings::default().with(options, storage, volume.keys.of("driver_opts"), &mut self.report),
        };
        let source = match backing {
            Backing::Claim(claim) => self.use_claim(claim),
            Backing::HostPath(path) => {
                self.use_host_path(volume.keys.of("driver_opts"));
                // The directory is missing if its disk is not mounted, and a database must not start on a new one.
                volumes::host_path(path, "Directory")
            }
            Backing::Nfs { server, path } => volumes::nfs(server, path),
            Backing::Memory => {
                if self.context.relations.volume_users.get(key).is_some_and(|users| users.len() > 1) {
                    let message = "services cannot share an in-memory volume: remove `driver_opts`";
                    self.report.refuse(volume.keys.of("driver_opts"), message);
                }
                volumes::memory(settings.size)
            }
            Backing::Unsupported => return,
        };
        self.has_storage = true;
        let name = self.volumes.add(key, source, is_filled);
        let read_only = read_only || settings.read_only;
        self.add_mount_options(&written.target, settings.options);
        let sub_path = written.volume.subpath.as_deref().unwrap_or_default().into();
        self.add_mount(VolumeMount { sub_path, ..mount(&name, &written.target, read_only) });
    }

    /// Adds an entry of `tmpfs`, which is `PATH` or `PATH:OPTIONS`.
    fn add_tmpfs_entry(&mut self, entry: &str) {
        let (target, options) = entry.split_once(':').unwrap_or((entry, ""));
        let defaults = MountSettings::of_tmpfs();
        let settings = defaults.with(options, Storage::Memory, self.service.keys.of("tmpfs"), &mut self.report);
        self.mount_memory(target, settings);
    }

    /// Adds an entry of `volumes_from`, which is `SERVICE` or `SERVICE:MODE`. The service's own mounts take precedence.
    fn add_volumes_from(&mut self, entry: &str) {
        let project = self.project;
        let (key, mode) = entry.split_once(':').unwrap_or((entry, "rw"));
        let lender = project.services.get(key);
        let Some(lender) = lender.filter(|lender| !lender.volumes.is_empty() && lender.volumes_from.is_empty()) else {
            let remedy = "give the volume a name, and list it in both services";
            let message = format!(
                "volumes_from {entry} must refer to a service that has `volumes` and no `volumes_from`: {remedy}"
            );
            return self.refuse("volumes_from", message);
        };
        for mount in &lender.volumes {
            if mount.kind != MountKind::Tmpfs && !self.mount_points.contains(&mount.target) {
                self.add_volume_entry(key, mount, mount.read_only || mode == "ro");
            }
        }
    }

    fn add_file(&mut self, kind: FileKind, written: &FileMount) {
        let (kind, object_name) = kind.stored_as(self.project, &written.source);
        if let Some(manifest) = self.context.files.get(&(kind.object_kind(), object_name.as_str())) {
            self.inputs += manifest;
        }
        let mut default_mode = written.mode.and_then(|mode| i32::try_from(mode & 0o777).ok());
        let mut hint = written.source.clone();
        if has_other_owner(written) && written.mode.is_some_and(|mode| mode & READABLE_BY_ALL == 0) {
            let owner = self.file_owner(written);
            self.add_mount_options(&written.target, owner);
            // Mounts that share a volume share the file, and so its owner.
            hint = format!("{hint}-{owner}");
        } else if has_other_owner(written) {
            default_mode = None;
            let effect = "the file belongs to root, and all users of the container may read it";
            let message = format!("uid and gid have no effect ({effect}): remove them, or add `mode: 0400`");
            self.report.warn(&written.keys.place, message);
        }
        let mut source = Volume::default();
        let name = object_name.into();
        match kind {
            FileKind::Secret => {
                source.secret = Some(SecretVolumeSource { secret_name: name, default_mode, ..Default::default() });
            }
            FileKind::Config => {
                source.config_map = Some(ConfigMapVolumeSource { name, default_mode, ..Default::default() });
            }
        }
        let name = self.volumes.add(&hint, source, false);
        self.add_mount(VolumeMount { sub_path: written.source.as_str().into(), ..mount(&name, &written.target, true) });
    }

    fn file_owner(&mut self, written: &FileMount) -> MountOptions {
        let mut owner = MountOptions::default();
        for (key, id) in [("uid", &written.uid), ("gid", &written.gid)] {
            if let Some(id) = id
                && !owner.set(&format!("{key}={id}"))
            {
                self.report.refuse(written.keys.of(key), format!("{key} {id:?} is not an ID: write a number"));
            }
        }
        owner
    }

    fn mount_memory(&mut self, target: &str, settings: MountSettings) {
        let name = self.volumes.add(last_part(target), volumes::memory(settings.size), false);
        self.add_mount(mount(&name, target, settings.read_only));
        self.add_mount_options(target, settings.options);
    }

    fn add_mount_options(&mut self, target: &str, options: MountOptions) {
        if options != MountOptions::default() {
            self.mount_options.insert(target.to_owned(), options.to_string());
        }
    }

    pub(super) fn add_mount(&mut self, mount: VolumeMount) {
        self.mount_points.insert(mount.mount_path.to_string());
        self.container.volume_mounts.push(mount);
    }

    pub(super) fn is_within_mount(&self, path: &Path) -> bool {
        let mut parents = path.ancestors().map(Path::to_string_lossy);
        // The path of a `tmpfs` is as it was written.
        parents.any(|parent| self.mount_points.contains(&*parent) || self.mount_points.contains(&format!("{parent}/")))
    }
}

pub(super) fn mount(volume: &str, target: &str, read_only: bool) -> VolumeMount {
    VolumeMount { name: volume.into(), mount_path: target.into(), read_only, ..VolumeMount::default() }
}

pub(super) fn last_part(path: &str) -> &str {
    path.rsplit('/').find(|part| !part.is_empty()).unwrap_or("root")
}

fn has_other_owner(mount: &FileMount) -> bool {
    mount.uid.iter().chain(&mount.gid).any(|id| id != "0")
}
