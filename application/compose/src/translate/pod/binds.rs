//! The bind mounts of a container: paths of its node, or files that the project carries to the cluster.

use super::mounts::{last_part, mount};
use super::{Pod, volumes};
use crate::EntryKind;
use crate::model::Mount;
use crate::translate::carried::{CONTENT, Carried, Obstacle};
use crate::translate::{Carry, traefik};
use std::path::{Path, PathBuf};
use steersman_domain::compose::CARRIED_VOLUME_PREFIX;
use steersman_domain::{Preserved, VolumeMount};

/// The sockets through which programs control a container engine.
const ENGINE_SOCKETS: [&str; 4] = ["docker.sock", "docker.sock.raw", "podman.sock", "containerd.sock"];

/// The files that give a container its host's time zone.
const TIME_ZONE_FILES: [&str; 2] = ["/etc/localtime", "/etc/timezone"];

impl Pod<'_> {
    pub(super) fn add_bind_mount(&mut self, written: &Mount, path: &str, read_only: bool) {
        let place = &written.keys.place;
        if ENGINE_SOCKETS.contains(&last_part(path)) || path.ends_with("docker_engine") {
            let reason = traefik::without_socket(self.project);
            return self.report.refuse(place, format!("{path} cannot be mounted: {reason}"));
        }
        let has_node = self.options.node.is_some();
        if self.options.carry == Carry::Never || self.options.carry == Carry::WithoutNode && has_node {
            self.use_host_path(place);
            return self.mount_host_path(written, path, read_only);
        }
        match self.read_bind_mount(written, path, read_only) {
            Ok(carried) => self.mount_carried(written, path, carried),
            Err(obstacle) => {
                self.report_obstacle(written, path, &obstacle);
                self.is_pinned = true;
                self.mount_host_path(written, path, read_only);
            }
        }
    }

    fn read_bind_mount(&self, written: &Mount, path: &str, read_only: bool) -> Result<Carried, Obstacle> {
        let source = Path::new(path);
        if !source.starts_with(&self.project.directory) {
            Err(Obstacle::Outside)
        } else if !read_only {
            Err(Obstacle::Writable)
        } else if self.context.relations.written_paths.iter().any(|other| overlaps(source, other)) {
            Err(Obstacle::Written)
        } else if written.bind.propagation.as_deref().is_some_and(|mode| !mode.ends_with("private")) {
            Err(Obstacle::Propagated)
        } else if self.options.carry == Carry::WithoutNode && self.options.host_paths.contains(path) {
            Err(Obstacle::Earlier)
        } else {
            Carried::read(source, self.project, self.context.disk)
        }
    }

    fn report_obstacle(&mut self, written: &Mount, path: &str, obstacle: &Obstacle) {
        let place = &written.keys.place;
        let is_time_zone = TIME_ZONE_FILES.contains(&path);
        let remedy =
            if is_time_zone { "remove this mount, and set the variable TZ instead" } else { obstacle.remedy() };
        if self.options.node.is_some() {
            if !obstacle.is_intended() {
                self.report
                    .warn(place, format!("{path} {obstacle}, so a rollback does not restore its files: {remedy}"));
            }
        } else if self.options.carry == Carry::Always {
            self.report.refuse(
                place,
                format!("the target cluster has no node on this machine, and {path} {obstacle}: {remedy}"),
            );
        } else {
            let effect = "so the pod mounts whatever is at that path on its node";
            self.report.warn(
                place,
                format!("the target cluster has no node on this machine, and {path} {obstacle}, {effect}: {remedy}"),
            );
        }
    }

    fn mount_carried(&mut self, written: &Mount, path: &str, carried: Carried) {
        let place = &written.keys.place;
        for file in &carried.withheld {
            let effect = "holds the variables of another environment, so it is left out of this mount";
            self.report.warn(place, format!("{} {effect}", file.display()));
        }
        let user = self.service.user.as_deref().and_then(|user| user.split(':').next());
        if carried.has_private_file() && user.is_some_and(|user| !matches!(user, "" | "0" | "root")) {
            let effect = "belong to root in the container, and the service's user cannot read them all";
            self.report.warn(place, format!("the files of {path} {effect}: make them readable with `chmod -R o+r`"));
        }
        let origin = Path::new(path).strip_prefix(&self.project.directory).unwrap_or(Path::new(path));
        // Another checkout of the project has another folder, whose name must not replace the pods.
        let origin = format!("./{}", origin.display());
        let hint = format!("{CARRIED_VOLUME_PREFIX}{}", last_part(&origin));
        let (secret, source) =
            carried.into_secret(place, &format!("{}-{hint}", self.name), &origin, &self.options.salt);
        if !self.objects.iter().any(|other| other.manifest == secret.manifest) {
            self.objects.push(secret);
        }
        let name = self.volumes.add(&hint, source, false);
        self.add_mount(VolumeMount { sub_path: CONTENT.into(), ..mount(&name, &written.target, true) });
    }

    /// Returns another environment's variables file directly in a folder of the project, if the pod runs on this machine.
    fn foreign_file_in(&self, folder: &Path) -> Option<PathBuf> {
        let files = &self.project.variable_files;
        if self.options.node.is_none() || !files.is_restricted() || !folder.starts_with(&self.project.directory) {
            return None;
        }
        let disk = self.context.disk;
        let EntryKind::Directory(names) = disk.entry(folder).ok()?.kind else { return None };
        let mut foreign = names.iter().map(|name| folder.join(name)).filter(|path| files.is_foreign(path));
        foreign.find(|path| disk.entry(path).is_ok_and(|entry| matches!(entry.kind, EntryKind::File { .. })))
    }

    /// Returns the `hostPath` type for a path that must exist. A Steersman node checks only that it does, but Kubernetes
    /// also compares the type.
    fn required_kind(&self, path: &Path) -> &'static str {
        match self.context.disk.entry(path).map(|entry| entry.kind) {
            Ok(EntryKind::File { .. }) => "File",
            Ok(EntryKind::Special) if path.starts_with("/dev") => "CharDevice",
            Ok(EntryKind::Special) => "Socket",
            Ok(EntryKind::Directory(_)) | Err(_) => "Directory",
        }
    }

    fn mount_host_path(&mut self, written: &Mount, path: &str, read_only: bool) {
        if let Some(file) = self.foreign_file_in(Path::new(path)) {
            let problem =
                format!("this mount would expose {}, which holds the variables of another environment", file.display());
            let remedy = "mount only the folders that the service needs, or move that file out of the folder";
            self.report.refuse(&written.keys.place, format!("{problem}: {remedy}"));
        }
        self.has_storage |= !read_only;
        let kind = if written.bind.create_host_path { "" } else { self.required_kind(Path::new(path)) };
        let name = self.volumes.add(last_part(path), volumes::host_path(path, kind), false);
        let mut mount = mount(&name, &written.target, read_only);
        match written.bind.propagation.as_deref() {
            Some("slave" | "rslave") => mount.mount_propagation = Preserved::new("HostToContainer".into()),
            Some("shared" | "rshared") if self.service.privileged => {
                mount.mount_propagation = Preserved::new("Bidirectional".into());
            }
            Some("shared" | "rshared") => {
                let message = "a shared mount needs `privileged: true`: add that, or write rslave";
                self.report.refuse(&written.keys.place, message);
            }
            _ => {}
        }
        self.add_mount(mount);
    }
}

/// Returns whether either path contains the other.
fn overlaps(path: &Path, other: &Path) -> bool {
    other.starts_with(path) || path.starts_with(other)
}
