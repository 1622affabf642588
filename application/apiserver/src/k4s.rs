//! Documents without `apiVersion` that describe workers addressed by name: applies them to a
//! cluster, and reads them back.
//!
//! [`steersman_kubernetes::k4s`] alone defines the mapping to Kubernetes objects. `steer apply` and
//! `POST /k4s/apply` use this module through the API, host programs through their handle.

use serde_json::{Value, json};
use std::sync::Arc;
use steersman_application::client::{ApiError, Client, Part, Selection, Write, WriteOptions};
use steersman_domain::ports::Scope;
use steersman_domain::{Key, Kind, Object, Stored, Time};
use steersman_kubernetes::k4s::{APPLIED, Document, DocumentKind, MISSING, ORIGINAL};
use steersman_kubernetes::{Gvk, apply_defaults, check_fields};

/// Maximum attempts if other clients change the object concurrently.
const MAX_ATTEMPTS: usize = 10;

/// Effect of applying a document on its object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// The object was created.
    Created,
    /// The object was changed. A container is restarted.
    Configured,
    /// The object already matched the document.
    Unchanged,
}

impl Change {
    /// Returns the word that clients print.
    pub fn word(self) -> &'static str {
        match self {
            Change::Created => "created",
            Change::Configured => "configured",
            Change::Unchanged => "unchanged",
        }
    }
}

/// Result of applying a document.
#[derive(Clone, Debug)]
pub struct Applied {
    /// Effect on the object.
    pub change: Change,
    /// The object of the document.
    pub stored: Arc<Stored>,
    /// Program or selection of the object, for display.
    pub runs: String,
}

/// Returns the key of a document's object.
pub fn key(kind: DocumentKind, namespace: &str, name: &str) -> Key {
    let kind = match kind {
        DocumentKind::Container => Kind::Pod,
        DocumentKind::ReplicaSet => Kind::StatefulSet,
        DocumentKind::Service => Kind::Service,
    };
    Key::new(kind, namespace, name)
}

/// Returns the stored object as JSON.
pub fn value(stored: &Stored) -> Value {
    serde_json::from_slice(&stored.json()).unwrap_or_default()
}

fn original(stored: &Stored) -> Option<&str> {
    stored.object.meta().annotations.get(ORIGINAL).map(|text| text.as_str())
}

/// Applies one document. A namespace in the document overrides the given one.
///
/// # Errors
/// [`ApiError::BadRequest`] with the invalid field, [`ApiError::Conflict`] if an object of that
/// name was not created from a document, and all errors of the API.
pub async fn apply(
    client: &dyn Client,
    namespace: &str,
    document: &Value,
    options: &WriteOptions,
    now: Time,
) -> Result<Applied, ApiError> {
    let subject = format!("{} {}", document["kind"].as_str().unwrap_or_default(), document["metadata"]["name"]);
    let document = Document::read(document).map_err(|error| ApiError::BadRequest(format!("{subject}: {error}")))?;
    let applier = Applier { client, namespace: document.namespace().unwrap_or(namespace), options, now };
    let applied = applier.apply(&document).await?;
    if document.kind == DocumentKind::Container && applied.change != Change::Unchanged {
        applier.update_replica_sets(&document).await?;
    }
    Ok(applied)
}

struct Applier<'a> {
    client: &'a dyn Client,
    namespace: &'a str,
    options: &'a WriteOptions,
    now: Time,
}

impl Applier<'_> {
    async fn apply(&self, document: &Document) -> Result<Applied, ApiError> {
        let key = key(document.kind, self.namespace, &document.name);
        let mut last_error = ApiError::NotFound(key.clone());
        for _ in 0..MAX_ATTEMPTS {
            let stored = match self.client.get(&key).await {
                Ok(stored) => Some(stored),
                Err(ApiError::NotFound(_)) => None,
                Err(error) => return Err(error),
            };
            match self.try_apply(document, stored.as_ref(), &key).await {
                Err(error @ (ApiError::Conflict { .. } | ApiError::AlreadyExists(_))) if !is_foreign(&stored) => {
                    last_error = error;
                }
                applied => return applied,
            }
        }
        Err(last_error)
    }

    /// Writes the object of a document over the stored one.
    async fn try_apply(
        &self,
        document: &Document,
        stored: Option<&Arc<Stored>>,
        key: &Key,
    ) -> Result<Applied, ApiError> {
        if let Some(stored) = stored.filter(|stored| original(stored).is_none()) {
            let message = format!(
                "{} was not created from a k4s document, so a {} cannot replace it: delete it, or choose another name",
                stored.key, document.kind
            );
            return Err(ApiError::Conflict { key: key.clone(), message });
        }
        let template = self.template(document).await?;
        let runs = describe(document, template.as_ref());
        let desired = match (document.kind, stored, &template) {
            // The copied container is deleted: its replicas stay unchanged.
            (DocumentKind::ReplicaSet, Some(stored), None) => scaled(document, stored),
            _ => document.object(template.as_ref()),
        };
        let desired =
            desired.map_err(|error| ApiError::BadRequest(format!("{} {:?}: {error}", document.kind, document.name)));
        let mut desired = desired?;
        let first_applied =
            stored.and_then(|stored| stored.object.meta().annotations.get(APPLIED)).map(ToString::to_string);
        desired["metadata"]["annotations"][APPLIED] =
            first_applied.unwrap_or_else(|| self.now.micros().to_string()).into();
        let object = object(key, desired)?;
        let Some(stored) = stored else {
            let created = self.write(Write::Create(object)).await?;
            if document.kind == DocumentKind::ReplicaSet && template.is_none() {
                self.record_missing_container(document, &created).await;
            }
            return Ok(Applied { change: Change::Created, stored: created, runs });
        };
        let write = match (&stored.object, document.kind) {
            (_, DocumentKind::Container) if original(stored) == Some(&document.original().to_string()) => {
                return Ok(Applied { change: Change::Unchanged, stored: stored.clone(), runs });
            }
            // The containers of a pod are immutable, so the pod is replaced.
            (Object::Pod(pod), _) => Write::Replace(object, pod.metadata.uid.clone()),
            _ => Write::Update(object, Part::Main),
        };
        let after = self.write(write).await?;
        let change = if after.revision == stored.revision { Change::Unchanged } else { Change::Configured };
        Ok(Applied { change, stored: after, runs })
    }

    async fn write(&self, write: Write) -> Result<Arc<Stored>, ApiError> {
        let mut results = self.client.write(vec![write], self.options).await;
        results
            .pop()
            .unwrap_or_else(|| Err(ApiError::Unavailable("the server returned no result for the write".into())))
    }

    /// Returns the container that a replica set copies, if it exists.
    async fn template(&self, document: &Document) -> Result<Option<Document>, ApiError> {
        let Ok(name) = document.template() else { return Ok(None) };
        match self.client.get(&key(DocumentKind::Container, self.namespace, name)).await {
            Ok(stored) => Ok(Document::of_object(&value(&stored))),
            Err(ApiError::NotFound(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Updates the replica sets that copy a container.
    async fn update_replica_sets(&self, container: &Document) -> Result<(), ApiError> {
        let scope = Scope::namespaced(Kind::StatefulSet, self.namespace);
        let sets = self.client.list(&Selection { scope, ..Selection::default() }).await?;
        for set in sets.items.iter().filter_map(|stored| Document::of_object(&value(stored))) {
            if set.template().is_ok_and(|name| name == container.name) {
                self.apply(&set).await?;
            }
        }
        Ok(())
    }

    /// Records an event on a replica set whose container does not exist.
    async fn record_missing_container(&self, document: &Document, set: &Stored) {
        let meta = set.object.meta();
        let now = meta.creation_timestamp;
        let message = format!(
            "container {:?} not found: the replicas will be created once that container is applied",
            document.template().unwrap_or_default()
        );
        let event = json!({
            "metadata": {"generateName": format!("{}.", meta.name), "namespace": meta.namespace},
            "involvedObject": {"apiVersion": "apps/v1", "kind": "StatefulSet", "namespace": meta.namespace,
                "name": meta.name, "uid": meta.uid},
            "type": "Warning", "reason": "ContainerMissing", "message": message, "count": 1,
            "firstTimestamp": now, "lastTimestamp": now,
            "source": {"component": "k4s"}, "reportingComponent": "k4s",
        });
        let result = match Object::from_value(Kind::Event, event) {
            Ok(event) if !self.options.dry_run => self.write(Write::Create(event)).await.map(drop),
            _ => Ok(()),
        };
        if let Err(error) = result {
            tracing::warn!(%error, "failed to record an event about a missing container");
        }
    }
}

/// Returns whether an object exists that was not created from a document.
fn is_foreign(stored: &Option<Arc<Stored>>) -> bool {
    stored.as_ref().is_some_and(|stored| original(stored).is_none())
}

/// Returns the stored set with the replica count of a document.
fn scaled(document: &Document, stored: &Stored) -> Result<Value, String> {
    let mut set = value(stored);
    // A set that never had a container has no pods to keep.
    if set["spec"]["template"]["spec"]["containers"][0]["image"] == MISSING {
        return document.object(None);
    }
    set["metadata"]["annotations"][ORIGINAL] = document.original().to_string().into();
    set["spec"]["replicas"] = document.replicas()?.into();
    if let Some(metadata) = set["metadata"].as_object_mut() {
        metadata.remove("resourceVersion");
    }
    Ok(set)
}

/// Returns the typed object with the defaults of its kind.
fn object(key: &Key, mut value: Value) -> Result<Object, ApiError> {
    let info = key.kind.info();
    let kind = key.kind.info().kind;
    let gvk = Gvk::new(info.group, info.version, kind);
    value["metadata"]["namespace"] = key.namespace.as_str().into();
    let invalid = |error: String| ApiError::BadRequest(format!("{kind} {:?}: {error}", key.name));
    if let Some(problem) = check_fields(gvk, &value).first() {
        return Err(invalid(problem.to_string()));
    }
    apply_defaults(gvk, &mut value);
    Object::from_value(key.kind, value).map_err(|error| invalid(error.to_string()))
}

/// Returns what a document runs or selects, for display.
fn describe(document: &Document, template: Option<&Document>) -> String {
    match (document.kind, template) {
        (DocumentKind::Container, _) => document.program().map_or_else(|error| error, |program| program.to_string()),
        (DocumentKind::ReplicaSet, Some(template)) => describe(template, None),
        (DocumentKind::ReplicaSet, None) => {
            format!("nothing yet: container {:?} not found", document.template().unwrap_or_default())
        }
        (DocumentKind::Service, _) => "messages to containers by name".to_owned(),
    }
}
