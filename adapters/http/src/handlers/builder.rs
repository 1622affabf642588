//! `/apis/steersman.io/v1/namespaces/NAMESPACE/builder`: the namespace's BuildKit pod.
//!
//! | Request | Purpose |
//! |---|---|
//! | `GET builder` | checks that the user may build |
//! | `POST builder` | takes the next step towards a running builder, and returns its status |
//! | `GET builder/connection` | upgrades to a WebSocket that carries BuildKit's gRPC API, framed as for `exec` |
//! | `POST images/import` | copies a blob from the builder to an upload, instead of `images/write` |

use crate::call::Call;
use crate::routing::path::PathParams;
use crate::streams::channels::V5;
use crate::streams::command::Command;
use crate::streams::socket::Upgrade;
use crate::wire::body::Body;
use bytes::BytesMut;
use http::{Method, Response, StatusCode};
use serde_json::json;
use steersman_apiserver::builders::Builder;
use steersman_apiserver::status::Failure;
use steersman_application::builders::{ALLOW_BUILDS, NAMESPACE};
use steersman_domain::ports::{ImageBlob, PodStream, StdioOptions, StreamOutput};
use steersman_domain::sent_images::{CHUNK_BYTES, UploadError};
use steersman_driver::api::sent_images::NamespaceImages;

impl Call<'_> {
    pub(crate) async fn builder(&self, path: &PathParams) -> Result<Response<Body>, Failure> {
        let builder = self.authorized_builder(path.get("namespace")).await?;
        match (*self.method == Method::POST, path.get("step")) {
            (false, "") => Ok(self.json(StatusCode::OK, &json!({}))),
            (true, "") => {
                let status = Box::pin(builder.start(&self.service.config().builder)).await?;
                Ok(self.json(StatusCode::OK, &json!(status)))
            }
            (false, "connection") => {
                self.check_streams_allowed()?;
                let (node, request) = builder.connection().await?;
                let stdio = StdioOptions { stdin: true, stdout: true, stderr: true, terminal: None };
                let command = Command { service: self.service.clone(), node, request, stdio };
                let upgrade = Upgrade::of(self.headers, self.extensions, self.grant)?;
                let protocol = upgrade.negotiate(&[V5])?;
                let stopping = self.service.stopping();
                Ok(upgrade.accept(protocol, stopping, move |messages| command.over_websocket(protocol, messages)))
            }
            _ => Err(Failure::no_such_path()),
        }
    }

    /// Returns a namespace's builder, if the user may use it.
    pub(super) async fn authorized_builder(&self, namespace: &str) -> Result<Builder, Failure> {
        // The nodes of a mirror belong to another cluster.
        if self.service.mirrored().is_some() {
            return Err(Failure::no_such_path());
        }
        if steersman_domain::names::label(namespace).is_err() {
            return Err(Failure::bad_request(format!("{namespace:?} is not a valid namespace name")));
        }
        self.require_in_namespace("create", "", "pods", namespace).await?;
        let builder = Builder::new(self.server(), namespace);
        // A user who may create pods next to the builders could run a privileged one anyway.
        if self.require_in_namespace("create", "", "pods", NAMESPACE).await.is_ok()
            || builder.is_open_to_tenants().await?
        {
            return Ok(builder);
        }
        Err(Failure::forbidden(format!(
            "the namespace {namespace} does not allow its users to build images in the cluster: ask an administrator \
             for a grant with --allow-builds, or for the annotation {ALLOW_BUILDS}=true on the namespace"
        )))
    }
}

/// Writes a blob that the builder is sending to the node that receives an upload.
pub(super) async fn import(
    mut source: PodStream,
    images: &NamespaceImages,
    node: &str,
    blob: &ImageBlob,
) -> Result<(), UploadError> {
    let failed =
        |cause: &str| UploadError::Unavailable(format!("cannot read {} from the builder: {cause}", blob.digest));
    let mut buffer = BytesMut::new();
    let mut offset = 0;
    let mut last_error = String::new();
    loop {
        let is_last = match source.output.next().await.map_err(|error| failed(&error.to_string()))? {
            StreamOutput::Data(data) => {
                buffer.extend_from_slice(&data);
                false
            }
            StreamOutput::Stderr(text) => {
                last_error = String::from_utf8_lossy(&text).trim().to_owned();
                false
            }
            StreamOutput::End(0) => true,
            StreamOutput::End(_) => return Err(failed(&last_error)),
        };
        while buffer.len() >= CHUNK_BYTES || is_last && !buffer.is_empty() {
            let chunk = buffer.split_to(buffer.len().min(CHUNK_BYTES)).freeze();
            let length = chunk.len() as u64;
            images.write(node, blob.clone(), offset, chunk).await?;
            offset += length;
        }
        if is_last {
            return Ok(());
        }
    }
}
