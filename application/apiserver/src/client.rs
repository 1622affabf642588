//! The API server for writers in its process: controllers, the scheduler, host programs and simulations.

mod rewrite;

use crate::access::user::{Identity, User};
use crate::address::{Address, Representation};
use crate::admission::review::{Request, Review};
use crate::admission_config::Snapshot;
use crate::managed_fields::UpdateTracker;
use crate::resource::{BUILTIN, Resource};
use crate::server::ApiServer;
use crate::status::Failure;
use crate::write::decode::decode_object;
use crate::write::{Committed, WriteContext, WriteRequest};
use futures_util::StreamExt as _;
use serde_json::{Value, json};
use std::sync::Arc;
use steersman_application::client::{ApiError, Client, Part, Selection, Write, WriteOptions};
use steersman_application::service_account::{Token, TokenRequest};
use steersman_domain::dynamic::Dynamic;
use steersman_domain::ports::{ListPage, WatchStream};
use steersman_domain::{Key, MetricReport, Object, Revision, Stored, Str};
use steersman_kubernetes::Gvk;
use steersman_kubernetes::admission::Operation;

/// Writes of one batch that are reviewed at once. The webhook client keeps about as many connections.
const CONCURRENT_REVIEWS: usize = 24;

type WriteResult = Result<Arc<Stored>, ApiError>;

impl ApiServer {
    /// Returns a client whose writes pass admission and schemas as those of a user's requests.
    pub fn client(&self, identity: Identity) -> Arc<dyn Client> {
        Arc::new(LocalClient { server: self.clone(), identity, applies_schemas: true })
    }

    /// Returns the client of a control loop. Its writes pass admission but no schema, since it must be
    /// able to release a custom object that its current definition rejects.
    pub fn control_client(&self, user: &str) -> Arc<dyn Client> {
        Arc::new(LocalClient { server: self.clone(), identity: User::new(user, &[]).into(), applies_schemas: false })
    }

    /// Returns the resource of an object in a preferred version, else in its storage version, or in a served one.
    async fn resource_of(&self, key: &Key, version: &str) -> Result<Option<Arc<Resource>>, ApiError> {
        let names = key.kind_names();
        let builtin = BUILTIN.iter().filter(|it| it.plural == names.plural && it.group == names.group);
        let is_stored =
            |wire: &&Arc<Resource>| Address::of(Arc::clone(wire), key, "").representation() == Representation::Stored;
        if let Some(builtin) = builtin.filter(is_stored).min_by_key(|wire| wire.version != version) {
            return Ok(Some(builtin.clone()));
        }
        let definitions = self.definitions().await?;
        let definition = definitions.get(&(Str::default(), format!("{}.{}", names.plural, names.group).into()));
        let served = definition.into_iter().flat_map(Resource::of_definition);
        let rank = |it: &Resource| (it.version == version, it.custom_version().is_some_and(|version| version.storage));
        Ok(served.max_by_key(rank).map(Arc::new))
    }
}

struct LocalClient {
    server: ApiServer,
    identity: Identity,
    applies_schemas: bool,
}

#[async_trait::async_trait]
impl Client for LocalClient {
    async fn get(&self, key: &Key) -> Result<Arc<Stored>, ApiError> {
        self.server.api().get(key).await
    }

    async fn list(&self, selection: &Selection) -> Result<ListPage, ApiError> {
        self.server.api().list(selection).await
    }

    async fn watch(&self, selection: &Selection, after: Revision) -> Result<Box<dyn WatchStream>, ApiError> {
        self.server.api().watch(selection, after).await
    }

    async fn write(&self, writes: Vec<Write>, options: &WriteOptions) -> Vec<WriteResult> {
        if self.applies_schemas && writes.iter().any(|write| dynamic(write).is_some()) {
            return Box::pin(self.write_with_schemas(writes, options)).await;
        }
        if !options.atomic && writes.iter().any(|write| rewrite::custom_update(write).is_some()) {
            return Box::pin(self.write_with_rewrites(writes, options)).await;
        }
        self.write_batch(writes, options).await
    }

    async fn report(&self, reports: Vec<MetricReport>) -> Result<(), ApiError> {
        self.server.api().report(reports).await
    }

    async fn request_token(&self, request: &TokenRequest) -> Result<Token, ApiError> {
        self.server.api().request_token(request).await
    }
}

/// Returns the object of a write if its rules are in a schema.
fn dynamic(write: &Write) -> Option<&Dynamic> {
    match write {
        Write::Create(object) | Write::Update(object, _) => Dynamic::of(object),
        Write::Delete(..) | Write::Evict(..) | Write::Replace(..) | Write::Bind { .. } => None,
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

impl LocalClient {
    async fn address(&self, write: &Write) -> Result<Option<Address>, ApiError> {
        let (key, _, subresource) = target(write);
        let version = dynamic(write).map_or("", |it| Gvk::from_api_version(it.api_version(), it.kind()).version);
        Ok(self.server.resource_of(&key, version).await?.map(|wire| Address::of(wire, &key, subresource)))
    }

    /// Performs writes one by one, since each may change the schema of the next. Those of a transaction
    /// are only tried that way.
    async fn write_with_schemas(&self, writes: Vec<Write>, options: &WriteOptions) -> Vec<WriteResult> {
        if options.atomic {
            let trial = WriteOptions { dry_run: true, atomic: false, request: None, ..options.clone() };
            for write in &writes {
                if let Some(Err(error @ ApiError::Invalid { .. })) = self.request(write, &trial).await {
                    return vec![Err(error); writes.len()];
                }
            }
            return self.write_batch(writes, options).await;
        }
        let mut results = Vec::with_capacity(writes.len());
        for write in writes {
            match self.request(&write, options).await {
                Some(result) => results.push(result),
                None => results.extend(self.write_batch(vec![write], options).await),
            }
        }
        results
    }

    /// Performs a write as a request over the network is, if its kind has a schema.
    async fn request(&self, write: &Write, options: &WriteOptions) -> Option<WriteResult> {
        let mut value = dynamic(write)?.value();
        let address = match self.address(write).await {
            Ok(address) => address?,
            Err(error) => return Some(Err(error)),
        };
        let key = address.partial_key();
        let mut problems = self.server.remove_absent_fields(address.gvk(), &mut value);
        problems.extend(address.wire.check_fields(&value));
        let mut warnings: Vec<String> = problems.into_iter().map(|it| it.message).collect();
        let mut request = WriteRequest {
            server: &self.server,
            identity: &self.identity,
            address: &address,
            options,
            implied: Vec::new(),
            warnings: &mut warnings,
        };
        let result: Committed = match (decode_object(&address, value, None, false), write) {
            (Ok(object), Write::Create(_)) => request.create(object).await,
            (Ok(object), _) => request.update(object, &UpdateTracker(Some(&address))).await,
            (Err(failure), _) => Ok(Err(failure.cause.map_or(ApiError::BadRequest(failure.message), |cause| *cause))),
        };
        warnings.iter().for_each(|warning| tracing::warn!(object = %key, "{warning}"));
        Some(result.unwrap_or_else(|failure| Err(failure.into_error(key))))
    }

    /// Reviews writes at once, and performs the admitted ones together. One rejection stops a transaction.
    async fn write_batch(&self, writes: Vec<Write>, options: &WriteOptions) -> Vec<WriteResult> {
        let api = self.server.api();
        let configurations = match self.server.admission().get(api).await {
            Ok(Some(configurations)) => configurations,
            Ok(None) => return api.write(writes, options).await,
            Err(error) => return vec![Err(error); writes.len()],
        };
        let mut reviews = Vec::with_capacity(writes.len());
        for write in writes {
            reviews.push(Box::pin(self.admit(&configurations, write, options)));
        }
        let reviewed = futures_util::stream::iter(reviews).buffered(CONCURRENT_REVIEWS).collect().await;
        api.write_reviewed(reviewed, options).await
    }

    async fn admit(&self, configurations: &Snapshot, write: Write, options: &WriteOptions) -> Result<Write, ApiError> {
        let (key, operation, _) = target(&write);
        let Some(address) = self.address(&write).await? else { return Ok(write) };
        let warnings = &mut Vec::new();
        let request = WriteRequest {
            server: &self.server,
            identity: &self.identity,
            address: &address,
            options,
            implied: Vec::new(),
            warnings,
        };
        let delete_options = if let Write::Delete(_, options) = &write { Some(options) } else { None };
        let start = Request { delete_options, ..request.request(operation) };
        let Some(mut review) = Review::start(&self.server, configurations, start) else { return Ok(write) };
        let reviewed = Box::pin(request.review(&mut review, write)).await;
        review.take_warnings().iter().for_each(|warning| tracing::debug!(object = %key, "{warning}"));
        reviewed.map_err(|failure| failure.into_error(key))
    }
}

impl WriteRequest<'_> {
    async fn review(&self, review: &mut Review, write: Write) -> Result<Write, Failure> {
        let metadata = json!({"name": self.address.name, "namespace": self.address.namespace});
        let payload = match write {
            Write::Create(object) => return Ok(Write::Create(self.review_object(review, object, true).await?)),
            Write::Replace(pod, uid) => return Ok(Write::Replace(self.review_object(review, pod, true).await?, uid)),
            Write::Update(object, part) => {
                return Ok(Write::Update(self.review_object(review, object, false).await?, part));
            }
            Write::Delete(ref key, _) => {
                self.review_delete(review, key).await??;
                return Ok(write);
            }
            Write::Evict(..) => json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": metadata}),
            Write::Bind { ref node, .. } => {
                json!({"apiVersion": "v1", "kind": "Binding", "metadata": metadata, "target": {"kind": "Node", "name": node}})
            }
        };
        review.admit(payload, &Value::Null).await.map(|_| write)
    }

    /// Returns the object with the revision that it came with, since its batch may write it more than once.
    async fn review_object(&self, review: &mut Review, object: Object, is_new: bool) -> Result<Object, Failure> {
        let revision = object.meta().resource_version;
        let stored = Arc::new(Stored::new(object.key(), revision, object.clone()));
        let mut shown = self.server.present(&self.address.wire, stored).await?.object.clone();
        shown.meta_mut().resource_version = Revision::default();
        let mut reviewed = if is_new {
            self.review_create(review, shown.clone(), WriteContext::InBatch).await??
        } else {
            self.review_update(review, shown.clone(), &UpdateTracker(None), WriteContext::InBatch).await??
        };
        shown.meta_mut().resource_version = revision;
        reviewed.meta_mut().resource_version = revision;
        if reviewed == shown { Ok(object) } else { self.server.for_storage(&self.address.wire, reviewed).await }
    }
}
