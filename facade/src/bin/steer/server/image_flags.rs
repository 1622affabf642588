//! The settings of images and registries, which nodes and `steer image` share.

use crate::config::Start;
use anyhow::Context as _;
use clap::Args;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use steersman::{ImageSettings, RegistryMirror};
use steersman_cli::{local, settings};

/// The flags.
#[derive(Debug, Default, Args)]
pub(crate) struct ImageFlags {
    /// Directory to store container images in. Default: `images` in the data directory
    #[arg(long, value_name = "DIR")]
    image_dir: Option<PathBuf>,
    /// Mirror to try before a registry, such as `docker.io=https://mirror.example.com`. Use `*` to match all
    /// registries; can be repeated
    #[arg(long, value_name = "REGISTRY=URL", value_delimiter = ',')]
    registry_mirror: Vec<RegistryMirror>,
    /// Allow plain HTTP for this registry; can be repeated. Registries on localhost can always use plain HTTP, but pods
    /// under Pod Security can pull from them only if they are listed here
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
    insecure_registry: Vec<String>,
    /// PEM file containing a private registry's CA certificate; can be repeated
    #[arg(long, value_name = "FILE")]
    registry_ca: Vec<PathBuf>,
    /// Disk usage percentage at which unused images are removed; 100 disables removal. Default: 85
    #[arg(long, value_name = "PERCENT", value_parser = clap::value_parser!(u8).range(1..=100))]
    image_gc_high_threshold: Option<u8>,
}

impl ImageFlags {
    /// Returns whether the flags name the directory of a store.
    pub(crate) fn has_directory(&self) -> bool {
        self.image_dir.is_some()
    }

    /// Applies the defaults.
    ///
    /// # Errors
    /// When a file of authorities cannot be read.
    pub(crate) fn settings(&self) -> anyhow::Result<ImageSettings> {
        let mut settings = ImageSettings::default();
        settings.directory = self.image_dir.as_ref().map(std::path::absolute).transpose()?;
        settings.mirrors.clone_from(&self.registry_mirror);
        settings.insecure_registries.clone_from(&self.insecure_registry);
        for file in &self.registry_ca {
            std::fs::File::open(file).with_context(|| format!("--registry-ca {}", file.display()))?;
            settings.ca_files.push(std::path::absolute(file)?);
        }
        settings.collection_threshold = self.image_gc_high_threshold.unwrap_or(settings.collection_threshold);
        Ok(settings)
    }

    /// Fills the flags that are not set from the settings of the server or agent of a data directory.
    ///
    /// # Errors
    /// When those settings are invalid.
    pub(crate) fn or_configured(mut self, data_dir: &Path) -> anyhow::Result<Self> {
        let is_agent = local::has_agent(data_dir);
        let start = Start::read(data_dir).ok().flatten();
        let values = |key: &str| {
            // As at the start of the node, its flags precede the settings.
            if let Some(values) = start.as_ref().and_then(|start| start.values(key)) {
                return Ok(values.to_vec());
            }
            let in_file = start.as_ref().map(|start| start.file_values(key)).transpose()?.flatten();
            let own = in_file.map_or_else(|| settings::command_values(key, is_agent), Ok)?;
            // The registries of a server on the same host serve as a default. Its images are elsewhere.
            if own.is_empty() && key != "image-dir" { settings::setting_values(key) } else { Ok(own) }
        };
        let list = |key: &str| {
            let values = values(key)?;
            anyhow::Ok(values.iter().flat_map(|value| value.split(',')).map(str::to_owned).collect::<Vec<_>>())
        };
        let started_with = start.as_ref().and_then(|start| start.path("image-dir"));
        self.image_dir = self.image_dir.or(started_with).or(values("image-dir")?.first().map(PathBuf::from));
        if self.registry_mirror.is_empty() {
            let parsed = list("registry-mirror")?.iter().map(|text| text.parse()).collect::<Result<_, String>>();
            self.registry_mirror = parsed.map_err(anyhow::Error::msg).context("registry-mirror")?;
        }
        self.insecure_registry.extend(list("insecure-registry")?);
        let with_flag = start.as_ref().filter(|start| start.values("registry-ca").is_some());
        let directory = with_flag.map_or(Path::new(""), |start| &start.directory);
        self.registry_ca.extend(values("registry-ca")?.into_iter().map(|file| directory.join(file)));
        let threshold = values("image-gc-high-threshold")?.first().map(|text| text.parse()).transpose();
        self.image_gc_high_threshold = self.image_gc_high_threshold.or(threshold.context("image-gc-high-threshold")?);
        Ok(self)
    }
}

/// Returns the flags that give another process these settings.
pub(crate) fn to_flags(settings: &ImageSettings) -> Vec<OsString> {
    let mut flags: Vec<(&str, OsString)> =
        vec![("--image-gc-high-threshold", settings.collection_threshold.to_string().into())];
    flags.extend(settings.directory.iter().map(|directory| ("--image-dir", directory.into())));
    flags.extend(settings.mirrors.iter().map(|mirror| ("--registry-mirror", mirror.to_string().into())));
    flags.extend(settings.insecure_registries.iter().map(|host| ("--insecure-registry", host.into())));
    flags.extend(settings.ca_files.iter().map(|file| ("--registry-ca", file.into())));
    flags.into_iter().flat_map(|(flag, value)| [flag.into(), value]).collect()
}
