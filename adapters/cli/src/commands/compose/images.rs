//! `compose pull` and `build`. Both put images into the store of the node on this machine, and change no service.
//! Without such a node, a build goes to the namespace of the project.

use super::exec::assignment;
use super::target::{IfStopped, ProjectFlags};
use crate::{errors, out};
use anyhow::Context as _;
use clap::Args;
use futures_util::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use steersman_compose::model::Project;
use steersman_projects::images::{build_services, reference};
use steersman_projects::ports::NodeImages;

/// Returns the named services, or all.
fn select(project: &Project, named: &[String], with_dependencies: bool) -> BTreeSet<String> {
    match named {
        [] => project.services.keys().cloned().collect(),
        _ if with_dependencies => project.with_dependencies(named),
        _ => named.iter().cloned().collect(),
    }
}

#[derive(Debug, Args)]
pub(super) struct Pull {
    /// Services to pull images for. Default: all
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
    /// Also pull images for the services' dependencies
    #[arg(long)]
    include_deps: bool,
    /// Skip images that can be built
    #[arg(long)]
    ignore_buildable: bool,
    /// Succeed even if an image cannot be pulled
    #[arg(long)]
    ignore_pull_failures: bool,
    /// Print only errors
    #[arg(short, long)]
    quiet: bool,
}

impl Pull {
    pub(super) async fn run(self, flags: &ProjectFlags, store: &dyn NodeImages) -> anyhow::Result<()> {
        let project = flags.load(&self.services)?;
        flags.connect(IfStopped::Create, &[]).await?;
        let mut built = BTreeSet::new();
        for key in project.services.iter().filter(|(_, service)| service.build.is_some()).map(|(key, _)| key) {
            built.insert(reference(&project, key)?);
        }
        let mut names = BTreeMap::new();
        for key in select(&project, &self.services, self.include_deps) {
            let service = &project.services[&key];
            let name = reference(&project, &key)?;
            let is_left_out = matches!(service.pull_policy.as_deref(), Some("never" | "build"))
                || self.ignore_buildable && built.contains(&name);
            if let (Some(written), false) = (&service.image, is_left_out) {
                names.insert(name, written);
            }
        }
        let mut failures = Vec::new();
        for ((name, written), pulled) in names.iter().zip(join_all(names.keys().map(|name| store.pull(name))).await) {
            match pulled.with_context(|| format!("cannot pull {written}")) {
                Ok(_) if self.quiet => {}
                Ok(_) => out::eprintln(format!(" Image {written}  Pulled")),
                // `up` builds such an image.
                Err(error) if self.ignore_pull_failures || built.contains(name) => {
                    out::eprintln(format!("Warning: {error:#}"))
                }
                Err(error) => failures.push(error),
            }
        }
        errors::combine_errors(failures)
    }
}

#[derive(Debug, Args)]
pub(super) struct Build {
    /// Services to build. Default: all
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
    /// Set a build argument; can be repeated
    #[arg(long = "build-arg", value_name = "NAME[=VALUE]")]
    arguments: Vec<String>,
    /// Do not use the build cache
    #[arg(long)]
    no_cache: bool,
    /// Pull the base images first
    #[arg(long)]
    pull: bool,
    /// Also build images for the services' dependencies
    #[arg(long)]
    with_dependencies: bool,
    /// Let a builder on another machine use your registry credentials to pull base images
    #[arg(long)]
    with_registry_auth: bool,
    /// Docker Compose accepts these for compatibility, and ignores them too.
    #[arg(long = "force-rm", aliases = ["parallel", "compress", "no-rm"], hide = true, action = clap::ArgAction::Count)]
    _obsolete: u8,
}

impl Build {
    pub(super) async fn run(self, flags: &ProjectFlags, store: &dyn NodeImages) -> anyhow::Result<()> {
        let mut project = flags.load(&self.services)?;
        let arguments: Vec<String> = self.arguments.iter().filter_map(|written| assignment(written)).collect();
        for service in project.services.values_mut() {
            let Some(build) = &mut service.build else { continue };
            build.no_cache |= self.no_cache;
            build.pull |= self.pull;
            let pairs = arguments.iter().filter_map(|argument| argument.split_once('='));
            build.args.extend(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())));
            // With this policy, a missing builder or Dockerfile is an error.
            service.pull_policy = Some("build".to_owned());
        }
        flags.connect(IfStopped::Create, &[]).await?;
        let remote_store = store.remote_store(&flags.namespace_of(&project.name));
        let store = remote_store.as_deref().unwrap_or(store);
        Ok(build_services(
            crate::host::local(),
            &project,
            &select(&project, &self.services, self.with_dependencies),
            store,
            self.with_registry_auth,
        )
        .await?)
    }
}
