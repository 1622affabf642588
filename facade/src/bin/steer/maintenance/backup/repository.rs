//! `steer backup repository`: the backups in a restic repository. Most commands ask the running server, which has the key.

use super::sources::Terminal;
use crate::server::repository_flags::RepositoryFlags;
use anyhow::{Context as _, anyhow, bail};
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use steersman_application::backups::emptied;
use steersman_application::backups::protocol::{RepositoryReply, RepositoryRequest, RestoreRequest};
use steersman_application::backups::restore::request::target_namespace;
use steersman_backup::ResticStore;
use steersman_cli::client::{Api, ApiRequest, ClientFlags, has_status};
use steersman_cli::out;
use steersman_domain::backups::RepositoryBackup;
use steersman_store::write_whole;

/// Subcommands of `backup repository`.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Create the repository, and generate a key if the key file does not exist
    Init(RepositoryFlags),
    /// Tell the server to back up all objects and volumes now
    Save(Save),
    /// List the backups in the server's repository, or in the one given with --backup-repository
    #[command(visible_alias = "ls")]
    List(List),
    /// Tell the server to remove expired backups from each series and reclaim their space
    Prune(ClientFlags),
    /// Tell the server to read all data in the repository and report anything missing or altered
    Check(ClientFlags),
    /// Tell the server to remove the data that a check found damaged, and save a new backup. Everything that can still
    /// be restored is kept
    Repair(ClientFlags),
}

/// Arguments of `backup repository save`.
#[derive(Debug, Args)]
pub(crate) struct Save {
    /// Prefix for the backup name
    #[arg(long, value_name = "NAME", default_value = "on-demand", value_parser = NonEmptyStringValueParser::new())]
    name: String,
    /// Confirm that volumes which used to contain files are empty on purpose. Their old backups then expire as usual
    #[arg(long)]
    accept_empty: bool,
    #[command(flatten)]
    client: ClientFlags,
}

/// Arguments of `backup repository list`.
#[derive(Debug, Args)]
pub(crate) struct List {
    /// List the volumes in each backup, with their restic snapshots
    #[arg(long)]
    volumes: bool,
    #[command(flatten)]
    repository: RepositoryFlags,
    #[command(flatten)]
    client: ClientFlags,
}

/// The flags that narrow or redirect the restore of a namespace.
#[derive(Debug, Args)]
pub(crate) struct PartFlags {
    /// Restore only this claim. Default: all claims, plus any objects and images that are missing from the namespace
    #[arg(long, value_name = "NAME", requires = "namespace", help_heading = super::PART)]
    claim: Option<String>,
    /// Restore only the bind mount with this host path
    #[arg(long, value_name = "PATH", requires = "namespace", conflicts_with = "claim", help_heading = super::PART)]
    path: Option<PathBuf>,
    /// Restore the claim or the namespace under this name, or the bind mount to this path
    #[arg(long = "as", value_name = "NAME", requires = "namespace", help_heading = super::PART)]
    new_name: Option<String>,
    /// Node to create new volumes on. Default: their original node, or the only ready node
    #[arg(long, value_name = "NAME", requires = "namespace", help_heading = super::PART)]
    node: Option<String>,
}

impl PartFlags {
    /// Returns the request for a namespace in a backup.
    pub(super) fn request(self, backup: &str, namespace: String) -> anyhow::Result<RestoreRequest> {
        let mut request = RestoreRequest::default();
        request.backup = backup.to_owned();
        request.namespace = namespace;
        request.claim = self.claim;
        request.new_name = self.new_name;
        request.node = self.node;
        if let Some(path) = self.path {
            // A project's paths are relative to its folder, in which its user most likely is.
            let absolute = |path: &Path| anyhow::Ok(std::path::absolute(path)?.display().to_string());
            request.path = Some(absolute(&path)?);
            request.new_name = request.new_name.map(|other| absolute(other.as_ref())).transpose()?;
        }
        Ok(request)
    }
}

/// Runs `backup repository`.
///
/// # Errors
/// When the repository or the server cannot be reached, or any part of the operation fails.
pub(super) async fn run(command: Command) -> anyhow::Result<()> {
    match command {
        Command::Init(flags) => init(flags).await,
        Command::Save(Save { name, accept_empty, client }) => {
            let request =
                if accept_empty { RepositoryRequest::SaveAcceptingEmpty(name) } else { RepositoryRequest::Save(name) };
            ask(&client, &request).await.map(drop)
        }
        Command::List(arguments) => list(arguments).await,
        Command::Prune(client) => ask(&client, &RepositoryRequest::Prune).await.map(drop),
        Command::Check(client) => ask(&client, &RepositoryRequest::Check).await.map(drop),
        Command::Repair(client) => ask(&client, &RepositoryRequest::Repair).await.map(drop),
    }
}

async fn init(flags: RepositoryFlags) -> anyhow::Result<()> {
    let repository = flags.or_settings(None)?;
    let key_file = repository.key_file();
    let is_new_key = !key_file.try_exists().with_context(|| key_file.display().to_string())?;
    if is_new_key {
        write_key(key_file).with_context(|| format!("cannot write a key to {}", key_file.display()))?;
    }
    if let Err(error) = ResticStore::new(&repository, Arc::new(Terminal)).init().await {
        // The repository may exist already. A key that does not open it must not pass for the one that does.
        if is_new_key {
            let _useless_anyway = std::fs::remove_file(key_file);
        }
        return Err(error.into());
    }
    out::println(format!("created the repository {}", repository.address()))?;
    out::println(format!(
        "keep a copy of {} on another machine: nothing can be restored without it",
        key_file.display()
    ))
}

fn write_key(path: &Path) -> anyhow::Result<()> {
    let mut bytes = [0_u8; 32];
    getrandom::fill(&mut bytes).map_err(|error| anyhow!("failed to generate random bytes: {error}"))?;
    let key = hex::encode(bytes);
    Ok(write_whole(path, |file| writeln!(file, "{key}"))?)
}

async fn list(List { volumes, repository, client }: List) -> anyhow::Result<()> {
    let backups = match repository.is_set() {
        true => ResticStore::new(&repository.or_settings(None)?, Arc::new(Terminal)).backups().await?,
        false => ask(&client, &RepositoryRequest::List).await?,
    };
    if backups.is_empty() {
        return out::println("the repository has no backups");
    }
    let rows = if volumes { volume_rows(&backups) } else { backup_rows(&backups) };
    out::print_escaped(&out::columns(&rows, false))?;
    for backup in backups.iter().filter(|backup| backup.is_damaged) {
        out::eprintln(format!(
            "{} is damaged and cannot be fully restored: run `steer backup repository repair`",
            backup.name
        ));
    }
    // Most backups lack the same, so the short list names that only once.
    for backup in &backups[if volumes { 0 } else { backups.len() - 1 }..] {
        super::print_lacks(&backup.name, &lacks(backup));
    }
    Ok(())
}

fn lacks(backup: &RepositoryBackup) -> Vec<String> {
    let mut lines = Vec::new();
    for copy in backup.copies.iter().filter(|copy| copy.backup != backup.name) {
        let title = emptied::title(copy);
        lines.push(format!("not saved: {title}; using its files from the earlier backup {}", copy.backup));
    }
    lines.extend(backup.missing.iter().map(|volume| format!("not saved: volume {volume}")));
    lines.extend(backup.left_out.iter().map(|text| format!("not included: {text}")));
    lines
}

/// Returns the beginning of an ID, as restic shows it.
fn short(id: &str) -> String {
    id.chars().take(8).collect()
}

fn backup_rows(backups: &[RepositoryBackup]) -> Vec<Vec<String>> {
    let mut rows = vec![["NAME", "CREATED", "VOLUMES", "CLUSTER", "SNAPSHOT"].map(str::to_owned).to_vec()];
    for backup in backups {
        let total = backup.copies.len() + backup.missing.len();
        let volumes = format!("{}/{total}", total - backup.gaps());
        rows.push(vec![
            backup.name.clone(),
            backup.time.to_string(),
            volumes,
            short(&backup.cluster),
            short(&backup.snapshot),
        ]);
    }
    rows
}

fn volume_rows(backups: &[RepositoryBackup]) -> Vec<Vec<String>> {
    const NONE: &str = "<none>";
    let mut rows = vec![["NAME", "CLAIM", "VOLUME", "SNAPSHOT", "COPIED BY"].map(str::to_owned).to_vec()];
    for backup in backups {
        for copy in &backup.copies {
            let claim = match &copy.bind {
                Some(bind) => bind.path.as_str(),
                None if copy.claim.is_empty() => NONE,
                None => copy.claim.as_str(),
            };
            let name = backup.name.clone();
            rows.push(vec![name, claim.to_owned(), copy.volume.clone(), short(&copy.snapshot), copy.backup.clone()]);
        }
        for volume in &backup.missing {
            rows.push([backup.name.as_str(), "", volume.as_str(), NONE, NONE].map(str::to_owned).to_vec());
        }
    }
    rows
}

/// Restores part of the running cluster.
pub(super) async fn restore(client: &ClientFlags, request: RestoreRequest) -> anyhow::Result<()> {
    if !request.dry_run {
        Api::new(client)?.announce(target_namespace(&request)?, &[]);
    }
    ask(client, &RepositoryRequest::Restore(request)).await.map(drop)
}

/// Sends a request to the server, and prints its progress. Returns the backups that the response lists.
async fn ask(client: &ClientFlags, request: &RepositoryRequest) -> anyhow::Result<Vec<RepositoryBackup>> {
    let call = ApiRequest::post("/apis/steersman.io/v1/backups", &serde_json::to_value(request)?);
    let api = Api::new(client)?;
    let mut lines = api.lines(call).await.map_err(|error| match has_status(&error, 404) {
        true => anyhow!("the server is too old to support a backup repository: update steer on the server"),
        false => error.into(),
    })?;
    let mut backups = Vec::new();
    while let Some(line) = lines.next().await? {
        match serde_json::from_slice::<RepositoryReply>(&line) {
            Ok(RepositoryReply::Note(text)) => out::println(text)?,
            Ok(RepositoryReply::Warning(text)) => out::eprintln(text),
            Ok(RepositoryReply::Backup(backup)) => backups.push(backup),
            Ok(RepositoryReply::Done) => return Ok(backups),
            Ok(RepositoryReply::Failed(reason)) => bail!("{reason}"),
            // A later server may say more.
            Ok(_) | Err(_) => {}
        }
    }
    bail!("the server stopped before it finished: run the command again")
}
