//! The admission of writes by webhooks and policies.

use super::commit::{Committed, MODIFIED};
use super::decode::decode_object;
use super::scale::{rescaled, scale_of};
use super::{WriteRequest, definition_warnings};
use crate::address::Address;
use crate::admission::review::{Request, Review, without_empty};
use crate::admission::versions::encode;
use crate::managed_fields;
use crate::status::Failure;
use serde_json::{Map, Value};
use std::sync::Arc;
use steersman_application::client::{ApiError, Client as _, DeleteOptions, Selection, WriteOptions};
use steersman_application::controllers::load_balancer::{request_warning, settings_for_request};
use steersman_domain::dynamic::builtin::CUSTOM_RESOURCE_DEFINITION;
use steersman_domain::{ConfigMap, Key, Kind, Object, Revision, Service, Stored, Taint};
use steersman_driver::api::{Api, FieldTracker, TrackedUpdate, merge_string_data};
use steersman_kubernetes::admission::Operation;

/// Maximum reviews of a write whose object others change meanwhile. Each calls all webhooks again.
const MAX_REVIEWS: usize = 20;

/// An object as admission has changed it, or the error of the write, which a retry may avoid.
pub(crate) type Reviewed = Result<Result<Object, ApiError>, Failure>;

type Written = Result<Arc<Stored>, ApiError>;

/// The context of a reviewed write: a single request, or a batch.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum WriteContext {
    Alone,
    /// Its dry run may fail for the lack of an earlier write of the batch. The write itself then decides.
    InBatch,
}

/// Returns what the webhooks of an address see of an object.
fn view(address: &Address, stored: &Stored) -> Value {
    if address.subresource == "scale" { scale_of(address, stored) } else { encode(address, &stored.object) }
}

/// Returns the object that a write leads to, given the result of its dry run. For an update that
/// removes the last finalizer, that result is the old object.
fn outcome(written: &Object, trial: &Stored) -> Object {
    let is_removed = written.meta().finalizers.is_empty() && trial.object.meta().is_deleting();
    if is_removed && !trial.object.meta().finalizers.is_empty() { written.clone() } else { trial.object.clone() }
}

/// Adds the taint that a node has in Kubernetes until a controller finds it ready.
fn taint_new_node(object: &mut Object) {
    let taint = Taint { key: "node.kubernetes.io/not-ready".into(), effect: "NoSchedule".into(), ..Taint::default() };
    if let Object::Node(node) = object
        && !node.spec.taints.iter().any(|own| own.key == taint.key && own.effect == taint.effect)
    {
        Arc::make_mut(node).spec.taints.push(taint);
    }
}

/// Removes what followed from the classes of a pod, if a mutation has chosen other classes and left it.
fn forget_replaced_classes(object: &mut Object, before: &Object) {
    let (Object::Pod(pod), Object::Pod(before)) = (object, before) else { return };
    let spec = &mut Arc::make_mut(pod).spec;
    if spec.priority_class_name != before.spec.priority_class_name && spec.priority == before.spec.priority {
        spec.priority = None;
        spec.preemption_policy.take_if(|policy| Some(&*policy) == before.spec.preemption_policy.as_ref());
    }
    if spec.runtime_class_name != before.spec.runtime_class_name && spec.overhead == before.spec.overhead {
        spec.overhead = Default::default();
    }
}

/// Does what Kubernetes does when it reads an object, before any admission.
fn convert(object: &mut Object) {
    match object {
        // Namespace selectors rely on this label from the start.
        Object::Namespace(namespace) => {
            let metadata = &mut Arc::make_mut(namespace).metadata;
            metadata.labels.insert("kubernetes.io/metadata.name", metadata.name.clone());
        }
        Object::Secret(secret) => merge_string_data(Arc::make_mut(secret)),
        _ => {}
    }
}

/// Returns whether an earlier deletion is in progress to which this one adds nothing.
fn is_repeated(old: &Stored, delete: &DeleteOptions) -> bool {
    let meta = old.object.meta();
    let is_pending = match (&old.object, meta.deletion_grace_period_seconds) {
        (Object::Namespace(namespace), _) => !namespace.spec.finalizers.is_empty(),
        (_, Some(grace @ 1..)) => delete.grace_period_seconds.is_none_or(|requested| requested >= grace),
        _ => false,
    };
    is_pending
        && meta.is_deleting()
        && delete.uid.as_ref().is_none_or(|uid| *uid == meta.uid)
        && delete.resource_version.is_none_or(|revision| revision == old.revision)
}

/// Returns the object for the validating stage.
fn completed(written: &Object, trial: Committed, place: WriteContext) -> Reviewed {
    match trial {
        Ok(Ok(trial)) => Ok(Ok(outcome(written, &trial))),
        _ if place == WriteContext::InBatch => Ok(Ok(written.clone())),
        failed => Ok(failed?.map(|trial| trial.object.clone())),
    }
}

impl WriteRequest<'_> {
    pub(crate) fn dry_run(&self) -> WriteOptions {
        WriteOptions { dry_run: true, atomic: false, request: None, ..self.options.clone() }
    }

    pub(crate) fn request(&self, operation: Operation) -> Request<'_> {
        let WriteRequest { address, identity, options, .. } = *self;
        let name = address.name.as_deref().unwrap_or_default();
        Request { address, operation, name, identity, options, implied: &self.implied, delete_options: None }
    }

    async fn start_review(&self, request: Request<'_>) -> Result<Option<Box<Review>>, Failure> {
        let configurations = self.server.admission().get(self.api()).await?;
        Ok(configurations.and_then(|configurations| Review::start(self.server, &configurations, request)))
    }

    /// Admits and creates an object that has its managed fields.
    pub async fn create(&mut self, mut object: Object) -> Committed {
        if self.api().is_strict() && !self.options.user.is_empty() {
            taint_new_node(&mut object);
        }
        let request = Request { name: &object.meta().name, ..self.request(Operation::Create) };
        if let Some(mut review) = self.start_review(request).await? {
            let reviewed = Box::pin(self.review_create(&mut review, object, WriteContext::Alone)).await;
            self.warnings.extend(review.take_warnings());
            object = match reviewed? {
                Ok(object) => object,
                Err(error) => return Ok(Err(error)),
            };
        }
        let created = self.create_admitted(object).await?;
        Ok(self.with_warnings(created, None).await)
    }

    /// Checks whether admission would accept an object, regardless of its name. Nothing is stored.
    pub async fn check_create(&mut self, mut object: Object) -> Result<(), Failure> {
        let request = Request { name: &object.meta().name, ..self.request(Operation::Create) };
        if let Some(mut review) = self.start_review(request).await? {
            object = Box::pin(self.review_create(&mut review, object, WriteContext::Alone)).await??;
        }
        self.try_admitted(object).await??;
        Ok(())
    }

    /// Adds the warnings that depend on the written object and on its predecessor.
    async fn with_warnings(&mut self, written: Written, old: Option<Arc<Stored>>) -> Written {
        if let Some(new) = written.as_ref().ok().filter(|new| Api::has_pod_security(&new.key)) {
            let old = old.as_ref().map(|old| &old.object);
            let warnings = Box::pin(self.api().pod_security_warnings(&new.object, old, &self.options.user)).await;
            // The write has happened, so it cannot fail any more.
            self.warnings.extend(warnings.unwrap_or_else(|error| vec![format!("cannot check Pod Security: {error}")]));
        }
        if let Some(service) = written.as_ref().ok().and_then(|new| new.typed::<Service>())
            && !self.api().is_strict()
            && let Some(key) = settings_for_request(service)
        {
            let settings = self.api().get_local(&key).await.ok();
            let settings = settings.as_ref().and_then(|stored| stored.typed::<ConfigMap>());
            self.warnings.extend(request_warning(service, settings.map(Arc::as_ref)));
        }
        if let Ok(new) = &written
            && self.warns_of_sets()
        {
            self.warnings.extend(definition_warnings::of_new_sets(&new.object, old.as_ref().map(|old| &old.object)));
        }
        written
    }

    fn warns_of_sets(&self) -> bool {
        self.address.wire.is(&CUSTOM_RESOURCE_DEFINITION) && self.api().kubernetes_version().minor() >= 37
    }

    pub(crate) async fn review_create(&self, review: &mut Review, mut object: Object, place: WriteContext) -> Reviewed {
        convert(&mut object);
        review.add_defaults(&mut object).await?;
        let mut shown = encode(self.address, &object);
        if let Object::Pod(_) = object {
            shown["status"] = Value::Object(Map::new());
        }
        if let Some(changed) = review.mutate(&shown, &Value::Null).await? {
            let before = std::mem::replace(&mut object, decode_object(self.address, changed, None, false)?);
            forget_replaced_classes(&mut object, &before);
        }
        if review.validates() {
            let trial = self.try_admitted(object.clone()).await;
            let trial = match completed(&object, trial, place)? {
                Ok(trial) => trial,
                failed => return Ok(failed),
            };
            object.meta_mut().name = trial.meta().name.clone();
            review.set_name(&trial.meta().name);
            review.validate(&encode(self.address, &trial), &Value::Null).await?;
        }
        Ok(Ok(object))
    }

    /// Admits an update, and replaces the part of the object that the address names.
    pub async fn update(&mut self, object: Object, tracker: &dyn FieldTracker) -> Committed {
        let key = object.key();
        if object.meta().is_deleting() && object.meta().finalizers.is_empty() && self.address.subresource.is_empty() {
            let updated = Box::pin(self.update_reviewed(object.clone(), tracker)).await?;
            let with_revision = |stored: Arc<Stored>| {
                let mut last = outcome(&object, &stored);
                last.meta_mut().resource_version = stored.revision;
                Arc::new(Stored::new(key, stored.revision, last))
            };
            return Ok(updated.map(with_revision));
        }
        let may_warn = Api::has_pod_security(&key) || key.kind == Kind::Service || self.warns_of_sets();
        if !may_warn || !matches!(self.address.subresource.as_str(), "" | "ephemeralcontainers") {
            return self.update_reviewed(object, tracker).await;
        }
        let old = self.api().get_local(&key).await.ok();
        let updated = Box::pin(self.update_reviewed(object, tracker)).await?;
        Ok(self.with_warnings(updated, old).await)
    }

    async fn update_reviewed(&mut self, object: Object, tracker: &dyn FieldTracker) -> Committed {
        let Some(review) = self.start_review(self.request(Operation::Update)).await? else {
            return self.update_admitted(object, self.options, tracker).await;
        };
        let is_unconditional = object.meta().resource_version == Revision::default();
        let mut attempts = 1..MAX_REVIEWS;
        loop {
            let reviewed = Box::pin(self.review_update(&review, object.clone(), tracker, WriteContext::Alone)).await;
            self.warnings.extend(review.take_warnings());
            let result = match reviewed? {
                Ok(object) => Box::pin(self.update_admitted(object, self.options, tracker)).await?,
                Err(error) => Err(error),
            };
            if !(is_unconditional && matches!(result, Err(ApiError::Conflict { .. })) && attempts.next().is_some()) {
                return Ok(result);
            }
        }
    }

    /// Returns the object with the revision that the verdicts hold for.
    pub(crate) async fn review_update(
        &self,
        review: &Review,
        mut object: Object,
        tracker: &dyn FieldTracker,
        place: WriteContext,
    ) -> Reviewed {
        let address = self.address;
        let key = object.key();
        let expected = object.meta().resource_version;
        let old = match self.api().get(&key).await {
            Ok(old) if expected == Revision::default() || expected == old.revision => old,
            Ok(_) => return Ok(Err(ApiError::Conflict { key, message: MODIFIED.into() })),
            Err(error) => return Ok(Err(error)),
        };
        let old = self.server.present(&address.wire, old).await?;
        object.meta_mut().resource_version = old.revision;
        convert(&mut object);
        // Mutations see the writer as an owner already.
        let mut new = object.clone();
        let manager = &self.options.field_manager;
        tracker.track(TrackedUpdate { old: &old, part: address.part(), manager, now: self.api().now() }, &mut new);
        let new = Stored::new(key.clone(), old.revision, new);
        let before = view(address, &old);
        if let Some(changed) = review.mutate(&view(address, &new), &before).await? {
            let mut changed = match address.subresource.as_str() {
                "scale" => rescaled(address, &new, &changed)?,
                _ => decode_object(address, changed, Some(&old), false)?,
            };
            if managed_fields::read(&changed) == managed_fields::read(&new.object) {
                managed_fields::copy(&mut changed, &object);
            }
            object = changed;
        }
        object.meta_mut().resource_version = old.revision;
        if review.validates() {
            let trial = self.update_admitted(object.clone(), &self.dry_run(), tracker).await;
            match completed(&object, trial, place)? {
                Ok(trial) => review.validate(&view(address, &Stored::new(key, old.revision, trial)), &before).await?,
                failed => return Ok(failed),
            }
        }
        Ok(Ok(object))
    }

    /// Admits a deletion and performs it.
    pub async fn delete(&mut self, key: &Key, delete: &DeleteOptions) -> Committed {
        if matches!(key.kind, Kind::Pod | Kind::Namespace)
            && !self.options.user.is_empty()
            && self.api().get_local(key).await.is_ok_and(|old| is_repeated(&old, delete))
            && let Some(old) = self.api().get(key).await.ok().filter(|old| is_repeated(old, delete))
        {
            return Ok(Ok(old));
        }
        let request = self.request(Operation::Delete);
        let request = Request { name: key.name.as_str(), delete_options: Some(delete), ..request };
        let Some(review) = self.start_review(request).await? else {
            return Ok(self.api().delete_visibly(key, delete, self.options).await);
        };
        let mut attempts = 1..MAX_REVIEWS;
        loop {
            let verdict = Box::pin(self.review_delete(&review, key)).await;
            self.warnings.extend(review.take_warnings());
            let old = match verdict? {
                Ok(old) => old,
                failed => return Ok(failed),
            };
            let is_unconditional = delete.resource_version.is_none()
                && delete.uid.as_ref().is_none_or(|uid| *uid == old.object.meta().uid);
            let reviewed =
                DeleteOptions { resource_version: delete.resource_version.or(Some(old.revision)), ..delete.clone() };
            match self.api().delete_visibly(key, &reviewed, self.options).await {
                Err(ApiError::Conflict { .. }) if is_unconditional && attempts.next().is_some() => {}
                result => return Ok(result),
            }
        }
    }

    /// Returns the object that the verdicts hold for.
    pub(crate) async fn review_delete(&self, review: &Review, key: &Key) -> Committed {
        let old = match self.api().get(key).await {
            Ok(old) => self.server.present(&self.address.wire, old).await?,
            failed => return Ok(failed),
        };
        review.admit(Value::Null, &view(self.address, &old)).await?;
        Ok(Ok(old))
    }

    /// Deletes the selected objects, each after its own admission. Stops at the first denial.
    pub async fn delete_all(
        &mut self,
        selection: &Selection,
        delete: &DeleteOptions,
    ) -> Result<Vec<Arc<Stored>>, Failure> {
        let Some(configurations) = self.server.admission().get(self.api()).await? else {
            return Ok(self.api().delete_selected(selection, delete, self.options).await?);
        };
        let items = self.api().list(selection).await?.items;
        let request = self.request(Operation::Delete);
        let is_named = |stored: &Arc<Stored>| {
            Review::start(self.server, &configurations, Request { name: stored.key.name.as_str(), ..request }).is_some()
        };
        if !items.iter().any(is_named) {
            return Ok(self.api().delete_selected(selection, delete, self.options).await?);
        }
        self.delete_each(items, delete).await
    }

    /// Deletes these objects, unless they are gone. Stops at the first denial.
    pub async fn delete_each(
        &mut self,
        items: Vec<Arc<Stored>>,
        delete: &DeleteOptions,
    ) -> Result<Vec<Arc<Stored>>, Failure> {
        let mut deleted = Vec::with_capacity(items.len());
        for stored in items {
            match self.delete(&stored.key, delete).await? {
                Err(ApiError::NotFound(_)) => {}
                result => deleted.push(result?),
            }
        }
        Ok(deleted)
    }

    /// Admits an object that is posted to a subresource, such as an Eviction. Returns it with its changes.
    pub async fn admit_posted(&mut self, mut object: Value) -> Result<Value, Failure> {
        if let Some(Value::Object(metadata)) = object.get_mut("metadata") {
            metadata.insert("namespace".into(), self.address.namespace.as_deref().into());
        }
        self.admit_payload(Operation::Create, object).await
    }

    /// Admits a request that reaches into a pod, with its options.
    pub async fn admit_connect(&mut self, options: Value) -> Result<(), Failure> {
        self.admit_payload(Operation::Connect, without_empty(options)).await.map(drop)
    }

    async fn admit_payload(&mut self, operation: Operation, mut object: Value) -> Result<Value, Failure> {
        let Some(review) = self.start_review(self.request(operation)).await? else { return Ok(object) };
        if let Some((gvk, fields)) = review.payload().zip(object.as_object_mut()) {
            fields.insert("apiVersion".into(), gvk.api_version().into());
            fields.insert("kind".into(), gvk.kind.into());
        }
        let result = Box::pin(review.admit(object, &Value::Null)).await;
        self.warnings.extend(review.take_warnings());
        result
    }
}
