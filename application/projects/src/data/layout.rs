//! What a workload's containers find at each path.

use crate::files::object_kind;
use crate::manifest::last_applied;
use crate::typed;
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use steersman_compose::{ONE_OFF, SERVICE_KEY};
use steersman_domain::compose::{ANONYMOUS_VOLUMES, DEPENDS_ON, VOLUMES_KEPT};
use steersman_domain::meta::condition;
use steersman_domain::object::from_value;
use steersman_domain::{ImageReference, Kind, Pod, PodTemplateSpec, StatefulSet, Str, Volume};

pub(super) const WORKLOAD_KINDS: [Kind; 5] =
    [Kind::Deployment, Kind::StatefulSet, Kind::DaemonSet, Kind::Job, Kind::CronJob];
const TEMPLATES: [&str; 2] = ["/spec/template", "/spec/jobTemplate/spec/template"];

/// The place where files are stored.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Storage {
    Claim(String),
    /// A path on the node.
    Host(PathBuf),
    /// An NFS export, as `SERVER:PATH`.
    Nfs(String),
    /// A volume that Docker would keep across an update, but that is deleted with its pod.
    Anonymous,
    /// A `tmpfs` or an `emptyDir`, which nobody expects to outlast its pod.
    Scratch,
    /// Files that come with the workload, such as a ConfigMap's.
    Provided,
    /// The container's own file system.
    Container,
}

impl Storage {
    fn of(volume: &Volume, has_anonymous_volumes: bool) -> Self {
        if let Some(source) = &volume.persistent_volume_claim {
            Storage::Claim(source.claim_name.to_string())
        } else if let Some(source) = &volume.host_path {
            Storage::Host(source.path.as_str().into())
        } else if let Some(source) = volume.nfs.get() {
            Storage::Nfs(format!("{}:{}", source.server, source.path))
        } else if has_anonymous_volumes && volume.empty_dir.as_ref().is_some_and(|it| it.medium.is_empty()) {
            Storage::Anonymous
        } else if volume.empty_dir.is_some() || volume.ephemeral.is_some() {
            Storage::Scratch
        } else {
            Storage::Provided
        }
    }

    pub(crate) fn claim(&self) -> Option<&str> {
        match self {
            Storage::Claim(name) => Some(name),
            _ => None,
        }
    }

    /// Returns whether the files outlast the pod.
    pub(super) fn is_persistent(&self) -> bool {
        matches!(self, Storage::Claim(_) | Storage::Host(_) | Storage::Nfs(_))
    }
}

/// A directory in some storage.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Location {
    pub(crate) storage: Storage,
    /// Empty for the storage's root, and for a host path, which includes it.
    pub(crate) sub_path: PathBuf,
}

impl Location {
    pub(super) fn root_of(storage: Storage) -> Self {
        Location { storage, sub_path: PathBuf::new() }
    }

    /// Returns the location of a relative path below this one.
    pub(super) fn join(&self, below: &Path) -> Self {
        let joined = |base: &Path| -> PathBuf {
            base.join(below).components().filter(|part| *part != std::path::Component::CurDir).collect()
        };
        match &self.storage {
            Storage::Host(path) => Location::root_of(Storage::Host(joined(path))),
            storage => Location { storage: storage.clone(), sub_path: joined(&self.sub_path) },
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Mount {
    pub(crate) container: String,
    pub(crate) path: PathBuf,
    pub(crate) location: Location,
    /// True if the mount is read-only, or belongs to a job or an init container. Such a mount may be dropped as long as
    /// something else uses its storage.
    pub(crate) is_secondary: bool,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Workload {
    pub(crate) name: String,
    /// Its name in messages: the service's name in the Compose file, or else `name`.
    pub(crate) title: String,
    pub(crate) containers: Vec<String>,
    /// The repositories of its images.
    pub(crate) images: BTreeSet<String>,
    pub(crate) mounts: Vec<Mount>,
    /// The pods whose containers have started.
    pub(crate) pods: Vec<Pod>,
    /// True if the change gives it new pods.
    pub(crate) replaces_pods: bool,
}

pub(crate) fn workload_kind(name: &str) -> Option<Kind> {
    WORKLOAD_KINDS.into_iter().find(|kind| kind.info().kind == name)
}

impl Workload {
    /// Reads a workload that is in the cluster. `pods` may include those of other workloads.
    pub(crate) fn live(kind: &str, object: &Value, pods: &[Pod]) -> Option<Self> {
        let template = template_of(object)?;
        let mut workload = Workload::new(workload_kind(kind)?, object, &template)?;
        let labels = &template.metadata.labels;
        let is_own = |pod: &&Pod| labels.iter().all(|(key, value)| pod.metadata.labels.get(key) == Some(value));
        let own = pods.iter().filter(is_own).filter(|pod| !labels.is_empty() && pod.is_active() && has_started(pod));
        workload.pods = own.cloned().collect();
        let declared: BTreeSet<&str> = workload.pods.iter().flat_map(unkept_paths).collect();
        let container = workload.containers.first().cloned().unwrap_or_default();
        let unlisted = declared.into_iter().map(|path| Mount {
            container: container.clone(),
            path: Path::new("/").join(path),
            location: Location::root_of(Storage::Anonymous),
            is_secondary: false,
        });
        let unlisted: Vec<Mount> = unlisted.collect();
        workload.mounts.extend(unlisted);
        Some(workload)
    }

    /// Reads a workload that is about to be applied. `live` is the object with the same kind and name.
    pub(crate) fn wanted(manifest: &Value, live: Option<&Value>) -> Option<Self> {
        let template = template_of(manifest)?;
        let workload = Workload::new(workload_kind(object_kind(manifest).1)?, manifest, &template)?;
        let has_template = |object: &Value| template_of(object).is_some_and(|other| other == template);
        let is_unchanged = live.is_some_and(|live| has_template(live) || has_template(&last_applied(live)));
        Some(Workload { replaces_pods: !is_unchanged, ..workload })
    }

    /// Returns `None` for a one-off container, whose mounts come and go with it.
    fn new(kind: Kind, object: &Value, template: &PodTemplateSpec) -> Option<Self> {
        let metadata = typed::metadata(object);
        if metadata.annotations.contains_key(ONE_OFF) {
            return None;
        }
        let spec = &template.spec;
        let is_job = matches!(kind, Kind::Job | Kind::CronJob);
        let has_anonymous_volumes = !is_job && template.metadata.annotations.contains_key(ANONYMOUS_VOLUMES);
        // The first replica's claims stand for those of all replicas.
        let mut volumes: Vec<(Str, Storage)> = Vec::new();
        if kind == Kind::StatefulSet {
            for claim in &typed::resource::<StatefulSet>(object).spec.volume_claim_templates {
                let name = &claim.metadata.name;
                volumes.push((name.clone(), Storage::Claim(format!("{name}-{}-0", metadata.name))));
            }
        }
        volumes.extend(spec.volumes.iter().map(|it| (it.name.clone(), Storage::of(it, has_anonymous_volumes))));
        let mut workload = Workload {
            name: metadata.name.to_string(),
            title: metadata.annotations.get(SERVICE_KEY).unwrap_or(&metadata.name).to_string(),
            ..Workload::default()
        };
        for (index, container) in spec.containers.iter().chain(&spec.init_containers).enumerate() {
            let is_init = index >= spec.containers.len();
            workload.containers.push(container.name.to_string());
            if !is_init {
                workload.images.extend(container.image.parse::<ImageReference>().ok().map(|it| it.location()));
            }
            for mount in &container.volume_mounts {
                let Some((_, storage)) = volumes.iter().find(|(name, _)| *name == mount.name) else { continue };
                // Nothing is written to a read-only bind mount, so it holds code or configuration.
                let is_input = mount.read_only && matches!(storage, Storage::Host(_));
                let root = Location::root_of(if is_input { Storage::Provided } else { storage.clone() });
                workload.mounts.push(Mount {
                    container: container.name.to_string(),
                    path: Path::new("/").join(mount.mount_path.as_str()).components().collect(),
                    location: root.join(Path::new(&format!("{}{}", mount.sub_path, mount.sub_path_expr.as_str()))),
                    is_secondary: mount.read_only || is_job || is_init,
                });
            }
        }
        Some(workload)
    }

    /// Returns the innermost mount that contains a path.
    pub(super) fn mount_of(&self, container: &str, path: &Path) -> Option<&Mount> {
        let around = self.mounts.iter().filter(|mount| mount.container == container && path.starts_with(&mount.path));
        around.max_by_key(|mount| mount.path.components().count())
    }

    /// Returns where the files at a container's path are stored.
    pub(super) fn locate(&self, container: &str, path: &Path) -> Location {
        match self.mount_of(container, path) {
            Some(mount) => mount.location.join(path.strip_prefix(&mount.path).unwrap_or(Path::new(""))),
            None => Location::root_of(Storage::Container),
        }
    }

    pub(super) fn uses(&self, storage: &Storage) -> bool {
        self.mounts.iter().any(|mount| mount.location.storage == *storage)
    }
}

/// Returns a workload's pod template without its dependencies, which a release edits before it applies the template.
fn template_of(object: &Value) -> Option<PodTemplateSpec> {
    let mut template: PodTemplateSpec = from_value(TEMPLATES.iter().find_map(|it| object.pointer(it))?).ok()?;
    template.metadata.annotations.remove(DEPENDS_ON);
    Some(template)
}

fn has_started(pod: &Pod) -> bool {
    let mut statuses = pod.status.container_statuses.iter();
    statuses.any(|status| {
        status.state.waiting.is_none() || status.restart_count.0 > 0 || status.last_state.terminated.is_some()
    })
}

/// Returns the directories in a pod's [`VOLUMES_KEPT`] condition. Nodes list them only in its message, as in "… its
/// image's VOLUME /data, /logs are lost when …".
fn unkept_paths(pod: &Pod) -> impl Iterator<Item = &str> {
    let message = condition(&pod.status.conditions, VOLUMES_KEPT).map_or("", |it| it.message.as_str());
    let lists = message.split("VOLUME ").skip(1).filter_map(|rest| Some(rest.split_once(" are lost")?.0));
    lists.flat_map(|list| list.split(", "))
}
