//! The settings of the builder pods.

use std::time::Duration;

/// The image, limits and registries of the built-in image builder. Changes apply when a builder next starts.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BuilderSettings {
    /// An image with `buildkitd`, `buildctl`, runc and a shell, such as BuildKit's official one.
    pub image: String,
    /// The size to which each namespace's build cache is trimmed.
    pub cache_bytes: u64,
    /// Each builder's memory limit. The default is half of the smallest trusted node's memory.
    pub memory_bytes: Option<u64>,
    /// Each builder's CPU limit, in thousandths of a core. Even without one, a builder has the lowest CPU weight.
    pub millicores: Option<u64>,
    /// How long a builder keeps running after its last build.
    pub idle_timeout: Duration,
    /// Registry mirrors, as pairs of a registry and the mirror's URL.
    pub mirrors: Vec<(String, String)>,
    /// Registries that use plain HTTP.
    pub insecure_registries: Vec<String>,
}

impl BuilderSettings {
    /// BuildKit's official image. The digest is that of its multi-platform index.
    pub const DEFAULT_IMAGE: &str =
        "docker.io/moby/buildkit:v0.35.1@sha256:baf6138eb8c37644800c7c913fba051e840ebb9ba13eaf92d92ef9a1712d0b4c";
}

impl Default for BuilderSettings {
    fn default() -> Self {
        BuilderSettings {
            image: Self::DEFAULT_IMAGE.to_owned(),
            cache_bytes: 10 << 30,
            memory_bytes: None,
            millicores: None,
            idle_timeout: Duration::from_secs(600),
            mirrors: Vec::new(),
            insecure_registries: Vec::new(),
        }
    }
}
