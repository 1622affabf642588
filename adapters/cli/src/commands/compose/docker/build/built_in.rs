//! `docker build` with the built-in builder, which needs the arguments parsed.

use super::super::super::exec::assignment;
use super::super::super::target::{IfStopped, ProjectFlags};
use crate::client::ClientFlags;
use crate::develop::{BuildRequest, BuiltInBuilder};
use crate::host::builder::dockerfile;
use crate::{host, out};
use anyhow::{Context as _, bail, ensure};
use clap::Parser;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitCode;
use steersman_compose::model::Build;
use steersman_domain::ImageReference;
use steersman_projects::ports::NodeImages;

/// Build an image with the built-in builder
#[derive(Debug, Parser)]
#[command(name = "docker build", no_binary_name = true)]
struct Arguments {
    /// Directory or Git URL with the files to build from
    #[arg(value_name = "PATH|URL")]
    context: String,
    /// Name for the image; can be repeated
    #[arg(short, long, value_name = "NAME")]
    tag: Vec<ImageReference>,
    /// Dockerfile, or `-` for standard input. Default: PATH/Dockerfile
    #[arg(short, long, value_name = "FILE")]
    file: Option<String>,
    /// Stage to build
    #[arg(long, value_name = "STAGE")]
    target: Option<String>,
    /// Set a build argument
    #[arg(long, value_name = "NAME[=VALUE]")]
    build_arg: Vec<String>,
    /// Set a label on the image
    #[arg(long, value_name = "NAME=VALUE")]
    label: Vec<String>,
    /// Add a named context
    #[arg(long, value_name = "NAME=SOURCE")]
    build_context: Vec<String>,
    /// Expose a secret to the build, as `id=NAME,src=FILE` or `id=NAME,env=VARIABLE`
    #[arg(long, value_name = "FIELDS")]
    secret: Vec<String>,
    /// Expose an SSH agent or keys to the build
    #[arg(long, value_name = "ID[=SOCKET|KEY,...]")]
    ssh: Vec<String>,
    /// Add an entry to /etc/hosts
    #[arg(long, value_name = "NAME:IP")]
    add_host: Vec<String>,
    /// Registry cache to import
    #[arg(long, value_name = "IMAGE")]
    cache_from: Vec<String>,
    /// Platform to build for, such as linux/arm64
    #[arg(long, value_name = "PLATFORM")]
    platform: Option<String>,
    /// Network for RUN instructions: default or none
    #[arg(long, value_name = "NAME")]
    network: Option<String>,
    /// Size of /dev/shm, such as 128m
    #[arg(long, value_name = "SIZE", value_parser = size)]
    shm_size: Option<u64>,
    /// Do not use the build cache
    #[arg(long)]
    no_cache: bool,
    /// Pull the base images first
    #[arg(long)]
    pull: bool,
    /// Print only the image ID
    #[arg(short, long)]
    quiet: bool,
    /// Write the image ID to this file
    #[arg(long, value_name = "FILE")]
    iidfile: Option<PathBuf>,
    /// Type of progress output. All types but `quiet` are plain text
    #[arg(long, value_name = "TYPE", value_parser = ["auto", "plain", "tty", "quiet"])]
    progress: Option<String>,
    /// The builder always does what these flags ask for.
    #[arg(long = "load", aliases = ["rm", "force-rm"], hide = true, action = clap::ArgAction::Count)]
    _implied: u8,
}

fn size(text: &str) -> Result<u64, &'static str> {
    steersman_compose::parse_bytes(text).ok_or("write a size such as 128m")
}

/// Splits `NAME=VALUE`. The value may be missing.
fn pair(text: &str) -> (String, String) {
    let (name, value) = text.split_once('=').unwrap_or((text, ""));
    (name.to_owned(), value.to_owned())
}

/// Makes a local path absolute, and leaves a URL alone.
fn location(text: &str) -> anyhow::Result<String> {
    if text.contains("://") || text.starts_with("git@") {
        return Ok(text.to_owned());
    }
    Ok(std::path::absolute(text)?.to_string_lossy().into_owned())
}

fn secret(written: &str) -> anyhow::Result<(String, Vec<u8>)> {
    let mut fields: BTreeMap<String, String> = written.split(',').map(pair).collect();
    let id = fields.remove("id").context("it needs an `id`")?;
    let is_variable = fields.remove("type").is_some_and(|kind| kind == "env");
    let source = fields.remove("src").or_else(|| fields.remove("source"));
    let variable = fields.remove("env");
    if let Some(name) = fields.keys().next() {
        bail!("the field {name} is unknown");
    }
    let is_variable = is_variable || variable.is_some() || source.is_none() && std::env::var_os(&id).is_some();
    let source = variable.or(source).unwrap_or_else(|| id.clone());
    let value = match is_variable {
        true => std::env::var_os(&source).with_context(|| format!("{source} is not set"))?.into_encoded_bytes(),
        false => host::local().workspace.read(source.as_ref()).with_context(|| format!("cannot read {source}"))?,
    };
    Ok((id, value))
}

impl Arguments {
    fn request(&self) -> anyhow::Result<BuildRequest> {
        ensure!(self.context != "-", "the built-in builder needs a directory as the context: use `-f - DIRECTORY`");
        ensure!(!self.platform.iter().any(|it| it.contains(',')), "the built-in builder builds one platform at a time");
        let mut build = Build::default();
        build.context = location(&self.context)?;
        match self.file.as_deref() {
            Some("-") => build.dockerfile_inline = Some(std::io::read_to_string(std::io::stdin())?),
            Some(file) if build.context.starts_with('/') => build.dockerfile = Some(location(file)?),
            file => build.dockerfile = Some(file.unwrap_or("Dockerfile").to_owned()),
        }
        build.dockerfile = dockerfile(&build).map(|file| file.to_string_lossy().into_owned());
        build.target.clone_from(&self.target);
        build.args = self.build_arg.iter().filter_map(|written| assignment(written)).map(|it| pair(&it)).collect();
        build.labels = self.label.iter().map(|written| pair(written)).collect();
        build.ssh = self.ssh.iter().map(|written| pair(written)).collect();
        for (name, source) in self.build_context.iter().map(|written| pair(written)) {
            build.additional_contexts.insert(name, location(&source)?);
        }
        for written in &self.add_host {
            let (name, address) = written.split_once(['=', ':']).context("write --add-host as NAME:IP")?;
            build.extra_hosts.entry(name.to_owned()).or_default().push(address.to_owned());
        }
        build.cache_from.clone_from(&self.cache_from);
        build.platforms.extend(self.platform.clone());
        build.network.clone_from(&self.network);
        build.shm_size = self.shm_size;
        build.no_cache = self.no_cache;
        build.pull = self.pull;
        let secrets = self.secret.iter().map(|written| secret(written).with_context(|| format!("--secret {written}")));
        Ok(BuildRequest {
            secrets: secrets.collect::<anyhow::Result<_>>()?,
            original_context: build.context.clone(),
            build,
            shares_registry_auth: false,
            is_quiet: self.quiet || self.progress.as_deref() == Some("quiet"),
        })
    }
}

pub(super) async fn run(arguments: &[String], images: &dyn NodeImages) -> anyhow::Result<ExitCode> {
    let arguments = Arguments::try_parse_from(arguments).unwrap_or_else(|error| error.exit());
    let request = arguments.request()?;
    ProjectFlags::of_shim().connect(IfStopped::Create, &[]).await?;
    ensure!(
        images.is_available(),
        "no builder is installed, and the cluster has no node on this machine: use `steer compose build`, or install \
         buildah or podman"
    );
    let builder = BuiltInBuilder::for_local_node(&ClientFlags::default()).await?;
    let built = builder.run(request, images).await?;
    for name in &arguments.tag {
        builder.store(&built, name, images).await?;
    }
    if arguments.tag.is_empty() {
        out::eprintln("note: the image was not kept, because it has no name: add --tag to run it");
    }
    if let Some(file) = &arguments.iidfile {
        std::fs::write(file, built.id()).with_context(|| format!("cannot write {}", file.display()))?;
    }
    if arguments.quiet {
        out::println(built.id())?;
    }
    Ok(ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(line: &str) -> anyhow::Result<BuildRequest> {
        Arguments::try_parse_from(line.split(' '))?.request()
    }

    #[test]
    fn dockers_flags_become_build_keys() {
        let line = "-qt a --build-arg A=b=c --add-host db:192.0.2.7 --ssh default --secret id=a,env=PATH --load /shop";
        let BuildRequest { build, secrets, is_quiet, .. } = request(line).unwrap();
        assert_eq!((build.args["A"].as_str(), build.extra_hosts["db"][0].as_str()), ("b=c", "192.0.2.7"));
        assert_eq!(build.dockerfile.as_deref(), Some("/shop/Dockerfile"));
        assert!(is_quiet && build.ssh["default"].is_empty() && !secrets["a"].is_empty());
    }

    #[test]
    fn flags_that_would_have_no_effect_are_errors() {
        for line in
            ["--push .", "-", "--platform linux/amd64,linux/arm64 .", "--secret id=a,typo=b .", "--secret src=a ."]
        {
            assert!(request(line).is_err(), "{line}");
        }
    }
}
