//! Translates a Compose `build` into the options of BuildKit's Dockerfile frontend.

use crate::error::BuildError;
use crate::ports::BuildHost;
use crate::wire::{CacheOptions, Plugin, SolveRequest};
use serde_json::json;
use std::collections::BTreeMap;
use std::fs;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use steersman_compose::model::Build;
use tempfile::TempDir;

/// The values for `RUN --mount=type=secret`, by ID.
pub type Secrets = BTreeMap<String, Vec<u8>>;

const CONTEXT: &str = "context";
const DOCKERFILE: &str = "dockerfile";

/// A build as BuildKit sees it.
#[derive(Debug, Default)]
pub(crate) struct Options {
    attributes: BTreeMap<String, String>,
    caches: Vec<Plugin>,
    /// The directories that BuildKit may read, by the names that it knows them by.
    pub(crate) directories: BTreeMap<String, PathBuf>,
    /// Holds a copy of the Dockerfile, because its own directory may have files that the build must not see.
    scratch: Option<TempDir>,
}

impl Options {
    pub(crate) fn new(build: &Build, host: &dyn BuildHost) -> Result<Self, BuildError> {
        let mut options = Options::default();
        options.add_contexts(build)?;
        options.add_dockerfile(build)?;
        options.add_network(build, host)?;
        build.args.iter().for_each(|(name, value)| options.set(format!("build-arg:{name}"), value));
        build.labels.iter().for_each(|(name, value)| options.set(format!("label:{name}"), value));
        build.target.iter().for_each(|stage| options.set("target", stage));
        build.platforms.first().iter().for_each(|platform| options.set("platform", platform));
        build.shm_size.iter().for_each(|bytes| options.set("shm-size", bytes));
        if build.no_cache {
            options.set("no-cache", "");
        }
        options.add_caches(&build.cache_from, host);
        Ok(options)
    }

    fn set(&mut self, name: impl Into<String>, value: impl ToString) {
        self.attributes.insert(name.into(), value.to_string());
    }

    fn add_directory(&mut self, name: &str, path: &str) -> Result<(), BuildError> {
        fs::read_dir(path).map_err(|error| BuildError::reading(path.as_ref(), error))?;
        self.directories.insert(name.to_owned(), path.into());
        Ok(())
    }

    fn add_contexts(&mut self, build: &Build) -> Result<(), BuildError> {
        if Path::new(&build.context).is_absolute() {
            self.add_directory(CONTEXT, &build.context)?;
        } else {
            self.set(CONTEXT, &build.context);
        }
        for (index, (name, context)) in build.additional_contexts.iter().enumerate() {
            if context.starts_with("oci-layout://") {
                return Err(BuildError::Invalid(format!(
                    "the context {name} is an OCI layout, which the built-in builder cannot read: load it with `steer \
                     image load`, and use docker-image://NAME"
                )));
            }
            let directory = format!("{CONTEXT}-{index}");
            let is_local = Path::new(context).is_absolute();
            if is_local {
                self.add_directory(&directory, context)?;
            }
            // The frontend looks a context up by the short form of an image name.
            let name = name.trim_start_matches("docker.io/library/").trim_start_matches("docker.io/");
            let source = if is_local { format!("local:{directory}") } else { context.clone() };
            self.set(format!("context:{}", name.trim_end_matches(":latest")), source);
        }
        Ok(())
    }

    fn add_dockerfile(&mut self, build: &Build) -> Result<(), BuildError> {
        let file = Path::new(&build.context).join(build.dockerfile.as_deref().unwrap_or("Dockerfile"));
        if build.dockerfile_inline.is_none() && !file.is_absolute() {
            build.dockerfile.iter().for_each(|name| self.set("filename", name));
            return Ok(());
        }
        let scratch = tempfile::tempdir().map_err(|error| BuildError::local("cannot create a directory", error))?;
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        let read = |path: &Path| fs::read(path).map_err(|error| BuildError::reading(path, error));
        let write = |name: &str, content: &[u8]| {
            fs::write(scratch.path().join(name), content)
                .map_err(|it| BuildError::local("cannot copy the Dockerfile", it))
        };
        let ignore_name = format!("{name}.dockerignore");
        let ignore_file = file.with_file_name(&ignore_name);
        match &build.dockerfile_inline {
            Some(text) => write(&name, text.as_bytes())?,
            None => write(&name, &read(&file)?)?,
        }
        if build.dockerfile_inline.is_none() && ignore_file.is_file() {
            write(&ignore_name, &read(&ignore_file)?)?;
        }
        self.set("filename", name);
        self.set("dockerfilekey", DOCKERFILE);
        self.directories.insert(DOCKERFILE.to_owned(), scratch.path().to_owned());
        self.scratch = Some(scratch);
        Ok(())
    }

    fn add_network(&mut self, build: &Build, host: &dyn BuildHost) -> Result<(), BuildError> {
        match build.network.as_deref() {
            None | Some("default") => {}
            Some("none") => self.set("force-network-mode", "none"),
            Some("host") => host.print("note: the network `host` is that of the builder's pod, not of its machine"),
            Some(other) => {
                return Err(BuildError::Invalid(format!(
                    "a build cannot join the network {other}: use default or none"
                )));
            }
        }
        let mut entries = Vec::new();
        for (name, address) in build.extra_hosts.iter().flat_map(|(name, all)| all.iter().map(move |it| (name, it))) {
            let Ok(address) = address.trim_matches(['[', ']']).parse::<IpAddr>() else {
                return Err(BuildError::Invalid(format!(
                    "the extra host {name} needs an IP address instead of {address}, because a build cannot reach its host"
                )));
            };
            entries.push(format!("{name}={address}"));
        }
        if !entries.is_empty() {
            self.set("add-hosts", entries.join(","));
        }
        Ok(())
    }

    fn add_caches(&mut self, sources: &[String], host: &dyn BuildHost) {
        for source in sources {
            let pairs = source.split(',').map(|pair| pair.split_once('=').unwrap_or(("ref", pair)));
            let mut attributes: BTreeMap<_, _> =
                pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
            match attributes.remove("type").as_deref() {
                None | Some("registry") => self.caches.push(Plugin { kind: "registry".into(), attributes }),
                Some(kind) => host.print(&format!("note: skipping a {kind} cache, because only registry caches work")),
            }
        }
        let imports = self.caches.iter().map(|cache| json!({"Type": cache.kind, "Attrs": cache.attributes}));
        if !self.caches.is_empty() {
            self.set("cache-imports", json!(Vec::from_iter(imports)));
        }
    }

    pub(crate) fn solve_request(&self, id: &str) -> SolveRequest {
        // Image stores identify layers by their uncompressed content, so that the digests depend on no builder.
        let layers = [("compression", "uncompressed"), ("force-compression", "true"), ("oci-mediatypes", "true")];
        let attributes = layers.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        SolveRequest {
            reference: id.to_owned(),
            session: id.to_owned(),
            frontend: "dockerfile.v0".into(),
            frontend_attributes: self.attributes.clone(),
            cache: Some(CacheOptions { imports: self.caches.clone() }),
            entitlements: vec!["network.host".into()],
            exporters: vec![Plugin { kind: "image".into(), attributes }],
            policy_session: id.to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ports::testing::TestHost;

    fn options(change: impl FnOnce(&mut Build)) -> Result<Options, BuildError> {
        let mut build = Build::default();
        build.context = "https://example.com/shop.git#main".into();
        change(&mut build);
        Options::new(&build, &TestHost::default())
    }

    #[test]
    fn build_keys_become_frontend_attributes() {
        let options = options(|build| {
            build.dockerfile = Some("docker/Web".into());
            build.args.insert("GREETING".into(), "a=b,c".into());
            build.additional_contexts.insert("docker.io/library/base:latest".into(), "docker-image://base:1".into());
            build.extra_hosts.insert("mirror".into(), vec!["192.0.2.7".into(), "[2001:db8::7]".into()]);
            build.cache_from = vec!["web:cache".into(), "type=local,src=cache".into()];
            build.network = Some("none".into());
        });
        let expected = json!({
            "add-hosts": "mirror=192.0.2.7,mirror=2001:db8::7",
            "build-arg:GREETING": "a=b,c",
            "cache-imports": json!([{"Type": "registry", "Attrs": {"ref": "web:cache"}}]).to_string(),
            "context": "https://example.com/shop.git#main",
            "context:base": "docker-image://base:1",
            "filename": "docker/Web",
            "force-network-mode": "none",
        });
        assert_eq!(json!(options.unwrap().attributes), expected);
    }

    #[test]
    fn buildkit_gets_the_dockerfile_without_the_files_next_to_it() {
        let directory = tempfile::tempdir().unwrap();
        for name in ["Web", "Web.dockerignore", ".env.production"] {
            fs::write(directory.path().join(name), name).unwrap();
        }
        let options = options(|build| build.dockerfile = Some(directory.path().join("Web").display().to_string()));
        let options = options.unwrap();
        let mut names =
            Vec::from_iter(options.directories[DOCKERFILE].read_dir().unwrap().map(|it| it.unwrap().file_name()));
        names.sort();
        assert_eq!(names, ["Web", "Web.dockerignore"]);
    }

    #[test]
    fn options_that_cannot_work_are_errors() {
        let error = |change: fn(&mut Build)| options(change).unwrap_err().to_string();
        assert!(error(|it| it.network = Some("backend".into())).contains("cannot join the network backend"));
        assert!(error(|it| _ = it.extra_hosts.insert("a".into(), vec!["host-gateway".into()])).contains("needs an IP"));
        assert!(error(|it| it.context = "/no/such/directory".into()).starts_with("cannot read /no/such/directory"));
        assert!(
            error(|it| _ = it.additional_contexts.insert("a".into(), "oci-layout://b".into())).contains("image load")
        );
    }
}
