//! `steer releases` and `steer rollback`.

use crate::client::{Api, TargetFlags};
use crate::compose_flags::VolumeChangeFlag;
use crate::{host, out};
use clap::{Args, ValueEnum};
use serde_json::json;
use std::collections::BTreeMap;
use std::time::Duration;
use steersman_application::releases::{Phase, Release, current};
use steersman_projects::releases::history::{History, Waivers, author, decode, list_json};
use steersman_projects::releases::{self, DATA_NOTE, RollbackOptions, SecretChoice, scope};
use steersman_projects::rollback;

/// The flags that select a project.
#[derive(Debug, Args)]
struct ProjectFlags {
    /// Project name. Default: the project in the current folder, or the only project in the namespace
    #[arg(short, long, value_name = "NAME")]
    project: Option<String>,
    #[command(flatten)]
    target: TargetFlags,
}

/// The arguments of `releases`.
#[derive(Debug, Args)]
pub struct Releases {
    /// Compare this release's objects with the current release, or with a second release if you give one
    #[arg(long, value_name = "NUMBER", num_args = 1..=2, conflicts_with = "output")]
    diff: Vec<u64>,
    /// Include the old and new values of variables in the diff, even if they are secret
    #[arg(long, requires = "diff")]
    show_variables: bool,
    /// Output format
    #[arg(short, long, value_enum)]
    output: Option<Output>,
    #[command(flatten)]
    place: ProjectFlags,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Output {
    /// Also show each release's images and result
    Wide,
    Yaml,
    Json,
}

/// The arguments of `rollback`.
#[derive(Debug, Args)]
pub struct Rollback {
    /// Release to roll back to. Default: the last good release that was never rolled back
    number: Option<u64>,
    /// How long to wait for pods to become ready before undoing the rollback
    #[arg(long, value_name = "SPAN", default_value = "5m", value_parser = steersman_domain::spans::read)]
    timeout: Duration,
    /// Skip the test requests that are sent to sites before they receive traffic, and only report what the diagnosis
    /// finds
    #[arg(long)]
    no_site_checks: bool,
    /// Keep the current secrets without asking, including values from variables and env files. This is the default if
    /// there is no terminal
    #[arg(long)]
    keep_secrets: bool,
    /// Restore the release's old secrets without asking
    #[arg(long, conflicts_with = "keep_secrets")]
    restore_secrets: bool,
    /// Keep this variable's current value; can be repeated
    #[arg(long, value_name = "NAME")]
    keep_variable: Vec<String>,
    /// Restore this variable's old value, even if the other secrets are kept; can be repeated
    #[arg(long, value_name = "NAME")]
    restore_variable: Vec<String>,
    /// Restore the release's old access rules without asking, even if that removes a site's password or allowlist
    #[arg(long)]
    restore_access: bool,
    /// How long to watch the rollback after its pods are ready. Default: 30s if it restores old secrets, otherwise 0
    #[arg(long, value_name = "SPAN", value_parser = steersman_domain::spans::read)]
    observe: Option<Duration>,
    /// Show what the rollback would change, without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    volumes: VolumeChangeFlag,
    #[command(flatten)]
    place: ProjectFlags,
}

/// Runs `releases`.
///
/// # Errors
/// When the server cannot be asked, or a named release does not exist.
pub async fn run(args: Releases) -> anyhow::Result<()> {
    let api = &Api::new(&args.place.target.client)?;
    let namespace = &scope::namespace(api, args.place.target.namespace.as_deref());
    if !args.diff.is_empty() {
        let project = &scope::project(api, namespace, args.place.project.as_deref()).await?;
        return compare(History { api, namespace, project }, &args.diff, args.show_variables).await;
    }
    let mut items = Vec::new();
    let mut by_project: BTreeMap<String, Vec<Release>> = BTreeMap::new();
    for item in list_json(api, namespace).await? {
        let release = decode(&item)?;
        let named = args.place.project.as_deref().map(steersman_compose::namespace_of);
        if named.is_none_or(|project| project == release.spec.project) {
            items.push(item);
            by_project.entry(release.spec.project.clone()).or_default().push(release);
        }
    }
    let list = json!({"apiVersion": "v1", "kind": "List", "items": items});
    match args.output {
        Some(Output::Json) => out::print(format!("{list:#}\n")),
        Some(Output::Yaml) => out::print(&out::yaml(&list)?),
        Some(Output::Wide) | None if by_project.is_empty() => {
            out::eprintln(format!("No releases found in the namespace {namespace}."));
            Ok(())
        }
        Some(Output::Wide) | None => {
            out::print(out::columns(&table(by_project, args.output.is_some()), out::coloured()))?;
            out::eprintln(format!("`steer rollback NUMBER` returns to a release, but {DATA_NOTE}."));
            Ok(())
        }
    }
}

fn table(by_project: BTreeMap<String, Vec<Release>>, is_wide: bool) -> Vec<Vec<String>> {
    let head = ["PROJECT", "NUMBER", "STATUS", "AUTHOR", "COMMIT", "AGE", "NOTE", "IMAGES"];
    let width = if is_wide { head.len() } else { head.len() - 1 };
    let mut rows = vec![head[..width].iter().map(|name| (*name).to_owned()).collect()];
    for mut releases in by_project.into_values() {
        releases.sort_by_key(|release| release.spec.number);
        let running = current(&releases).map(|release| release.spec.number);
        for release in &releases {
            let spec = &release.spec;
            let phase = release.phase();
            let shows_message = is_wide || phase != Phase::Succeeded;
            let message = release.status.iter().map(|status| status.message.clone());
            let mut notes: Vec<String> =
                spec.rollback_to.iter().map(|number| format!("rollback to {number}")).collect();
            if shows_message {
                notes.extend(message);
            }
            let images: Vec<String> = spec.images.iter().map(|image| format!("{}={}", image.name, image.id)).collect();
            let row = [
                spec.project.clone(),
                spec.number.to_string(),
                if running == Some(spec.number) { "Current".to_owned() } else { phase.to_string() },
                author(release).to_owned(),
                spec.commit.clone().unwrap_or_else(|| "<none>".to_owned()),
                out::age_of(release.metadata.creation_timestamp, out::now()),
                notes.join(": "),
                images.join(","),
            ];
            rows.push(row[..width].to_vec());
        }
    }
    rows
}

async fn compare(history: History<'_>, numbers: &[u64], shows_variables: bool) -> anyhow::Result<()> {
    let lines = releases::compare(history, numbers, shows_variables).await?;
    if lines.is_empty() {
        out::eprintln("The releases have the same objects.");
    }
    lines.iter().try_for_each(out::println)
}

/// Runs `rollback`.
///
/// # Errors
/// When there is no such release, or its pods do not become ready.
pub async fn roll_back(args: Rollback) -> anyhow::Result<()> {
    let api = &Api::new(&args.place.target.client)?;
    let namespace = &scope::namespace(api, args.place.target.namespace.as_deref());
    let project = &scope::project(api, namespace, args.place.project.as_deref()).await?;
    let history = History { api, namespace, project };
    let waivers = Waivers { no_site_checks: args.no_site_checks, ..Waivers::default() };
    let secrets = match (args.keep_secrets, args.restore_secrets) {
        (true, _) => SecretChoice::Keep,
        (_, true) => SecretChoice::Restore,
        _ => SecretChoice::Ask,
    };
    let options = RollbackOptions {
        number: args.number,
        timeout: args.timeout,
        waivers,
        secrets,
        kept_variables: args.keep_variable,
        restored_variables: args.restore_variable,
        restores_access: args.restore_access,
        observe: args.observe,
        dry_run: args.dry_run,
        allow_volume_change: args.volumes.allow_volume_change,
        expected_number: None,
    };
    Ok(rollback(history, &options, host::ctrl_c()).await?)
}
