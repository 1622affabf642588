//! What a build needs from the program that runs it.

use steersman_domain::ImageReference;
use steersman_domain::ports::{HeldImage, RegistryCredential};
use steersman_projects::Result;
use steersman_projects::ports::BlobReader;

/// The terminal, image store and registry credentials of a build. It reads the blobs of the base images that it returns.
#[async_trait::async_trait]
pub trait BuildHost: BlobReader {
    /// Shows a line of progress. It can contain whatever a build step prints.
    fn print(&self, line: &str);

    /// Returns the image for a `FROM`, or `None` if BuildKit should pull it.
    async fn base_image(&self, name: &ImageReference) -> Result<Option<HeldImage>>;

    /// Returns the credentials with which BuildKit may pull from a registry.
    ///
    /// # Errors
    /// When the stored credentials cannot be read.
    fn credentials(&self, registry: &str) -> Result<Option<RegistryCredential>>;
}

#[cfg(test)]
pub(crate) mod testing {
    use super::*;
    use futures_util::{StreamExt as _, stream};
    use std::collections::BTreeMap;
    use steersman_projects::ports::ByteStream;

    /// A host with at most one base image, which it returns for every name.
    #[derive(Default)]
    pub(crate) struct TestHost {
        pub(crate) image: Option<HeldImage>,
        pub(crate) blobs: BTreeMap<String, Vec<u8>>,
    }

    #[async_trait::async_trait]
    impl BlobReader for TestHost {
        async fn read_blob(&self, _: &str, digest: &str) -> Result<ByteStream> {
            Ok(stream::iter([Ok(self.blobs[digest].clone().into())]).boxed())
        }
    }

    #[async_trait::async_trait]
    impl BuildHost for TestHost {
        fn print(&self, _: &str) {}

        async fn base_image(&self, _: &ImageReference) -> Result<Option<HeldImage>> {
            Ok(self.image.clone())
        }

        fn credentials(&self, _: &str) -> Result<Option<RegistryCredential>> {
            Ok(None)
        }
    }
}
