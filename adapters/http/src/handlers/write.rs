//! Creates and updates objects.

use crate::call::Call;
use crate::wire::REQUEST;
use crate::wire::body::Body;
use http::{Method, Response, StatusCode, header};
use serde_json::{Value, json};
use std::sync::Arc;
use steersman_apiserver::address::Address;
use steersman_apiserver::managed_fields;
use steersman_apiserver::managed_fields::UpdateTracker;
use steersman_apiserver::status::Failure;
use steersman_apiserver::write::scale::scale_of;
use steersman_application::client::{ApiError, Client as _, IdempotencyKey, Part, WriteOptions};
use steersman_application::controllers::nodes::node_lifecycle::LEASE_NAMESPACE;
use steersman_domain::{Object, Revision, Stored};
use steersman_driver::api::explain::PredictedPlacement;

/// On an object created by a dry run: a JSON list of its pods, each with `pod`, `node` (empty if the pod would be
/// pending) and `why`.
pub(crate) const PLACEMENT: &str = "steersman.io/placement";

/// Maximum length of a field manager's name, as in Kubernetes.
const MAX_MANAGER_BYTES: usize = 128;

impl Call<'_> {
    /// Returns the idempotency key of the request, if it has one.
    pub(crate) fn idempotency_key(&self) -> Result<Option<IdempotencyKey>, Failure> {
        let Some(value) = self.headers.get(REQUEST) else { return Ok(None) };
        let text = value.to_str().unwrap_or_default();
        text.parse().map(Some).map_err(|error: String| Failure::bad_request(format!("{REQUEST}: {error}")))
    }

    /// Returns the response to a retried write that has already taken effect: the object as it is
    /// now.
    pub(crate) async fn replay_response(&self, address: &Address) -> Result<Option<Response<Body>>, Failure> {
        let Some(request) =
            self.idempotency_key()?.filter(|request| request.told.is_some() && *self.method != Method::GET)
        else {
            return Ok(None);
        };
        let Some(stored) = self.api().earlier_result(request, &address.partial_key()).await? else { return Ok(None) };
        let stored = self.server().present(&address.wire, stored).await?;
        Ok(Some(match address.subresource.as_str() {
            "scale" => self.json(StatusCode::OK, &scale_of(address, &stored)),
            _ => self.renderer(address).response(StatusCode::OK, &stored),
        }))
    }

    /// Returns the name of the client program, from its `User-Agent`.
    pub(crate) fn program(&self) -> &str {
        let agent = self.headers.get(header::USER_AGENT).and_then(|agent| agent.to_str().ok()).unwrap_or_default();
        agent.split('/').next().filter(|name| name.len() <= MAX_MANAGER_BYTES).unwrap_or_default()
    }

    /// Returns the write options. The field manager is the one in the request, else the name of the
    /// client program, as in Kubernetes.
    pub(crate) fn write_options(&self) -> Result<WriteOptions, Failure> {
        let manager = self.query.get("fieldManager");
        if manager.len() > MAX_MANAGER_BYTES {
            return Err(Failure::invalid_parameter("fieldManager", "may not be more than 128 bytes"));
        }
        let field_manager = if manager.is_empty() { self.program() } else { manager };
        Ok(WriteOptions {
            dry_run: self.query.dry_run()?,
            field_manager: field_manager.into(),
            user: (*self.user.name).into(),
            // An earlier execution has already been ruled out.
            request: self.idempotency_key()?.map(|request| IdempotencyKey { told: None, ..request }),
            ..WriteOptions::default()
        })
    }

    /// Creates an object.
    pub(crate) async fn create(mut self, address: &Address, body: Body) -> Result<Response<Body>, Failure> {
        let options = self.write_options()?;
        if address.wire.namespaced && address.namespace.is_none() {
            return Err(Failure::method_not_allowed());
        }
        let value = self.object_body(address, body).await?;
        self.warn_of_carried(address, &value).await;
        let mut object = self.decode_object(address, value, None)?;
        self.warn_of_mistakes(address, &object, None);
        self.guard_write(address, &mut object).await?;
        let wants_placement = self.query.flag("placement")?;
        if wants_placement && !options.dry_run {
            return Err(Failure::invalid_parameter(
                "placement",
                "requires dryRun=All, because it only previews where the pods would be scheduled",
            ));
        }
        let mut stored = self.create_tracked(address, object, &options).await?;
        if wants_placement {
            stored = self.with_placement(&stored, &options).await?;
        }
        Ok(self.renderer(address).response(StatusCode::CREATED, &stored))
    }

    /// Creates an object whose fields the client owns.
    async fn create_tracked(
        &mut self,
        address: &Address,
        mut object: Object,
        options: &WriteOptions,
    ) -> Result<Arc<Stored>, Failure> {
        // Agents are part of the control plane, wherever they run. A heartbeat must change only its time.
        if self.user.node().is_none() && object.meta().namespace != LEASE_NAMESPACE {
            managed_fields::track_create(address, &options.field_manager, self.api().now(), &mut object);
        }
        match self.commit_create(address, object, options).await? {
            Err(ApiError::AlreadyExists(key)) => {
                let is_deleting = self.api().get_local(&key).await.is_ok_and(|old| old.object.meta().is_deleting());
                let mut failure = Failure::from(ApiError::AlreadyExists(key));
                if is_deleting {
                    failure.message.insert_str(0, "object is being deleted: ");
                }
                Err(failure)
            }
            created => Ok(created?),
        }
    }

    /// Returns a dry-run object with the expected scheduling of its pods in the annotation
    /// [`PLACEMENT`].
    async fn with_placement(&self, stored: &Stored, options: &WriteOptions) -> Result<Arc<Stored>, Failure> {
        let pods: Vec<Value> = match self.api().predict(&stored.object, options).await {
            Ok(predicted) => predicted.iter().map(placement_json).collect(),
            // The object would be created, but its pods would not.
            Err(error @ (ApiError::Unavailable(_) | ApiError::Late(_))) => return Err(error.into()),
            Err(error) => vec![json!({"node": "", "why": error.to_string()})],
        };
        let mut object = stored.object.clone();
        object.meta_mut().annotations.insert(PLACEMENT, json!(pods).to_string().into());
        Ok(Arc::new(Stored::new(stored.key.clone(), stored.revision, object)))
    }

    /// Updates an object or a part of it.
    pub(crate) async fn update(mut self, address: &Address, body: Body) -> Result<Response<Body>, Failure> {
        let options = self.write_options()?;
        let part = address.part();
        let value = self.object_body(address, body).await?;
        self.warn_of_carried(address, &value).await;
        let cached = self.get_cached(address).await;
        let creates = part == Part::Main && address.wire.builtin().is_some_and(|wire| wire.is_created_by_update());
        let mut object = match (self.decode_object(address, value, cached.as_deref()), address.key()) {
            // As in Kubernetes, only an object that exists is validated.
            (Err(failure), Some(key)) if failure.code == StatusCode::UNPROCESSABLE_ENTITY && !creates => {
                return Err(self.api().get(&key).await.map_or_else(Failure::from, |_| failure));
            }
            (decoded, _) => decoded?,
        };
        self.warn_of_mistakes(address, &object, cached.as_deref());
        self.guard_write(address, &mut object).await?;
        let fresh = creates.then(|| object.clone());
        match (self.commit_update(address, object, &options, &UpdateTracker(Some(address))).await?, fresh) {
            (Err(ApiError::NotFound(missing)), Some(mut fresh)) if Some(&missing) == address.key().as_ref() => {
                self.authorize("create", address).await?;
                if !fresh.meta().uid.0.is_empty() {
                    let message = format!("the object with the UID {} no longer exists", fresh.meta().uid.0);
                    return Err(ApiError::Conflict { key: missing, message }.into());
                }
                fresh.meta_mut().resource_version = Revision::default();
                let stored = self.create_tracked(address, fresh, &options).await?;
                Ok(self.renderer(address).response(StatusCode::CREATED, &stored))
            }
            (stored, _) => Ok(self.renderer(address).response(StatusCode::OK, &*stored?)),
        }
    }
}

fn placement_json(pod: &PredictedPlacement) -> Value {
    json!({"pod": pod.pod, "node": pod.node, "why": pod.explanation.summary})
}
