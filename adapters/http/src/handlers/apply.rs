//! Server-side apply to an object, its status or its scale. A missing object is created.

use crate::call::Call;
use crate::call::decode::{media_type, parse, parse_yaml};
use crate::wire::body::Body;
use http::{Method, Response, StatusCode};
use serde_json::{Value, json};
use steersman_apiserver::address::Address;
use steersman_apiserver::managed_fields;
use steersman_apiserver::managed_fields::{ApplyTracker, MAX_OBJECT_BYTES};
use steersman_apiserver::status::Failure;
use steersman_apiserver::write::scale::{self, SCALE, rescaled, scale_of};
use steersman_apiserver::write::{Committed, MAX_ATTEMPTS};
use steersman_application::client::{ApiError, Client as _, WriteOptions};
use steersman_domain::validate::{FieldError, FieldErrorKind};
use steersman_domain::{Object, Revision, Stored};
use steersman_kubernetes::apply::{ApplyError, MEDIA_TYPE, ManagedFields};
use steersman_kubernetes::{Gvk, ProblemKind, check_fields};

/// A validated apply request.
struct Apply<'a> {
    address: &'a Address,
    config: Value,
    force: bool,
    options: WriteOptions,
}

impl Apply<'_> {
    /// Returns a precondition in the metadata of the configuration.
    fn precondition(&self, field: &str) -> Option<&str> {
        self.config["metadata"][field].as_str().filter(|value| !value.is_empty())
    }
}

impl Call<'_> {
    /// Returns whether the request is a server-side apply.
    pub(crate) fn is_apply(&self) -> bool {
        *self.method == Method::PATCH && media_type(self.headers).eq_ignore_ascii_case(MEDIA_TYPE)
    }

    /// Applies the configuration in the body. After a concurrent write, it is applied to the new version.
    pub(crate) async fn apply(mut self, address: &Address, body: Body) -> Result<Response<Body>, Failure> {
        let key = address.key().ok_or_else(Failure::no_such_path)?;
        if self.query.get("fieldManager").is_empty() {
            let error = FieldError::new(FieldErrorKind::Required, "fieldManager", "is required for apply patch");
            return Err(Failure::invalid_patch_options(&error));
        }
        let options = self.write_options()?;
        let force = self.query.flag("force")?;
        let apply = Apply { address, config: self.apply_body(address, body).await?, force, options };
        let mut attempts = 1..MAX_ATTEMPTS;
        loop {
            let (code, result) = match self.api().get(&key).await {
                Ok(stored) => {
                    let stored = self.server().present(&address.wire, stored).await?;
                    (StatusCode::OK, Box::pin(self.apply_to(&apply, &stored)).await?)
                }
                Err(ApiError::NotFound(_)) if address.subresource.is_empty() => {
                    (StatusCode::CREATED, Box::pin(self.create_applied(&apply)).await?)
                }
                Err(error) => return Err(error.into()),
            };
            let lost_race = match &result {
                Err(ApiError::Conflict { .. }) => apply.precondition("resourceVersion").is_none(),
                Err(ApiError::AlreadyExists(other) | ApiError::NotFound(other)) => *other == key,
                _ => false,
            };
            if !lost_race || attempts.next().is_none() {
                return Ok(match address.subresource.as_str() {
                    "scale" => self.json(code, &scale_of(address, &*result?)),
                    _ => self.renderer(address).response(code, &*result?),
                });
            }
        }
    }

    /// Returns the configuration in a request body.
    async fn apply_body(&mut self, address: &Address, body: Body) -> Result<Value, Failure> {
        let bytes = body.read().await?;
        // Most clients send JSON, whose parser is faster.
        let (mut config, duplicates, yaml_duplicates) = match parse("application/json", &bytes) {
            Ok((config, duplicates)) => (config, duplicates, Vec::new()),
            Err(_) => parse_yaml(&bytes).map(|(config, duplicates)| (config, Vec::new(), duplicates))?,
        };
        let gvk = if address.subresource == "scale" { SCALE } else { address.gvk() };
        if Gvk::of(&config) != gvk {
            let found = describe(Gvk::of(&config));
            let version = gvk.api_version();
            let kind = gvk.kind;
            return Err(Failure::bad_request(format!(
                "invalid object type: {found}: set apiVersion: {version} and kind: {kind}"
            )));
        }
        if !config["metadata"]["managedFields"].is_null() {
            return Err(Failure::bad_request("metadata.managedFields must be nil"));
        }
        let problems = if gvk == SCALE { check_fields(gvk, &config) } else { address.wire.check_fields(&config) };
        let absent = self.server().remove_absent_fields(gvk, &mut config);
        if let Some(problem) = problems.into_iter().chain(absent).next() {
            let fault = match problem.kind {
                ProblemKind::Unknown => format!(".{}: field not declared in schema", problem.path),
                ProblemKind::WrongType => problem.message,
            };
            return Err(failure(address, ApplyError::Malformed(fault)));
        }
        self.enforce_field_validation(gvk, Vec::new(), duplicates)?;
        let messages =
            yaml_duplicates.iter().map(|key| format!("line {}: key {:?} already set in map", key.again, key.key));
        self.report_fields(gvk, messages.collect())?;
        if let Some(Value::Object(metadata)) = config.get_mut("metadata") {
            // Exported manifests carry the time of another object.
            metadata.remove("creationTimestamp");
            if gvk == SCALE {
                metadata.retain(|name, _| name == "resourceVersion" || name == "uid");
            }
        }
        self.warn_of_carried(address, &config).await;
        if gvk == SCALE {
            scale::move_replicas_to_object(address, &mut config);
        }
        Ok(config)
    }

    /// Merges the configuration into an object, and updates its `owners`.
    fn merge(&self, apply: &Apply<'_>, live: Option<&Value>, owners: &mut ManagedFields) -> Result<Value, Failure> {
        let writer = managed_fields::writer(apply.address, &apply.options.field_manager, self.api().now());
        owners.apply(&writer, live, &apply.config, apply.force).map_err(|error| failure(apply.address, error))
    }

    /// Updates a stored object.
    async fn apply_to(&mut self, apply: &Apply<'_>, stored: &Stored) -> Committed {
        let address = apply.address;
        if let Some(uid) = apply.precondition("uid").filter(|uid| *uid != stored.object.meta().uid.as_str()) {
            let error = FieldError::new(FieldErrorKind::Invalid, "metadata.uid", "field is immutable")
                .value(format_args!("\"{uid}\""));
            return Err(ApiError::Invalid { key: stored.key.clone(), errors: vec![error] }.into());
        }
        let live = managed_fields::content(&stored.object, address.gvk(), address.representation());
        let before = managed_fields::read(&stored.object).unwrap_or_default();
        let mut after = before.clone();
        let manager = &apply.options.field_manager;
        if let Some((kind, _)) = address.wire.custom().filter(|_| self.api().is_strict()) {
            let is_defined =
                |name: &String| kind.spec.versions.iter().any(|it| name.rsplit('/').next() == Some(&it.name));
            let versions = before.other_versions(&managed_fields::writer(address, manager, self.api().now()));
            if let Some(removed) = versions.iter().find(|name| !is_defined(name)) {
                return Err(Failure::internal(format!("request to convert CR to an invalid group/version: {removed}")));
            }
        }
        let is_converted = address.wire.converted_kind().is_some();
        if is_converted {
            Box::pin(self.server().translate_last_apply(address, manager, [&live, &apply.config], &mut after)).await?;
        }
        let merged = self.merge(apply, Some(&live), &mut after)?;
        let mut object = match address.subresource.as_str() {
            "scale" => rescaled(address, stored, &scale::of_merged(address, &merged))?,
            _ => self.decode_object(address, merged, Some(stored))?,
        };
        if is_converted && !apply.force {
            let conflicts =
                Box::pin(self.server().converted_conflicts(address, manager, &after, [&stored.object, &object]));
            conflicts.await?.map_or(Ok(()), |error| Err(failure(address, error)))?;
        }
        // The owners were computed for this revision only.
        if object.meta().resource_version == Revision::default() {
            object.meta_mut().resource_version = stored.revision;
        }
        self.warn_of_mistakes(address, &object, Some(stored));
        self.server().guard_escalation(self.user, &object).await?;
        self.guard_change(address, &object, Some(&stored.object))?;
        set_owners(&mut object, &after)?;
        let has_same_owners = after.has_same_owners(&before);
        let tracker = ApplyTracker { applied: object.clone(), has_same_owners, subresource: &address.subresource };
        self.commit_update(address, object, &apply.options, &tracker).await
    }

    /// Creates the object.
    async fn create_applied(&mut self, apply: &Apply<'_>) -> Committed {
        let address = apply.address;
        self.authorize("create", address).await?;
        if let Some(uid) = apply.precondition("uid") {
            let message =
                format!("uid mismatch: the provided object specified uid {uid}, and no existing object was found");
            return Err(ApiError::Conflict { key: address.partial_key(), message }.into());
        }
        let mut owners = ManagedFields::default();
        let mut object = self.decode_object(address, self.merge(apply, None, &mut owners)?, None)?;
        object.meta_mut().resource_version = Revision::default();
        self.warn_of_mistakes(address, &object, None);
        self.server().guard_escalation(self.user, &object).await?;
        self.guard_change(address, &object, None)?;
        set_owners(&mut object, &owners)?;
        self.commit_create(address, object, &apply.options).await
    }
}

/// Sets the managed fields of an object, unless they make it too large.
fn set_owners(object: &mut Object, owners: &ManagedFields) -> Result<(), Failure> {
    managed_fields::write(object, owners);
    if managed_fields::is_too_large(object) {
        let message = format!(
            "the object with its managed fields exceeds {MAX_OBJECT_BYTES} bytes: split it, or apply fewer fields"
        );
        return Err(Failure::new(StatusCode::PAYLOAD_TOO_LARGE, "RequestEntityTooLarge", message));
    }
    Ok(())
}

fn describe(gvk: Gvk<'_>) -> String {
    format!("{}/{}, Kind={}", gvk.group, gvk.version, gvk.kind)
}

/// Returns the response of Kubernetes to a failed apply, which is 500 for a malformed configuration.
fn failure(address: &Address, mut error: ApplyError) -> Failure {
    if let (ApplyError::Conflicts(conflicts), "scale") = (&mut error, address.subresource.as_str()) {
        // The client sees the owners of a Scale, not those of its workload.
        for conflict in conflicts {
            if let Some(manager) = conflict.manager.strip_suffix(&address.gvk().api_version()) {
                conflict.manager = format!("{manager}{}", SCALE.api_version());
            }
        }
    }
    match &error {
        ApplyError::Malformed(fault) => {
            let key = address.partial_key();
            let kind = describe(address.gvk());
            let message =
                format!("failed to create typed patch object ({}/{}; {kind}): {fault}", key.namespace, key.name);
            Failure::new(StatusCode::INTERNAL_SERVER_ERROR, "", message)
        }
        ApplyError::Conflicts(conflicts) => {
            let causes = conflicts.iter().map(|conflict| {
                let message = format!("conflict with {}", conflict.manager);
                json!({"reason": "FieldManagerConflict", "message": message, "field": conflict.path})
            });
            let details = json!({"causes": causes.collect::<Vec<_>>()});
            Failure { details, ..Failure::new(StatusCode::CONFLICT, "Conflict", error.to_string()) }
        }
    }
}
