//! `build`: compiles the `suite` profile without running any test.

use crate::binaries::Profile;
use crate::cache::{Cache, REPORT_CRATES, UsedCrates};
use crate::lints;
use crate::run::target_dir;
use anyhow::{Result, bail};

/// Builds `steer` and the tests of both tiers.
///
/// # Errors
/// When the build fails, or `--lint` finds a warning.
pub(crate) fn build(options: &[&str]) -> Result<()> {
    if let Some(unknown) = options.iter().find(|option| !["--cache", "--lint"].contains(option)) {
        bail!("build has no option {unknown}: use --cache or --lint");
    }
    let uses_cache = options.contains(&"--cache");
    let cache = if uses_cache { Some(Cache::restore("suite", target_dir()?.join("suite"))?) } else { None };
    let mut build =
        Profile::Suite.cargo(&["build", "--quiet", "--bin=steer", "--tests", "--timings", REPORT_CRATES])?;
    let mut used = UsedCrates::default();
    used.compile(&mut build)?;
    println!("-- the time of each crate is in {}", target_dir()?.join("cargo-timings/cargo-timing.html").display());
    if let Some(cache) = cache {
        cache.save(&used);
    }
    if options.contains(&"--lint") { lints::check_suite_build() } else { Ok(()) }
}
