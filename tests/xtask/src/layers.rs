//! `layers`: compares the trees of generated images in `steer` and in containerd. See `tests/src/bin/layers`.

use crate::binaries::{TASK_PROGRAMS, build_steer};
use crate::packages::with_libraries;
use crate::run::{is_root, run};
use anyhow::{Context, Result, bail, ensure};
use std::process::Command;

/// Downloads containerd, builds `steer`, and compares the images of some seeds.
///
/// # Errors
/// When an option is invalid, a package is not available, a build fails, or the trees differ.
pub(crate) fn layers(options: &[&str]) -> Result<()> {
    let mut first: u64 = 0;
    let mut count: u64 = 200;
    for option in options.chunks(2) {
        match option {
            ["--seed", number] => first = number.parse().context("--seed")?,
            ["--seeds", number] => count = number.parse().context("--seeds")?,
            _ => bail!("cannot read {:?}: the options are --seeds N and --seed FIRST", option.join(" ")),
        }
    }
    ensure!(is_root()?, "containerd needs root");
    let tools = with_libraries("containerd")?.join("usr/bin");
    let package = with_libraries("busybox-static")?;
    let mut places = ["usr/bin/busybox", "bin/busybox"].into_iter().map(|path| package.join(path));
    let busybox = places.find(|path| path.exists()).context("busybox-static has no busybox")?;
    let steer = build_steer(&["--bin", "layers", TASK_PROGRAMS])?;
    // No mount outlives the run, and neither program reaches a network.
    let mut command = Command::new("unshare");
    command.args(["--mount", "--net", "sh", "-c", r#""$2" ip link set lo up && exec "$0" "$@""#]);
    command
        .args([steer.with_file_name("layers"), tools, busybox])
        .args([first, count].map(|number| number.to_string()));
    run(command.env("STEERSMAN_BIN", &steer))
}
