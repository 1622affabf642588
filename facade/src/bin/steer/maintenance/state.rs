//! `steer state`: exports all objects of a running or stopped cluster, compares exports, and moves the objects to
//! another store.

mod diff;
mod recover;

use crate::config::cluster_setting;
use anyhow::Context as _;
use clap::{Args, Subcommand};
use serde_json::json;
use std::io::{Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use steersman::domain::ports::SavedSecrets;
use steersman::{BackupFolder, Cluster, ClusterBuilder, KeyRing, StateFile, Storage};
use steersman_cli::client::{Api, ApiRequest, ClientFlags};
use steersman_cli::{local, out};
use steersman_store::write_whole;

/// Subcommands of `state`.
#[derive(Debug, Subcommand)]
pub(crate) enum State {
    /// Save all objects from the running cluster, or from a stopped one if you pass --data-dir or --store
    Save(Save),
    /// Compare two saved states, or a saved state and the running cluster. Exits with 1 if they differ
    Diff(diff::Diff),
    /// Copy all data to another store, from the running cluster or, if you pass --data-dir or --store, from a stopped
    /// one. To switch over, point --store at the new store on the next `up` or `server`. The old store is not modified
    Move(Move),
    /// Rebuild the cluster from one surviving server after the others are permanently lost. The server must be stopped,
    /// and it keeps all the data it has
    Recover(recover::Recover),
}

/// The arguments of `state save`.
#[derive(Debug, Args)]
pub(crate) struct Save {
    /// File to write; `-` writes to standard output
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Write Secrets in plain text. Default: encrypt them with the cluster's keys
    #[arg(long)]
    plain_secrets: bool,
    #[command(flatten)]
    client: ClientFlags,
    #[command(flatten)]
    place: StoreOptions,
}

/// The arguments of `state move`.
#[derive(Debug, Args)]
pub(crate) struct Move {
    /// Target store: `sqlite:PATH` or `postgres://USER:PASSWORD@HOST/DATABASE`
    #[arg(value_name = "STORE")]
    to: String,
    #[command(flatten)]
    client: ClientFlags,
    #[command(flatten)]
    place: StoreOptions,
}

/// Storage options of a stopped cluster, the same as those of `up`.
#[derive(Debug, Args)]
pub(crate) struct StoreOptions {
    /// The cluster's data directory
    #[arg(long, value_name = "DIR")]
    pub(crate) data_dir: Option<PathBuf>,
    /// The cluster's store. Default: the configured store, or the one in the data directory
    #[arg(long, value_name = "STORE")]
    pub(crate) store: Option<Storage>,
    /// Key file for encrypted Secrets. Default: the configured file, or the one in the data directory
    #[arg(long, value_name = "FILE")]
    pub(crate) encryption_keys: Option<PathBuf>,
}

impl StoreOptions {
    pub(crate) fn is_set(&self) -> bool {
        self.data_dir.is_some() || self.store.is_some()
    }

    fn data_dir(&self) -> anyhow::Result<PathBuf> {
        local::data_dir(self.data_dir.clone())
    }

    fn storage(&self) -> anyhow::Result<Storage> {
        if let Some(store) = &self.store {
            return Ok(store.clone());
        }
        let configured = cluster_setting(self.data_dir.as_deref(), "store")?;
        Ok(configured.map(|text| text.parse()).transpose()?.unwrap_or_default())
    }

    fn key_file(&self) -> anyhow::Result<Option<PathBuf>> {
        match &self.encryption_keys {
            Some(file) => Ok(Some(file.clone())),
            None => Ok(cluster_setting(self.data_dir.as_deref(), "encryption-keys")?.map(PathBuf::from)),
        }
    }

    /// Returns a builder for the new cluster.
    fn new_cluster(self) -> anyhow::Result<ClusterBuilder> {
        let builder = Cluster::builder().data_dir(self.data_dir()?).storage(self.storage()?);
        Ok(self.key_file()?.into_iter().fold(builder, ClusterBuilder::encryption_keys))
    }

    /// Returns a builder for the stopped cluster. With an explicit database, the data directory is not
    /// touched, since a server may use it.
    pub(crate) fn stopped_cluster(self) -> anyhow::Result<ClusterBuilder> {
        let Some(store) = self.store.clone().filter(|store| *store != Storage::Raft) else { return self.new_cluster() };
        let keys = match self.key_file()? {
            Some(keys) => keys,
            None => self.data_dir()?.join(KeyRing::FILE),
        };
        Ok(Cluster::builder().storage(store).encryption_keys(keys))
    }
}

/// Runs `state`.
///
/// # Errors
/// When a file or store cannot be read or written, or is invalid.
pub(crate) async fn run(state: State) -> anyhow::Result<ExitCode> {
    match state {
        State::Save(arguments) => Box::pin(save(arguments)).await?,
        State::Move(arguments) => Box::pin(move_to(arguments)).await?,
        State::Recover(arguments) => Box::pin(recover::run(arguments)).await?,
        State::Diff(arguments) => return Ok(diff::run(arguments).await),
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns the complete state of the running cluster.
pub(crate) async fn download_state(client: &ClientFlags, secrets: SavedSecrets) -> anyhow::Result<String> {
    let api = Api::new(client)?;
    let mode = if secrets == SavedSecrets::Plain { "plain" } else { "" };
    let mut lines = api.lines(ApiRequest::get("/apis/steersman.io/v1/state").query("secrets", mode)).await?;
    let mut text = Vec::new();
    while let Some(line) = lines.next().await? {
        text.extend_from_slice(&line);
        text.push(b'\n');
    }
    Ok(String::from_utf8(text)?)
}

async fn save(Save { file, plain_secrets, client, place: store_options }: Save) -> anyhow::Result<()> {
    let secrets = if plain_secrets { SavedSecrets::Plain } else { SavedSecrets::Encrypted };
    let text = if store_options.is_set() {
        let chunks: Vec<_> = store_options.stopped_cluster()?.save_state(secrets).await?.collect();
        String::from_utf8(chunks.concat())?
    } else {
        download_state(&client, secrets).await?
    };
    // Parsing detects an incomplete download.
    let state = StateFile::read(&text)?;
    if file == Path::new("-") {
        return out::print(&text);
    }
    write_whole(&file, |file| file.write_all(text.as_bytes()))
        .with_context(|| format!("writing {}", file.display()))?;
    let hint = match (state.objects.iter().any(|object| object.is_encrypted()), plain_secrets) {
        (true, _) => "; its Secrets need the encryption keys of the cluster: keep a backup of them",
        (false, true) => "; its Secrets are in plain text: protect the file",
        (false, false) => "",
    };
    out::println(format!(
        "{} objects at revision {} saved to {}{hint}",
        state.objects.len(),
        state.revision,
        file.display()
    ))
}

/// Reads a saved state.
fn read(path: &Path) -> anyhow::Result<StateFile> {
    let mut text = String::new();
    let read = match path == Path::new("-") {
        true => std::io::stdin().read_to_string(&mut text).map(drop),
        false => BackupFolder::read(path).map(|read| text = read),
    };
    read.with_context(|| path.display().to_string())?;
    StateFile::read(&text).with_context(|| path.display().to_string())
}

async fn move_to(Move { to, client, place: store_options }: Move) -> anyhow::Result<()> {
    let storage: Storage = to.parse()?;
    if !store_options.is_set() {
        Api::new(&client)?.json(ApiRequest::post("/apis/steersman.io/v1/state", &json!({"to": to}))).await?;
        return out::println(
            "moved without interruption: start with `--store` set to the new store from now on; the old store is \
                unchanged",
        );
    }
    Box::pin(store_options.new_cluster()?.move_state(storage)).await?;
    out::println("moved: start the server with `--store` set to the new store from now on; the old store is unchanged")
}
