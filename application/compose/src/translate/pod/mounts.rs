//! The volumes, secrets and configs in a container.

use super::{Kind, Pod, push};
use crate::model::{FileMount, Mount, MountKind, Place, Project, Volume};
use crate::translate::shared::{self, Backing, FileKind};
use crate::translate::{Object, databases, names, other_keys};
use serde_json::{Value, json};
use std::path::Path;
use steersman_domain::compose::{ANONYMOUS_VOLUMES, FILL_VOLUMES};

/// The sockets through which programs control a container engine.
const ENGINE_SOCKETS: [&str; 4] = ["docker.sock", "docker.sock.raw", "podman.sock", "containerd.sock"];
const SHARED_MEMORY: &str = "/dev/shm";

impl Pod<'_> {
    pub(super) fn add_mounts(&mut self, file_objects: &[Object]) {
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
        if service.shm_size.is_some() && !self.has_mount(SHARED_MEMORY) {
            self.mount_memory(SHARED_MEMORY, service.shm_size.map(names::byte_quantity), false);
        }
        for kind in FileKind::ALL {
            for mount in kind.mounts(service) {
                self.add_file(kind, mount, file_objects);
            }
        }
        self.add_database_volume();
    }

    /// Gives a database a claim, unless one of the mounts so far has its data.
    fn add_database_volume(&mut self) {
        let service = self.service;
        let Some(database) = databases::served_by(service) else { return };
        // Replicas must not share a directory, and nobody expects a Job to keep its files.
        if self.has_several_replicas() || self.kind() == Kind::Job || self.is_within_mount(database.data) {
            return;
        }
        // The name of an anonymous volume, such as `redis-data`, is often that of a named one.
        let claim = names::dns_label(&format!("{}-image{}", self.key, database.volume));
        self.objects.push(shared::claim(service.keys.of("image"), &claim));
        self.is_exclusive = true;
        let source = self.use_claim(claim);
        let name = self.add_volume(last_part(database.volume), source);
        self.fill_from_image(&name, &Mount::default());
        self.mount(&name, database.volume, false, json!({}));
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
                if mount.tmpfs.mode.is_some() {
                    self.report.warn(mount.tmpfs.keys.of("mode"), "mode has no effect: all users may write: remove it");
                }
                self.mount_memory(target, mount.tmpfs.size.map(names::byte_quantity), read_only);
            }
            (MountKind::Image, Some(image)) => {
                let source = json!({"image": {"reference": image, "pullPolicy": "IfNotPresent"}});
                let name = self.add_volume(last_part(target), source);
                self.mount(&name, target, true, json!({}));
            }
            _ => self.report.refuse(place, "this mount needs a source, and the type volume, bind, tmpfs or image"),
        }
    }

    fn add_bind_mount(&mut self, mount: &Mount, path: &str, read_only: bool) {
        let place = &mount.keys.place;
        if ENGINE_SOCKETS.contains(&last_part(path)) || path.ends_with("docker_engine") {
            return self.report.refuse(place, format!("{path} cannot be mounted: {}", other_keys::DOCKER_SOCKET));
        }
        let mut options = json!({});
        match mount.bind.propagation.as_deref() {
            Some("slave" | "rslave") => options["mountPropagation"] = json!("HostToContainer"),
            Some("shared" | "rshared") if self.service.privileged => {
                options["mountPropagation"] = json!("Bidirectional")
            }
            Some("shared" | "rshared") => {
                self.report.refuse(place, "a shared mount needs `privileged: true`: add that, or write rslave");
            }
            _ => {}
        }
        self.use_host_path(place);
        self.is_exclusive |= !read_only;
        let name = self.add_volume(last_part(path), json!({"hostPath": {"path": path}}));
        self.mount(&name, &mount.target, read_only, options);
    }

    fn add_anonymous_volume(&mut self, owner: &str, mount: &Mount, read_only: bool) {
        let place = &mount.keys.place;
        let target = mount.target.as_str();
        // Replicas must not share a directory. In a built image, such a volume usually has the libraries of the last
        // build, and an earlier copy would hide them.
        let ends_with_pod = self.has_several_replicas() || self.service.build.is_some();
        let source = if ends_with_pod && !is_lender(self.project, owner) {
            let message =
                format!("each new pod has only the image's files in {target}: to keep yours, name the volume");
            self.report.warn(place, message);
            json!({"emptyDir": {}})
        } else {
            let claim = names::dns_label(&format!("{owner}{target}"));
            if owner == self.key {
                self.objects.push(shared::claim(place, &claim));
            }
            self.is_exclusive = true;
            self.use_claim(claim)
        };
        let name = self.add_volume(last_part(target), source);
        self.fill_from_image(&name, mount);
        self.mount(&name, target, read_only, json!({}));
    }

    /// Records a claim of the pod, and returns the source of its volume.
    fn use_claim(&mut self, claim: String) -> Value {
        let source = json!({"persistentVolumeClaim": {"claimName": claim}});
        self.claims.insert(claim);
        source
    }

    fn add_named_volume(&mut self, mount: &Mount, key: &str, volume: &Volume, read_only: bool) {
        let source = match Backing::of(key, volume) {
            Backing::Claim(claim) => self.use_claim(claim),
            Backing::HostPath(path) => {
                self.use_host_path(volume.keys.of("driver_opts"));
                json!({"hostPath": {"path": path}})
            }
            Backing::Nfs { server, path } => json!({"nfs": {"server": server, "path": path}}),
            Backing::Memory => {
                let users = self.project.services.values().filter(|service| mounts_volume(&service.volumes, key));
                if users.count() > 1 {
                    let message = "services cannot share a volume in memory: remove `driver_opts`";
                    self.report.refuse(volume.keys.of("driver_opts"), message);
                }
                json!({"emptyDir": {"medium": "Memory"}})
            }
            // The volume itself has been reported.
            Backing::Unsupported => return,
        };
        self.is_exclusive = true;
        // A node copies nothing to a path of its host or of a server.
        let can_be_filled = source.get("hostPath").is_none() && source.get("nfs").is_none();
        let name = self.add_volume(key, source);
        if can_be_filled {
            self.fill_from_image(&name, mount);
        }
        let options = mount.volume.subpath.as_ref().map_or_else(|| json!({}), |path| json!({"subPath": path}));
        let read_only = read_only || shared::mount_options(volume).any(|option| option == "ro");
        self.mount(&name, &mount.target, read_only, options);
    }

    /// Adds an entry of `tmpfs`, which is `PATH` or `PATH:OPTIONS`.
    fn add_tmpfs_entry(&mut self, entry: &str) {
        let (target, options) = entry.split_once(':').unwrap_or((entry, ""));
        let mut size = None;
        let mut read_only = false;
        for option in options.split(',') {
            match option {
                "" | "rw" | "exec" | "nodev" | "mode=777" | "mode=1777" => {}
                "ro" => read_only = true,
                _ => match option.strip_prefix("size=").and_then(mount_size) {
                    Some(bytes) => size = Some(names::byte_quantity(bytes)),
                    None => self.warn("tmpfs", format!("the mount option {option} has no effect: remove it")),
                },
            }
        }
        self.mount_memory(target, size, read_only);
    }

    /// Adds an entry of `volumes_from`, which is `SERVICE` or `SERVICE:MODE`. The service's own mounts take precedence.
    fn add_volumes_from(&mut self, entry: &str) {
        let project = self.project;
        let (key, mode) = entry.split_once(':').unwrap_or((entry, "rw"));
        let lender = project.services.get(key);
        let Some(lender) = lender.filter(|lender| !lender.volumes.is_empty() && lender.volumes_from.is_empty()) else {
            let remedy = "give the volume a name, and list it in both services";
            let message = format!("volumes_from {entry} needs a service that lists all its volumes: {remedy}");
            return self.refuse("volumes_from", message);
        };
        for mount in &lender.volumes {
            if mount.kind != MountKind::Tmpfs && !self.has_mount(&mount.target) {
                self.add_volume_entry(key, mount, mount.read_only || mode == "ro");
            }
        }
    }

    fn add_file(&mut self, kind: FileKind, mount: &FileMount, file_objects: &[Object]) {
        let entry = &kind.entries(self.project)[&mount.source];
        let object_name = names::shared_name(&mount.source, &entry.name, entry.external, &entry.keys);
        for object in file_objects {
            if object.kind() == kind.object_kind() && object.name() == object_name {
                self.inputs += &object.manifest.to_string();
            }
        }
        let (field, name_field) = match kind {
            FileKind::Secret => ("secret", "secretName"),
            FileKind::Config => ("configMap", "name"),
        };
        let mut source = json!({field: {name_field: object_name}});
        if has_other_owner(mount) {
            // A mode for that owner would keep the owner from reading a file of root.
            self.report_owner(&mount.keys.place);
        } else if let Some(mode) = mount.mode {
            source[field]["defaultMode"] = json!(mode & 0o777);
        }
        let name = self.add_volume(&mount.source, source);
        self.mount(&name, &mount.target, true, json!({"subPath": mount.source}));
    }

    fn report_owner(&mut self, place: &Place) {
        let effect = "the file belongs to root, and all users of the container may read it";
        self.report.warn(place, format!("uid and gid have no effect: {effect}: remove them, and `mode`"));
    }

    fn mount_memory(&mut self, target: &str, size: Option<String>, read_only: bool) {
        let mut source = json!({"emptyDir": {"medium": "Memory"}});
        if let Some(size) = size {
            source["emptyDir"]["sizeLimit"] = Value::String(size);
        }
        let name = self.add_volume(last_part(target), source);
        self.mount(&name, target, read_only, json!({}));
    }

    /// Adds a volume to the pod, and returns its name, which resembles `hint`.
    fn add_volume(&mut self, hint: &str, mut volume: Value) -> String {
        let base = names::dns_label(hint);
        let mut name = base.clone();
        for number in 2_usize.. {
            volume["name"] = json!(name);
            let mut volumes = self.spec["volumes"].as_array().into_iter().flatten();
            match volumes.find(|other| other["name"] == name) {
                // Two mounts of one claim share a volume of the pod, but each empty directory is a new one.
                Some(other) if *other != volume || volume.get("emptyDir").is_some() => {
                    name = format!("{base}-{number}")
                }
                Some(_) | None => break,
            }
        }
        push(&mut self.spec["volumes"], volume);
        name
    }

    /// Mounts a volume of the pod. `mount` has the further fields.
    fn mount(&mut self, volume: &str, target: &str, read_only: bool, mut mount: Value) {
        mount["name"] = json!(volume);
        mount["mountPath"] = json!(target);
        if read_only {
            mount["readOnly"] = json!(true);
        }
        push(&mut self.container["volumeMounts"], mount);
    }

    fn has_mount(&self, target: &str) -> bool {
        let mut mounts = self.container["volumeMounts"].as_array().into_iter().flatten();
        mounts.any(|mount| mount["mountPath"] == target)
    }

    fn is_within_mount(&self, path: &str) -> bool {
        let mounts = self.container["volumeMounts"].as_array().into_iter().flatten();
        mounts.filter_map(|mount| mount["mountPath"].as_str()).any(|target| Path::new(path).starts_with(target))
    }

    fn fill_from_image(&mut self, volume: &str, mount: &Mount) {
        if mount.volume.nocopy {
            return;
        }
        let list = self.annotations.entry(FILL_VOLUMES.to_owned()).or_default();
        if list.is_empty() {
            list.push_str(volume);
        } else if !list.split(',').any(|listed| listed == volume) {
            list.push(',');
            list.push_str(volume);
        }
    }
}

fn last_part(path: &str) -> &str {
    path.rsplit('/').find(|part| !part.is_empty()).unwrap_or("root")
}

/// Returns whether the `volumes_from` of any service names this one.
fn is_lender(project: &Project, key: &str) -> bool {
    let mut entries = project.services.values().flat_map(|service| &service.volumes_from);
    entries.any(|entry| entry.split(':').next() == Some(key))
}

fn mounts_volume(mounts: &[Mount], key: &str) -> bool {
    mounts.iter().any(|mount| mount.kind == MountKind::Volume && mount.source.as_deref() == Some(key))
}

fn has_other_owner(mount: &FileMount) -> bool {
    mount.uid.iter().chain(&mount.gid).any(|id| id != "0")
}

/// Parses a size as `mount` takes it: bytes, or a number with `k`, `m` or `g`.
fn mount_size(text: &str) -> Option<u64> {
    let text = text.to_ascii_lowercase();
    let digits = text.trim_end_matches(['k', 'm', 'g']);
    let unit: u64 = match &text[digits.len()..] {
        "" => 1,
        "k" => 1 << 10,
        "m" => 1 << 20,
        "g" => 1 << 30,
        _ => return None,
    };
    digits.parse::<u64>().ok()?.checked_mul(unit)
}
