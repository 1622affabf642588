//! The files that a backup of some objects has, and the data that it leaves out.

use super::binds::{self, Outside, STAND_IN};
use super::recorded_binds;
use crate::claims::consistency_groups::ConsistencyGroups;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use steersman_domain::backups::{Bind, Place, RepositoryBackup, VolumeCopy};
use steersman_domain::compose::{IMAGE_ID, ImagePin, PROJECT_LABEL, items};
use steersman_domain::ports::is_directory_name;
use steersman_domain::{
    DIRECTORY, ImageReference, Key, Kind, Object, PersistentVolume, PersistentVolumeClaim, Pod, Resource as _, Str,
};

/// On a claim or pod: excludes files that are not worth backing up, such as a cache. On a claim, set it to `true`. On a
/// pod, set it to `true` to skip all bind mounts, or to a comma-separated list of their paths in the container.
pub const SKIP: &str = "steersman.io/skip-backup";

/// Directories that hold a whole system. A project that mounts one of them administers its host.
const SYSTEM_DIRECTORIES: [&str; 9] = ["/", "/boot", "/etc", "/home", "/root", "/tmp", "/usr", "/var", "/var/lib"];

const WITHOUT_POD: &str = "no scheduled pod mounts it";
const WITHOUT_VOLUMES: &str = "--without-volumes is set";
const WITHOUT_BINDS: &str = "backup-bind-mounts is set to false";
const CONTAINS_BACKUPS: &str = "it contains the backups";

/// The kinds whose objects decide the contents.
pub const KINDS: [Kind; 7] = [
    Kind::Namespace,
    Kind::PersistentVolume,
    Kind::PersistentVolumeClaim,
    Kind::Pod,
    Kind::Deployment,
    Kind::StatefulSet,
    Kind::Job,
];

/// Returns whether the files of a claim are left out of backups.
pub fn is_skipped(claim: &PersistentVolumeClaim) -> bool {
    claim.metadata.annotations.get(SKIP).is_some_and(|value| value == "true")
}

/// The files that a backup is asked to have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extent {
    /// None.
    Objects,
    /// The files of the volumes that nodes have provisioned.
    Volumes,
    /// Those, and the writable bind mounts of Compose projects.
    VolumesAndBinds,
}

/// A volume or a bind mount to save.
#[derive(Clone, Debug)]
pub struct Item {
    /// The name of its copy.
    pub name: Str,
    /// Its node.
    pub node: Str,
    /// The volume or the bind mount.
    pub origin: Origin,
}

/// The object behind an [`Item`].
#[derive(Clone, Debug)]
pub enum Origin {
    /// A volume, with `NAMESPACE/NAME` of the claim that is bound to it.
    Volume(Arc<PersistentVolume>, Option<String>),
    /// A bind mount.
    Bind(Bind),
}

impl Item {
    /// Returns its name in messages.
    pub fn title(&self) -> String {
        match &self.origin {
            Origin::Volume(_, claim) => volume_title(&self.name, claim.as_deref()),
            Origin::Bind(bind) => binds::title(bind),
        }
    }

    /// Returns the place of its files on its node.
    pub fn place(&self) -> Place {
        match &self.origin {
            Origin::Volume(..) => Place::Volume(self.name.clone()),
            Origin::Bind(bind) => Place::Host(bind.path.as_str().into()),
        }
    }

    /// Returns the namespace of its claim or bind mount. It is empty for a volume without a claim.
    pub fn namespace(&self) -> &str {
        match &self.origin {
            Origin::Volume(_, claim) => claim.as_deref().and_then(|claim| claim.split('/').next()).unwrap_or_default(),
            Origin::Bind(bind) => &bind.namespace,
        }
    }

    /// Returns its volume.
    pub fn volume(&self) -> Option<&Arc<PersistentVolume>> {
        match &self.origin {
            Origin::Volume(volume, _) => Some(volume),
            Origin::Bind(_) => None,
        }
    }

    /// Returns its bind mount.
    pub fn bind(&self) -> Option<&Bind> {
        match &self.origin {
            Origin::Volume(..) => None,
            Origin::Bind(bind) => Some(bind),
        }
    }

    /// Returns the description of its copy in a backup, without a snapshot.
    pub fn copy(&self, backup: &str) -> VolumeCopy {
        let mut copy = VolumeCopy::new(&self.name, backup);
        match &self.origin {
            Origin::Volume(_, claim) => copy.claim = claim.clone().unwrap_or_default(),
            Origin::Bind(bind) => copy.bind = Some(bind.clone()),
        }
        copy
    }
}

fn volume_title(name: &str, claim: Option<&str>) -> String {
    claim.map_or_else(|| format!("volume {name}"), |claim| format!("claim {claim}"))
}

/// Data that a backup does not have.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LeftOut {
    /// The namespace that uses it, if any.
    pub namespace: Str,
    /// Its description, and the reason.
    pub text: String,
}

/// A claim whose data is on a node's disk, but in a directory that backups cannot read.
#[derive(Clone, Debug)]
pub struct Unsupported {
    /// The name of its volume.
    pub volume: Str,
    /// Its name in messages.
    pub title: String,
    /// The cause and the remedy.
    pub reason: String,
}

impl Unsupported {
    /// Describes a claim whose volume no node has provisioned. Returns `None` if there is nothing to protect, or the data
    /// is in a storage system with its own backups.
    fn of(volume: &PersistentVolume, claim: &PersistentVolumeClaim) -> Option<Self> {
        let spec = &volume.spec;
        let host_path = spec.host_path.as_ref().filter(|host| binds::may_hold_data(host)).map(|host| &host.path);
        let path = spec.local.as_ref().map(|local| &local.path).or(host_path)?;
        if is_skipped(claim) || matches!(&spec.access_modes[..], [only] if only == "ReadOnlyMany") {
            return None;
        }
        let namespace = &claim.metadata.namespace;
        let name = &claim.metadata.name;
        let reason = format!(
            "backups read only the volumes that nodes provision, and its data is in {path}. Move the data to a claim of \
             the default StorageClass, or back it up with other tools and run `kubectl annotate pvc {name} -n \
             {namespace} {SKIP}=true`"
        );
        Some(Unsupported { volume: volume.metadata.name.clone(), title: format!("claim {namespace}/{name}"), reason })
    }
}

/// The files of a cluster.
#[derive(Clone, Debug, Default)]
pub struct Contents {
    /// The files to save. Those of one pod are in one group, since they only fit together at one moment. The namespaces
    /// take turns, so that none has to wait for all groups of another.
    pub groups: Vec<Vec<Item>>,
    /// The data that is not saved.
    pub left_out: BTreeSet<LeftOut>,
    /// The data that should be saved and cannot be. It makes the backup incomplete.
    pub unsupported: Vec<Unsupported>,
    /// The names of the bind mounts whose services were removed, for example by `compose down`.
    pub unused_binds: BTreeSet<Str>,
    /// The namespaces and paths of the workloads without a pod on a node.
    stopped: BTreeSet<(Str, String)>,
    /// The images among the left-out data.
    images: BTreeMap<LeftOut, ImageReference>,
}

impl Contents {
    /// Returns the contents of a backup that is written to `location`.
    pub fn of(objects: &[Object], extent: Extent, location: &str) -> Self {
        let mut contents = Contents::default();
        let mut all = contents.volumes(objects, extent);
        let pods: Vec<&Pod> = objects.iter().filter_map(Pod::from_object).map(|pod| &**pod).collect();
        let volumes = all.iter().filter_map(Item::volume).map(|volume| &**volume);
        let mut consistency_groups = ConsistencyGroups::of(volumes, pods.iter().copied());
        let by_claim: BTreeMap<&str, &Item> = all.iter().filter_map(|item| Some((claim_of(item)?, item))).collect();
        let mut binds = BTreeMap::new();
        for pod in &pods {
            let own = contents.binds_of(pod, extent, location);
            if !own.is_empty() && !pod.is_terminal() {
                let claims = pod.claims().map(|(_, claim)| format!("{}/{claim}", pod.metadata.namespace));
                let volumes = claims.filter_map(|claim| by_claim.get(claim.as_str()).copied());
                let together = volumes.filter(|item| item.node == pod.spec.node_name).chain(&own);
                consistency_groups.join(&together.map(|item| item.name.clone()).collect::<Vec<_>>());
            }
            binds.extend(own.into_iter().map(|item| (item.name.clone(), item)));
            contents.add_local_images(pod);
        }
        contents.add_stopped_workloads(objects, &pods);
        contents.add_recorded_binds(objects, extent, location, &mut binds);
        all.extend(binds.into_values());
        contents.groups = in_turns(consistency_groups.divide(all, |item| &item.name));
        contents
    }

    /// Adds the bind mounts of stopped workloads that a backup has a copy of. That copy names their node, and shows that a
    /// pod was allowed to mount them.
    #[must_use]
    pub fn with_stopped_binds(mut self, backup: &RepositoryBackup) -> Self {
        for bind in backup.copies.iter().filter_map(|copy| copy.bind.clone()) {
            let name = binds::name_of(&bind.node, &bind.path);
            if self.is_stopped(&bind) && !self.items().any(|item| item.name == name) {
                self.forget_stopped(&bind);
                self.groups.push(vec![Item { name, node: bind.node.clone(), origin: Origin::Bind(bind) }]);
            }
        }
        self
    }

    /// Takes the images that a backup contains off the left-out data.
    #[must_use]
    pub fn with_images(mut self, backup: &RepositoryBackup) -> Self {
        let saved: BTreeSet<(&str, &str)> = backup.images.iter().map(|it| (&*it.namespace, &*it.name)).collect();
        for (left, name) in &self.images {
            if saved.contains(&(left.namespace.as_str(), name.to_string().as_str())) {
                self.left_out.remove(left);
            }
        }
        self
    }

    /// Returns the name of each item's group, for the items that are captured together with others.
    pub fn group_names(&self) -> BTreeMap<Str, Str> {
        let mut names = BTreeMap::new();
        for group in self.groups.iter().filter(|group| group.len() > 1) {
            names.extend(group.iter().map(|item| (item.name.clone(), group[0].name.clone())));
        }
        names
    }

    /// Returns all items.
    pub fn items(&self) -> impl Iterator<Item = &Item> {
        self.groups.iter().flatten()
    }

    /// Describes the data that is not saved. An image that several namespaces use appears only once.
    pub fn left_out_texts(&self) -> Vec<String> {
        let mut seen = BTreeSet::new();
        let texts = self.left_out.iter().map(|left| left.text.as_str());
        texts.filter(|text| seen.insert(*text)).map(str::to_owned).collect()
    }

    fn leave_out(&mut self, namespace: &str, what: &str, reason: &str) {
        self.left_out.insert(LeftOut { namespace: namespace.into(), text: format!("{what}: {reason}") });
    }

    /// Returns the volumes to save. A volume is saved for as long as a claim is bound to it, even during its deletion.
    fn volumes(&mut self, objects: &[Object], extent: Extent) -> Vec<Item> {
        let claims = objects.iter().filter_map(PersistentVolumeClaim::from_object);
        let claims: BTreeMap<Key, &Arc<PersistentVolumeClaim>> = claims.map(|claim| (claim.key(), claim)).collect();
        let mut items = Vec::new();
        for volume in objects.iter().filter_map(PersistentVolume::from_object) {
            let meta = &volume.metadata;
            let reference = volume.spec.claim_ref.as_ref();
            let key = reference.map(|to| Key::new(Kind::PersistentVolumeClaim, &to.namespace, &to.name));
            let claim = key.and_then(|key| claims.get(&key).copied()).filter(|claim| volume.belongs_to(claim));
            let node = volume.made_by().filter(|node| is_directory_name(node) && is_directory_name(&meta.name));
            let has_no_files = node.is_some() && !meta.has_finalizer(DIRECTORY) || meta.labels.contains_key(STAND_IN);
            if has_no_files || meta.is_deleting() && claim.is_none() {
                continue;
            }
            let namespace = claim.map_or("", |claim| &claim.metadata.namespace);
            let claim_name = claim.map(|claim| format!("{namespace}/{}", claim.metadata.name));
            let title = volume_title(&meta.name, claim_name.as_deref());
            match node {
                None => match claim.and_then(|claim| Unsupported::of(volume, claim)) {
                    Some(unsupported) if extent != Extent::Objects => self.unsupported.push(unsupported),
                    _ => self.leave_out(namespace, &title, "no node has provisioned it"),
                },
                Some(_) if claim.is_some_and(|claim| is_skipped(claim)) => {
                    self.leave_out(namespace, &title, &format!("it has the annotation {SKIP}"));
                }
                Some(_) if extent == Extent::Objects => self.leave_out(namespace, &title, WITHOUT_VOLUMES),
                Some(node) => {
                    let origin = Origin::Volume(Arc::clone(volume), claim_name);
                    items.push(Item { name: meta.name.clone(), node: node.clone(), origin });
                }
            }
        }
        items
    }

    /// Returns the bind mounts to save. Only pods count, since Pod Security does not refuse a workload with a `hostPath`.
    fn binds_of(&mut self, pod: &Pod, extent: Extent, location: &str) -> Vec<Item> {
        let namespace = &pod.metadata.namespace;
        let node = &pod.spec.node_name;
        let mut items = Vec::new();
        if node.is_empty() {
            return items;
        }
        for outside in binds::written_by(&pod.spec) {
            if outside.is_nfs || !pod.metadata.labels.contains_key(PROJECT_LABEL) {
                let kind = if outside.is_nfs { "NFS export" } else { "hostPath" };
                self.leave_out(
                    namespace,
                    &format!("{kind} {} of {namespace}", outside.path),
                    "save it with other tools",
                );
                continue;
            }
            let bind = Bind { node: node.clone(), path: outside.path.clone(), namespace: namespace.clone() };
            let title = binds::title(&bind);
            match (objection(pod, &outside, location), extent) {
                (Some(reason), Extent::VolumesAndBinds) if is_within_saved(pod, &outside, location) => {
                    self.leave_out(namespace, &title, &format!("{reason}, but it is saved as part of a parent mount"));
                }
                (Some(reason), _) => self.leave_out(namespace, &title, &reason),
                (None, Extent::Objects) => self.leave_out(namespace, &title, WITHOUT_VOLUMES),
                (None, Extent::Volumes) => self.leave_out(namespace, &title, WITHOUT_BINDS),
                (None, Extent::VolumesAndBinds) => {
                    let name = binds::name_of(node, &bind.path);
                    items.push(Item { name, node: node.clone(), origin: Origin::Bind(bind) });
                }
            }
        }
        items
    }

    /// Adds the recorded bind mounts that no pod has mounted, if their service is stopped or their project still has a
    /// claim.
    fn add_recorded_binds(
        &mut self,
        objects: &[Object],
        extent: Extent,
        location: &str,
        items: &mut BTreeMap<Str, Item>,
    ) {
        let claims = objects.iter().filter_map(PersistentVolumeClaim::from_object).map(|claim| &claim.metadata);
        let owners: BTreeSet<(&Str, Option<&Str>)> =
            claims.map(|claim| (&claim.namespace, claim.labels.get(PROJECT_LABEL))).collect();
        for namespace in objects.iter().filter(|object| object.kind() == Kind::Namespace).map(Object::meta) {
            for recorded in recorded_binds::read(namespace) {
                // The claim of an `external` volume has no project.
                let has_claims =
                    [Some(&recorded.project), None].iter().any(|it| owners.contains(&(&namespace.name, *it)));
                let bind = Bind { node: recorded.node, path: recorded.path, namespace: namespace.name.clone() };
                let name = binds::name_of(&bind.node, &bind.path);
                let is_stopped = self.is_stopped(&bind);
                if items.contains_key(&name) || !(is_stopped || has_claims) {
                    continue;
                }
                self.forget_stopped(&bind);
                let title = binds::title(&bind);
                match extent {
                    Extent::Objects => self.leave_out(&bind.namespace, &title, WITHOUT_VOLUMES),
                    Extent::Volumes => self.leave_out(&bind.namespace, &title, WITHOUT_BINDS),
                    Extent::VolumesAndBinds if Path::new(location).starts_with(&bind.path) => {
                        self.leave_out(&bind.namespace, &title, CONTAINS_BACKUPS);
                    }
                    Extent::VolumesAndBinds => {
                        if !is_stopped {
                            self.unused_binds.insert(name.clone());
                        }
                        items.insert(name.clone(), Item { name, node: bind.node.clone(), origin: Origin::Bind(bind) });
                    }
                }
            }
        }
    }

    fn is_stopped(&self, bind: &Bind) -> bool {
        self.stopped.contains(&(bind.namespace.clone(), bind.path.clone()))
    }

    /// Takes a stopped workload's path off the left-out data, now that its node is known.
    fn forget_stopped(&mut self, bind: &Bind) {
        let text = format!("{}: {WITHOUT_POD}", stopped_title(&bind.namespace, &bind.path));
        self.left_out.retain(|left| left.text != text);
    }

    /// Names the images of a pod that no registry has.
    fn add_local_images(&mut self, pod: &Pod) {
        let has_id = pod.metadata.annotations.contains_key(IMAGE_ID);
        for container in pod.spec.init_containers.iter().chain(&pod.spec.containers) {
            let is_in_registry = ImagePin::of(pod, container).is_some_and(|pin| pin.in_registry.is_some());
            if has_id && !is_in_registry || container.never_pulls() {
                let text = format!("image {}: build it again, or keep it with `steer image save`", container.image);
                let left = LeftOut { namespace: pod.metadata.namespace.clone(), text };
                let name = ImagePin::of(pod, container).map(|pin| pin.name).or_else(|| container.image.parse().ok());
                self.images.extend(name.map(|name| (left.clone(), name)));
                self.left_out.insert(left);
            }
        }
    }

    /// Names the paths of workloads that have no pod on a node, as when they are scaled to zero.
    fn add_stopped_workloads(&mut self, objects: &[Object], pods: &[&Pod]) {
        let mut used = BTreeSet::new();
        for pod in pods.iter().filter(|pod| !pod.spec.node_name.is_empty()) {
            used.extend(binds::written_by(&pod.spec).into_iter().map(|outside| outside.path));
        }
        let workloads = objects.iter().filter(|object| KINDS.contains(&object.key().kind));
        for (workload, (_, spec)) in workloads.filter_map(|object| Some((object, object.pod_spec()?))) {
            let namespace = &workload.meta().namespace;
            for outside in binds::written_by(spec).iter().filter(|outside| !used.contains(&outside.path)) {
                self.leave_out(namespace, &stopped_title(namespace, &outside.path), WITHOUT_POD);
                self.stopped.insert((namespace.clone(), outside.path.clone()));
            }
        }
    }
}

fn stopped_title(namespace: &str, path: &str) -> String {
    format!("path {path} of {namespace}")
}

fn claim_of(item: &Item) -> Option<&str> {
    match &item.origin {
        Origin::Volume(_, claim) => claim.as_deref(),
        Origin::Bind(_) => None,
    }
}

/// Returns why a bind mount of a project is not saved.
pub(super) fn objection(pod: &Pod, outside: &Outside, location: &str) -> Option<String> {
    let skipped = items(&pod.metadata, SKIP);
    if skipped == ["true"] || outside.targets.iter().any(|target| is_listed(target, &skipped)) {
        Some(format!("its service has the annotation {SKIP}"))
    } else if SYSTEM_DIRECTORIES.contains(&outside.path.as_str()) {
        Some("it is a system directory".into())
    } else if Path::new(location).starts_with(&outside.path) {
        Some(CONTAINS_BACKUPS.into())
    } else {
        None
    }
}

/// Returns whether a mount's target is one of `paths`. They are compared as paths, so a trailing slash does not matter.
fn is_listed(target: &Str, paths: &[&str]) -> bool {
    paths.iter().any(|path| Path::new(path) == Path::new(target.as_str()))
}

fn is_within_saved(pod: &Pod, inner: &Outside, location: &str) -> bool {
    let mut others = binds::written_by(&pod.spec).into_iter().filter(|outer| !outer.is_nfs);
    others.any(|outer| Path::new(&inner.path).starts_with(&outer.path) && objection(pod, &outer, location).is_none())
}

/// Orders groups so that each namespace has its first one before any has its second.
fn in_turns(groups: Vec<Vec<Item>>) -> Vec<Vec<Item>> {
    let mut counts = BTreeMap::<String, usize>::new();
    let mut ranked = Vec::new();
    for group in groups {
        let namespace = group.first().map_or("", Item::namespace);
        let count = counts.entry(namespace.to_owned()).or_default();
        *count += 1;
        ranked.push((*count, group));
    }
    ranked.sort_by_key(|(turn, _)| *turn);
    ranked.into_iter().map(|(_, group)| group).collect()
}
