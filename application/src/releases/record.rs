//! The objects of a release, and their storage in Secrets.

use super::{ROUTE_KINDS, Release, WRITTEN_BY};
use crate::gateway::kind_of;
use crate::rollout::REVISION;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeSet;
use steersman_domain::compose::variables::is_secret_name;
use steersman_domain::compose::{PROJECT_LABEL, SERVICE_LABEL};
use steersman_domain::dynamic::{DynamicKind, builtin};
use steersman_domain::network_policy::FALLBACK_POLICY;
use steersman_domain::object::{DecodeError, from_value};
use steersman_domain::views::gateway_api::GATEWAY_GROUP;
use steersman_domain::views::ingress::MAINTENANCE;
use steersman_domain::{Key, Kind, Object, ObjectMeta, Secret, Str};

/// The Secret type that stores a release's objects.
const SECRET_TYPE: &str = "steersman.io/release-record";
const DATA_KEY: &str = "record";
/// The bytes of a record in one Secret. With base64, that stays below the size of a request.
const PART_BYTES: usize = 700 * 1024;
const MAX_PARTS: usize = 12;
/// The limit of a record. The store holds those of all retained releases in memory.
pub const MAX_RECORD_BYTES: usize = PART_BYTES * MAX_PARTS;

/// A kind whose objects a release writes and undoes.
#[derive(Clone, Copy, Debug)]
pub struct ReleasedKind {
    /// Its API group.
    pub group: &'static str,
    /// The `apiVersion` in which the store has it.
    pub api_version: &'static str,
    /// Its name in CamelCase.
    pub kind: &'static str,
    /// Its plural.
    pub plural: &'static str,
}

pub(super) const fn released(
    group: &'static str,
    api_version: &'static str,
    kind: &'static str,
    plural: &'static str,
) -> ReleasedKind {
    ReleasedKind { group, api_version, kind, plural }
}

/// The kinds that any release can have, those that others use first. The controller writes them with its own rights, so
/// the list must stay within the role `edit`. Claims are left out, since an undo must never delete data. See also
/// [`ROUTE_KINDS`].
pub const KINDS: [ReleasedKind; 13] = [
    released("", "v1", "ServiceAccount", "serviceaccounts"),
    released("", "v1", "Secret", "secrets"),
    released("", "v1", "ConfigMap", "configmaps"),
    released("networking.k8s.io", "networking.k8s.io/v1", "NetworkPolicy", "networkpolicies"),
    released("", "v1", "Service", "services"),
    released("batch", "batch/v1", "Job", "jobs"),
    released("apps", "apps/v1", "StatefulSet", "statefulsets"),
    released("apps", "apps/v1", "Deployment", "deployments"),
    released("apps", "apps/v1", "DaemonSet", "daemonsets"),
    released("batch", "batch/v1", "CronJob", "cronjobs"),
    released("autoscaling", "autoscaling/v2", "HorizontalPodAutoscaler", "horizontalpodautoscalers"),
    released("policy", "policy/v1", "PodDisruptionBudget", "poddisruptionbudgets"),
    released("networking.k8s.io", "networking.k8s.io/v1", "Ingress", "ingresses"),
];

impl ReleasedKind {
    /// Returns the [`KINDS`] and the [`ROUTE_KINDS`], in the order in which a release writes them.
    pub fn all() -> impl Iterator<Item = &'static ReleasedKind> {
        KINDS.iter().chain(ROUTE_KINDS.iter().map(|(released, _)| released))
    }

    /// Returns `None` if the kind has a Rust type.
    fn dynamic(&self) -> Option<DynamicKind> {
        if self.group == GATEWAY_GROUP {
            Some(kind_of(self.kind))
        } else {
            builtin::find(self.group, self.kind).cloned()
        }
    }
}

/// An object in the namespace of a release.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Reference {
    /// Its kind in CamelCase.
    pub kind: String,
    /// Its name.
    pub name: String,
}

impl Reference {
    /// Returns the reference to a stored object.
    pub fn of(key: &Key) -> Self {
        Reference { kind: key.kind_names().kind.to_owned(), name: key.name.as_str().to_owned() }
    }

    /// Returns whether the object is the Secret for one revision of a Compose service's variables.
    pub fn holds_variables(&self) -> bool {
        self.kind == "Secret" && is_secret_name(&self.name)
    }

    /// Returns whether the object is one of the workloads that a release can contain, including Jobs and CronJobs.
    pub fn is_workload(&self) -> bool {
        self.released_kind().is_some_and(|kind| matches!(kind.group, "apps" | "batch"))
    }

    /// Returns its kind, if a release can contain that kind.
    pub fn released_kind(&self) -> Option<&'static ReleasedKind> {
        ReleasedKind::all().find(|released| released.kind == self.kind)
    }

    /// Returns its key, if a release can contain its kind.
    pub fn key(&self, namespace: &str) -> Option<Key> {
        let released @ ReleasedKind { group, kind, .. } = self.released_kind()?;
        match released.dynamic() {
            Some(dynamic) => Some(dynamic.key(namespace, &self.name)),
            None => Some(Key::new(Kind::find(group, kind)?, namespace, &self.name)),
        }
    }
}

impl std::fmt::Display for Reference {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.kind.to_ascii_lowercase(), self.name)
    }
}

/// An object of a record.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Entry {
    /// Its kind and its name.
    #[serde(flatten)]
    pub reference: Reference,
    /// The object is written when the Jobs of all earlier stages have completed.
    pub stage: u32,
    /// The object, as [`content`] returns it.
    pub manifest: Value,
}

impl Entry {
    fn metadata(&self) -> ObjectMeta {
        self.manifest.get("metadata").and_then(|it| from_value(it).ok()).unwrap_or_default()
    }

    fn is_fallback_policy(&self) -> bool {
        self.reference.kind == "NetworkPolicy" && self.metadata().annotations.contains_key(FALLBACK_POLICY)
    }

    /// Decodes the object, whatever name and namespace its manifest claims.
    ///
    /// # Errors
    /// When the manifest is malformed, a release cannot contain its kind, or it would replace a release's record.
    pub fn object(&self, namespace: &str) -> Result<Object, DecodeError> {
        let unknown = || DecodeError(format!("a release cannot include objects of kind {}", self.reference.kind));
        let released @ ReleasedKind { group, kind, .. } = self.reference.released_kind().ok_or_else(unknown)?;
        if *kind == "Secret" && RecordName::of_secret(&self.reference.name).is_some() {
            return Err(DecodeError(format!("{} has a name that is reserved for releases: rename it", self.reference)));
        }
        let mut object = match released.dynamic() {
            Some(dynamic) => dynamic.object(self.manifest.clone())?,
            None => Object::from_value(Kind::find(group, kind).ok_or_else(unknown)?, self.manifest.clone())?,
        };
        object.meta_mut().namespace = namespace.into();
        object.meta_mut().name = self.reference.name.as_str().into();
        Ok(object)
    }
}

/// Returns an object without its status, and without the metadata that the server or a release writes. Maintenance
/// mode is left out too, because no release or rollback should turn it on or off.
pub fn content(mut object: Value) -> Value {
    const KEPT: [&str; 3] = ["name", "labels", "annotations"];
    let Some(fields) = object.as_object_mut() else { return object };
    fields.remove("status");
    if let Some(Value::Object(metadata)) = fields.get_mut("metadata") {
        metadata.retain(|name, _| KEPT.contains(&name.as_str()));
        if let Some(Value::Object(annotations)) = metadata.get_mut("annotations") {
            annotations.remove(WRITTEN_BY);
            annotations.remove(REVISION);
            annotations.remove(MAINTENANCE);
        }
        metadata.retain(|_, value| value.as_object().is_none_or(|map| !map.is_empty()));
    }
    object
}

/// Returns the service of a Compose file to which an object belongs.
pub(crate) fn compose_service(metadata: &ObjectMeta) -> Option<&str> {
    metadata.labels.get(PROJECT_LABEL).and(metadata.labels.get(SERVICE_LABEL)).map(Str::as_str)
}

/// A state of a project.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Record {
    /// The objects that exist in this state.
    pub objects: Vec<Entry>,
    /// The objects that are deleted to reach it.
    pub removed: Vec<Reference>,
    /// The Ingresses and routes whose requests count for the verdict.
    pub routes: Vec<Reference>,
    /// The fields that the release changes, one line per object and without their values.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<String>,
}

/// The two records of a release.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordName {
    /// The state that the release is to reach.
    Manifests,
    /// The state before the release, which is kept until the release has ended.
    Before,
}

impl RecordName {
    fn as_str(self) -> &'static str {
        match self {
            RecordName::Manifests => "manifests",
            RecordName::Before => "before",
        }
    }

    /// Returns the names that the Secrets of this record may have, in order.
    pub fn secret_names(self, release: &str) -> impl Iterator<Item = String> {
        (0..MAX_PARTS).map(move |part| format!("{release}.{}.{part}", self.as_str()))
    }

    /// Returns the release and the record to which a Secret with this name would belong.
    pub fn of_secret(secret: &str) -> Option<(&str, Self)> {
        let (rest, part) = secret.rsplit_once('.')?;
        part.parse::<usize>().ok()?;
        let (release, name) = rest.rsplit_once('.')?;
        let record = [RecordName::Manifests, RecordName::Before].into_iter().find(|it| it.as_str() == name)?;
        Some((release, record))
    }
}

/// A record exceeds [`MAX_RECORD_BYTES`].
#[derive(Debug, thiserror::Error)]
#[error(
    "the objects total {} KiB, but a release is limited to {} KiB: move large files into an image or a volume",
    .0 / 1024,
    MAX_RECORD_BYTES / 1024
)]
pub struct TooLarge(usize);

impl Record {
    /// Returns the objects that an undo or a rollback can return to. Jobs are events rather than state: an old migration must
    /// not run on newer data. The Service and the fallback policy of a Compose file's Job come and go with that Job.
    pub fn state(&self) -> impl Iterator<Item = &Entry> {
        let jobs = self.objects.iter().filter(|entry| entry.reference.kind == "Job");
        let jobs: BTreeSet<&str> = jobs.map(|job| job.reference.name.as_str()).collect();
        self.objects.iter().filter(move |entry| match entry.reference.kind.as_str() {
            "Job" => false,
            kind if kind == "Service" || entry.is_fallback_policy() => {
                compose_service(&entry.metadata()).is_none_or(|service| !jobs.contains(service))
            }
            _ => true,
        })
    }

    /// Returns the record of a rollback from the `running` state to this one. It removes the objects added since,
    /// except for the Secrets with variables: `rollout undo` and completed Jobs still refer to them, and the next deploy
    /// removes those that nothing uses.
    #[must_use]
    pub fn for_rollback(&self, running: &Record) -> Record {
        let entries = running.policies_missing_from(self).chain(self.state());
        let objects: Vec<Entry> = entries.map(|entry| Entry { stage: 0, ..entry.clone() }).collect();
        let kept: BTreeSet<&Reference> = objects.iter().map(|entry| &entry.reference).collect();
        let added = running.state().map(|entry| &entry.reference).filter(|reference| !kept.contains(reference));
        // A release can list a route without having its manifest, if its author could not change that route.
        let removed = added.filter(|it| !it.holds_variables() && !self.routes.contains(it)).cloned().collect();
        Record { objects, removed, routes: self.routes.clone(), changes: Vec::new() }
    }

    /// Returns the fallback policies of the services that an `earlier` state runs without one. A rollback keeps them,
    /// or it would open those services to other projects.
    fn policies_missing_from(&self, earlier: &Record) -> impl Iterator<Item = &Entry> {
        let services: BTreeSet<String> =
            earlier.state().filter_map(|entry| compose_service(&entry.metadata()).map(str::to_owned)).collect();
        let present: BTreeSet<Reference> = earlier.state().map(|entry| entry.reference.clone()).collect();
        let missing =
            self.state().filter(move |entry| entry.is_fallback_policy() && !present.contains(&entry.reference));
        missing.filter(move |entry| compose_service(&entry.metadata()).is_some_and(|name| services.contains(name)))
    }

    /// Returns the Secrets that hold this record for a release.
    ///
    /// # Errors
    /// When the record is too large.
    pub fn to_secrets(&self, release: &Release, name: RecordName) -> Result<Vec<Secret>, TooLarge> {
        let json = serde_json::to_vec(self).expect("a record has only text keys");
        if json.len() > MAX_RECORD_BYTES {
            return Err(TooLarge(json.len()));
        }
        let mut secrets = Vec::new();
        for (name, part) in name.secret_names(&release.metadata.name).zip(json.chunks(PART_BYTES)) {
            let mut secret = Secret { kind: SECRET_TYPE.into(), immutable: Some(true), ..Secret::default() };
            secret.metadata.name = name.into();
            secret.metadata.namespace = release.metadata.namespace.clone();
            secret.metadata.annotations.insert(WRITTEN_BY, release.mark().into());
            secret.metadata.owner_references.push(release.owner_reference());
            secret.data.insert(DATA_KEY, STANDARD.encode(part).into());
            secrets.push(secret);
        }
        Ok(secrets)
    }

    /// Joins the Secrets of a record, in order. Returns `None` while one is missing, since the JSON then has no end.
    pub fn from_secrets<'a>(secrets: impl IntoIterator<Item = &'a Secret>) -> Option<Self> {
        let mut json = Vec::new();
        for secret in secrets {
            STANDARD.decode_vec(secret.data.get(DATA_KEY)?.as_bytes(), &mut json).ok()?;
        }
        serde_json::from_slice(&json).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn entry(kind: &str, manifest: Value) -> Entry {
        Entry { reference: Reference { kind: kind.to_owned(), name: "a".to_owned() }, stage: 0, manifest }
    }

    fn record_of(bytes: usize) -> Record {
        let objects = vec![entry("ConfigMap", json!({"data": {"file": "ü".repeat(bytes / 2)}}))];
        Record { objects, ..Record::default() }
    }

    #[test]
    fn a_large_record_takes_several_secrets_and_needs_all_of_them() {
        let record = record_of(2 * PART_BYTES);
        let secrets = record.to_secrets(&Release::default(), RecordName::Manifests).unwrap();
        assert_eq!(secrets.len(), 3);
        assert_eq!(Record::from_secrets(&secrets).unwrap().objects[0].manifest, record.objects[0].manifest);
        assert!(Record::from_secrets(&secrets[..2]).is_none());
        assert!(record_of(MAX_RECORD_BYTES).to_secrets(&Release::default(), RecordName::Before).is_err());
    }

    #[test]
    fn a_rollback_keeps_the_fallback_policies_of_the_services_that_stay() {
        let of_service = |kind: &str, name: &str| {
            let labels = json!({PROJECT_LABEL: "shop", SERVICE_LABEL: name});
            let manifest = json!({"metadata": {"labels": labels, "annotations": {FALLBACK_POLICY: "true"}}});
            Entry { reference: Reference { kind: kind.to_owned(), name: name.to_owned() }, stage: 0, manifest }
        };
        let earlier = Record { objects: vec![of_service("Deployment", "web")], ..Record::default() };
        let objects = ["web", "new"].map(|name| ["NetworkPolicy", "Deployment"].map(|kind| of_service(kind, name)));
        let rollback = earlier.for_rollback(&Record { objects: objects.concat(), ..Record::default() });
        let kept = Vec::from_iter(rollback.objects.iter().map(|entry| entry.reference.to_string()));
        assert_eq!(kept, ["networkpolicy/web", "deployment/web"]);
        assert!(rollback.removed.len() == 2 && rollback.removed.iter().all(|removed| removed.name == "new"));
    }

    #[test]
    fn a_forged_entry_reaches_no_other_kind_or_namespace() {
        let manifest = json!({"metadata": {"name": "b", "namespace": "kube-system"}});
        assert!(entry("RoleBinding", manifest.clone()).object("shop").is_err());
        for (name, is_record) in [("shop-2.before.0", true), ("shop-2.manifests.1", true), ("app.before.env", false)] {
            let mut secret = entry("Secret", manifest.clone());
            secret.reference.name = name.to_owned();
            assert_eq!(secret.object("shop").is_err(), is_record, "{name}");
        }
        for &ReleasedKind { kind, plural, .. } in ReleasedKind::all() {
            let entry = entry(kind, manifest.clone());
            let key = entry.object("shop").unwrap().key();
            assert_eq!((key.namespace.as_str(), key.name.as_str(), key.kind_names().plural), ("shop", "a", plural));
            assert_eq!(entry.reference.key("shop"), Some(key));
        }
    }
}
