//! `steer image`: the container images of the nodes on this machine. It works on their directory,
//! whether they run or not.

use crate::server::image_flags::ImageFlags;
use crate::server::node_store;
use anyhow::{Context as _, bail, ensure};
use clap::{Args, Subcommand};
use std::fs::File;
use std::io::{self, IsTerminal as _, Write as _};
use std::path::{Path, PathBuf};
use steersman::LocalImages;
use steersman::domain::ImageReference;
use steersman::domain::ports::{Image, ImageStore as _, PullProgress, PullRequest};
use steersman_cli::commands::rollout::offer_after_load;
use steersman_cli::local;
use steersman_cli::out;
use steersman_files::{Durability, Replacement};

/// The arguments of `image`.
#[derive(Debug, Subcommand)]
pub(crate) enum ImageCommand {
    /// Pull images from their registries
    Pull(Names),
    /// List the images
    #[command(visible_alias = "ls")]
    List(List),
    /// Add the images of an archive from `docker save`, or of an OCI archive
    Load(Load),
    /// Write images to an archive
    Save(Save),
    /// Remove images; running containers keep their files
    #[command(visible_alias = "rm")]
    Remove(Names),
}

/// Location and settings of the store.
#[derive(Debug, Args)]
pub(crate) struct StoreArgs {
    /// Data directory of the server or agent. Default: as for `steer down`
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    #[command(flatten)]
    images: ImageFlags,
}

/// Arguments of `image pull` and `image remove`.
#[derive(Debug, Args)]
pub(crate) struct Names {
    /// Names of images, such as nginx:1.27
    #[arg(value_name = "IMAGE", required = true)]
    names: Vec<ImageReference>,
    #[command(flatten)]
    store: StoreArgs,
}

/// Arguments of `image list`.
#[derive(Debug, Args)]
pub(crate) struct List {
    /// Output format. Default: a table
    #[arg(short, long, value_name = "FORMAT", value_parser = ["json", "name"])]
    output: Option<String>,
    #[command(flatten)]
    store: StoreArgs,
}

/// Arguments of `image load`.
#[derive(Debug, Args)]
pub(crate) struct Load {
    /// The archive, plain or with gzip or zstd; `-` is standard input
    #[arg(value_name = "FILE", default_value = "-")]
    archive: PathBuf,
    /// Name for the only image of the archive, in place of its own
    #[arg(long, value_name = "IMAGE")]
    name: Option<ImageReference>,
    #[command(flatten)]
    store: StoreArgs,
}

/// Arguments of `image save`.
#[derive(Debug, Args)]
pub(crate) struct Save {
    /// The archive; `-` is standard output
    #[arg(short, long, value_name = "FILE", default_value = "-")]
    output: PathBuf,
    #[command(flatten)]
    images: Names,
}

impl StoreArgs {
    fn open(self) -> anyhow::Result<LocalImages> {
        let data_dir = local::node_dir(self.data_dir)?;
        node_store::open(&data_dir, self.images.or_configured(&data_dir)?.settings()?)
    }
}

/// Runs a command.
///
/// # Errors
/// When the store cannot be opened, or the command fails for one of the images.
pub(crate) async fn run(command: ImageCommand) -> anyhow::Result<()> {
    // The store logs its warnings, such as that of an image for another architecture.
    let logger = tracing_subscriber::fmt().with_max_level(tracing::Level::WARN).with_writer(io::stderr);
    let _installed = logger.log_internal_errors(false).with_ansi(false).without_time().with_target(false).try_init();
    match command {
        ImageCommand::Pull(Names { names, store }) => pull(&store.open()?, names).await,
        ImageCommand::List(List { output, store }) => list(&store.open()?.list().await?, output.as_deref()),
        ImageCommand::Load(Load { archive, name, store }) => {
            let data_dir = local::node_dir(store.data_dir.clone())?;
            let loaded = load(&store.open()?, &archive, name.as_ref())?;
            offer_after_load(&data_dir, &loaded).await;
            Ok(())
        }
        ImageCommand::Save(Save { output, images }) => save(&images.store.open()?, &images.names, &output),
        ImageCommand::Remove(Names { names, store }) => {
            let store = store.open()?;
            let mut failures = Vec::new();
            for name in names {
                match store.remove(&name).await? {
                    true => out::println(format!("removed {name}"))?,
                    false => {
                        failures.push(anyhow::anyhow!("image {name} not found: use a NAME from `steer image list`"))
                    }
                }
            }
            steersman_cli::errors::combine_errors(failures)
        }
    }
}

async fn pull(store: &LocalImages, names: Vec<ImageReference>) -> anyhow::Result<()> {
    let mut failures = Vec::new();
    for name in names {
        let show = |text: String| {
            if io::stderr().is_terminal() {
                let _no_reader = write!(io::stderr(), "\r\x1b[K{text}");
            }
        };
        let progress = |now: PullProgress| show(format!("pulling: {now}"));
        let pulled = store.pull(&PullRequest::new(name.clone()), &progress).await;
        show(String::new());
        match pulled.with_context(|| format!("cannot pull {name}")) {
            Ok(image) => out::println(format!("pulled {name} ({})", image.digest))?,
            Err(error) => failures.push(error),
        }
    }
    steersman_cli::errors::combine_errors(failures)
}

fn list(images: &[Image], output: Option<&str>) -> anyhow::Result<()> {
    let row = |image: &Image| {
        let id: String = image.id.trim_start_matches("sha256:").chars().take(12).collect();
        let source = if image.is_loaded { "archive" } else { "registry" };
        vec![image.name.to_string(), id, format!("{:.1} MB", image.size_bytes as f64 / 1e6), source.to_owned()]
    };
    match output {
        Some("json") => out::println(serde_json::to_string_pretty(images)?),
        Some(_) => images.iter().try_for_each(|image| out::println(&image.name)),
        None => {
            let head = ["NAME", "ID", "SIZE", "SOURCE"].map(str::to_owned).to_vec();
            out::print(out::columns(&[head].into_iter().chain(images.iter().map(row)).collect::<Vec<_>>(), false))
        }
    }
}

fn load(store: &LocalImages, archive: &Path, name: Option<&ImageReference>) -> anyhow::Result<Vec<Image>> {
    let loaded = if archive == Path::new("-") {
        ensure!(!io::stdin().is_terminal(), "name an archive, or pipe one in: docker save IMAGE | steer image load");
        store.load(io::stdin().lock(), name)
    } else {
        store.load(File::open(archive).with_context(|| format!("cannot open {}", archive.display()))?, name)
    };
    let loaded = loaded?;
    for image in &loaded {
        out::println(format!("loaded {}", image.name))?;
    }
    Ok(loaded)
}

fn save(store: &LocalImages, names: &[ImageReference], output: &Path) -> anyhow::Result<()> {
    if output == Path::new("-") {
        if io::stdout().is_terminal() {
            bail!("the archive is not text: set --output, or redirect it");
        }
        return Ok(store.save(names, io::stdout().lock())?);
    }
    let unwritable = || format!("cannot write {}", output.display());
    // A rename would replace a link, pipe or device instead of writing to it.
    if output.symlink_metadata().is_ok_and(|meta| !meta.is_file()) {
        return Ok(store.save(names, File::create(output).with_context(unwritable)?)?);
    }
    // A failure leaves an earlier archive in place.
    let mut new = Replacement::new(output, Durability::Unsynced).begin().with_context(unwritable)?;
    store.save(names, new.file())?;
    new.commit().with_context(unwritable)
}
