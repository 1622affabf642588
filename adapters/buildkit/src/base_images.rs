//! Supplies base images from the cluster's image store.
//!
//! BuildKit asks a source policy before it uses an image. If the store has that image, the answer redirects BuildKit to an
//! OCI layout that this session serves. A named context would be simpler, but it also replaces a stage of the same name.

use crate::error::BuildError;
use crate::grpc::{CHUNK_BYTES, Sender};
use crate::ports::BuildHost;
use crate::wire::{BlobInfo, Decision, InfoResponse, PolicyRequest, PolicyResponse, ReadRequest, ReadResponse, Source};
use bytes::{Bytes, BytesMut};
use futures_util::TryStreamExt as _;
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::json;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write as _;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;
use steersman_domain::ImageReference;
use steersman_domain::ports::{HeldImage, ImageBlob};
use tokio::sync::OnceCell;

const ALLOW: i32 = 0;
const CONVERT: i32 = 2;
const ZSTD_MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];

#[derive(Deserialize)]
struct Config {
    #[serde(default)]
    architecture: String,
    rootfs: RootFs,
}

#[derive(Deserialize)]
struct RootFs {
    diff_ids: Option<Vec<String>>,
}

/// The manifest that was made for an image in the store.
#[derive(Clone)]
struct Layout {
    digest: String,
    architecture: String,
}

#[derive(Clone)]
enum Blob {
    InMemory(Bytes),
    /// BuildKit reads a layer in many ranges, so the first read copies it to a temporary file.
    Layer {
        image: String,
        size: u64,
        file: Arc<OnceCell<File>>,
    },
}

impl Blob {
    fn size(&self) -> u64 {
        match self {
            Blob::InMemory(bytes) => bytes.len() as u64,
            Blob::Layer { size, .. } => *size,
        }
    }
}

pub(crate) struct BaseImages<'a> {
    session: &'a str,
    host: &'a dyn BuildHost,
    /// The answer for each name, so that a build sees one version of an image.
    layouts: Mutex<BTreeMap<ImageReference, Option<Layout>>>,
    blobs: Mutex<BTreeMap<String, Blob>>,
}

impl<'a> BaseImages<'a> {
    pub(crate) fn new(session: &'a str, host: &'a dyn BuildHost) -> Self {
        BaseImages { session, host, layouts: Mutex::default(), blobs: Mutex::default() }
    }

    pub(crate) async fn decide(&self, request: PolicyRequest) -> Result<PolicyResponse, BuildError> {
        let identifier = request.resolved.and_then(|resolved| resolved.source).unwrap_or_default().identifier;
        let update = match identifier.strip_prefix("docker-image://") {
            Some(name) => self.redirect(name, &request.platform.unwrap_or_default().architecture).await?,
            None => None,
        };
        let action = if update.is_some() { CONVERT } else { ALLOW };
        Ok(PolicyResponse { decision: Some(Decision { action, update }) })
    }

    async fn redirect(&self, name: &str, architecture: &str) -> Result<Option<Source>, BuildError> {
        let (tagged, pin) = name.split_once('@').unwrap_or((name, ""));
        // After reading an image's configuration, BuildKit asks again with the digest that it was given.
        let digest = if self.blobs.lock().contains_key(pin) {
            pin.to_owned()
        } else {
            let Ok(reference) = name.parse() else { return Ok(None) };
            match self.layout(reference).await? {
                Some(layout) if architecture.is_empty() || layout.architecture == architecture => layout.digest,
                Some(_) | None => return Ok(None),
            }
        };
        let attributes = [("oci.session", self.session), ("oci.store", "steersman")];
        Ok(Some(Source {
            identifier: format!("oci-layout://{tagged}@{digest}"),
            attributes: attributes.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
        }))
    }

    async fn layout(&self, name: ImageReference) -> Result<Option<Layout>, BuildError> {
        if let Some(known) = self.layouts.lock().get(&name) {
            return Ok(known.clone());
        }
        let layout = match self.host.base_image(&name).await? {
            Some(image) => Some(self.add(&image).await?),
            None => None,
        };
        Ok(self.layouts.lock().entry(name).or_insert(layout).clone())
    }

    async fn add(&self, image: &HeldImage) -> Result<Layout, BuildError> {
        let name = image.image.name.as_str();
        let invalid = || BuildError::Invalid(format!("the configuration of the image {name} is not valid"));
        let (config_blob, layer_blobs) = image.blobs.split_first().ok_or_else(invalid)?;
        let json: BytesMut = self.host.read_blob(name, &config_blob.digest).await?.try_collect().await?;
        let config: Config = serde_json::from_slice(&json).map_err(|_| invalid())?;
        let uncompressed = config.rootfs.diff_ids.unwrap_or_default();
        let descriptor = |kind: &str, blob: &ImageBlob| json!({"mediaType": format!("application/vnd.oci.image.{kind}"), "digest": blob.digest, "size": blob.size});
        let mut layers = Vec::new();
        for layer in layer_blobs {
            let kind = if uncompressed.iter().any(|digest| layer.digest == *digest) {
                "layer.v1.tar"
            } else {
                let start = self.host.read_blob(name, &layer.digest).await?.try_next().await?.unwrap_or_default();
                if start.starts_with(&ZSTD_MAGIC) { "layer.v1.tar+zstd" } else { "layer.v1.tar+gzip" }
            };
            layers.push(descriptor(kind, layer));
            let blob = Blob::Layer { image: name.to_owned(), size: layer.size, file: Arc::default() };
            self.blobs.lock().entry(layer.digest.to_string()).or_insert(blob);
        }
        let manifest = json!({
            "schemaVersion": 2,
            "mediaType": "application/vnd.oci.image.manifest.v1+json",
            "config": descriptor("config.v1+json", config_blob),
            "layers": layers,
        });
        let manifest = Bytes::from(manifest.to_string());
        let digest = format!("sha256:{}", hex::encode(Sha256::digest(&manifest)));
        let mut blobs = self.blobs.lock();
        blobs.insert(config_blob.digest.to_string(), Blob::InMemory(json.freeze()));
        blobs.insert(digest.clone(), Blob::InMemory(manifest));
        Ok(Layout { digest, architecture: config.architecture })
    }

    fn blob(&self, digest: &str) -> Result<Blob, BuildError> {
        self.blobs.lock().get(digest).cloned().ok_or_else(|| BuildError::NotFound(format!("blob {digest}")))
    }

    pub(crate) fn info(&self, digest: String) -> Result<InfoResponse, BuildError> {
        let size = self.blob(&digest)?.size().cast_signed();
        Ok(InfoResponse { info: Some(BlobInfo { digest, size }) })
    }

    pub(crate) async fn read(&self, request: ReadRequest, sender: &mut Sender) -> Result<(), BuildError> {
        let blob = self.blob(&request.digest)?;
        let start = request.offset.cast_unsigned();
        let length = if request.size > 0 { request.size.cast_unsigned() } else { u64::MAX };
        let end = start.saturating_add(length).min(blob.size());
        for offset in (start..end).step_by(CHUNK_BYTES) {
            let length = (end - offset).min(CHUNK_BYTES as u64) as usize;
            let data = match &blob {
                Blob::InMemory(bytes) => bytes.slice(offset as usize..).slice(..length),
                Blob::Layer { image, file, .. } => {
                    let file = file.get_or_try_init(|| self.download(image, &request.digest)).await?;
                    let mut chunk = vec![0; length];
                    file.read_exact_at(&mut chunk, offset)
                        .map_err(|it| BuildError::local("cannot read a layer", it))?;
                    chunk.into()
                }
            };
            sender.send(&ReadResponse { offset: offset.cast_signed(), data }).await?;
        }
        Ok(())
    }

    async fn download(&self, image: &str, digest: &str) -> Result<File, BuildError> {
        let failed = |error| BuildError::local("cannot copy a base image's layer to the temporary directory", error);
        let mut file = tempfile::tempfile().map_err(failed)?;
        let mut chunks = self.host.read_blob(image, digest).await?;
        while let Some(chunk) = chunks.try_next().await? {
            file.write_all(&chunk).map_err(failed)?;
        }
        Ok(file)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ports::testing::TestHost;
    use steersman_domain::ports::{Image, ImageOrigin};

    fn host() -> TestHost {
        let config = json!({"architecture": "amd64", "rootfs": {"diff_ids": ["plain", "a", "b"]}}).to_string();
        let contents = [("config", config.as_bytes()), ("plain", b"tar"), ("gzip", b"\x1f\x8b"), ("zstd", &ZSTD_MAGIC)];
        let blobs = contents.iter().map(|(digest, bytes)| ImageBlob::new(digest, bytes.len() as u64)).collect();
        let image =
            Image { name: "base".into(), id: "config".into(), digest: "d".into(), size_bytes: 0, is_loaded: true };
        TestHost {
            image: Some(HeldImage::new(image, blobs, ImageOrigin::default())),
            blobs: contents.map(|(digest, bytes)| (digest.to_owned(), bytes.to_vec())).into(),
        }
    }

    #[tokio::test]
    async fn a_stored_image_is_served_with_the_compression_of_each_layer() {
        let host = host();
        let images = BaseImages::new("session", &host);
        let source = images.redirect("docker.io/library/base:1", "amd64").await.unwrap().unwrap();
        let pinned = source.identifier.strip_prefix("oci-layout://").unwrap();
        assert_eq!(images.redirect(pinned, "amd64").await.unwrap().as_ref(), Some(&source));
        let Blob::InMemory(manifest) = images.blob(pinned.split_once('@').unwrap().1).unwrap() else {
            panic!("a layer")
        };
        let manifest: serde_json::Value = serde_json::from_slice(&manifest).unwrap();
        let kinds = manifest["layers"].as_array().unwrap().iter().map(|it| it["mediaType"].as_str().unwrap());
        assert_eq!(Vec::from_iter(kinds.map(|it| it.rsplit('.').next().unwrap())), ["tar", "tar+gzip", "tar+zstd"]);
    }

    #[tokio::test]
    async fn an_image_for_another_architecture_is_left_to_its_registry() {
        let host = host();
        assert_eq!(
            BaseImages::new("session", &host).redirect("docker.io/library/base:1", "arm64").await.unwrap(),
            None
        );
    }
}
