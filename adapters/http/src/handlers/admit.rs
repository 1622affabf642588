//! The admission of requests by webhooks and policies, around their writes.

use crate::admission::local::{AdmittedClient, outcome};
use crate::admission::review::{Request, Review, without_empty};
use crate::admission::versions::encode;
use crate::handlers::commit::{Committed, MODIFIED};
use crate::handlers::proxy::path_below_proxy;
use crate::handlers::scale::{rescaled, scale_of};
use crate::routing::route::Address;
use crate::service::Call;
use crate::wire::error::Failure;
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};
use std::sync::Arc;
use steersman_application::client::{ApiError, Client as _, DeleteOptions, Selection, WriteOptions};
use steersman_domain::{Key, Object, Revision, Stored};
use steersman_driver::api::FieldTracker;
use steersman_kubernetes::admission::Operation;

/// Maximum reviews of a write whose object others change meanwhile. Each calls all webhooks again.
const MAX_REVIEWS: usize = 20;

fn dry_run(options: &WriteOptions) -> WriteOptions {
    WriteOptions { dry_run: true, request: None, ..options.clone() }
}

/// Returns what the webhooks of an address see of an object.
fn view(address: &Address, stored: &Stored) -> Value {
    if address.subresource == "scale" { scale_of(address, stored) } else { encode(address, &stored.object) }
}

impl Call<'_> {
    fn request<'r>(&'r self, address: &'r Address, operation: Operation, options: &'r WriteOptions) -> Request<'r> {
        let name = address.name.as_deref().unwrap_or_default();
        Request { address, operation, name, identity: self.identity, options, delete_options: None }
    }

    /// Returns a client for the writes of a request that does not address one resource.
    pub(crate) fn admitted_client(&self) -> AdmittedClient {
        AdmittedClient { service: self.service.clone(), identity: self.identity.clone() }
    }

    async fn start_review(&self, request: Request<'_>) -> Result<Option<Box<Review>>, Failure> {
        let configurations = self.service.admission().get(self.api()).await?;
        Ok(configurations.and_then(|configurations| Review::start(self.service, &configurations, request)))
    }

    /// Admits and creates an object that has its managed fields.
    pub(crate) async fn commit_create(
        &mut self,
        address: &Address,
        object: Object,
        options: &WriteOptions,
    ) -> Committed {
        let request = Request { name: &object.meta().name, ..self.request(address, Operation::Create, options) };
        let Some(mut review) = self.start_review(request).await? else {
            return self.create_admitted(address, object, options).await;
        };
        let result = Box::pin(self.create_reviewed(&mut review, address, object, options)).await;
        self.warnings.extend(review.take_warnings());
        result
    }

    async fn create_reviewed(
        &self,
        review: &mut Review,
        address: &Address,
        mut object: Object,
        options: &WriteOptions,
    ) -> Committed {
        if let Object::Namespace(namespace) = &mut object {
            // Namespace selectors rely on this label from the start.
            let metadata = &mut Arc::make_mut(namespace).metadata;
            metadata.labels.insert("kubernetes.io/metadata.name", metadata.name.clone());
        }
        review.add_defaults(&mut object).await?;
        if let Some(changed) = review.mutate(&encode(address, &object), &Value::Null).await? {
            object = self.decode_object(address, changed, None)?;
        }
        if review.validates() {
            let trial = match self.create_admitted(address, object.clone(), &dry_run(options)).await? {
                Ok(trial) => trial,
                failed => return Ok(failed),
            };
            object.meta_mut().name = trial.object.meta().name.clone();
            review.set_name(&trial.object.meta().name);
            review.validate(&view(address, &trial), &Value::Null).await?;
        }
        self.create_admitted(address, object, options).await
    }

    /// Admits an update, and replaces the part of the object that the address names.
    pub(crate) async fn commit_update(
        &mut self,
        address: &Address,
        object: Object,
        options: &WriteOptions,
        tracker: &dyn FieldTracker,
    ) -> Committed {
        let Some(review) = self.start_review(self.request(address, Operation::Update, options)).await? else {
            return self.update_admitted(address, object, options, tracker).await;
        };
        let is_unconditional = object.meta().resource_version == Revision::default();
        let mut attempts = 1..MAX_REVIEWS;
        loop {
            let result = Box::pin(self.update_reviewed(&review, address, object.clone(), options, tracker)).await;
            self.warnings.extend(review.take_warnings());
            if !(is_unconditional && matches!(result, Ok(Err(ApiError::Conflict { .. }))) && attempts.next().is_some())
            {
                return result;
            }
        }
    }

    async fn update_reviewed(
        &self,
        review: &Review,
        address: &Address,
        mut object: Object,
        options: &WriteOptions,
        tracker: &dyn FieldTracker,
    ) -> Committed {
        let key = object.key();
        let expected = object.meta().resource_version;
        let old = match self.api().get(&key).await {
            Ok(old) if expected == Revision::default() || expected == old.revision => old,
            Ok(_) => return Ok(Err(ApiError::Conflict { key, message: MODIFIED.into() })),
            failed => return Ok(failed),
        };
        let old = self.service.present(&address.wire, old).await?;
        object.meta_mut().resource_version = old.revision;
        let new = Stored::new(key.clone(), old.revision, object);
        let before = view(address, &old);
        let mut object = match review.mutate(&view(address, &new), &before).await? {
            Some(changed) if address.subresource == "scale" => rescaled(address, &new, &changed)?,
            Some(changed) => self.decode_object(address, changed, Some(&old))?,
            None => new.object.clone(),
        };
        // The verdicts hold for this revision only.
        object.meta_mut().resource_version = old.revision;
        if review.validates() {
            let trial = match self.update_admitted(address, object.clone(), &dry_run(options), tracker).await? {
                Ok(trial) => Stored::new(key, old.revision, outcome(&object, &trial)),
                failed => return Ok(failed),
            };
            review.validate(&view(address, &trial), &before).await?;
        }
        self.update_admitted(address, object, options, tracker).await
    }

    /// Admits a deletion and performs it.
    pub(crate) async fn commit_delete(
        &mut self,
        address: &Address,
        key: &Key,
        delete: &DeleteOptions,
        options: &WriteOptions,
    ) -> Committed {
        let request = self.request(address, Operation::Delete, options);
        let request = Request { name: key.object_name(), delete_options: Some(delete), ..request };
        let Some(review) = self.start_review(request).await? else {
            return Ok(self.api().delete_as(key, delete, options).await);
        };
        let mut attempts = 1..MAX_REVIEWS;
        loop {
            let old = match self.api().get(key).await {
                Ok(old) => self.service.present(&address.wire, old).await?,
                failed => return Ok(failed),
            };
            let verdict = Box::pin(review.admit(Value::Null, &view(address, &old))).await;
            self.warnings.extend(review.take_warnings());
            verdict?;
            let is_unconditional = delete.resource_version.is_none()
                && delete.uid.as_ref().is_none_or(|uid| *uid == old.object.meta().uid);
            let reviewed =
                DeleteOptions { resource_version: delete.resource_version.or(Some(old.revision)), ..delete.clone() };
            match self.api().delete_as(key, &reviewed, options).await {
                Err(ApiError::Conflict { .. }) if is_unconditional && attempts.next().is_some() => {}
                result => return Ok(result),
            }
        }
    }

    /// Deletes the selected objects, each after its own admission. Stops at the first denial.
    pub(crate) async fn commit_delete_all(
        &mut self,
        address: &Address,
        selection: &Selection,
        delete: &DeleteOptions,
        options: &WriteOptions,
    ) -> Result<Vec<Arc<Stored>>, Failure> {
        let Some(configurations) = self.service.admission().get(self.api()).await? else {
            return Ok(self.api().delete_selected(selection, delete, options).await?);
        };
        let items = self.api().list(selection).await?.items;
        let request = self.request(address, Operation::Delete, options);
        let is_named = |stored: &Arc<Stored>| {
            Review::start(self.service, &configurations, Request { name: stored.key.object_name(), ..request })
                .is_some()
        };
        if !items.iter().any(is_named) {
            return Ok(self.api().delete_selected(selection, delete, options).await?);
        }
        self.commit_delete_each(address, items, delete, options).await
    }

    /// Deletes these objects, unless they are gone. Stops at the first denial.
    pub(crate) async fn commit_delete_each(
        &mut self,
        address: &Address,
        items: Vec<Arc<Stored>>,
        delete: &DeleteOptions,
        options: &WriteOptions,
    ) -> Result<Vec<Arc<Stored>>, Failure> {
        let mut deleted = Vec::with_capacity(items.len());
        for stored in items {
            match self.commit_delete(address, &stored.key, delete, options).await? {
                Err(ApiError::NotFound(_)) => {}
                result => deleted.push(result?),
            }
        }
        Ok(deleted)
    }

    /// Admits an object that is posted to a subresource, such as an Eviction. Returns it with its changes.
    pub(crate) async fn admit_posted(
        &mut self,
        address: &Address,
        object: Value,
        options: &WriteOptions,
    ) -> Result<Value, Failure> {
        let review = self.start_review(self.request(address, Operation::Create, options)).await?;
        self.admit_payload(review, object).await
    }

    /// Admits a request that reaches into a pod.
    pub(crate) async fn admit_connect(&mut self, address: &Address) -> Result<(), Failure> {
        let path = percent_decode_str(path_below_proxy(self.uri).unwrap_or_default()).decode_utf8_lossy();
        let options = WriteOptions { user: (*self.user.name).into(), ..WriteOptions::default() };
        let review = self.start_review(self.request(address, Operation::Connect, &options)).await?;
        let all = |name: &'static str| {
            let pairs = form_urlencoded::parse(self.uri.query().unwrap_or_default().as_bytes());
            pairs.filter(move |pair| pair.0 == name).map(|pair| pair.1.into_owned())
        };
        let flag = |name| self.query.flag(name).ok().filter(|is_set| *is_set);
        let ports: Vec<u16> = all("ports").collect::<Vec<_>>().join(",").split(',').flat_map(str::parse).collect();
        let object = match address.subresource.as_str() {
            "proxy" => json!({"path": format!("/{path}")}),
            "portforward" => json!({"ports": ports}),
            _ => json!({"stdin": flag("stdin"), "stdout": flag("stdout"), "stderr": flag("stderr"), "tty": flag("tty"),
                "container": self.query.get("container"), "command": all("command").collect::<Vec<_>>()}),
        };
        self.admit_payload(review, without_empty(object)).await.map(drop)
    }

    async fn admit_payload(&mut self, review: Option<Box<Review>>, mut object: Value) -> Result<Value, Failure> {
        let Some(review) = review else { return Ok(object) };
        if let Some((gvk, fields)) = review.payload().zip(object.as_object_mut()) {
            fields.insert("apiVersion".into(), gvk.api_version().into());
            fields.insert("kind".into(), gvk.kind.into());
        }
        let result = Box::pin(review.admit(object, &Value::Null)).await;
        self.warnings.extend(review.take_warnings());
        result
    }
}
