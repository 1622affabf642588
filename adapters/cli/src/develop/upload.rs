//! Sends an image through the API: it asks which blobs the namespace lacks, and sends those in compressed parts.
//!
//! Every request may be repeated, and a later upload continues an interrupted one.

use super::download::Download;
use crate::client::ApiRequest;
use crate::out;
use anyhow::{Context as _, bail};
use flate2::Compression;
use flate2::write::GzEncoder;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use serde::Deserialize;
use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};
use steersman_application::image_sharing::sent::{Begun, Finished, Upload};
use steersman_domain::ports::HeldImage;
use steersman_domain::sent_images::{CHUNK_BYTES, MissingBlob, UploadError};
use steersman_projects::images::ImageEndpoint;
use tokio::task::JoinHandle;

/// The parts that are compressed ahead of the one that is being sent. Only one is sent at a time, since each request must
/// arrive within half a minute on a slow line too.
const PARTS_AHEAD: usize = 4;

/// A part of a blob.
struct Part {
    digest: String,
    size: u64,
    offset: u64,
}

pub(super) fn file_of(blobs: &Path, digest: &str) -> PathBuf {
    blobs.join(digest.trim_start_matches("sha256:"))
}

/// Returns the architecture that the configuration of an image names.
pub(super) fn architecture(image: &HeldImage, blobs: &Path) -> Option<String> {
    #[derive(Deserialize)]
    struct Config {
        architecture: String,
    }
    let config: Config = serde_json::from_slice(&std::fs::read(file_of(blobs, &image.image.id)).ok()?).ok()?;
    Some(config.architecture).filter(|name| !name.is_empty())
}

/// Where an upload finds the blobs that the namespace lacks.
#[derive(Clone, Copy)]
pub(super) enum Blobs<'a> {
    /// The namespace should have all of them.
    None,
    Directory(&'a Path),
    Download(&'a Download<'a>),
    /// The server copies them from the namespace's builder.
    Builder,
}

/// Adds an image to a namespace, under `stored_name`.
pub(super) async fn send(
    endpoint: ImageEndpoint<'_>,
    image: &HeldImage,
    stored_name: &str,
    blobs: Blobs<'_>,
) -> anyhow::Result<()> {
    let name = &image.image.name;
    let upload = Upload { name: stored_name.into(), digest: image.image.digest.clone(), blobs: image.blobs.clone() };
    let upload = serde_json::to_value(upload)?;
    let Begun { node, missing } =
        endpoint.call(ApiRequest::post(endpoint.path("/begin"), &upload).idempotent()).await?;
    if !missing.is_empty() {
        let layers = missing.iter().filter(|missing| missing.blob.digest != image.image.id).count();
        let bytes: u64 = missing.iter().map(|missing| missing.blob.size.saturating_sub(missing.offset)).sum();
        let all = image.blobs.len().saturating_sub(1);
        let size = if bytes < 100_000 {
            format!("{} kB", bytes.div_ceil(1000))
        } else {
            format!("{:.1} MB", bytes as f64 / 1e6)
        };
        let verb = if matches!(blobs, Blobs::Builder) { "storing" } else { "sending" };
        out::eprintln(format!("{verb} {name}: {layers} of {all} layers, {size}"));
        match blobs {
            Blobs::None => bail!("the layers of {name} were just removed: try again"),
            Blobs::Directory(directory) => send_blobs(endpoint, &node, &missing, directory).await?,
            Blobs::Download(download) => {
                for missing in &missing {
                    download.fetch(&missing.blob).await?;
                }
                send_blobs(endpoint, &node, &missing, download.blobs).await?;
            }
            Blobs::Builder => import_blobs(endpoint, &node, &missing).await?,
        }
    }
    let finish = ApiRequest::post(endpoint.path("/finish"), &upload).query("node", node.as_str()).idempotent();
    for warning in endpoint.call::<Result<Finished, UploadError>>(finish).await??.warnings {
        out::eprintln(format!("Warning: the image {name} is not on all trusted nodes yet: {warning}"));
    }
    Ok(())
}

async fn import_blobs(endpoint: ImageEndpoint<'_>, node: &str, missing: &[MissingBlob]) -> anyhow::Result<()> {
    for MissingBlob { blob, .. } in missing {
        let request = ApiRequest::post(endpoint.path("/import"), &serde_json::Value::Null).idempotent();
        let request = request.query("digest", blob.digest.as_str()).query("size", blob.size.to_string());
        endpoint.call::<Result<(), UploadError>>(request.query("node", node)).await??;
    }
    Ok(())
}

async fn send_blobs(
    endpoint: ImageEndpoint<'_>,
    node: &str,
    missing: &[MissingBlob],
    blobs: &Path,
) -> anyhow::Result<()> {
    let mut parts = Vec::new();
    for MissingBlob { blob, offset } in missing {
        for offset in (*offset..blob.size).step_by(CHUNK_BYTES) {
            parts.push(Part { digest: blob.digest.to_string(), size: blob.size, offset });
        }
    }
    let path = endpoint.path("/write");
    let blobs = blobs.to_owned();
    let mut requests = stream::iter(parts).map(move |part| compress(part, path.clone(), &blobs)).buffered(PARTS_AHEAD);
    while let Some(request) = requests.try_next().await? {
        endpoint.call::<()>(request.context("cannot read a layer")?.query("node", node)).await?;
    }
    Ok(())
}

/// Starts building the request for a part on a blocking thread.
fn compress(part: Part, path: String, blobs: &Path) -> JoinHandle<io::Result<ApiRequest>> {
    let file = file_of(blobs, &part.digest);
    tokio::task::spawn_blocking(move || part.request(path, &file))
}

impl Part {
    /// Reads and compresses the part. Blocks.
    fn request(self, path: String, file: &Path) -> io::Result<ApiRequest> {
        let mut file = File::open(file)?;
        file.seek(SeekFrom::Start(self.offset))?;
        let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
        io::copy(&mut file.take(CHUNK_BYTES as u64), &mut packed)?;
        let request = ApiRequest::post_bytes(path, "application/gzip", packed.finish()?.into()).idempotent();
        Ok(request
            .query("digest", self.digest)
            .query("size", self.size.to_string())
            .query("offset", self.offset.to_string()))
    }
}
