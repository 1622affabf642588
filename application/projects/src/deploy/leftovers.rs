//! Finds the objects that were removed from the files, but that a release cannot delete.
//!
//! The command does not delete them either. Nothing could undo that if the release failed, and other projects may share
//! a ClusterRole or a Gateway. So it stops if one of them still grants access or serves traffic.

use super::DeployOptions;
use super::plan::rank;
use crate::api::{ApiRequest, Discovery};
use crate::errors::{Error, Result};
use crate::files::{Document, object_kind};
use crate::manifest::reference;
use crate::releases::history::History;
use crate::shell::shell_quote;
use crate::sources::Sources;
use crate::typed;
use serde::{Deserialize, Serialize};
use steersman_application::releases::{OTHER_OBJECTS, Reference, Release, current};

/// The API groups whose objects grant access or route traffic.
const EXPOSING_GROUPS: [&str; 4] =
    ["rbac.authorization.k8s.io", "gateway.networking.k8s.io", "traefik.io", "traefik.containo.us"];
/// The kinds that can be the backend of a Service.
const BACKEND_KINDS: [&str; 5] = ["Pod", "ReplicaSet", "ReplicationController", "Endpoints", "EndpointSlice"];
const ROUTE_API_VERSION: &str = "gateway.networking.k8s.io/v1";

/// An item of [`OTHER_OBJECTS`]. It is either in the release's namespace or cluster-wide.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct OtherObject {
    api_version: String,
    #[serde(flatten)]
    reference: Reference,
}

impl OtherObject {
    fn of(document: &Document) -> Self {
        let api_version = object_kind(&document.object).0.to_owned();
        OtherObject { api_version, reference: reference(&document.object) }
    }

    fn group(&self) -> &str {
        self.api_version.split_once('/').map_or("", |(group, _)| group)
    }

    fn is(&self, other: &OtherObject) -> bool {
        self.reference == other.reference && self.group() == other.group()
    }

    fn is_exposing(&self) -> bool {
        EXPOSING_GROUPS.contains(&self.group()) || BACKEND_KINDS.contains(&self.reference.kind.as_str())
    }
}

/// Returns whether an object grants access or routes traffic.
pub(super) fn is_exposing(document: &Document) -> bool {
    OtherObject::of(document).is_exposing()
}

/// Returns the value for [`OTHER_OBJECTS`].
pub(super) fn other_objects(sources: &Sources) -> Vec<OtherObject> {
    // A release with routes can be followed by one whose author may not change them.
    let others =
        sources.manifests.iter().filter(|it| rank(&it.object).is_none() || reference(&it.object).is_gateway_route());
    others.map(OtherObject::of).filter(|object| object.reference.kind != "Namespace").collect()
}

/// Returns the other objects of the last deploy. They were applied even if its release failed.
async fn last_applied(history: History<'_>, earlier: &[Release]) -> Result<Vec<OtherObject>> {
    if let Some(list) = earlier.iter().rev().find_map(|release| release.metadata.annotations.get(OTHER_OBJECTS)) {
        return Ok(serde_json::from_str(list).unwrap_or_default());
    }
    // A release without the annotation has recorded only its routes.
    let Some(running) = current(earlier) else { return Ok(Vec::new()) };
    let routes = history.record(running).await?.unwrap_or_default().routes.into_iter();
    let routes = routes.filter(Reference::is_gateway_route);
    Ok(routes.map(|reference| OtherObject { api_version: ROUTE_API_VERSION.to_owned(), reference }).collect())
}

/// Returns whether the current release has written a route.
async fn is_released(history: History<'_>, earlier: &[Release], route: &Reference) -> Result<bool> {
    let (Some(running), true) = (current(earlier), route.is_gateway_route()) else { return Ok(false) };
    Ok(history.record(running).await?.is_some_and(|record| record.objects.iter().any(|it| it.reference == *route)))
}

/// Fails if a removed object still grants access or serves traffic, and prints a note about the other removed objects.
pub(super) async fn check(
    history: History<'_>,
    discovery: &Discovery,
    options: &DeployOptions,
    sources: &Sources,
    earlier: &[Release],
) -> Result<()> {
    let wanted: Vec<OtherObject> = sources.documents().iter().map(OtherObject::of).collect();
    let mut exposing = Vec::new();
    let mut keep_flags = Vec::new();
    let mut staying = Vec::new();
    for object in last_applied(history, earlier).await? {
        let Reference { kind, name } = &object.reference;
        let Ok(resource) = discovery.of_kind(&object.api_version, kind) else { continue };
        if wanted.iter().any(|other| other.is(&object)) {
            continue;
        }
        let shown = object.reference.to_string();
        let is_kept = options.kept_objects.contains(&shown);
        let exists = match history.api.find(ApiRequest::get(resource.path(Some(history.namespace), Some(name)))).await {
            // The `edit` role cannot see a RoleBinding that an administrator has deployed.
            Err(error) if error.has_status(403) => true,
            // The release deletes this route itself.
            Ok(_) if !is_kept && is_released(history, earlier, &object.reference).await? => continue,
            found => found?.is_some_and(|live| !typed::metadata(&live).is_deleting()),
        };
        if exists && object.is_exposing() && !is_kept {
            exposing.push(shell_quote(&resource.object_ref(name)));
            keep_flags.push(shown);
        } else if exists {
            staying.push(shown);
        }
    }
    if !exposing.is_empty() {
        let environment = options.compose.environment.as_ref().map(|it| format!(" -e {}", shell_quote(&it.name)));
        return Err(Error::Refused(format!(
            "these objects are no longer in the files, but would keep granting access or serving traffic, because a \
             release cannot delete them: {}. Run `steer delete {} -n {}{}`, and deploy again. To leave them in the \
             cluster, add `--keep-object {}`",
            keep_flags.join(", "),
            exposing.join(" "),
            history.namespace,
            environment.unwrap_or_default(),
            shell_quote(&keep_flags.join(","))
        )));
    }
    if !staying.is_empty() {
        let staying = staying.join(", ");
        history
            .api
            .host
            .note(format!("note: these objects are no longer in the files, but stay in the cluster: {staying}"));
    }
    Ok(())
}
