//! Keeps a project's apply from changing its Namespace, which it only has to create.

use crate::api::{ApiRequest, path_of};
use crate::errors::Result;
use crate::manifest::last_applied;
use crate::project::Project;
use crate::sources::Compose;
use serde_json::Value;
use steersman_domain::Kind;

/// Adds the labels and annotations from an earlier apply of the Namespace to the project's manifest for it, with their
/// current values. A bare manifest would remove them, including a Pod Security level.
pub(super) async fn keep_applied_metadata(project: &Project, compose: &mut Compose) -> Result<()> {
    let Some(own) = compose.translation.objects.iter_mut().find(|object| object.kind() == "Namespace") else {
        return Ok(());
    };
    let path = format!("{}/{}", path_of(Kind::Namespace, None), project.namespace);
    let Some(live) = project.api.find(ApiRequest::get(path)).await? else { return Ok(()) };
    let applied = last_applied(&live);
    for field in ["labels", "annotations"] {
        for key in applied["metadata"][field].as_object().into_iter().flat_map(|entries| entries.keys()) {
            if let value @ Value::String(_) = &live["metadata"][field][key] {
                own.manifest["metadata"][field][key] = value.clone();
            }
        }
    }
    Ok(())
}
