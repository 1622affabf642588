//! Man pages, from the definitions of the command line.

use anyhow::Context as _;
use clap::{Args, Command};
use std::path::PathBuf;
use steersman_cli::out;

#[cfg(test)]
pub(crate) mod reference;

/// The arguments of `man`.
#[derive(Debug, Args)]
pub(crate) struct Manual {
    /// Directory to write the pages to, such as ~/.local/share/man/man1; created if missing
    #[arg(value_name = "DIR")]
    folder: PathBuf,
}

/// Writes a man page for each subcommand of `program`.
///
/// # Errors
/// When the directory cannot be written.
pub(crate) fn run(manual: &Manual, program: Command) -> anyhow::Result<()> {
    let context = || format!("cannot write man pages to {}", manual.folder.display());
    std::fs::create_dir_all(&manual.folder).with_context(context)?;
    clap_mangen::generate_to(program, &manual.folder).with_context(context)?;
    out::println(format!("man pages written to {}", manual.folder.display()))
}
