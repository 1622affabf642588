//! Reads and writes objects over any connection to the API of Steersman or Kubernetes.

use super::watch::RemoteWatch;
use super::{ListMeta, REQUEST_TIMEOUT, connection, paths, status};
use crate::wire::body::Body;
use bytes::Bytes;
use futures_util::future::join_all;
use http::{Method, Response};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;
use steersman_application::client::{ApiError, DeleteOptions, Part, Propagation, Selection, Write, WriteOptions};
use steersman_domain::dynamic::{Dynamic, builtin};
use steersman_domain::ports::ListPage;
use steersman_domain::{Key, Revision, Stored, Str};

/// The requests that the operations on objects need. Errors name `key`.
#[async_trait::async_trait]
pub(super) trait Exchange: Sync {
    /// Returns the body of a GET.
    async fn read(&self, path: &str, key: &Key) -> Result<Bytes, ApiError>;

    /// Returns the response of a GET once its headers have arrived.
    async fn open(&self, path: &str) -> Result<Response<Body>, ApiError>;

    /// Sends a write. A deletion returns the object.
    async fn change(
        &self,
        method: Method,
        path: &str,
        body: Vec<u8>,
        key: &Key,
        options: &WriteOptions,
    ) -> Result<Bytes, ApiError>;
}

#[derive(Deserialize)]
struct List<'a> {
    #[serde(default)]
    metadata: ListMeta,
    #[serde(borrow, default)]
    items: Vec<&'a RawValue>,
}

pub(super) fn timed_out() -> ApiError {
    ApiError::Unavailable(format!("the server did not respond within {} s", REQUEST_TIMEOUT.as_secs()))
}

impl dyn Exchange + '_ {
    /// Returns the API version in which a kind is read. That of a custom kind is the one that the server prefers.
    async fn version(&self, key: &Key) -> Result<Str, ApiError> {
        if let Some(version) = builtin::api_version(key) {
            return Ok(version);
        }
        let names = key.kind_names();
        let json = async |path: String| {
            self.read(&path, key).await.map(|bytes| serde_json::from_slice::<Value>(&bytes).unwrap_or_default())
        };
        let group = json(format!("/apis/{}", names.group)).await?;
        for version in
            [&group["preferredVersion"]].into_iter().chain(group["versions"].as_array().into_iter().flatten())
        {
            let version = version["groupVersion"].as_str().unwrap_or_default();
            let list = json(format!("/apis/{version}")).await?;
            if list["resources"].as_array().into_iter().flatten().any(|resource| resource["name"] == names.plural) {
                return Ok(version.into());
            }
        }
        Err(ApiError::BadRequest(format!("the server has no resource type {}", key.qualified_plural())))
    }

    /// Returns the path of an object, or of its collection if the key has no name.
    pub(super) async fn path(&self, key: &Key) -> Result<String, ApiError> {
        Ok(paths::of(&self.version(key).await?, key))
    }

    pub(super) async fn get(&self, key: &Key) -> Result<Arc<Stored>, ApiError> {
        paths::decode(key, &self.read(&self.path(key).await?, key).await?)
    }

    /// Lists the objects of one kind, now or at a revision.
    pub(super) async fn list(&self, selection: &Selection, at: Option<Revision>) -> Result<ListPage, ApiError> {
        let key = paths::collection(selection)?;
        let mut query = paths::selectors(selection);
        query.extend(at.map(|at| format!("resourceVersion={at}&resourceVersionMatch=Exact")));
        let bytes = self.read(&paths::with_query(self.path(&key).await?, &query), &key).await?;
        let list: List<'_> = serde_json::from_slice(&bytes)
            .map_err(|e| ApiError::Unavailable(format!("the server's response is not a list: {e}")))?;
        let items = list.items.iter().map(|raw| paths::decode(&key, raw.get().as_bytes())).collect::<Result<_, _>>()?;
        Ok(ListPage { items, revision: list.metadata.resource_version, remaining: 0 })
    }

    pub(super) async fn watch(&self, selection: &Selection, after: Revision) -> Result<RemoteWatch, ApiError> {
        let key = paths::collection(selection)?;
        let mut query = paths::selectors(selection);
        query.push(format!("watch=1&allowWatchBookmarks=true&resourceVersion={after}"));
        let path = paths::with_query(self.path(&key).await?, &query);
        let open = async {
            let response = self.open(&path).await?;
            let code = response.status();
            if code.is_success() {
                return Ok(response.into_body());
            }
            Err(status::error(code, &response.into_body().collect_all().await.map_err(connection::lost)?, &key))
        };
        let body = tokio::time::timeout(REQUEST_TIMEOUT, open).await.map_err(|_| timed_out())??;
        Ok(RemoteWatch::new(key, body, after))
    }

    pub(super) async fn write(&self, writes: Vec<Write>, options: &WriteOptions) -> Vec<Result<Arc<Stored>, ApiError>> {
        if options.atomic {
            let message = "atomic writes are possible only inside the server process: over the network, send the writes one by \
                    one";
            return writes.iter().map(|_| Err(ApiError::NotSupported(message.into()))).collect();
        }
        let mut results = Vec::with_capacity(writes.len());
        let mut batch = Vec::new();
        let mut touched = BTreeSet::new();
        for write in writes {
            // Writes to different objects run concurrently. Writes to the same object run in order.
            if !touched.insert(paths::key_of_write(&write)) {
                results.extend(join_all(std::mem::take(&mut batch)).await);
                touched = BTreeSet::from([paths::key_of_write(&write)]);
            }
            batch.push(self.write_one(write, options));
        }
        results.extend(join_all(batch).await);
        results
    }

    async fn write_one(&self, write: Write, options: &WriteOptions) -> Result<Arc<Stored>, ApiError> {
        let key = &paths::key_of_write(&write);
        let own = match &write {
            Write::Create(object) | Write::Update(object, _) => Dynamic::of(object).map(Dynamic::api_version),
            _ => None,
        };
        let version = match own.filter(|version| !version.is_empty()) {
            Some(version) => version.into(),
            None => self.version(key).await?,
        };
        let query = paths::options(options);
        let send = async |method: Method, subresource: &str, body: Vec<u8>| {
            self.change(method, &format!("{}{subresource}?{query}", paths::of(&version, key)), body, key, options).await
        };
        match write {
            Write::Create(object) => {
                let path = paths::of(&version, steersman_diagnosis::Collection::of(key).key());
                let created =
                    self.change(Method::POST, &format!("{path}?{query}"), object.manifest(), key, options).await;
                paths::decode(key, &created?)
            }
            Write::Update(object, part) => {
                let subresource = match part {
                    Part::Main => "",
                    Part::Status => "/status",
                    Part::Finalize => "/finalize",
                };
                paths::decode(key, &send(Method::PUT, subresource, object.manifest()).await?)
            }
            Write::Delete(_, delete) => {
                let body = delete_body(&delete, options.dry_run).to_string().into();
                paths::decode(key, &self.change(Method::DELETE, &paths::of(&version, key), body, key, options).await?)
            }
            Write::Evict(_, delete) => {
                let body = json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": key.name, "namespace": key.namespace},
                    "deleteOptions": delete_body(&delete, options.dry_run)});
                let before = self.get(key).await?;
                send(Method::POST, "/eviction", body.to_string().into()).await?;
                // Without a grace period the object is already deleted.
                Ok(self.get(key).await.unwrap_or(before))
            }
            Write::Replace(..) => {
                let message = "replacing an object is possible only inside the server process: over the network, delete and \
                        create it";
                Err(ApiError::NotSupported(message.into()))
            }
            Write::Bind { uid, node, .. } => {
                let body = json!({"apiVersion": "v1", "kind": "Binding", "metadata": {"name": key.name, "uid": uid},
                    "target": {"kind": "Node", "name": node}});
                send(Method::POST, "/binding", body.to_string().into()).await?;
                self.get(key).await
            }
        }
    }
}

fn delete_body(delete: &DeleteOptions, dry_run: bool) -> Value {
    let mut body = json!({"kind": "DeleteOptions", "apiVersion": "v1"});
    if let Some(secs) = delete.grace_period_seconds {
        body["gracePeriodSeconds"] = json!(secs);
    }
    if let Some(policy) = delete.propagation {
        body["propagationPolicy"] = json!(match policy {
            Propagation::Background => "Background",
            Propagation::Foreground => "Foreground",
            Propagation::Orphan => "Orphan",
        });
    }
    if let Some(uid) = &delete.uid {
        body["preconditions"]["uid"] = json!(uid);
    }
    if let Some(revision) = delete.resource_version {
        body["preconditions"]["resourceVersion"] = json!(revision);
    }
    if delete.dry_run || dry_run {
        body["dryRun"] = json!(["All"]);
    }
    body
}
