//! `POST /k4s/apply` applies a YAML stream. `GET` and `DELETE` of `/k4s/KIND[/NAME]` read and
//! delete the resulting objects, in the format of the documents. The query parameter `namespace`
//! replaces `default`.

use crate::call::Call;
use crate::wire::body::Body;
use crate::wire::error::json_response;
use http::{Method, Response, StatusCode};
use serde_json::{Value, json};
use steersman_apiserver::k4s::{apply, key, value};
use steersman_apiserver::status::{Failure, success};
use steersman_application::client::{ApiError, Client as _, DeleteOptions, Selection, WriteOptions};
use steersman_domain::ports::Scope;
use steersman_domain::{Object, Stored};
use steersman_kubernetes::k4s::{APPLIED, Document, DocumentKind, kind_of};
use steersman_kubernetes::yaml_documents;

/// Returns a document as it was applied, with the status of its object.
fn document_with_status(stored: &Stored) -> Option<Value> {
    let mut document = Document::of_object(&value(stored))?.original();
    document["status"] = match &stored.object {
        Object::Pod(pod) => {
            let restarts: i64 = pod.status.container_statuses.iter().map(|c| i64::from(c.restart_count.0)).sum();
            json!({"phase": pod.status.phase, "ready": pod.is_ready(), "restarts": restarts})
        }
        Object::StatefulSet(set) => json!({"ready": set.status.ready_replicas}),
        _ => json!({}),
    };
    Some(document)
}

/// Sort key: by creation time, and replicas, which are created together, by their index.
fn sort_key(stored: &Stored) -> (i64, String, u64) {
    let meta = stored.object.meta();
    let name = stored.key.name.as_str();
    let digits = name.len() - name.trim_end_matches(|c: char| c.is_ascii_digit()).len();
    let (start, number) = name.split_at(name.len() - digits);
    let applied = meta.annotations.get(APPLIED).and_then(|micros| micros.parse().ok());
    // For replicas only the second of creation is known, and their documents were applied within
    // it.
    let created = || meta.creation_timestamp.map_or(0, |time| time.micros() + 999_999);
    (applied.unwrap_or_else(created), start.to_owned(), number.parse().unwrap_or(0))
}

impl Call<'_> {
    /// Applies, reads and deletes documents. Only administrators may, since one document can change
    /// several objects.
    pub(crate) async fn k4s(self, path: &[&str], body: Body) -> Result<Response<Body>, Failure> {
        let namespace = match self.query.get("namespace") {
            "" => "default".to_owned(),
            namespace => namespace.to_owned(),
        };
        match (self.method, path) {
            (&Method::POST, ["apply"]) => self.apply_documents(&namespace, body).await,
            (_, ["apply"]) => Err(Failure::method_not_allowed()),
            (method, [kind, rest @ ..]) if rest.len() < 2 => {
                let kind = DocumentKind::parse(kind).ok_or_else(|| {
                    Failure::bad_request(format!(
                        "unknown document kind {kind:?}: use Container, ReplicaSet or Service"
                    ))
                })?;
                match (method, rest) {
                    (&Method::GET, []) => self.documents(kind, &namespace).await,
                    (&Method::GET, [name]) => {
                        let stored = self.api().get(&key(kind, &namespace, name)).await?;
                        let document = document_with_status(&stored).ok_or(ApiError::NotFound(stored.key.clone()))?;
                        Ok(json_response(StatusCode::OK, &document))
                    }
                    (&Method::DELETE, [name]) => {
                        let stored = self.api().get(&key(kind, &namespace, name)).await?;
                        document_with_status(&stored).ok_or(ApiError::NotFound(stored.key.clone()))?;
                        let options = WriteOptions { request: None, ..self.write_options()? };
                        self.server()
                            .client(self.identity.clone())
                            .delete_as(&stored.key, &DeleteOptions::default(), &options)
                            .await?;
                        Ok(json_response(StatusCode::OK, &success(None)))
                    }
                    _ => Err(Failure::method_not_allowed()),
                }
            }
            _ => Err(Failure::no_such_path()),
        }
    }

    /// Returns all documents of a kind in order of creation, except those whose objects are being
    /// deleted.
    async fn documents(&self, kind: DocumentKind, namespace: &str) -> Result<Response<Body>, Failure> {
        let scope = Scope::namespaced(key(kind, namespace, "").kind, namespace);
        let mut page = self.api().list(&Selection { scope, ..Selection::default() }).await?;
        page.items.sort_by_cached_key(|stored| sort_key(stored));
        let live = page.items.iter().filter(|stored| !stored.object.meta().is_deleting());
        let items: Vec<Value> = live.filter_map(|stored| document_with_status(stored)).collect();
        Ok(json_response(StatusCode::OK, &json!({"items": items})))
    }

    /// Applies all valid documents and returns a result for each.
    async fn apply_documents(&self, namespace: &str, body: Body) -> Result<Response<Body>, Failure> {
        // A document can need several writes, and applying it is idempotent.
        let options = WriteOptions { request: None, ..self.write_options()? };
        let bytes = body.read().await?;
        let text = std::str::from_utf8(&bytes).map_err(|_| Failure::bad_request("the body is not UTF-8"))?;
        let documents = yaml_documents(text)
            .map_err(|error| Failure::bad_request(format!("the body is not valid YAML: {error}")))?;
        let mut items = Vec::new();
        let mut first = None::<Failure>;
        for document in documents.iter().filter(|document| !document.is_null()) {
            let mut item = json!({"kind": document["kind"], "name": document["metadata"]["name"]});
            match self.apply_one(namespace, document, &options).await {
                Ok((change, runs)) => (item["change"], item["runs"]) = (change.into(), runs.into()),
                Err(failure) => {
                    item["error"] = failure.message.as_str().into();
                    match &mut first {
                        None => first = Some(failure),
                        Some(first) => first.message = format!("{}; {}", first.message, failure.message),
                    }
                }
            }
            items.push(item);
        }
        let Some(failure) = first else { return Ok(json_response(StatusCode::OK, &json!({"items": items}))) };
        let mut status = failure.status();
        status["items"] = items.into();
        Ok(json_response(failure.code, &status))
    }

    async fn apply_one(
        &self,
        namespace: &str,
        document: &Value,
        options: &WriteOptions,
    ) -> Result<(&'static str, String), Failure> {
        if kind_of(document).is_none() {
            let subject = format!("{} {}", document["kind"], document["metadata"]["name"]);
            return Err(Failure::bad_request(format!(
                "{subject} is not a k4s document: it must omit apiVersion and must be a Container, a ReplicaSet with \
                 spec.container, or a Service with a string selector"
            )));
        }
        if let Some(functions) = self.service.function_names() {
            functions.check(document).map_err(|reason| {
                let name = document["metadata"]["name"].as_str().unwrap_or_default();
                Failure::new(StatusCode::UNPROCESSABLE_ENTITY, "Invalid", format!("Container {name:?}: {reason}"))
            })?;
        }
        let applied = apply(
            &*self.server().client(self.identity.clone()),
            namespace,
            document,
            options,
            self.api().clock().now(),
        )
        .await?;
        Ok((applied.change.word(), applied.runs))
    }
}
