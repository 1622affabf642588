//! A service of a Compose project, as its objects show it.

use crate::finding::ObjectRef;
use crate::labels::pod_template;
use crate::view::View;
use steersman_domain::compose::{
    ALIASES, EDITION, FILES, LINES, Lines, PROJECT_LABEL, SERVICE_KEY, SERVICE_LABEL, SITE_SERVICE_SUFFIX, items,
};
use steersman_domain::{Key, Kind, Object, ObjectMeta, Pod, PodTemplateSpec, Str};

const WORKLOAD_KINDS: [Kind; 3] = [Kind::Deployment, Kind::StatefulSet, Kind::Job];
/// The size up to which the lines of a service are read. An apply writes less.
const MAX_LINES_BYTES: usize = 32 * 1024;
/// The part of that annotation whose decoding costs as much as a look at an object.
const BYTES_PER_STEP: usize = 64;

/// A service, by its workload.
#[derive(Clone, Copy)]
pub(crate) struct ComposeService<'a> {
    workload: &'a Object,
    pub(crate) template: &'a PodTemplateSpec,
    pub(crate) project: &'a Str,
}

impl<'a> ComposeService<'a> {
    fn of_workload(workload: &'a Object) -> Option<Self> {
        let meta = workload.meta();
        let project = meta.labels.get(PROJECT_LABEL)?;
        // These are the manifests of `steer convert`, whose user no longer edits a Compose file.
        if meta.annotations.contains_key(EDITION) && !meta.annotations.contains_key(FILES) {
            return None;
        }
        let template = if WORKLOAD_KINDS.contains(&workload.kind()) { pod_template(workload)? } else { return None };
        Some(ComposeService { workload, template, project })
    }

    /// Returns the service to which an object belongs, such as a pod, a workload or a Service.
    pub(crate) fn of(view: &View<'a>, meta: &ObjectMeta) -> Option<Self> {
        let project = meta.labels.get(PROJECT_LABEL)?;
        let name = meta.labels.get(SERVICE_LABEL)?;
        let keys = WORKLOAD_KINDS.map(|kind| Key::new(kind, &meta.namespace, name));
        // A list is asked for only if the scene lacks the workload.
        let known = keys.iter().find_map(|key| view.scene.snapshot.object(key));
        let workload = known.or_else(|| keys.iter().find_map(|key| view.peek(key)))?;
        ComposeService::of_workload(workload).filter(|service| service.project == project)
    }

    /// Returns the service of an Ingress. One that was deleted has only its name left, which is that of the workload.
    pub(crate) fn of_ingress(view: &View<'a>, key: &Key) -> Option<Self> {
        if key.kind_names().kind != "Ingress" {
            return None;
        }
        if let Some(ingress) = view.peek(key) {
            return ComposeService::of(view, ingress.meta());
        }
        let keys = WORKLOAD_KINDS.map(|kind| Key::new(kind, &key.namespace, &key.name));
        keys.iter().find_map(|key| ComposeService::of_workload(view.peek(key)?))
    }

    /// Returns the other services of its project, by their names.
    pub(crate) fn siblings(self, view: &View<'a>) -> Vec<Self> {
        let workloads = WORKLOAD_KINDS.iter().flat_map(|kind| view.peek_all(&Key::new(*kind, self.namespace(), "")));
        let mut siblings: Vec<Self> = workloads.filter_map(ComposeService::of_workload).collect();
        siblings.retain(|other| other.project == self.project && other.object_name() != self.object_name());
        siblings.sort_by_key(|other| other.name());
        siblings
    }

    /// Returns its name in the file.
    pub(crate) fn name(self) -> &'a str {
        self.workload.meta().annotations.get(SERVICE_KEY).map_or(self.object_name(), Str::as_str)
    }

    /// Returns the name of its workload, its Service and its container.
    pub(crate) fn object_name(self) -> &'a str {
        &self.workload.meta().name
    }

    pub(crate) fn namespace(self) -> &'a str {
        &self.workload.meta().namespace
    }

    pub(crate) fn workload(self) -> Key {
        self.workload.key()
    }

    /// Returns whether an object is the Service that `x-steersman` creates for its site.
    pub(super) fn is_site_backend(self, object: &ObjectRef) -> bool {
        object.kind == "Service" && object.name.strip_suffix(SITE_SERVICE_SUFFIX) == Some(self.object_name())
    }

    /// Returns whether a host name leads to it from the other containers of its project.
    pub(crate) fn answers_to(self, host: &str) -> bool {
        host == self.name() || host == self.object_name() || items(&self.template.metadata, ALIASES).contains(&host)
    }

    /// Returns its newest pod that has not ended.
    pub(crate) fn pod(self, view: &View<'a>) -> Option<&'a Pod> {
        let pods = view.selected(self.namespace(), &self.template.metadata.labels);
        pods.into_iter().max_by_key(|pod| pod.metadata.creation_timestamp)
    }

    /// Returns the lines of its keys. Earlier releases have recorded none.
    pub(crate) fn lines(self, view: &View<'_>) -> Lines {
        let service = view.peek(&Key::new(Kind::Service, self.namespace(), self.object_name()));
        let recorded = service.into_iter().chain([self.workload]).find_map(|it| it.meta().annotations.get(LINES));
        let Some(text) = recorded.filter(|text| text.len() <= MAX_LINES_BYTES) else { return Lines::default() };
        view.spend(self.namespace(), text.len() / BYTES_PER_STEP);
        serde_json::from_str(text).unwrap_or_default()
    }

    /// Returns the place of a key, or else of the service, as the addition ` (compose.yaml:4)` to a sentence.
    pub(crate) fn cite(self, view: &View<'_>, key: &str) -> String {
        let lines = self.lines(view);
        lines.place(key).or_else(|| lines.place(Lines::SERVICE)).map(|place| format!(" ({place})")).unwrap_or_default()
    }

    /// Returns a verb of `steer compose` for this service, which works in any folder.
    pub(crate) fn command(self, verb: &str) -> String {
        let is_usual = self.project.replace('_', "-") == self.namespace();
        let namespace = if is_usual { String::new() } else { format!(" --namespace {}", self.namespace()) };
        format!("steer compose -p {}{namespace} {verb} {}", self.project, self.name())
    }
}
