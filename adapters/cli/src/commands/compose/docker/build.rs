//! `docker build`: runs the installed builder or the built-in one, and loads the result onto the node.

mod built_in;

use super::super::exit_code;
use super::super::target::{IfStopped, ProjectFlags};
use crate::host::builder::Builder;
use crate::{docker_endpoint, out};
use anyhow::Context as _;
use clap::Args;
use std::process::ExitCode;
use steersman_domain::ImageReference;
use steersman_projects::ports::{ImageBuilder as _, NodeImages};

#[derive(Debug, Args)]
pub(super) struct Build {
    /// Arguments for the builder, such as `-t shop .`
    #[arg(value_name = "ARGUMENT", trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<String>,
}

impl Build {
    pub(super) async fn run(self, images: &dyn NodeImages) -> anyhow::Result<ExitCode> {
        docker_endpoint::check_is_local()?;
        let Some(builder) = Builder::find()? else { return Box::pin(built_in::run(&self.arguments, images)).await };
        let status = builder.build_with(&self.arguments)?;
        let tags = tags(&self.arguments);
        if !status.success() || tags.is_empty() {
            return Ok(exit_code(status.code().unwrap_or(1)));
        }
        ProjectFlags::of_shim().connect(IfStopped::Create, &[]).await?;
        if !images.is_available() {
            out::eprintln(format!(
                "note: the cluster has no node on this machine, so only {} has the image",
                builder.name()
            ));
            return Ok(ExitCode::SUCCESS);
        }
        for tag in tags {
            let name: ImageReference = tag.parse().with_context(|| format!("cannot load the image {tag}"))?;
            let id = builder.image_id(tag).await.with_context(|| format!("{} has no image {tag}", builder.name()))?;
            if images.find(&name).await?.is_none_or(|image| image.id.as_str() != id) {
                builder.export(tag, &id, &name, images).await?;
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// Returns the values of `--tag`.
fn tags(arguments: &[String]) -> Vec<&str> {
    let mut tags = Vec::new();
    let mut arguments = arguments.iter().map(String::as_str);
    while let Some(argument) = arguments.next() {
        match argument {
            "-t" | "--tag" | "-qt" => tags.extend(arguments.next()),
            _ => tags.extend(["--tag=", "-t=", "-t"].iter().find_map(|flag| argument.strip_prefix(flag))),
        }
    }
    tags
}

#[cfg(test)]
mod tests {
    #[test]
    fn tags_are_found_in_every_spelling() {
        let arguments = "-t a --tag b --tag=c -td --target e .".split(' ').map(str::to_owned).collect::<Vec<_>>();
        assert_eq!(super::tags(&arguments), ["a", "b", "c", "d"]);
    }
}
