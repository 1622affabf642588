//! Decodes the keys `build` and `develop`, and hooks.

use super::mounts;
use crate::load::error::LoadError;
use crate::load::fields::Fields;
use crate::load::node::Node;
use crate::load::scalars::{self, parsed};
use crate::model::{Build, Develop, Hook, Watch, WatchAction};

pub(super) fn build(fields: &mut Fields<'_>) -> Result<Build, LoadError> {
    fields.allow(&["entitlements", "isolation", "no_cache_filter", "privileged", "provenance", "sbom", "ulimits"]);
    fields.exclusive("dockerfile_inline", "dockerfile")?;
    let mut build = Build {
        context: fields.required("context", scalars::text)?,
        dockerfile: fields.text("dockerfile")?,
        dockerfile_inline: fields.text("dockerfile_inline")?,
        args: fields.values("args", scalars::text)?,
        target: fields.text("target")?,
        labels: fields.pairs("labels")?,
        tags: fields.texts("tags")?,
        platforms: fields.texts("platforms")?,
        additional_contexts: fields.pairs("additional_contexts")?,
        cache_from: fields.texts("cache_from")?,
        cache_to: fields.texts("cache_to")?,
        no_cache: fields.flag("no_cache")?,
        pull: fields.flag("pull")?,
        network: fields.text("network")?,
        extra_hosts: fields.values("extra_hosts", scalars::texts)?,
        shm_size: fields.non_zero("shm_size", scalars::bytes)?,
        secrets: fields.list("secrets", mounts::file_mount)?,
        ssh: fields.pairs("ssh")?,
        keys: fields.keys(),
    };
    if build.dockerfile.is_none() && build.dockerfile_inline.is_none() {
        build.dockerfile = Some("Dockerfile".to_owned());
    }
    Ok(build)
}

pub(super) fn develop(fields: &mut Fields<'_>) -> Result<Develop, LoadError> {
    Ok(Develop { watch: fields.list("watch", watch)?, keys: fields.keys() })
}

fn watch(fields: &mut Fields<'_>) -> Result<Watch, LoadError> {
    let watch = Watch {
        path: fields.required("path", scalars::source)?.path,
        action: fields.required("action", action)?,
        target: fields.text("target")?,
        ignore: fields.texts("ignore")?,
        include: fields.texts("include")?,
        exec: fields.nested("exec", hook)?,
        initial_sync: fields.flag("initial_sync")?,
        keys: fields.keys(),
    };
    if watch.target.is_none() && !matches!(watch.action, WatchAction::Rebuild | WatchAction::Restart) {
        return Err(fields.missing("target"));
    }
    if watch.exec.is_none() && watch.action == WatchAction::SyncExec {
        return Err(fields.missing("exec"));
    }
    Ok(watch)
}

fn action(node: &Node) -> Result<WatchAction, LoadError> {
    parsed(node, "rebuild, restart, sync, sync+restart or sync+exec", |text| match text {
        "rebuild" => Some(WatchAction::Rebuild),
        "restart" => Some(WatchAction::Restart),
        "sync" => Some(WatchAction::Sync),
        "sync+restart" => Some(WatchAction::SyncRestart),
        "sync+exec" => Some(WatchAction::SyncExec),
        _ => None,
    })
}

pub(super) fn hook(fields: &mut Fields<'_>) -> Result<Hook, LoadError> {
    let command = fields.each("command", scalars::text)?;
    if command.is_empty() {
        return Err(fields.missing("command"));
    }
    Ok(Hook {
        command,
        user: fields.text("user")?,
        privileged: fields.flag("privileged")?,
        working_dir: fields.text("working_dir")?,
        environment: fields.values("environment", scalars::text)?,
        keys: fields.keys(),
    })
}
