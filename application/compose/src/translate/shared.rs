//! The top-level `volumes`, `secrets` and `configs`.

use super::object::named;
use super::report::Report;
use super::variables::{config_secret, secret_parts};
use super::{NamedVolume, Object, Options, names, standby};
use crate::Files;
use crate::input::read_remedy;
use crate::model::{FileMount, FileObject, Place, Project, Service, Volume};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use std::collections::{BTreeMap, BTreeSet};
use steersman_domain::compose::CONFIG_SECRET_SUFFIX;
use steersman_domain::{ConfigMap, Map, PersistentVolumeClaim, Secret};

/// The request of every claim. Docker's volumes have no size, and local volumes do not enforce theirs.
const CLAIM_SIZE: &str = "1Gi";
/// The limit of the API for the data of a Secret or a ConfigMap.
pub(super) const MAX_FILE_BYTES: usize = 1 << 20;

/// The storage behind a named volume.
pub(super) enum Backing<'a> {
    Claim(String),
    HostPath(&'a str),
    Nfs { server: &'a str, path: &'a str },
    Memory,
    Unsupported,
}

impl<'a> Backing<'a> {
    /// Interprets the options of Docker's driver `local`, which are those of `mount`.
    pub(super) fn of(key: &str, volume: &'a Volume) -> Self {
        if volume.driver.as_deref().is_some_and(|driver| driver != "local") {
            return Backing::Unsupported;
        }
        if volume.driver_opts.is_empty() {
            return Backing::Claim(names::shared_name(key, &volume.name, volume.external, &volume.keys));
        }
        let device = driver_option(volume, "device");
        let mut options = mount_options(volume);
        match driver_option(volume, "type") {
            "tmpfs" => Backing::Memory,
            "nfs" | "nfs4" => {
                let address = options.find_map(|option| option.strip_prefix("addr="));
                let (host, path) = device.rsplit_once(':').unwrap_or(("", device));
                let server = address.unwrap_or(host);
                if server.is_empty() { Backing::Unsupported } else { Backing::Nfs { server, path } }
            }
            _ if device.starts_with('/') && options.any(is_bind_option) => Backing::HostPath(device),
            _ => Backing::Unsupported,
        }
    }
}

pub(super) fn driver_option<'a>(volume: &'a Volume, name: &str) -> &'a str {
    volume.driver_opts.get(name).map_or("", String::as_str)
}

fn mount_options(volume: &Volume) -> impl Iterator<Item = &str> {
    driver_option(volume, "o").split(',').map(str::trim).filter(|option| !option.is_empty())
}

fn is_bind_option(option: &str) -> bool {
    matches!(option, "bind" | "rbind")
}

pub(super) fn claim(place: &Place, name: &str) -> Object {
    let mut claim = PersistentVolumeClaim { metadata: named(name), ..PersistentVolumeClaim::default() };
    claim.spec.access_modes.push("ReadWriteOnce".into());
    claim.spec.resources.requests.insert("storage", names::quantity(CLAIM_SIZE));
    Object::new(place, &claim)
}

/// On a claim: the volume's name in Docker, unless that is the project name and the claim name joined by an underscore.
pub const VOLUME_NAME: &str = "steersman.io/volume-name";

/// Returns the claim for an `external` volume with this name.
#[must_use]
pub fn claim_manifest(volume: &str) -> serde_json::Value {
    let mut object = claim(&Place::default(), &names::dns_label(volume));
    object.annotate(VOLUME_NAME, volume);
    object.manifest
}

/// Returns the volumes whose claims are named by the key `name`.
pub(super) fn named_volumes(project: &Project) -> Vec<NamedVolume> {
    let mut found = Vec::new();
    for (key, volume) in &project.volumes {
        if let (Some(place), Backing::Claim(claim)) = (volume.keys.written.get("name"), Backing::of(key, volume)) {
            found.push(NamedVolume { place: place.clone(), claim });
        }
    }
    found
}

/// Returns the claims of the named volumes.
pub(super) fn claims(project: &Project, report: &mut Report) -> Vec<Object> {
    let mut claims = Vec::new();
    for (key, volume) in &project.volumes {
        let place = &volume.keys.place;
        let mut own = None;
        match Backing::of(key, volume) {
            Backing::Claim(name) if volume.external => report.warn(
                volume.keys.of("external"),
                format!(
                    "Docker volumes are not accessible: if the claim {name} is not in the namespace yet, run `steer docker \
                     volume create {}` in this directory",
                    volume.name
                ),
            ),
            Backing::Claim(name) => {
                let mut object = claim(place, &name);
                if volume.name != format!("{}_{name}", project.name) {
                    object.annotate(VOLUME_NAME, &volume.name);
                }
                object.add_labels(&volume.labels, volume.keys.of("labels"), report);
                own = Some(object);
            }
            Backing::HostPath(_) | Backing::Nfs { .. } | Backing::Memory => {}
            Backing::Unsupported => report.refuse(
                place,
                format!(
                    "the driver of the volume {key} is not supported, except for `local` with a bind mount of an \
                     absolute path, NFS or tmpfs: remove `driver` and `driver_opts`, or mount the storage on the host \
                     and name that directory"
                ),
            ),
        }
        standby::apply(volume, own.as_mut(), report);
        claims.extend(own);
    }
    claims
}

/// One of the two kinds of files that a project provides.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FileKind {
    Secret,
    Config,
}

impl FileKind {
    pub(super) const ALL: [FileKind; 2] = [FileKind::Secret, FileKind::Config];

    pub(super) fn object_kind(self) -> &'static str {
        match self {
            FileKind::Secret => "Secret",
            FileKind::Config => "ConfigMap",
        }
    }

    pub(super) fn entries(self, project: &Project) -> &BTreeMap<String, FileObject> {
        match self {
            FileKind::Secret => &project.secrets,
            FileKind::Config => &project.configs,
        }
    }

    /// Returns the kind and the name of an entry's object. A config with secret values is stored as a Secret.
    pub(super) fn stored_as(self, project: &Project, key: &str) -> (FileKind, String) {
        let entry = &self.entries(project)[key];
        let name = names::shared_name(key, &entry.name, entry.external, &entry.keys);
        if self == FileKind::Config && !entry.external && secret_parts(project, &entry.template).has_variables() {
            return (FileKind::Secret, format!("{name}{CONFIG_SECRET_SUFFIX}"));
        }
        (self, name)
    }

    pub(super) fn mounts(self, service: &Service) -> &[FileMount] {
        match self {
            FileKind::Secret => &service.secrets,
            FileKind::Config => &service.configs,
        }
    }

    /// Returns an object that has one file.
    fn object(self, place: &Place, name: &str, key: &str, content: &[u8]) -> Object {
        let metadata = named(name);
        let file = |text: &str| Map::from_iter([(key, text.into())]);
        let encoded = || file(&STANDARD.encode(content));
        match (self, std::str::from_utf8(content)) {
            (FileKind::Secret, _) => Object::new(place, &Secret { metadata, data: encoded(), ..Secret::default() }),
            (FileKind::Config, Ok(text)) => {
                Object::new(place, &ConfigMap { metadata, data: file(text), ..ConfigMap::default() })
            }
            (FileKind::Config, Err(_)) => {
                Object::new(place, &ConfigMap { metadata, binary_data: encoded(), ..ConfigMap::default() })
            }
        }
    }
}

/// Returns the Secrets and ConfigMaps that containers mount. The secrets of builds stay on this machine.
pub(super) fn file_objects(
    project: &Project,
    options: &Options,
    files: &dyn Files,
    report: &mut Report,
) -> Vec<Object> {
    let mut objects = Vec::new();
    for kind in FileKind::ALL {
        let mounts = project.services.values().flat_map(|service| kind.mounts(service));
        let mounted: BTreeSet<&String> = mounts.map(|mount| &mount.source).collect();
        for (key, entry) in kind.entries(project).iter().filter(|(key, _)| mounted.contains(key)) {
            let (stored_kind, name) = kind.stored_as(project, key);
            if entry.external {
                let kind = kind.object_kind();
                let need = format!("create the {kind} {name} with the key {key} in the namespace, or set `file`");
                report
                    .warn(entry.keys.of("external"), format!("Docker secrets and configs are not accessible: {need}"));
            } else if let Some(content) = content(entry, files, report) {
                let place = &entry.keys.place;
                let mut object = if stored_kind == kind {
                    kind.object(place, &name, key, &content)
                } else {
                    Object::new(place, &config_secret(&name, key, &secret_parts(project, &entry.template)))
                };
                // A pod's checksum covers the whole manifest, including the salt.
                object.record_salt(&options.salt);
                object.add_labels(&entry.labels, entry.keys.of("labels"), report);
                objects.push(object);
            }
        }
    }
    objects
}

fn content(entry: &FileObject, files: &dyn Files, report: &mut Report) -> Option<Vec<u8>> {
    let place = entry.keys.of("file");
    let content = match &entry.file {
        None => entry.content.clone().unwrap_or_default().into_bytes(),
        Some(path) => match files.read(path) {
            Ok(content) => content,
            Err(error) => {
                report.refuse(place, format!("cannot read {}: {error}{}", path.display(), read_remedy(&error)));
                return None;
            }
        },
    };
    if content.len() > MAX_FILE_BYTES {
        report.refuse(place, "a secret or config must not exceed 1 MiB: list this file in `volumes` instead");
        return None;
    }
    Some(content)
}
