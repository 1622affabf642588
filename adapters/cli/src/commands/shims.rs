//! `steer shims`: installs and removes the `docker` and `docker-compose` commands.

use crate::out;
use crate::shim_files::{find_other_program, is_shim, script};
use anyhow::{Context as _, bail};
use clap::Subcommand;
use std::fs::{self, Permissions};
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

/// Each shim, with the arguments that it passes to `steer`.
const SHIMS: [(&str, &str); 2] = [("docker", "docker"), ("docker-compose", "docker compose")];

/// The subcommands of `shims`.
#[derive(Debug, Subcommand)]
pub enum Shims {
    /// Install the shims. This never replaces or hides a Docker installation
    Install {
        /// Directory to install them in. Default: /usr/local/bin for root, and otherwise ~/.local/bin
        #[arg(long, value_name = "DIR")]
        dir: Option<PathBuf>,
        /// Instead of the shims, install Steersman as the Docker CLI's Compose plugin, for this user
        #[arg(long, conflicts_with = "dir")]
        plugin: bool,
    },
    /// Remove the shims and the plugin
    Uninstall {
        /// Directory to remove them from. Default: the default directory, the plugin's, and those in $PATH
        #[arg(long, value_name = "DIR")]
        dir: Option<PathBuf>,
    },
}

/// Runs a subcommand.
///
/// # Errors
/// When Docker is in the way, or a file cannot be written or removed.
pub fn run(command: Shims) -> anyhow::Result<()> {
    match command {
        Shims::Install { plugin: true, .. } => install_plugin(),
        Shims::Install { dir, .. } => install(&dir.map_or_else(default_dir, Ok)?),
        Shims::Uninstall { dir: Some(dir) } => uninstall([dir]),
        Shims::Uninstall { dir: None } => {
            uninstall(default_dir().into_iter().chain(plugin_dir()).chain(std::env::split_paths(&search_path())))
        }
    }
}

fn search_path() -> std::ffi::OsString {
    std::env::var_os("PATH").unwrap_or_default()
}

fn home() -> anyhow::Result<PathBuf> {
    std::env::var_os("HOME").filter(|home| !home.is_empty()).map(PathBuf::from).context("HOME is not set")
}

fn default_dir() -> anyhow::Result<PathBuf> {
    if rustix::process::geteuid().is_root() { Ok("/usr/local/bin".into()) } else { Ok(home()?.join(".local/bin")) }
}

fn plugin_dir() -> anyhow::Result<PathBuf> {
    let config = match std::env::var_os("DOCKER_CONFIG").filter(|dir| !dir.is_empty()) {
        Some(dir) => PathBuf::from(dir),
        None => home()?.join(".docker"),
    };
    Ok(config.join("cli-plugins"))
}

fn install(dir: &Path) -> anyhow::Result<()> {
    let dir = std::path::absolute(dir)?;
    for (name, _) in SHIMS {
        if let Some(other) = find_other_program(&search_path(), name) {
            let remedy = match name {
                "docker" => "to make `docker compose` run Steersman, use `steer shims install --plugin`",
                _ => "uninstall it first, or use `steer compose`",
            };
            bail!("nothing was installed, because the shims would hide {}: {remedy}", other.display());
        }
        check_replaceable(&dir.join(name))?;
    }
    for (name, arguments) in SHIMS {
        write(&dir, name, &script(name, &own_path()?, arguments))?;
    }
    if !std::env::split_paths(&search_path()).any(|listed| listed == dir) {
        out::eprintln(format!("note: add {} to your PATH so that scripts can find the shims", dir.display()));
    }
    Ok(())
}

fn install_plugin() -> anyhow::Result<()> {
    if find_other_program(&search_path(), "docker").is_none() {
        bail!("the Docker CLI is not in PATH: run `steer shims install` without --plugin");
    }
    let dir = plugin_dir()?;
    check_replaceable(&dir.join("docker-compose"))?;
    // The Docker CLI passes its whole command line to a plugin, including the word `compose`.
    write(&dir, "docker-compose", &script("plugin", &own_path()?, "docker"))?;
    out::eprintln(
        "note: `docker compose` now runs Steersman, even if Docker Compose is installed for all users. Other `docker` \
         commands still use Docker, and do not see Steersman's containers",
    );
    Ok(())
}

fn own_path() -> anyhow::Result<String> {
    let path = std::env::current_exe().context("cannot find the path of this program")?;
    path.to_str().map(str::to_owned).with_context(|| format!("the path {} is not UTF-8", path.display()))
}

fn check_replaceable(file: &Path) -> anyhow::Result<()> {
    if file.symlink_metadata().is_ok() && !is_shim(file) {
        bail!("nothing was installed, because {} exists and is not a Steersman shim", file.display());
    }
    Ok(())
}

/// Replaces a script in one step, since another process may be running it.
fn write(dir: &Path, name: &str, script: &str) -> anyhow::Result<()> {
    let path = dir.join(name);
    let written = fs::create_dir_all(dir).and_then(|()| {
        let mut file = tempfile::NamedTempFile::new_in(dir)?;
        file.write_all(script.as_bytes())?;
        file.as_file().set_permissions(Permissions::from_mode(0o755))?;
        Ok(file.into_temp_path().persist(&path)?)
    });
    written.with_context(|| format!("cannot write {}", path.display()))?;
    out::println(format!("installed {}", path.display()))
}

fn uninstall(dirs: impl IntoIterator<Item = PathBuf>) -> anyhow::Result<()> {
    let mut has_removed = false;
    for file in dirs.into_iter().flat_map(|dir| SHIMS.map(|(name, _)| dir.join(name))).filter(|file| is_shim(file)) {
        fs::remove_file(&file).with_context(|| format!("cannot remove {}", file.display()))?;
        out::println(format!("removed {}", file.display()))?;
        has_removed = true;
    }
    if !has_removed {
        out::eprintln("no shims were found");
    }
    Ok(())
}
