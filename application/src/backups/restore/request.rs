//! The part of a backup that a request is about.

use super::Present;
use super::claims::choose_node;
use crate::backups::Refusal;
use crate::backups::binds::name_of;
use crate::backups::changes;
use crate::backups::contents::{Contents, Extent};
use crate::backups::protocol::RestoreRequest;
use crate::backups::selection::{LATEST, by_name};
use crate::releases::{PREVIEW, PREVIEW_OF, preview_namespace};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use steersman_domain::backups::{Bind, ImageCopy, Place, RepositoryBackup, VolumeCopy};
use steersman_domain::compose::repinned_name;
use steersman_domain::{Key, Kind, Object, PersistentVolume, PersistentVolumeClaim, Str, names};

/// Checks a request, and returns the namespace that it writes to.
///
/// # Errors
/// When its new name is invalid.
pub fn target_namespace(request: &RestoreRequest) -> Result<&str, Refusal> {
    let Some(name) = &request.new_name else { return Ok(&request.namespace) };
    match (&request.claim, &request.path) {
        (_, Some(_)) if Path::new(name).is_absolute() => Ok(&request.namespace),
        (_, Some(_)) => Err(Refusal::Impossible(format!("{name:?} is not an absolute path"))),
        (Some(_), None) if names::subdomain(name).is_ok() => Ok(&request.namespace),
        (None, None) if names::label(name).is_ok() => Ok(name),
        _ => Err(Refusal::Impossible(format!("{name:?} is not a valid name: use lower-case letters, digits and -"))),
    }
}

/// Chooses the backup. `latest` is the last one that has files for the request, since later ones may show the loss.
///
/// # Errors
/// As [`by_name`].
pub fn choose<'a>(
    all: &'a [RepositoryBackup],
    cluster: &str,
    request: &RestoreRequest,
) -> Result<&'a RepositoryBackup, Refusal> {
    let mut backups: Vec<&RepositoryBackup> = all.iter().collect();
    if request.backup == LATEST {
        if backups.iter().any(|backup| has_files(backup, request)) {
            backups.retain(|backup| has_files(backup, request));
        }
        if backups.iter().any(|backup| backup.cluster == cluster) {
            backups.retain(|backup| backup.cluster == cluster);
        }
    }
    by_name(&backups, &request.backup)
}

/// Returns whether a backup contains any of the requested files.
fn has_files(backup: &RepositoryBackup, request: &RestoreRequest) -> bool {
    backup.copies.iter().any(|copy| is_requested(backup, copy, request))
}

fn is_requested(backup: &RepositoryBackup, copy: &VolumeCopy, request: &RestoreRequest) -> bool {
    // A backup after a release of another namespace only refers to earlier files, which may not suit its objects.
    if backup.series == changes::SERIES && copy.backup != backup.name {
        return false;
    }
    match (&copy.bind, copy.claim.split_once('/')) {
        (Some(bind), _) => {
            let is_named = request.path.as_ref().is_none_or(|path| Path::new(path) == Path::new(&bind.path));
            bind.namespace == request.namespace && request.claim.is_none() && is_named
        }
        (None, Some((namespace, name))) => {
            let is_named = request.claim.as_ref().is_none_or(|claim| claim == name);
            namespace == request.namespace && request.path.is_none() && is_named
        }
        (None, None) => false,
    }
}

/// The objects and files that a request restores, as the backup has them.
#[derive(Clone, Debug)]
pub struct Selected {
    pub(super) request: RestoreRequest,
    pub(super) backup: RepositoryBackup,
    /// The name of the namespace that is written to.
    pub(super) target: Str,
    /// The object of the saved namespace itself.
    pub(super) namespace: Object,
    pub(super) claims: Vec<Arc<PersistentVolumeClaim>>,
    /// The other objects in the namespace; none if the request is for one claim or path.
    pub(super) objects: Vec<Object>,
    /// The long-running workloads in the namespace, whatever the request is for.
    pub(super) workloads: Vec<Object>,
    pub(super) volumes: BTreeMap<Str, Arc<PersistentVolume>>,
    /// The bind mounts, each with its copy if there is one.
    pub(super) binds: Vec<(Bind, Option<VolumeCopy>)>,
    /// The data of the namespace that no backup has.
    pub(super) left_out: Vec<String>,
    /// The group of each volume and bind mount that was captured together with others.
    pub(super) groups: BTreeMap<Str, Str>,
}

impl Selected {
    /// Selects among the objects of a backup.
    ///
    /// # Errors
    /// When the request is invalid, or the backup lacks what it names.
    pub fn of(backup: &RepositoryBackup, mut all: Vec<Object>, request: &RestoreRequest) -> Result<Self, Refusal> {
        let wanted = request.namespace.as_str();
        let lacks = |what: String| Refusal::NotFound(format!("{} has no {what}", backup.name));
        let namespace = all.iter().find(|it| it.key().kind == Kind::Namespace && it.meta().name == wanted).cloned();
        let mut selected = Selected {
            request: request.clone(),
            backup: backup.clone(),
            target: target_namespace(request)?.into(),
            namespace: namespace.ok_or_else(|| lacks(format!("namespace {wanted}")))?,
            claims: Vec::new(),
            objects: Vec::new(),
            workloads: Vec::new(),
            volumes: BTreeMap::new(),
            binds: Vec::new(),
            left_out: Vec::new(),
            groups: BTreeMap::new(),
        };
        all.retain(|object| {
            let key = object.key();
            key.kind == Kind::PersistentVolume || key.is_served() && key.namespace.as_str() == wanted
        });
        // The Namespace records the bind mounts of removed services.
        all.push(selected.namespace.clone());
        let contents = Contents::of(&all, Extent::VolumesAndBinds, "").with_stopped_binds(backup).with_images(backup);
        all.pop();
        selected.groups = contents.group_names();
        for item in contents.items() {
            selected.binds.extend(item.bind().map(|bind| (bind.clone(), backup.copy_of(&item.name).cloned())));
        }
        for object in all {
            match object {
                Object::PersistentVolume(volume) => drop(selected.volumes.insert(volume.metadata.name.clone(), volume)),
                Object::PersistentVolumeClaim(claim) => selected.claims.push(claim),
                object => selected.objects.push(object),
            }
        }
        selected.workloads = selected.objects.iter().filter(|object| is_workload(object)).cloned().collect();
        if let Some(path) = &request.path {
            selected.keep_only(None, Some(path));
            return if selected.binds.is_empty() {
                Err(lacks(format!("bind mount {path} in {wanted}: --path takes the path of a whole mount")))
            } else {
                Ok(selected)
            };
        }
        if let Some(name) = &request.claim {
            selected.keep_only(Some(name), None);
            return if selected.claims.is_empty() {
                Err(lacks(format!("files of claim {wanted}/{name}")))
            } else {
                Ok(selected)
            };
        }
        // The claim of an ephemeral volume belongs to a pod that no longer exists.
        selected.claims.retain(|claim| claim.metadata.controller().is_none_or(|owner| owner.kind != "Pod"));
        selected.left_out =
            contents.left_out.into_iter().filter(|left| left.namespace == wanted).map(|left| left.text).collect();
        Ok(selected)
    }

    /// Keeps only a claim or a bind mount, and only if the backup has its files.
    fn keep_only(&mut self, claim: Option<&str>, path: Option<&str>) {
        self.objects.clear();
        let backup = &self.backup;
        self.claims.retain(|it| claim == Some(&it.metadata.name) && backup.copy_of(&it.spec.volume_name).is_some());
        self.binds.retain(|(bind, copy)| path.map(Path::new) == Some(Path::new(&bind.path)) && copy.is_some());
    }

    /// Returns the name of the namespace that is written to.
    pub fn target(&self) -> &Str {
        &self.target
    }

    /// Returns the key of the Preview that the target namespace belongs to.
    pub fn preview(&self) -> Option<Key> {
        let project = self.namespace.meta().labels.get(PREVIEW_OF).filter(|_| !self.is_copy())?;
        Some(PREVIEW.key(project, self.target.strip_prefix(&preview_namespace(project, ""))?))
    }

    /// Returns the images to restore, under the names that the target namespace looks for.
    pub fn images(&self) -> Vec<ImageCopy> {
        let source = self.request.namespace.as_str();
        let mut images = Vec::new();
        if self.request.claim.is_some() || self.request.path.is_some() {
            return images;
        }
        for image in self.backup.images.iter().filter(|image| image.namespace == source) {
            let image = ImageCopy { namespace: self.target.clone(), ..image.clone() };
            // A pinned name includes its namespace. Manifests spell it out, while Compose pods derive it from their own.
            let pinned = image.name.parse().ok().and_then(|name| repinned_name(&name, source, &self.target));
            let pinned = pinned.filter(|_| self.is_copy()).map(|name| Str::from(name.to_string()));
            images.extend(pinned.map(|name| ImageCopy { name, ..image.clone() }));
            images.push(image);
        }
        images
    }

    /// Returns whether the namespace is restored beside its original.
    pub(super) fn is_copy(&self) -> bool {
        self.target != self.request.namespace
    }

    /// Returns the name under which a claim is restored.
    pub(super) fn claim_name<'a>(&'a self, saved: &'a PersistentVolumeClaim) -> &'a str {
        let new_name = if self.request.claim.is_some() { self.request.new_name.as_deref() } else { None };
        new_name.unwrap_or(&saved.metadata.name)
    }

    /// Returns the place to which a bind mount is restored. A node that is only down keeps its bind mounts.
    pub(super) fn bind_target(&self, saved: &Bind, present: &Present) -> Result<Bind, Refusal> {
        let new_path = if self.request.path.is_some() { self.request.new_name.as_ref() } else { None };
        let node = match &self.request.node {
            None if present.nodes.contains_key(&saved.node) => saved.node.clone(),
            wanted => choose_node(present, wanted.as_deref(), Some(&saved.node))?.metadata.name.clone(),
        };
        Ok(Bind { node, path: new_path.unwrap_or(&saved.path).clone(), namespace: self.target.clone() })
    }

    /// Returns the places whose nodes are to say whether they have files, each with its name and its node.
    pub fn places(&self, present: &Present) -> Vec<(Str, Str, Place)> {
        let mut places = Vec::new();
        for claim in self.claims.iter().filter_map(|saved| present.claims.get(self.claim_name(saved))) {
            let name = &claim.spec.volume_name;
            if let Some(node) = present.volumes.get(name).and_then(|volume| volume.made_by()) {
                places.push((name.clone(), node.clone(), Place::Volume(name.clone())));
            }
        }
        for bind in self.binds.iter().filter_map(|(saved, _)| self.bind_target(saved, present).ok()) {
            places.push((name_of(&bind.node, &bind.path), bind.node, Place::Host(bind.path.into())));
        }
        places
    }
}

/// Returns whether an object is a Deployment, a StatefulSet or a CronJob.
fn is_workload(object: &Object) -> bool {
    matches!(object.kind(), Kind::Deployment | Kind::StatefulSet | Kind::CronJob)
}
