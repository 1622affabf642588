//! `/apis/steersman.io/v1/namespaces/NAMESPACE/images`: the images that users send to a namespace. A user who may create
//! pods there chooses their programs anyway, so that right admits to all steps.

use super::builder;
use crate::call::Call;
use crate::routing::path::PathParams;
use crate::wire::body::Body;
use bytes::Bytes;
use flate2::read::GzDecoder;
use futures_util::{TryStreamExt as _, stream};
use http::{HeaderValue, Method, Response, StatusCode, header};
use serde_json::{Value, json};
use std::io::Read as _;
use steersman_apiserver::status::Failure;
use steersman_application::client::ApiError;
use steersman_application::image_sharing::sent::{LookupPull, Upload};
use steersman_domain::ports::ImageBlob;
use steersman_domain::sent_images::{CHUNK_BYTES, UploadError};
use steersman_driver::api::sent_images::NamespaceImages;

fn failure(error: UploadError) -> Failure {
    match error {
        UploadError::Quota { .. } => Failure::forbidden(error.to_string()),
        UploadError::Refused(message) => Failure::bad_request(message),
        UploadError::Unavailable(message) => ApiError::Unavailable(message).into(),
    }
}

async fn read_upload(body: Body) -> Result<Upload, Failure> {
    serde_json::from_slice(&body.read().await?)
        .map_err(|error| Failure::bad_request(format!("invalid upload: {error}")))
}

/// Returns the part of a layer that a body has in the format of gzip.
async fn read_chunk(body: Body) -> Result<Bytes, Failure> {
    let packed = body.read().await?;
    let mut chunk = Vec::new();
    match GzDecoder::new(&packed[..]).take(CHUNK_BYTES as u64 + 1).read_to_end(&mut chunk) {
        Ok(..=CHUNK_BYTES) => Ok(chunk.into()),
        Ok(_) => Err(Failure::bad_request(format!("a layer chunk must not exceed {CHUNK_BYTES} bytes"))),
        Err(error) => Err(Failure::bad_request(format!("a layer chunk must be gzip-compressed: {error}"))),
    }
}

impl Call<'_> {
    /// Serves the list, or the step that follows it in the path.
    pub(crate) async fn images(&self, path: &PathParams, body: Body) -> Result<Response<Body>, Failure> {
        let namespace = path.get("namespace");
        self.require_in_namespace("create", "", "pods", namespace).await?;
        if steersman_domain::names::label(namespace).is_err() {
            return Err(Failure::bad_request(format!("{namespace:?} is not a valid namespace name")));
        }
        let images = NamespaceImages::new(self.api().clone(), namespace);
        let node = self.query.get("node");
        let response = match (*self.method == Method::POST, path.get("step")) {
            (false, "") => images.list().await.map(|list| json!(list)),
            (false, "used") => images.in_use().await.map(|names| names.iter().map(ToString::to_string).collect()),
            (false, "details") => images.details(self.query.get("id")).await.map(|details| json!(details)),
            (false, "describe") => images.describe_own(self.query.get("name")).await.map(|image| json!(image)),
            (false, "blob") => {
                let chunks =
                    images.download(self.query.get("name"), self.query.get("digest")).await.map_err(failure)?;
                let mut response = Response::new(Body::stream(chunks.err_into()));
                response
                    .headers_mut()
                    .insert(header::CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
                return Ok(response);
            }
            (true, "begin") => {
                let parent = match images.previewed_namespace().await {
                    Some(parent) if self.require_in_namespace("create", "", "pods", &parent).await.is_ok() => {
                        Some(parent)
                    }
                    Some(_) | None => None,
                };
                images.begin(&read_upload(body).await?, parent.as_deref()).await.map(|begun| json!(begun))
            }
            (true, "write") => {
                let blob = ImageBlob::new(self.query.get("digest"), self.byte_count("size")?);
                let offset = self.byte_count("offset")?;
                images.write(node, blob, offset, read_chunk(body).await?).await.map(|()| json!(null))
            }
            (true, "import") => {
                let blob = ImageBlob::new(self.query.get("digest"), self.byte_count("size")?);
                let source = self.authorized_builder(namespace).await?.read_blob(&blob.digest).await?;
                let node = node.to_owned();
                return Ok(when_done(async move { json!(builder::import(source, &images, &node, &blob).await) }));
            }
            (true, "finish") => {
                let node = node.to_owned();
                let upload = read_upload(body).await?;
                return Ok(when_done(async move { json!(images.finish(&node, upload).await) }));
            }
            (true, "lookup") => {
                let name = self.query.get("name").to_owned();
                let pull = LookupPull::named(self.query.get("pull"));
                let secret = serde_json::from_slice(&body.read().await?)
                    .map_err(|_| Failure::bad_request("the body must be a pull secret, or null"))?;
                return Ok(when_done(async move { json!(images.look_up(&name, secret, pull).await) }));
            }
            (true, "remove") => images.remove(self.query.get("name")).await.map(|existed| json!(existed)),
            _ => return Err(Failure::no_such_path()),
        };
        Ok(self.json(StatusCode::OK, &response.map_err(failure)?))
    }

    fn byte_count(&self, parameter: &str) -> Result<u64, Failure> {
        let count = self.query.number(parameter)?.and_then(|number| u64::try_from(number).ok());
        count.ok_or_else(|| Failure::bad_request(format!("the query parameter {parameter} must be a number of bytes")))
    }
}

/// Sends the headers at once and the result in the body, since a large image takes longer than clients wait for headers.
fn when_done(work: impl Future<Output = Value> + Send + 'static) -> Response<Body> {
    let result = async move { Ok(Bytes::from(work.await.to_string())) };
    let mut response = Response::new(Body::stream(stream::once(result)));
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}
