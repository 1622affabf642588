//! The keys of other services that concern a service. They are collected once, since a search for each service would
//! make the cost of a translation grow with the square of the project.

use super::shared::Backing;
use crate::model::{Condition, MountKind, Project};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

#[derive(Debug, Default)]
pub(super) struct Relations<'a> {
    /// The services for whose completion another waits.
    pub(super) awaited: BTreeSet<&'a str>,
    /// The services that a `volumes_from` names.
    pub(super) lenders: BTreeSet<&'a str>,
    /// The names that `links` give to a service.
    pub(super) aliases: BTreeMap<&'a str, Vec<&'a str>>,
    /// The services that mount a named volume.
    pub(super) volume_users: BTreeMap<&'a str, BTreeSet<&'a str>>,
    /// The paths of the host to which a service may write.
    pub(super) written_paths: BTreeSet<&'a Path>,
}

impl<'a> Relations<'a> {
    pub(super) fn of(project: &'a Project) -> Self {
        let mut relations = Relations::default();
        for (key, service) in &project.services {
            for (name, dependency) in &service.depends_on {
                if dependency.condition == Condition::CompletedSuccessfully {
                    relations.awaited.insert(name);
                }
            }
            relations.lenders.extend(service.volumes_from.iter().filter_map(|entry| entry.split(':').next()));
            for (linked, alias) in service.links.iter().filter_map(|link| link.split_once(':')) {
                relations.aliases.entry(linked).or_default().push(alias);
            }
            for mount in &service.volumes {
                if let (MountKind::Volume, Some(volume)) = (mount.kind, &mount.source) {
                    relations.volume_users.entry(volume).or_default().insert(key);
                }
                if let (MountKind::Bind, Some(path), false) = (mount.kind, &mount.source, mount.read_only) {
                    relations.written_paths.insert(Path::new(path));
                }
            }
        }
        for (key, volume) in &project.volumes {
            if let Backing::HostPath(path) = Backing::of(key, volume) {
                relations.written_paths.insert(Path::new(path));
            }
        }
        relations
    }
}
