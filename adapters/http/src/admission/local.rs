//! Admission of writes that are not requests to a resource: those of the controllers, the
//! scheduler and host programs, and of the endpoints for documents.

use super::configurations::Snapshot;
use super::review::{Request, Review};
use super::versions::decode;
use crate::auth::user::{Identity, User};
use crate::routing::resource::{BUILTIN, Resource};
use crate::routing::route::{Address, Representation};
use crate::service::{ApiService, WeakService};
use crate::wire::error::Failure;
use futures_util::StreamExt as _;
use serde_json::{Value, json};
use std::sync::Arc;
use steersman_application::client::{ApiError, Client, Part, Selection, Write, WriteOptions};
use steersman_domain::ports::{ListPage, WatchStream};
use steersman_domain::{Key, Object, Revision, Stored, Str};
use steersman_driver::api::AdmissionHook;
use steersman_kubernetes::admission::Operation;

/// Writes of one batch that are reviewed at once. The webhook client keeps about as many connections.
const CONCURRENT_REVIEWS: usize = 24;

/// Returns the user that webhooks and policies see for a writer inside the process. The server's
/// own start and its agents have none: a webhook that needs a node must not keep that node away.
fn user_of(options: &WriteOptions) -> Option<&'static str> {
    match options.field_manager.as_str() {
        _ if !options.user.is_empty() => None,
        "controllers" => Some("system:kube-controller-manager"),
        "scheduler" => Some("system:kube-scheduler"),
        "steersman" => Some("system:steersman"),
        _ => None,
    }
}

struct LocalAdmission(WeakService);

#[async_trait::async_trait]
impl AdmissionHook for LocalAdmission {
    fn applies_to(&self, options: &WriteOptions) -> bool {
        user_of(options).is_some()
    }

    async fn admit(&self, writes: Vec<Write>, options: &WriteOptions) -> Vec<Result<Write, ApiError>> {
        let Some(service) = self.0.upgrade() else { return writes.into_iter().map(Ok).collect() };
        let identity = Identity::from(User::new(user_of(options).unwrap_or_default(), &[]));
        service.admit_all(writes, &identity, options).await
    }
}

/// A client whose writes pass admission as those of a user. It does not support atomic writes.
pub(crate) struct AdmittedClient {
    pub(crate) service: ApiService,
    pub(crate) identity: Identity,
}

#[async_trait::async_trait]
impl Client for AdmittedClient {
    async fn get(&self, key: &Key) -> Result<Arc<Stored>, ApiError> {
        self.service.api().get(key).await
    }

    async fn list(&self, selection: &Selection) -> Result<ListPage, ApiError> {
        self.service.api().list(selection).await
    }

    async fn watch(&self, selection: &Selection, after: Revision) -> Result<Box<dyn WatchStream>, ApiError> {
        self.service.api().watch(selection, after).await
    }

    async fn write(&self, writes: Vec<Write>, options: &WriteOptions) -> Vec<Result<Arc<Stored>, ApiError>> {
        let mut results = Vec::with_capacity(writes.len());
        for write in self.service.admit_all(writes, &self.identity, options).await {
            match write {
                Ok(write) => results.extend(self.service.api().write(vec![write], options).await),
                Err(error) => results.push(Err(error)),
            }
        }
        results
    }
}

/// Returns the object of a write, its operation and its subresource.
fn target(write: &Write) -> (Key, Operation, &'static str) {
    match write {
        Write::Create(object) | Write::Replace(object, _) => (object.key(), Operation::Create, ""),
        Write::Update(object, Part::Main) => (object.key(), Operation::Update, ""),
        Write::Update(object, Part::Status) => (object.key(), Operation::Update, "status"),
        Write::Update(object, Part::Finalize) => (object.key(), Operation::Update, "finalize"),
        Write::Delete(key, _) => (key.clone(), Operation::Delete, ""),
        Write::Evict(key, _) => (key.clone(), Operation::Create, "eviction"),
        Write::Bind { pod, .. } => (pod.clone(), Operation::Create, "binding"),
    }
}

/// Returns a failure of admission as an error that controllers report and retry.
fn rejection(key: Key, failure: &Failure) -> ApiError {
    let message = failure.message.split_once(" is forbidden: ").map_or(&*failure.message, |(_, cause)| cause);
    ApiError::Forbidden { key, message: message.to_owned() }
}

impl ApiService {
    /// Subjects the writes from inside the process to the webhooks and policies of this service.
    pub(crate) fn admit_local_writes(&self) {
        self.api().set_admission_hook(Arc::new(LocalAdmission(self.downgrade())));
    }

    async fn admit_all(
        &self,
        writes: Vec<Write>,
        identity: &Identity,
        options: &WriteOptions,
    ) -> Vec<Result<Write, ApiError>> {
        let configurations = match self.admission().get(self.api()).await {
            Ok(Some(configurations)) => configurations,
            Ok(None) => return writes.into_iter().map(Ok).collect(),
            Err(error) => return writes.iter().map(|_| Err(error.clone())).collect(),
        };
        let mut reviews = Vec::with_capacity(writes.len());
        for write in writes {
            reviews.push(self.admit_write(&configurations, write, identity, options));
        }
        futures_util::stream::iter(reviews).buffered(CONCURRENT_REVIEWS).collect().await
    }

    async fn admit_write(
        &self,
        configurations: &Snapshot,
        write: Write,
        identity: &Identity,
        options: &WriteOptions,
    ) -> Result<Write, ApiError> {
        let (key, operation, subresource) = target(&write);
        let Some(address) = self.address_of(&key, subresource).await? else { return Ok(write) };
        let delete_options = if let Write::Delete(_, options) = &write { Some(options) } else { None };
        let request =
            Request { address: &address, operation, name: key.object_name(), identity, options, delete_options };
        let Some(mut review) = Review::start(self, configurations, request) else { return Ok(write) };
        let old = match operation {
            Operation::Update | Operation::Delete => Some(self.api().get(&key).await?),
            Operation::Create | Operation::Connect => None,
        };
        Box::pin(review.admit_write(write, old)).await.map_err(|failure| rejection(key, &failure))
    }

    /// Returns the address of an object in its storage version, or else in a served one.
    async fn address_of(&self, key: &Key, subresource: &str) -> Result<Option<Address>, ApiError> {
        let names = key.kind_names();
        let address = |wire: Arc<Resource>| Address {
            wire,
            kind: key.kind,
            namespace: Some(key.object_namespace()).filter(|namespace| !namespace.is_empty()).map(Str::from),
            name: Some(key.object_name().into()),
            subresource: subresource.to_owned(),
        };
        let builtin =
            BUILTIN.iter().filter(|resource| resource.plural == names.plural && resource.group == names.group);
        let builtin = builtin.cloned().map(address).find(|address| address.representation() == Representation::Stored);
        if builtin.is_some() {
            return Ok(builtin);
        }
        let definitions = self.definitions().await?;
        let definition = definitions.get(&(Str::default(), format!("{}.{}", names.plural, names.group).into()));
        let served = definition.into_iter().flat_map(Resource::of_definition);
        Ok(served
            .max_by_key(|resource| resource.custom_version().is_some_and(|v| v.storage))
            .map(Arc::new)
            .map(address))
    }
}

impl Review {
    async fn admit_write(&mut self, write: Write, old: Option<Arc<Stored>>) -> Result<Write, Failure> {
        let old = match old {
            Some(old) => self.service.view(&self.address, old.object.clone()).await?,
            None => Value::Null,
        };
        let metadata = json!({"name": self.attributes.name, "namespace": self.attributes.namespace});
        let payload = match write {
            Write::Create(object) => return self.admit_object(object, &old, None).await.map(Write::Create),
            Write::Replace(object, uid) => {
                return Ok(Write::Replace(self.admit_object(object, &old, None).await?, uid));
            }
            Write::Update(object, part) => {
                return Ok(Write::Update(self.admit_object(object, &old, Some(part)).await?, part));
            }
            Write::Delete(..) => Value::Null,
            Write::Evict(..) => json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": metadata}),
            Write::Bind { ref node, .. } => {
                json!({"apiVersion": "v1", "kind": "Binding", "metadata": metadata, "target": {"kind": "Node", "name": node}})
            }
        };
        self.admit(payload, &old).await.map(|_| write)
    }

    /// Admits a new object, or the part of an existing one.
    async fn admit_object(&mut self, mut object: Object, old: &Value, part: Option<Part>) -> Result<Object, Failure> {
        let service = self.service.clone();
        if part.is_none() {
            self.add_defaults(&mut object).await?;
        }
        if let Some(changed) = self.mutate(&service.view(&self.address, object.clone()).await?, old).await? {
            let changed = service.for_storage(&self.address.wire, decode(&self.address, changed)?).await?;
            if changed.key() != object.key() {
                return Err(Failure::bad_request("admission may not change the name or namespace of this object"));
            }
            object = changed;
        }
        if self.validates() {
            let trial = WriteOptions { dry_run: true, ..WriteOptions::default() };
            let completed = match part {
                Some(part) => service.api().update(object.clone(), part, &trial).await,
                None => service.api().create(object.clone(), &trial).await,
            };
            // A trial may fail for the lack of an earlier write of its batch. The write itself decides.
            let completed = completed.map_or_else(|_| object.clone(), |stored| outcome(&object, &stored));
            if object.meta().name.is_empty() {
                object.meta_mut().name = completed.meta().name.clone();
                self.set_name(&completed.meta().name);
            }
            self.validate(&service.view(&self.address, completed).await?, old).await?;
        }
        Ok(object)
    }
}

/// Returns the object that a write leads to, given the result of its dry run. For an update that
/// removes the last finalizer, that result is the old object.
pub(crate) fn outcome(written: &Object, trial: &Stored) -> Object {
    let is_removed = written.meta().finalizers.is_empty() && trial.object.meta().is_deleting();
    if is_removed && !trial.object.meta().finalizers.is_empty() { written.clone() } else { trial.object.clone() }
}
