//! Releases and previews, the two kinds behind `steer deploy` (ADR 0062).
//!
//! A Release names its author, its images and its result, and viewers may read it. Its objects are a [`Record`] in
//! Secrets, since they include the values of Secrets. Both kinds are custom resources, which a cluster gets with its
//! first release.

mod findings;
mod inquiries;
mod record;
mod requests;
mod route_check;
mod routes;
pub(crate) mod sites;

pub use crate::traffic::Count;
use crate::traffic::Outcomes;
pub use findings::{FindingKey, PublishedPort, ReleaseDiagnosis, ReleaseFinding};
pub use inquiries::{Inquiries, Inquiry, NotVisited, Reply};
pub(crate) use record::compose_service;
pub use record::{Entry, KINDS, MAX_RECORD_BYTES, Record, RecordName, Reference, ReleasedKind, TooLarge, content};
pub use requests::{Flow, GatewayCounts, RequestBoard, RequestSample};
pub use route_check::{DroppedSite, RouteCheck};
pub use routes::{GRPC_ROUTES, HTTP_ROUTES, ROUTE_KINDS, RouteChecksums};
use serde::{Deserialize, Serialize};
use serde_json::Value;
pub use sites::{SITE_CHECKED, SiteCheck};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use steersman_domain::dynamic::{Dynamic, DynamicKind};
use steersman_domain::views::spec_of;
use steersman_domain::{Object, ObjectMeta, OwnerReference, Pod, Str, Time};

/// The `apiVersion` of both kinds.
pub const API_VERSION: &str = "steersman.io/v1";
/// The kind `Release`.
pub static RELEASE: DynamicKind = kind("Release", "releases");
/// The kind `Preview`.
pub static PREVIEW: DynamicKind = kind("Preview", "previews");

/// On an object: the name and UID of the last release that wrote it.
pub const WRITTEN_BY: &str = "steersman.io/release";
/// The end of the [`WRITTEN_BY`] value on the objects that the undo of a failed release has put back.
pub const UNDO_SUFFIX: &str = "/undo";
/// The label on a preview's namespace, and on the roles, limits and NetworkPolicies copied into it. Its value is the
/// project's namespace.
pub const PREVIEW_OF: &str = "steersman.io/preview-of";

/// On a Release: a comma-separated list of hostnames that it may stop serving even though they still get traffic. Set
/// by `steer deploy --drop-host`.
pub const DROP_HOSTS: &str = "steersman.io/drop-hosts";
/// On a Release: if `true`, the result depends only on its pods. Its sites and their traffic are ignored, and new
/// findings are only reported. Set by `--no-site-checks`.
pub const NO_SITE_CHECKS: &str = "steersman.io/no-site-checks";

/// On a rollback's Release: the client sends the objects, because they keep some current values. Set by
/// `steer rollback` when it keeps current secrets or variables.
pub const KEEPS_VALUES: &str = "steersman.io/keeps-values";
/// On a Release: a JSON list of the manifests and env files that it was made from. `steer deploy` stops if it cannot
/// read one of them the next time, instead of removing what the file defined.
pub const SOURCE_FILES: &str = "steersman.io/source-files";
/// On a Release: a JSON list of the objects in its manifests that the role `edit` cannot release, such as RoleBindings.
/// The next `steer deploy` uses it to find those that were removed from the files.
pub const OTHER_OBJECTS: &str = "steersman.io/other-objects";
/// On a Job's pod template: the UID of the completed Job that it replaces because a dependency got a new volume.
pub const REPLACES_JOB: &str = "steersman.io/replaces-job";

/// The namespace of the service accounts that `steer access` creates.
pub const ACCESS_NAMESPACE: &str = "steersman-access";

/// The seconds that each step of a release may take, unless it names another limit.
pub const DEFAULT_TIMEOUT_SECONDS: u64 = 300;

const fn kind(kind: &'static str, plural: &'static str) -> DynamicKind {
    let group = Str::new_static("steersman.io");
    DynamicKind { group, kind: Str::new_static(kind), plural: Str::new_static(plural), namespaced: true }
}

/// Returns the CustomResourceDefinitions of both kinds.
pub fn definitions() -> Vec<Value> {
    serde_json::from_str(include_str!("definitions.json")).expect("the file is a list of objects")
}

/// Returns the name of a release.
pub fn name_of(project: &str, number: u64) -> String {
    format!("{project}-{number}")
}

/// Returns the namespace of a preview. The word in its middle keeps a tenant from taking the name of another team.
pub fn preview_namespace(namespace: &str, preview: &str) -> String {
    format!("{namespace}-preview-{preview}")
}

/// A decoded Release.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Release {
    /// Its metadata.
    pub metadata: ObjectMeta,
    /// Its spec, which never changes.
    pub spec: Spec,
    /// Its progress. It has none until the controller has seen it.
    pub status: Option<Status>,
}

/// The spec of a Release.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Spec {
    /// The project. Its releases run one after the other.
    pub project: String,
    /// Its place among the releases of the project, from 1.
    pub number: u64,
    /// The user who has created it. The server sets this field.
    pub author: String,
    /// The commit of the folder, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub commit: Option<String>,
    /// The images whose IDs are known.
    pub images: Vec<Image>,
    /// The number of the release to which this one returns.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rollback_to: Option<u64>,
    /// The time limit of each step.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timeout_seconds: Option<u64>,
    /// The time for which the ready pods and their requests are observed.
    pub observe_seconds: u64,
}

/// An image of a release.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct Image {
    /// The name in the pod template.
    pub name: String,
    /// The ID that the name stood for.
    pub id: String,
}

/// The phase of a release.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// It waits for its turn or for its objects, and has changed nothing.
    #[default]
    Pending,
    /// Its objects are written, stage by stage.
    RollingOut,
    /// All of its pods have become ready.
    Observing,
    /// It has failed, and the earlier objects return.
    Undoing,
    /// It runs, or ran until a later release.
    Succeeded,
    /// It has failed, and the project is as it was before.
    Undone,
    /// It could not start, has lost an object, or the earlier objects did not become ready again.
    Failed,
}

impl Phase {
    /// Returns whether the release has ended.
    pub fn is_final(self) -> bool {
        matches!(self, Phase::Succeeded | Phase::Undone | Phase::Failed)
    }
}

impl fmt::Display for Phase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// The status of a Release.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Status {
    /// The phase.
    pub phase: Phase,
    /// The progress, the result, or the cause of the failure.
    pub message: String,
    /// The stage whose objects are written.
    pub stage: u32,
    /// The requests of the project's routes in the minutes before the release.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub baseline: Option<Count>,
    /// The same requests by route and Service, which a space separates.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub baselines: BTreeMap<String, Outcomes>,
    /// The flows that were already failing when the rollout began, with their requests since the failures started. The
    /// keys are those of `baselines`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub failing_flows: BTreeMap<String, Count>,
    /// The findings from just before the rollout, which cannot fail the release. They are dropped when it ends.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub known_findings: BTreeSet<FindingKey>,
    /// The published ports that were open at that time. They are dropped too.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub open_ports: BTreeSet<PublishedPort>,
    /// The checksums of the Gateway API routes in the saved state, which an undo restores.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub saved_routes: RouteChecksums,
    /// The Services whose requests count: those of the changed workloads and their dependents.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub affected_services: BTreeSet<Str>,
    /// The sites that the release checks.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub sites: Vec<SiteCheck>,
    /// The workloads whose new pods receive traffic only after a check.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub gated: BTreeSet<Reference>,
    /// A step that was skipped. The message of a successful release includes it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warning: Option<Message>,
    /// True if the release was kept although its site is down, because the previous version was no better.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_site_down: bool,
    /// What `steer why` found just before a failed release was rolled back, or the new findings of a successful one.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub findings: Vec<Message>,
    /// The fields that a failed release changed, one line per object and without their values.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<String>,
    /// The container whose log explains the failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failed_container: Option<ContainerName>,
    /// The time of the final phase.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub finished_at: Option<Time>,
}

/// A text that may quote a program. The server hides the values of Secrets in every field named `message`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Message {
    /// The text.
    pub message: String,
}

/// A container in the namespace of a release.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ContainerName {
    /// The name of its pod.
    pub pod: Str,
    /// Its name.
    pub container: Str,
}

impl ContainerName {
    /// Returns the container of a pod that most likely answers requests: the first one that declares a port.
    pub(crate) fn serving(pod: &Pod) -> Option<Self> {
        let container = pod.spec.containers.iter().min_by_key(|container| container.ports.is_empty())?;
        Some(ContainerName { pod: pod.metadata.name.clone(), container: container.name.clone() })
    }
}

impl Release {
    /// Decodes an object of the kind [`RELEASE`].
    pub fn of(object: &Object) -> Self {
        let status = Dynamic::of(object).and_then(Dynamic::status).and_then(|json| serde_json::from_str(json).ok());
        Release { metadata: object.meta().clone(), spec: spec_of(object), status }
    }

    /// Returns its phase.
    pub fn phase(&self) -> Phase {
        self.status.as_ref().map(|status| status.phase).unwrap_or_default()
    }

    /// Returns the value of [`WRITTEN_BY`] on its objects. The uid tells it from a deleted release of the same name.
    pub fn mark(&self) -> String {
        format!("{}/{}", self.metadata.name, self.metadata.uid.as_str())
    }

    /// Returns whether its sites, their traffic and the diagnosis decide its result.
    pub(crate) fn checks_sites(&self) -> bool {
        self.metadata.annotations.get(NO_SITE_CHECKS).is_none_or(|value| value != "true")
    }

    /// Returns whether it is a rollback whose objects come from the client.
    pub(crate) fn keeps_values(&self) -> bool {
        self.metadata.annotations.contains_key(KEEPS_VALUES)
    }

    /// Returns whether it may stop serving a hostname that has visitors.
    pub(crate) fn may_drop(&self, host: &str) -> bool {
        self.metadata.annotations.get(DROP_HOSTS).is_some_and(|hosts| hosts.split(',').any(|named| named == host))
    }

    pub(crate) fn owner_reference(&self) -> OwnerReference {
        OwnerReference {
            api_version: API_VERSION.into(),
            kind: RELEASE.kind.clone(),
            name: self.metadata.name.clone(),
            uid: self.metadata.uid.clone(),
            ..OwnerReference::default()
        }
    }
}

/// Returns the release that runs, among those of one project.
pub fn current(releases: &[Release]) -> Option<&Release> {
    releases.iter().filter(|release| release.phase() == Phase::Succeeded).max_by_key(|release| release.spec.number)
}

/// The spec of a Preview.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PreviewSpec {
    /// The time at which the preview is deleted, with its namespace.
    pub expires_at: Option<Time>,
}

/// The status of a Preview.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PreviewStatus {
    /// Its namespace, as soon as that has the roles and limits of the project.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// The reason why it gets no namespace.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refusal: Option<String>,
}
