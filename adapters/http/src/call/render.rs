//! Encodes objects and lists in the requested representation. A plain object is sent as its stored
//! bytes.

use crate::call::Call;
use crate::wire::as_written;
use crate::wire::body::Body;
use crate::wire::continuation::Continuation;
use crate::wire::error::{bytes_response, json_response};
use crate::wire::negotiate::{Format, prefers_protobuf};
use crate::wire::protobuf;
use bytes::Bytes;
use http::{HeaderValue, Response, StatusCode, header};
use serde_json::{Value, json};
use std::sync::Arc;
use steersman_apiserver::address::{Address, Representation};
use steersman_apiserver::resource::Resource;
use steersman_apiserver::versions::{wire_json, wire_value};
use steersman_domain::{Revision, Stored, Str};
use steersman_kubernetes::Gvk;
use steersman_kubernetes::protobuf::{Encoder, MEDIA_TYPE};
use steersman_kubernetes::table::{self, IncludeObject};

/// Representation settings of one request.
#[derive(Clone, Debug)]
pub(crate) struct Renderer {
    format: Format,
    include: IncludeObject,
    pub(crate) resource: Arc<Resource>,
    representation: Representation,
    /// Unix time in seconds, for ages.
    pub(crate) now: i64,
    /// True if a stream has already sent the column definitions of its table.
    columns_sent: bool,
    /// True if the items of a list have no `apiVersion` and `kind`. Kubernetes omits them for
    /// built-in kinds, and typed Go clients compare such items with objects that have none. Other
    /// clients get both fields.
    bare_items: bool,
    /// The name of the client program, for pods.
    program: Str,
    /// Set if lists and watch events are sent as protobuf, which Go decodes several times faster.
    pub(crate) protobuf: Option<Encoder>,
}

impl Call<'_> {
    pub(crate) fn renderer(&self, address: &Address) -> Renderer {
        let typed = address.wire.builtin().filter(|_| prefers_protobuf(self.headers));
        // A WebSocket carries lines of text, and a mirror may hold fields that the table lacks.
        let is_plain = self.format == Format::Json
            && !self.headers.contains_key(header::UPGRADE)
            && self.service.mirrored().is_none();
        Renderer {
            format: self.format,
            include: IncludeObject::from_query(self.query.get("includeObject")),
            resource: address.wire.clone(),
            representation: address.representation(),
            now: self.api().now().secs(),
            columns_sent: false,
            bare_items: typed.is_some(),
            program: if address.wire.kind == "Pod" { self.program().into() } else { Str::default() },
            protobuf: typed
                .filter(|_| is_plain)
                .and_then(|kind| Encoder::of(Gvk::new(kind.group, kind.version, kind.kind))),
        }
    }
}

impl Renderer {
    /// Returns the object as JSON in the version of the address.
    pub(crate) fn value(&self, stored: &Stored) -> Value {
        match self.representation {
            Representation::Stored => serde_json::from_slice(&wire_json(stored)).unwrap_or_default(),
            Representation::EventsV1 | Representation::AutoscalingV1 => {
                wire_value(&stored.json(), self.resource.gvk(), self.representation)
            }
        }
    }

    /// Returns the object in the version from which tables are created.
    fn table_input(&self, stored: &Stored) -> Value {
        match self.representation {
            Representation::Stored | Representation::AutoscalingV1 => {
                serde_json::from_slice(&wire_json(stored)).unwrap_or(Value::Null)
            }
            Representation::EventsV1 => self.value(stored),
        }
    }

    /// Returns one object in the requested format.
    pub(crate) fn object(&self, stored: &Stored) -> Bytes {
        let as_written = as_written::for_creator(stored, &self.program);
        let stored = as_written.as_ref().unwrap_or(stored);
        match self.format {
            Format::Json | Format::Aggregated(_) if self.representation == Representation::Stored => wire_json(stored),
            Format::Json | Format::Aggregated(_) => self.value(stored).to_string().into(),
            Format::Table(version) => {
                let value = self.table_input(stored);
                let mut table = self.table(std::slice::from_ref(&value), version);
                table["metadata"]["resourceVersion"] = json!(stored.revision);
                table.to_string().into()
            }
            Format::Partial(version) => partial(&self.value(stored), version).to_string().into(),
        }
    }

    /// Returns the next object of a stream. Only the first table has column definitions.
    pub(crate) fn next_object(&mut self, stored: &Stored) -> Bytes {
        let bytes = self.object(stored);
        self.columns_sent = true;
        bytes
    }

    /// Returns a response with one object.
    pub(crate) fn response(&self, code: StatusCode, stored: &Stored) -> Response<Body> {
        bytes_response(code, "application/json", self.object(stored))
    }

    fn table(&self, values: &[Value], version: &str) -> Value {
        let mut table = match self.resource.custom_version() {
            Some(version) => table::custom_table(version, values, self.now, self.include),
            None => table::table(self.resource.gvk(), values, self.now, self.include),
        };
        if self.columns_sent {
            table["columnDefinitions"] = Value::Null;
        }
        if version != "v1" {
            let api_version = json!(format!("meta.k8s.io/{version}"));
            table["apiVersion"] = api_version.clone();
            if self.include == IncludeObject::Metadata {
                for row in table["rows"].as_array_mut().into_iter().flatten() {
                    row["object"]["apiVersion"] = api_version.clone();
                }
            }
        }
        table
    }

    /// Returns a list in the requested format.
    pub(crate) fn list(
        &self,
        mut items: Vec<Arc<Stored>>,
        revision: Revision,
        next: Option<&Continuation>,
        remaining: Option<usize>,
    ) -> Response<Body> {
        for item in &mut items {
            if let Some(as_written) = as_written::for_creator(item, &self.program) {
                *item = Arc::new(as_written);
            }
        }
        let mut metadata = json!({"resourceVersion": revision});
        if let Some(next) = next {
            metadata["continue"] = json!(next.encode());
            if let Some(remaining) = remaining.filter(|n| *n > 0) {
                metadata["remainingItemCount"] = json!(remaining);
            }
        }
        if let Some(encoder) = self.protobuf {
            let renderer = self.clone();
            let body = protobuf::list(encoder, metadata.to_string(), items, move |stored| renderer.object(stored));
            let mut response = Response::new(body);
            response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(MEDIA_TYPE));
            return response;
        }
        let kind = self.resource.list_kind();
        let api_version = self.resource.gvk().api_version();
        match self.format {
            Format::Json | Format::Aggregated(_) if self.representation == Representation::Stored => {
                let head = format!(
                    "{{\"kind\":\"{kind}\",\"apiVersion\":\"{api_version}\",\"metadata\":{metadata},\"items\":["
                );
                let mut response = Response::new(Body::objects(head, items, self.bare_items));
                response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
                response
            }
            Format::Json | Format::Aggregated(_) => {
                let mut items: Vec<Value> = items.iter().map(|s| self.value(s)).collect();
                for item in items.iter_mut().filter(|_| self.bare_items).filter_map(Value::as_object_mut) {
                    item.retain(|name, _| name != "apiVersion" && name != "kind");
                }
                let list = json!({"kind": kind, "apiVersion": api_version, "metadata": metadata, "items": items});
                json_response(StatusCode::OK, &list)
            }
            Format::Table(version) => {
                let values: Vec<Value> = items.iter().map(|s| self.table_input(s)).collect();
                let mut table = self.table(&values, version);
                table["metadata"] = metadata;
                json_response(StatusCode::OK, &table)
            }
            Format::Partial(version) => {
                let items: Vec<Value> = items.iter().map(|s| partial(&self.value(s), version)).collect();
                let list = json!({"kind": "PartialObjectMetadataList", "apiVersion": format!("meta.k8s.io/{version}"),
                    "metadata": metadata, "items": items});
                json_response(StatusCode::OK, &list)
            }
        }
    }

    /// Returns a bookmark: only a revision, up to which all changes have been sent.
    pub(crate) fn bookmark(&self, revision: Revision, initial_end: bool) -> Value {
        let mut metadata = json!({"resourceVersion": revision, "creationTimestamp": null});
        if initial_end {
            metadata["annotations"] = json!({"k8s.io/initial-events-end": "true"});
        }
        match self.format {
            Format::Table(version) => {
                json!({"kind": "Table", "apiVersion": format!("meta.k8s.io/{version}"), "metadata": metadata,
                    "columnDefinitions": [], "rows": []})
            }
            Format::Partial(version) => {
                json!({"kind": "PartialObjectMetadata", "apiVersion": format!("meta.k8s.io/{version}"), "metadata": metadata})
            }
            Format::Json | Format::Aggregated(_) => {
                json!({"kind": self.resource.kind, "apiVersion": self.resource.gvk().api_version(), "metadata": metadata})
            }
        }
    }
}

fn partial(value: &Value, version: &str) -> Value {
    json!({"kind": "PartialObjectMetadata", "apiVersion": format!("meta.k8s.io/{version}"), "metadata": value["metadata"]})
}
