//! The subresources `scale` and `explain`.

use crate::call::Call;
use crate::handlers::patch::apply;
use crate::wire::body::Body;
use bytes::Bytes;
use http::{Method, Response, StatusCode};
use serde_json::Value;
use std::time::Duration;
use steersman_apiserver::address::Address;
use steersman_apiserver::managed_fields::UpdateTracker;
use steersman_apiserver::status::Failure;
use steersman_apiserver::write::MAX_ATTEMPTS;
use steersman_apiserver::write::scale::{SCALE, rescaled, scale_of};
use steersman_application::client::Selection;
use steersman_application::client::{ApiError, Client as _};
use steersman_domain::healing::{HEALING_EVENT, HealingEvent};
use steersman_domain::ports::Scope;
use steersman_domain::selector::{Requirement, Selector};
use steersman_domain::{Event, Key, Kind, Pod, Revision, Stored};
use steersman_driver::api::explain::Explanation;

/// The time between the decision to move a pod and the creation of the new one.
const MOVE_DELAY: Duration = Duration::from_secs(5);

impl Call<'_> {
    /// Reads or updates the number of replicas.
    pub(crate) async fn scale(mut self, address: &Address, body: Body) -> Result<Response<Body>, Failure> {
        if self.is_apply() {
            return Box::pin(self.apply(address, body)).await;
        }
        let key = address.key().ok_or_else(Failure::no_such_path)?;
        let options = self.write_options()?;
        let stored = self.current(address, &key).await?;
        enum ScaleUpdate {
            Replace(Value),
            Patch(steersman_kubernetes::PatchType, Value),
        }
        let update = match *self.method {
            Method::GET | Method::HEAD => return Ok(self.json(StatusCode::OK, &scale_of(address, &stored))),
            Method::PUT => ScaleUpdate::Replace(self.body_value(SCALE, body).await?),
            Method::PATCH => {
                let (patch_type, patch, _) = self.patch_body(body).await?;
                ScaleUpdate::Patch(patch_type, patch)
            }
            _ => return Err(Failure::method_not_allowed()),
        };
        for attempt in 1.. {
            let stored = self.current(address, &key).await?;
            let (desired, pinned) = match &update {
                ScaleUpdate::Replace(value) => {
                    let pinned = value["metadata"]["resourceVersion"].as_str().is_some_and(|v| !v.is_empty());
                    (value.clone(), pinned)
                }
                ScaleUpdate::Patch(patch_type, patch) => {
                    let pinned = patch["metadata"].get("resourceVersion").is_some();
                    (apply(*patch_type, SCALE, &scale_of(address, &stored), patch)?, pinned)
                }
            };
            let object = rescaled(address, &stored, &desired)?;
            match self.commit_update(address, object, &options, &UpdateTracker(Some(address))).await? {
                Err(ApiError::Conflict { .. }) if !pinned && attempt < MAX_ATTEMPTS => {}
                result => return Ok(self.json(StatusCode::OK, &scale_of(address, &*result?))),
            }
        }
        Err(Failure::no_such_path())
    }

    /// Explains why a pod was scheduled to its node or is pending, or why another object was
    /// changed or left unchanged. `at` selects a revision or a time.
    pub(crate) async fn explain(self, address: &Address) -> Result<Response<Body>, Failure> {
        let key = address.key().ok_or_else(Failure::no_such_path)?;
        // Only the leader has the reasons of its decisions.
        if let Some(response) = self.forward_to_leader(Bytes::new()).await? {
            return Ok(response);
        }
        let mut explanation = match self.revision_param("at").await? {
            at if self.service.mirrored().is_some() => self.mirrored_explanation(&key, at).await?,
            Some(at) => self.api().explain_at(&key, at).await?,
            None => self.current_explanation(&key).await?,
        };
        if let Some(mut masks) = self.masks()? {
            masks.hide_in_explanation(&key, &mut explanation).await?;
        }
        let value = serde_json::to_value(explanation)
            .map_err(|e| Failure::from(ApiError::Unavailable(format!("encoding the explanation failed: {e}"))))?;
        Ok(self.json(StatusCode::OK, &value))
    }

    /// A mirror knows no decisions of its source, but can tell on which nodes a pending pod fits.
    async fn mirrored_explanation(&self, key: &Key, at: Option<Revision>) -> Result<Explanation, ApiError> {
        let at = at.unwrap_or(self.api().head().await?.revision);
        let stored = self.api().get_at(key, at).await?;
        Ok(match stored.typed::<Pod>().map(|pod| &pod.spec.node_name) {
            Some(node) if node.is_empty() => {
                let Explanation { nodes, scores, .. } = self.api().explain_at(key, at).await?;
                Explanation { phase: "Pending".into(), nodes, scores, ..Explanation::default() }
            }
            Some(node) => {
                Explanation { phase: "Bound".into(), summary: format!("placed on {node}"), ..Explanation::default() }
            }
            None => Explanation { phase: "Unknown".into(), ..Explanation::default() },
        })
    }

    async fn current_explanation(&self, key: &Key) -> Result<Explanation, ApiError> {
        let stored = self.api().get(key).await?;
        let explanation = self.api().explain(key).await?.unwrap_or_else(|| fallback_explanation(&stored));
        let Some(pod) = stored.typed::<Pod>() else { return Ok(explanation) };
        // A moved pod keeps its name, and the scheduler's record is of its predecessor.
        let labels = Selector(vec![Requirement::Exists(HEALING_EVENT.into())]);
        let selection =
            Selection { scope: Scope::namespaced(Kind::Event, &key.namespace), labels, ..Selection::default() };
        let events = self.api().list(&selection).await?.items;
        let healings = events.iter().filter_map(|stored| HealingEvent::of(stored.typed::<Event>()?));
        let node = &pod.spec.node_name;
        let id = format!("{}/{}", key.namespace, key.name);
        let is_own = |it: &HealingEvent| {
            it.pod_id == id
                && it.metadata.get("to") == Some(node)
                && Some(it.timestamp.after(MOVE_DELAY)) >= pod.metadata.creation_timestamp
        };
        Ok(match healings.filter(is_own).max_by_key(|it| it.timestamp) {
            Some(it) => Explanation {
                phase: "Bound".into(),
                summary: format!("moved to {node} from {}: {}", it.node_id, it.description),
                history: explanation.history,
                ..Explanation::default()
            },
            None => explanation,
        })
    }
}

/// Returns the explanation of an object without recorded reasons.
fn fallback_explanation(stored: &Stored) -> Explanation {
    let node = stored.typed::<Pod>().map(|pod| &pod.spec.node_name).filter(|node| !node.is_empty());
    let (phase, summary) = match node {
        None => ("Unknown", "no decision recorded since the server started".to_owned()),
        Some(node) => ("Bound", format!("placed on {node}; the reasons are no longer available")),
    };
    Explanation { phase: phase.into(), summary, ..Explanation::default() }
}
