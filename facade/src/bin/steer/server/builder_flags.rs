//! The flags for the built-in image builder.

use super::settings::{seconds, size};
use std::time::Duration;
use steersman::ImageSettings;
use steersman::domain::Quantity;
use steersman::http::BuilderSettings;
use steersman_domain::{DEFAULT_REGISTRY, ImageReference};

/// The flags of this module.
#[derive(Clone, Debug, PartialEq, Eq, clap::Args)]
pub(crate) struct BuilderFlags {
    /// Image for the built-in builder. Default: BuildKit's official image, pinned by digest
    #[arg(long, value_name = "IMAGE", value_parser = image)]
    builder_image: Option<String>,
    /// Size to which each namespace's build cache is trimmed
    #[arg(long, value_name = "SIZE", default_value = "10Gi", value_parser = size)]
    builder_cache_size: u64,
    /// Memory limit for each builder. Default: half of the node's memory
    #[arg(long, value_name = "SIZE", value_parser = size)]
    builder_memory: Option<u64>,
    /// CPU limit for each builder, such as 1.5. Default: none, but builders have the lowest CPU weight
    #[arg(long, value_name = "CORES", value_parser = millicores)]
    builder_cpus: Option<u64>,
    /// Seconds that a builder keeps running after its last build
    #[arg(long, value_name = "SECONDS", default_value_t = 600, value_parser = seconds::<1, 86_400>)]
    builder_idle_timeout: u64,
}

fn image(text: &str) -> Result<String, String> {
    text.parse::<ImageReference>().map(|_| text.to_owned()).map_err(|error| error.to_string())
}

fn millicores(text: &str) -> Result<u64, &'static str> {
    let millicores = Quantity::parse(text).ok().and_then(|cores| u64::try_from(cores.milli()).ok());
    millicores.filter(|millicores| *millicores >= 10).ok_or("write a number of cores of at least 0.01, such as 1.5")
}

impl BuilderFlags {
    /// Returns the settings. Builders pull through the same registries as the nodes with these `images` settings.
    pub(crate) fn settings(&self, images: &ImageSettings) -> BuilderSettings {
        let mut settings = BuilderSettings::default();
        if let Some(image) = &self.builder_image {
            settings.image.clone_from(image);
        }
        settings.cache_bytes = self.builder_cache_size;
        settings.memory_bytes = self.builder_memory;
        settings.millicores = self.builder_cpus;
        settings.idle_timeout = Duration::from_secs(self.builder_idle_timeout);
        settings.insecure_registries.clone_from(&images.insecure_registries);
        for mirror in images.mirrors.iter().map(ToString::to_string) {
            // BuildKit has no mirror for all registries.
            let pair =
                mirror.split_once('=').map(|(registry, url)| (registry.replace('*', DEFAULT_REGISTRY), url.into()));
            settings.mirrors.extend(pair);
        }
        settings
    }
}
