//! `steer state recover`: the last server of several goes on alone.

use super::StoreOptions;
use crate::maintenance::backup::print_former;
use anyhow::ensure;
use clap::Args;
use std::path::PathBuf;
use steersman::domain::ports::{Clock as _, SavedSecrets};
use steersman::{StateFile, Storage, SystemClock};
use steersman_cli::{local, out};

/// The arguments of `state recover`.
#[derive(Debug, Args)]
pub(crate) struct Recover {
    /// Show what data this server has, without changing anything
    #[arg(long)]
    dry_run: bool,
    /// The server's data directory. Default: the configured directory
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Key file for encrypted Secrets. Default: the configured file, or the one in the data directory
    #[arg(long, value_name = "FILE")]
    encryption_keys: Option<PathBuf>,
}

pub(super) async fn run(Recover { dry_run, data_dir, encryption_keys }: Recover) -> anyhow::Result<()> {
    let data_dir = local::data_dir(data_dir)?;
    let options = StoreOptions { data_dir: Some(data_dir.clone()), store: Some(Storage::Raft), encryption_keys };
    let builder = crate::maintenance::backup::cluster_builder(&options)?;
    let others = builder.other_servers_of_store().await?;
    ensure!(
        !others.is_empty(),
        "the server in {} is the only member of its cluster, so it can start without recovery",
        data_dir.display()
    );
    let chunks: Vec<_> = builder.clone().save_state(SavedSecrets::Encrypted).await?.collect();
    let state = StateFile::read(&String::from_utf8(chunks.concat())?)?;
    out::println(format!(
        "this server has {} objects, up to revision {} of {}; it will continue without the other servers ({})",
        state.objects.len(),
        state.revision,
        state.time,
        others.join(", ")
    ))?;
    if dry_run {
        return out::println("nothing has changed, since this was a dry run");
    }
    let restored = builder.continue_alone(&state, SystemClock::new().now()).await?;
    print_former(&restored)?;
    out::println("start the server again, without --join")
}
