//! Where a build's base images and registry credentials come from.

use super::Request;
use crate::errors::tool_error;
use crate::host::credentials;
use crate::out;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use steersman_buildkit::BuildHost;
use steersman_domain::ImageReference;
use steersman_domain::ports::{HeldImage, RegistryCredential};
use steersman_projects::ports::{BlobReader, ByteStream, NodeImages};
use steersman_projects::{Error, Result};

pub(super) struct Surroundings<'a> {
    request: &'a Request,
    images: &'a dyn NodeImages,
    /// True if the store belongs to a node on this machine. That node then pulls the base images, so that its mirrors,
    /// certificates and proxy apply, and later builds work offline.
    is_local: bool,
    readers: Mutex<BTreeMap<String, Arc<dyn BlobReader>>>,
    /// The images that BuildKit pulls itself. It gets credentials only for those.
    pulled_by_builder: Mutex<BTreeSet<ImageReference>>,
    /// The first failed pull. BuildKit's own error would bury it under several layers of context.
    failure: Mutex<Option<String>>,
}

impl<'a> Surroundings<'a> {
    pub(super) fn new(request: &'a Request, images: &'a dyn NodeImages, is_local: bool) -> Self {
        let caches = request.build.cache_from.iter().flat_map(|source| source.split(','));
        let caches = caches.filter_map(|part| part.trim_start_matches("ref=").parse().ok());
        let pulled_by_builder = Mutex::new(caches.collect());
        Surroundings {
            request,
            images,
            is_local,
            readers: Mutex::default(),
            pulled_by_builder,
            failure: Mutex::default(),
        }
    }

    pub(super) fn failure(&self) -> Option<anyhow::Error> {
        self.failure.lock().take().map(anyhow::Error::msg)
    }

    async fn pull_if_needed(&self, name: &ImageReference) -> Result<()> {
        let present = self.images.find(name).await?;
        if present.is_some_and(|image| image.is_loaded || !self.request.build.pull) {
            return Ok(());
        }
        self.print(&format!("pulling {name}"));
        let pulled = self.images.pull(name).await.map_err(|error| error.context(format!("cannot pull {name}")));
        pulled.map(drop).inspect_err(|error| _ = self.failure.lock().get_or_insert(format!("{error:#}")))
    }
}

#[async_trait::async_trait]
impl BlobReader for Surroundings<'_> {
    async fn read_blob(&self, name: &str, digest: &str) -> Result<ByteStream> {
        let reader = self.readers.lock().get(name).cloned();
        reader.ok_or_else(|| Error::NotFound(format!("{name} is not a base image")))?.read_blob(name, digest).await
    }
}

#[async_trait::async_trait]
impl BuildHost for Surroundings<'_> {
    fn print(&self, line: &str) {
        if !self.request.is_quiet {
            out::eprintln(line);
        }
    }

    async fn base_image(&self, name: &ImageReference) -> Result<Option<HeldImage>> {
        // BuildKit also pulls a stored image if that is for another architecture.
        self.pulled_by_builder.lock().insert(name.clone());
        if self.is_local {
            self.pull_if_needed(name).await?;
        }
        let Some((mut image, reader)) = self.images.open(name).await? else { return Ok(None) };
        image.image.name = name.to_string().into();
        self.readers.lock().insert(name.to_string(), reader.into());
        Ok(Some(image))
    }

    fn credentials(&self, registry: &str) -> Result<Option<RegistryCredential>> {
        if !self.is_local && !self.request.shares_registry_auth {
            return Ok(None);
        }
        let mut images = self.pulled_by_builder.lock().clone();
        images.retain(|image| image.registry() == registry);
        Ok(credentials::for_images(&images).map_err(tool_error)?.into_values().next())
    }
}
