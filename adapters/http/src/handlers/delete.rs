//! Deletes an object or a collection, with options from the body or the query.

use crate::call::Call;
use crate::call::decode::{media_type, parse};
use crate::routing::route::address;
use crate::wire::body::Body;
use crate::wire::error::json_response;
use crate::wire::{REQUEST, prefer};
use http::{Response, StatusCode};
use serde_json::Value;
use steersman_apiserver::address::Address;
use steersman_apiserver::status::{Failure, success};
use steersman_application::client::{Client as _, DeleteOptions, Propagation, Write, WriteOptions};
use steersman_domain::dynamic::builtin::REPLICATION_CONTROLLER;
use steersman_domain::{Kind, Revision, Stored, Uid, names};
use steersman_driver::api::is_selected;

impl Call<'_> {
    /// Deletes an object, or starts its graceful deletion.
    pub(crate) async fn delete(mut self, address: &Address, body: Body) -> Result<Response<Body>, Failure> {
        let key = address.key().ok_or_else(Failure::no_such_path)?;
        let write_options = self.write_options()?;
        let given = self.delete_options(body).await?;
        let options = self.with_default_policy(address, given.clone()).await;
        let mut request = self.write(address, &write_options);
        request.implied.extend(given.propagation.is_none().then_some("propagationPolicy"));
        let stored = request.delete(&key, &options).await??;
        let stored = self.server().present(&address.wire, stored).await?;
        Ok(self.delete_response(address, &stored))
    }

    /// Kubernetes orphans the pods of Jobs and ReplicationControllers by default. Clients of earlier
    /// releases rely on the deletion of a Job's pods, so only a strict API keeps those.
    async fn with_default_policy(&mut self, address: &Address, options: DeleteOptions) -> DeleteOptions {
        let is_job = address.kind == Kind::Job && self.api().is_strict();
        if options.propagation.is_some() || !(is_job || address.wire.is(&REPLICATION_CONTROLLER)) {
            return options;
        }
        // The finalizer of an earlier request takes precedence.
        if let Some(key) = address.key()
            && let Ok(stored) = self.api().get(&key).await
            && stored.object.meta().finalizers.iter().any(|finalizer| finalizer == "foregroundDeletion")
        {
            return options;
        }
        if is_job {
            let warning = "child pods are preserved by default when jobs are deleted; set propagationPolicy=Background \
                to remove them or set propagationPolicy=Orphan to suppress this warning";
            self.warnings.push(warning.to_owned());
        }
        DeleteOptions { propagation: Some(Propagation::Orphan), ..options }
    }

    /// Returns the object while it still exists, and always for some kinds or if the client prefers
    /// it. Otherwise returns a success `Status`.
    fn delete_response(&self, address: &Address, stored: &Stored) -> Response<Body> {
        let meta = stored.object.meta();
        let prefers_object = prefer::has(self.headers, prefer::REPRESENTATION);
        let is_returned = address.wire.builtin().is_some_and(|wire| wire.is_returned_when_deleted());
        if is_returned || meta.is_deleting() || prefers_object {
            return self.renderer(address).response(StatusCode::OK, stored);
        }
        json_response(StatusCode::OK, &success(Some((&stored.key, meta.uid.as_str()))))
    }

    /// Deletes all selected objects and returns them as a list.
    pub(crate) async fn delete_collection(mut self, address: &Address, body: Body) -> Result<Response<Body>, Failure> {
        if address.wire.namespaced && address.namespace.is_none() {
            return Err(Failure::method_not_allowed());
        }
        if self.idempotency_key()?.is_some() {
            return Err(Failure::bad_request(format!("{REQUEST} applies to single objects, not to collections")));
        }
        let write_options = self.write_options()?;
        let options = self.delete_options(body).await?;
        let options = self.with_default_policy(address, options).await;
        let mut deleted = match self.selections(address)? {
            (selection, None) => self.write(address, &write_options).delete_all(&selection, &options).await?,
            (selection, Some(converted)) => {
                let mut items = self.api().list(&selection).await?.items;
                self.server().present_all(&address.wire, &mut items).await?;
                items.retain(|stored| is_selected(&converted, stored));
                self.write(address, &write_options).delete_each(items, &options).await?
            }
        };
        self.server().present_all(&address.wire, &mut deleted).await?;
        let revision = self.api().head().await?.revision;
        Ok(self.renderer(address).list(deleted, revision, None, None))
    }

    /// Evicts a pod: deletes it with the delete options of the eviction.
    pub(crate) async fn evict(mut self, address: &Address, body: Body) -> Result<Response<Body>, Failure> {
        let key = address.key().ok_or_else(Failure::no_such_path)?;
        let bytes = body.read().await?;
        let (eviction, _) = parse(media_type(self.headers), &bytes)?;
        let api_version = eviction["apiVersion"].as_str().unwrap_or("policy/v1");
        if !matches!(api_version, "policy/v1" | "policy/v1beta1") {
            let message = format!("an eviction must have apiVersion policy/v1 or policy/v1beta1, not {api_version}");
            return Err(Failure::bad_request(message));
        }
        if eviction["metadata"]["name"].as_str().is_some_and(|name| !name.is_empty() && name != key.name) {
            return Err(Failure::bad_request("name in URL does not match name in Eviction object"));
        }
        let dry_run = parse_options(&eviction["deleteOptions"])?.dry_run || self.query.dry_run()?;
        let review_options = WriteOptions { dry_run, ..self.write_options()? };
        let eviction = self.write(address, &review_options).admit_posted(eviction).await?;
        let options = DeleteOptions { dry_run, ..parse_options(&eviction["deleteOptions"])? };
        self.api().evict_visibly(&key, &options, &self.write_options()?).await?;
        Ok(created())
    }

    /// Binds the pod of the address to the node in the body.
    pub(crate) async fn bind(self, address: &Address, body: Body) -> Result<Response<Body>, Failure> {
        let options = self.write_options()?;
        let key = address.key().ok_or_else(Failure::no_such_path)?;
        let bytes = body.read().await?;
        let (binding, _) = parse(media_type(self.headers), &bytes)?;
        self.perform_binding(key, binding, &options).await
    }

    /// Binds the pod that the body names.
    pub(crate) async fn bindings(self, namespace: &str, body: Body) -> Result<Response<Body>, Failure> {
        let options = self.write_options()?;
        let bytes = body.read().await?;
        let (binding, _) = parse(media_type(self.headers), &bytes)?;
        let name = binding["metadata"]["name"].as_str().unwrap_or_default();
        let key = steersman_domain::Key::new(Kind::Pod, namespace, name);
        self.perform_binding(key, binding, &options).await
    }

    async fn perform_binding(
        mut self,
        key: steersman_domain::Key,
        binding: Value,
        options: &WriteOptions,
    ) -> Result<Response<Body>, Failure> {
        // Rules for `pods/binding` also cover the older path `bindings`.
        let binding = match address(&["api", "v1", "namespaces", &key.namespace, "pods", &key.name, "binding"]) {
            Some(address) => self.write(&address, options).admit_posted(binding).await?,
            None => binding,
        };
        let target = &binding["target"];
        let node = target["name"].as_str().unwrap_or_default();
        if node.is_empty() {
            return Err(Failure::invalid_parameter("target.name", "Required value: node name"));
        }
        if !matches!(target["kind"].as_str(), None | Some("" | "Node")) {
            return Err(Failure::invalid_parameter("target.kind", "Unsupported value: supported values: \"Node\""));
        }
        if self.api().kubernetes_version().minor() >= 37
            && let Err(problem) = names::subdomain(node)
        {
            return Err(Failure::invalid_parameter("target.name", format!("Invalid value: {node:?}: {problem}")));
        }
        let uid = Uid::from(binding["metadata"]["uid"].as_str().unwrap_or_default());
        let write = Write::Bind { pod: key, uid, node: node.into() };
        let annotations = binding["metadata"]["annotations"].as_object().into_iter().flatten();
        let annotations =
            annotations.filter_map(|(name, value)| Some((name.as_str(), value.as_str()?.into()))).collect();
        self.api().bind_annotated(write, &annotations, options).await?;
        Ok(created())
    }

    async fn delete_options(&self, body: Body) -> Result<DeleteOptions, Failure> {
        let bytes = body.read().await?;
        let mut options = if bytes.iter().all(u8::is_ascii_whitespace) {
            DeleteOptions::default()
        } else {
            parse_options(&parse(media_type(self.headers), &bytes)?.0)?
        };
        if let Some(grace) = self.query.number("gracePeriodSeconds")? {
            options.grace_period_seconds = Some(grace);
        }
        let policy = Some(self.query.get("propagationPolicy")).filter(|p| !p.is_empty());
        let orphan = self.query.optional_flag("orphanDependents")?;
        options.propagation = resolve_propagation(policy, orphan)?.or(options.propagation);
        options.dry_run |= self.query.dry_run()?;
        Ok(options)
    }
}

fn created() -> Response<Body> {
    let mut status = success(None);
    status["code"] = StatusCode::CREATED.as_u16().into();
    json_response(StatusCode::CREATED, &status)
}

/// Returns the propagation policy, from `propagationPolicy` or the older `orphanDependents`.
fn resolve_propagation(policy: Option<&str>, orphan: Option<bool>) -> Result<Option<Propagation>, Failure> {
    match (policy, orphan) {
        (Some(_), Some(_)) => {
            let reason = "orphanDependents and propagationPolicy cannot both be set: leave out orphanDependents";
            Err(Failure::invalid_parameter("propagationPolicy", reason))
        }
        (Some(policy), None) => parse_propagation(policy).map(Some),
        (None, Some(true)) => Ok(Some(Propagation::Orphan)),
        (None, Some(false)) => Ok(Some(Propagation::Background)),
        (None, None) => Ok(None),
    }
}

fn parse_propagation(text: &str) -> Result<Propagation, Failure> {
    match text {
        "Background" => Ok(Propagation::Background),
        "Foreground" => Ok(Propagation::Foreground),
        "Orphan" => Ok(Propagation::Orphan),
        other => {
            let message =
                format!("Unsupported value: {other:?}: supported values: \"Background\", \"Foreground\", \"Orphan\"");
            Err(Failure::invalid_parameter("propagationPolicy", message))
        }
    }
}

fn parse_options(value: &Value) -> Result<DeleteOptions, Failure> {
    let mut options = DeleteOptions::default();
    match value {
        Value::Null => return Ok(options),
        Value::Object(_) => {}
        _ => return Err(Failure::bad_request("delete options must be an object of kind DeleteOptions")),
    }
    let wrong_type = |field: &str| Failure::bad_request(format!("DeleteOptions: {field} has the wrong type"));
    match &value["gracePeriodSeconds"] {
        Value::Null => {}
        other => options.grace_period_seconds = Some(other.as_i64().ok_or_else(|| wrong_type("gracePeriodSeconds"))?),
    }
    let policy = match &value["propagationPolicy"] {
        Value::Null => None,
        other => Some(other.as_str().ok_or_else(|| wrong_type("propagationPolicy"))?),
    };
    options.propagation = resolve_propagation(policy, value["orphanDependents"].as_bool())?;
    let preconditions = &value["preconditions"];
    options.uid = preconditions["uid"].as_str().filter(|u| !u.is_empty()).map(Uid::from);
    if let Some(text) = preconditions["resourceVersion"].as_str().filter(|t| !t.is_empty()) {
        options.resource_version =
            Some(Revision(text.parse().map_err(|_| wrong_type("preconditions.resourceVersion"))?));
    }
    for value in value["dryRun"].as_array().into_iter().flatten() {
        match value.as_str() {
            Some("All") => options.dry_run = true,
            _ => return Err(Failure::invalid_parameter("dryRun", "Unsupported value: supported values: \"All\"")),
        }
    }
    Ok(options)
}
