//! Finds the credentials for a named environment. Only a context for the environment's server qualifies, so a leftover
//! `KUBECONFIG` can never send a command to another cluster.

use super::{File, read};
use crate::client::flags::ClientFlags;
use crate::environments::{credentials_path, is_same_server};
use anyhow::bail;
use std::path::PathBuf;
use steersman_projects::Environment;

/// Returns a kubeconfig whose current context leads to the environment, and the kubeconfig's name.
///
/// `--kubeconfig` comes first. Without it, the stored credentials come before `KUBECONFIG`, which is how a pipeline
/// passes its own.
pub(super) fn credentials(flags: &ClientFlags, environment: &Environment) -> anyhow::Result<(File, String)> {
    let candidates: Vec<PathBuf> = match &flags.kubeconfig {
        Some(path) => vec![path.clone()],
        None => {
            let listed = std::env::var_os("KUBECONFIG").unwrap_or_default();
            let all = credentials_path(environment).into_iter().chain(std::env::split_paths(&listed));
            all.filter(|path| path.exists()).collect()
        }
    };
    for path in &candidates {
        let mut file = read(path)?;
        let wanted = match &flags.context {
            Some(name) => vec![name.as_str()],
            None => file.contexts.iter().map(|it| it.name.as_str()).collect(),
        };
        let contexts = wanted.into_iter().filter_map(|name| Some(file.select(Some(name)).ok()?.0));
        let best = contexts
            .filter(|context| is_same_server(&context.server, &environment.server))
            .max_by_key(|context| (context.namespace == environment.namespace, context.name == file.current_context));
        if let Some(context) = best {
            file.current_context = context.name;
            return Ok((file, path.display().to_string()));
        }
    }
    let Environment { name, server, .. } = environment;
    match (&flags.kubeconfig, &flags.context) {
        (_, Some(context)) => bail!(
            "environment {name} uses the cluster at {server}, but context {context} does not point to that cluster"
        ),
        (Some(path), None) => {
            bail!(
                "environment {name} uses the cluster at {server}, but {} has no context for that cluster",
                path.display()
            )
        }
        (None, None) if !environment.servers.is_empty() => bail!(
            "you have no credentials for environment {name} at {server}: if you can log in to its server, run `steer \
             environment init {name}`. Otherwise, run `steer environment add {name} FILE` with a kubeconfig, or set \
             KUBECONFIG"
        ),
        (None, None) => bail!(
            "you have no credentials for environment {name} at {server}: run `steer environment add {name} FILE` with a \
             kubeconfig for that cluster, or set KUBECONFIG"
        ),
    }
}
