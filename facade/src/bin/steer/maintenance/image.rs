//! `steer image`: the container images of the nodes on this machine. It works on their directory,
//! whether they run or not. Without a node, `load`, `list` and `remove` work on the images of a namespace.

use super::image_place::{self, Place};
use crate::server::image_flags::ImageFlags;
use crate::server::node_store;
use anyhow::{Context as _, bail, ensure};
use clap::{Args, Subcommand};
use std::fs::File;
use std::io::{self, IsTerminal as _, Read, Write as _};
use std::path::{Path, PathBuf};
use steersman::LocalImages;
use steersman::domain::ImageReference;
use steersman::domain::ports::{Image, ImageStore as _, PullProgress, PullRequest};
use steersman_cli::client::TargetFlags;
use steersman_cli::rollout_offer::offer_after_load;
use steersman_cli::{local, out};
use steersman_files::{Durability, Replacement};
use steersman_projects::ports::NodeImages as _;

/// The arguments of `image`.
#[derive(Debug, Subcommand)]
pub(crate) enum ImageCommand {
    /// Pull images from their registries
    Pull(Names),
    /// List images
    #[command(visible_alias = "ls")]
    List(List),
    /// Load images from a `docker save` archive or an OCI archive
    Load(Load),
    /// Write images to an archive
    Save(Save),
    /// Remove images. Running containers keep their files
    #[command(visible_alias = "rm")]
    Remove(Remove),
}

/// Location and settings of the store.
#[derive(Debug, Args)]
pub(crate) struct StoreArgs {
    /// Data directory of the server or agent. Default: the same as for `steer down`
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    #[command(flatten)]
    images: ImageFlags,
}

/// The store of a node, or the images of a namespace.
#[derive(Debug, Args)]
pub(crate) struct PlaceArgs {
    #[command(flatten)]
    store: StoreArgs,
    #[command(flatten)]
    target: TargetFlags,
}

/// Arguments of `image remove`.
#[derive(Debug, Args)]
pub(crate) struct Remove {
    /// Image names, such as nginx:1.27
    #[arg(value_name = "IMAGE", required = true)]
    names: Vec<ImageReference>,
    #[command(flatten)]
    place: PlaceArgs,
}

/// Arguments of `image pull` and `image save`.
#[derive(Debug, Args)]
pub(crate) struct Names {
    /// Image names, such as nginx:1.27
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
    place: PlaceArgs,
}

/// Arguments of `image load`.
#[derive(Debug, Args)]
pub(crate) struct Load {
    /// Archive to load (uncompressed, gzip or zstd), or `-` for standard input
    #[arg(value_name = "FILE", default_value = "-")]
    archive: PathBuf,
    /// Load the image under this name instead of its own. The archive must contain only one image
    #[arg(long, value_name = "IMAGE")]
    name: Option<ImageReference>,
    #[command(flatten)]
    place: PlaceArgs,
}

/// Arguments of `image save`.
#[derive(Debug, Args)]
pub(crate) struct Save {
    /// Archive to write, or `-` for standard output
    #[arg(short, long, value_name = "FILE", default_value = "-")]
    output: PathBuf,
    #[command(flatten)]
    images: Names,
}

impl StoreArgs {
    fn open(self) -> anyhow::Result<LocalImages> {
        let data_dir = local::node_dir(self.data_dir.clone())?;
        self.open_in(&data_dir)
    }

    fn open_in(self, data_dir: &Path) -> anyhow::Result<LocalImages> {
        node_store::open(data_dir, self.images.or_configured(data_dir)?.settings()?)
    }

    fn names_directory(&self) -> bool {
        self.data_dir.is_some() || self.images.has_directory()
    }
}

impl PlaceArgs {
    async fn find(&self) -> anyhow::Result<Place> {
        if let Some(place) = image_place::named(&self.target)? {
            ensure!(!self.store.names_directory(), "specify either a directory or a cluster, not both");
            return Ok(place);
        }
        let data_dir = local::node_dir(self.store.data_dir.clone())?;
        if self.store.names_directory() {
            return Ok(Place::Node(data_dir));
        }
        image_place::by_default(&self.target, data_dir).await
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
        ImageCommand::List(List { output, place }) => {
            let images = match place.find().await? {
                Place::Node(data_dir) => place.store.open_in(&data_dir)?.list().await?,
                Place::Namespace(images) => images.list().await?,
            };
            list(&images, output.as_deref())
        }
        ImageCommand::Load(arguments) => Box::pin(load(arguments)).await,
        ImageCommand::Save(Save { output, images }) => save(&images.store.open()?, &images.names, &output),
        ImageCommand::Remove(Remove { names, place }) => match place.find().await? {
            Place::Node(data_dir) => {
                let store = place.store.open_in(&data_dir)?;
                remove(&names, async |name| Ok(store.remove(name).await?)).await
            }
            Place::Namespace(images) => remove(&names, async |name| Ok(images.remove(name).await?)).await,
        },
    }
}

async fn remove(
    names: &[ImageReference],
    remove_one: impl AsyncFn(&ImageReference) -> anyhow::Result<bool>,
) -> anyhow::Result<()> {
    let mut failures = Vec::new();
    for name in names {
        match remove_one(name).await? {
            true => out::println(format!("removed {name}"))?,
            false => failures.push(anyhow::anyhow!("image {name} not found: use a NAME from `steer image list`")),
        }
    }
    steersman_cli::errors::combine_errors(failures)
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

async fn load(Load { archive, name, place }: Load) -> anyhow::Result<()> {
    let content: Box<dyn Read + Send> = if archive == Path::new("-") {
        ensure!(!io::stdin().is_terminal(), "specify an archive, or pipe one in: docker save IMAGE | steer image load");
        Box::new(io::stdin())
    } else {
        Box::new(File::open(&archive).with_context(|| format!("cannot open {}", archive.display()))?)
    };
    match place.find().await? {
        Place::Node(data_dir) => {
            let is_unused = !place.store.names_directory() && !image_place::has_node(&data_dir);
            let loaded = place.store.open_in(&data_dir)?.load(content, name.as_ref())?;
            for image in &loaded {
                out::println(format!("loaded {}", image.name))?;
            }
            if is_unused {
                out::eprintln(format!(
                    "Warning: no node uses {} yet, so the images are unused until you run `steer up` here. To load \
                     them into a remote cluster, add --kubeconfig FILE",
                    data_dir.display()
                ));
            }
            offer_after_load(&data_dir, &loaded).await;
        }
        Place::Namespace(images) => {
            let earlier = images.list().await?;
            let namespace = images.namespace();
            for image in images.send(content, name.as_ref()).await? {
                out::println(format!("loaded {} into the namespace {namespace}", image.name))?;
                if earlier.iter().any(|other| other.name == image.name && other.id != image.id) {
                    out::eprintln(format!(
                        "note: pods keep the earlier image until `steer rollout restart deployment/NAME -n {namespace}`"
                    ));
                }
            }
        }
    }
    Ok(())
}

fn save(store: &LocalImages, names: &[ImageReference], output: &Path) -> anyhow::Result<()> {
    if output == Path::new("-") {
        if io::stdout().is_terminal() {
            bail!("the archive is binary data: set --output, or redirect it");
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
