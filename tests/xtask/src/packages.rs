//! Debian packages, downloaded once and unpacked in `target/tools` without installing them.

use crate::files::recreate_dir;
use crate::run::{capture, is_root, run};
use crate::tools::tools_dir;
use anyhow::{Context, Result, ensure};
use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The prefixes of required packages whose names do not begin with `lib`.
const DATA: [&str; 3] = ["bind9-libs", "chromium-common", "postgresql-client-"];

/// Returns the directory with these programs and libraries of a Debian package in `target/tools`,
/// downloading them if they are missing or incomplete. Other files of the package are discarded.
///
/// # Errors
/// When the package is not available or does not contain the programs.
pub(crate) fn programs(package: &str, names: &[&str]) -> Result<PathBuf> {
    let dir = tools_dir()?.join(package);
    let bin = dir.join("usr/bin");
    if is_intact(&dir) {
        return Ok(bin);
    }
    println!("-- fetching Debian's {package} once into {}", dir.display());
    if dir.exists() {
        std::fs::remove_dir_all(&dir).with_context(|| format!("cannot remove {}", dir.display()))?;
    }
    std::fs::create_dir_all(&dir).with_context(|| format!("cannot make {}", dir.display()))?;
    let file = download(package, &dir)?;
    let unpacked = dir.join("unpacked");
    run(Command::new("dpkg-deb").arg("-x").arg(&file).arg(&unpacked))?;
    std::fs::create_dir_all(&bin).with_context(|| format!("cannot make {}", bin.display()))?;
    for name in names {
        let from = program_or_library(&unpacked, name).with_context(|| format!("{package} has no {name}"))?;
        std::fs::rename(&from, bin.join(name)).with_context(|| format!("cannot move {}", from.display()))?;
    }
    std::fs::remove_file(&file).with_context(|| format!("cannot remove {}", file.display()))?;
    std::fs::remove_dir_all(&unpacked).with_context(|| format!("cannot remove {}", unpacked.display()))?;
    // Written last, so that an interrupted download has no checksums and is repeated.
    let sums =
        capture(Command::new("sha256sum").args(names.iter().map(|name| format!("usr/bin/{name}"))).current_dir(&dir))?;
    std::fs::write(dir.join("SHA256SUMS"), sums).context("cannot write SHA256SUMS")?;
    Ok(bin)
}

/// Finds a program or library in an unpacked package. Other files may have the same name, such as
/// shell completions.
fn program_or_library(unpacked: &Path, name: &str) -> Option<PathBuf> {
    ["usr/bin", "usr/lib"].iter().find_map(|dir| find(&unpacked.join(dir), name))
}

/// Finds a file with this name below a directory.
fn find(dir: &Path, name: &str) -> Option<PathBuf> {
    let entries: Vec<PathBuf> = std::fs::read_dir(dir).ok()?.flatten().map(|entry| entry.path()).collect();
    let file = entries.iter().find(|path| path.file_name().is_some_and(|file| file == name) && path.is_file());
    file.cloned().or_else(|| entries.iter().filter(|path| path.is_dir()).find_map(|path| find(path, name)))
}

/// Returns whether the unpacked files are complete and unchanged.
fn is_intact(dir: &Path) -> bool {
    let mut check = Command::new("sha256sum");
    check.args(["--check", "--status", "SHA256SUMS"]).current_dir(dir).stderr(Stdio::null());
    dir.join("SHA256SUMS").is_file() && check.status().is_ok_and(|status| status.success())
}

/// Returns a directory with this package and its dependencies. If the package is installed, this is
/// the root directory. Otherwise it contains the package and the libraries that the machine lacks,
/// unpacked on demand.
///
/// # Errors
/// When a package is not available.
pub(crate) fn with_libraries(package: &str) -> Result<PathBuf> {
    if is_installed(package) {
        return Ok("/".into());
    }
    unpack(package, &tools_dir()?.join(package))
}

fn unpack(package: &str, dir: &Path) -> Result<PathBuf> {
    if dir.join("whole").is_file() {
        return Ok(dir.to_owned());
    }
    println!("-- fetching Debian's {package} once into {}", dir.display());
    if dir.exists() {
        std::fs::remove_dir_all(dir).with_context(|| format!("cannot remove {}", dir.display()))?;
    }
    std::fs::create_dir_all(dir).with_context(|| format!("cannot make {}", dir.display()))?;
    // PostgreSQL's query compiler is large and disabled in tests.
    let is_data = |name: &str| DATA.iter().any(|prefix| name.starts_with(prefix));
    let is_part = |name: &str| name.starts_with("lib") && !name.starts_with("libllvm") || is_data(name);
    let mut seen = BTreeSet::from([package.to_owned()]);
    // Each start of apt reads all package lists, so it gets a whole level of dependencies.
    let mut level = vec![package.to_owned()];
    while !level.is_empty() {
        let packages: Vec<&str> = level.iter().map(String::as_str).collect();
        for file in download_all(&packages, dir)? {
            run(Command::new("dpkg-deb").arg("-x").arg(&file).arg(dir))?;
            std::fs::remove_file(&file).with_context(|| format!("cannot remove {}", file.display()))?;
        }
        level = depends(&packages)?;
        level.retain(|name| is_part(name) && seen.insert(name.clone()) && !is_installed(name));
    }
    // Written last, so that an interrupted download is repeated.
    std::fs::write(dir.join("whole"), "").context("cannot mark the packages as complete")?;
    Ok(dir.to_owned())
}

/// Returns the names of the direct dependencies of one or more packages.
pub(crate) fn depends(packages: &[&str]) -> Result<Vec<String>> {
    let mut query = Command::new("apt-cache");
    let output = capture(query.args(apt_options(packages[0])?).arg("depends").args(packages).env("LC_ALL", "C"))?;
    let names = output.lines().filter_map(|line| line.trim_start().strip_prefix("Depends: "));
    Ok(names.filter(|name| !name.starts_with('<')).map(str::to_owned).collect())
}

fn is_installed(package: &str) -> bool {
    let mut query = Command::new("dpkg-query");
    query.args(["--show", "--showformat", "${db:Status-Status}", package]).stderr(Stdio::null());
    capture(&mut query).is_ok_and(|status| status.trim() == "installed")
}

/// Returns the apt options with which the package is available, updating the package lists if
/// needed.
pub(crate) fn apt_options(package: &str) -> Result<Vec<OsString>> {
    let mut options = binary_cache(&tools_dir()?.join("apt-of-system"))?;
    if !has_candidate(&options, package)? {
        if !is_root()? {
            options = private_state(&tools_dir()?.join("apt"))?;
        }
        if !has_candidate(&options, package)? {
            run(Command::new("apt-get").args(&options).args(["--quiet", "update"]).stdin(Stdio::null()))?;
        }
    }
    Ok(options)
}

/// Downloads the package to `dir` and returns the file. apt verifies it with Debian's signed lists.
fn download(package: &str, dir: &Path) -> Result<PathBuf> {
    Ok(download_all(&[package], dir)?.remove(0))
}

/// Like [`download`], for one or more packages.
fn download_all(packages: &[&str], dir: &Path) -> Result<Vec<PathBuf>> {
    let options = apt_options(packages[0])?;
    let mut get = Command::new("apt-get");
    run(get.args(&options).args(["--quiet", "download"]).args(packages).current_dir(dir).stdin(Stdio::null()))?;
    let files = package_files(dir)?;
    let found = files.len();
    let wanted = packages.len();
    ensure!(found == wanted, "apt-get download left {found} packages in {}, not {wanted}", dir.display());
    Ok(files)
}

/// Downloads packages and all their dependencies, installed or not, into `dir`, which is emptied first.
pub(crate) fn download_with_dependencies(packages: &[&str], dir: &Path) -> Result<Vec<PathBuf>> {
    download_with_options(packages, &apt_options(packages[0])?, dir)
}

/// Like [`download_with_dependencies`], with these options of apt.
pub(crate) fn download_with_options(packages: &[&str], options: &[OsString], dir: &Path) -> Result<Vec<PathBuf>> {
    run(Command::new("rm").arg("-rf").arg(dir))?;
    std::fs::create_dir_all(dir.join("partial")).with_context(|| format!("cannot make {}", dir.display()))?;
    let nothing_installed = dir.join("status");
    std::fs::write(&nothing_installed, "").context("cannot write an empty list of packages")?;
    let mut get = Command::new("apt-get");
    get.args(options).arg("-o").arg(format!("Dir::Cache::archives={}", dir.display()));
    get.arg("-o").arg(format!("Dir::State::status={}", nothing_installed.display()));
    get.args(["--quiet", "--yes", "--no-install-recommends", "--download-only", "install"]).args(packages);
    run(get.stdin(Stdio::null()).stdout(Stdio::null()))?;
    package_files(dir)
}

/// Unpacks packages of a later Debian once, without their dependencies. They must need no newer library.
pub(crate) fn unpack_later(suite: &str, packages: &[&str], dir: &Path) -> Result<()> {
    if dir.join("whole").is_file() {
        return Ok(());
    }
    println!("-- fetching Debian's {} once into {}", packages.join(", "), dir.display());
    let mut get = Command::new("apt-get");
    get.args(options_for_suite(suite, &dir.join("apt"))?).args(["--quiet", "download"]);
    run(get.args(packages.iter().map(|name| format!("{name}/{suite}"))).current_dir(dir).stdin(Stdio::null()))?;
    for file in package_files(dir)? {
        run(Command::new("dpkg-deb").arg("-x").arg(&file).arg(dir))?;
        std::fs::remove_file(&file).with_context(|| format!("cannot remove {}", file.display()))?;
    }
    std::fs::write(dir.join("whole"), "").context("cannot mark the packages as complete")
}

/// Returns the options of an apt that knows only one release of Debian, after fetching its lists into `state`.
pub(crate) fn options_for_suite(suite: &str, state: &Path) -> Result<Vec<OsString>> {
    let mut query = Command::new("apt-get");
    query.args(apt_options("dpkg")?).args(["indextargets", "--format", "$(REPO_URI)", "Label: Debian"]);
    let mirrors = capture(&mut query)?;
    let mirror = mirrors.lines().next().context("apt has no mirror of Debian")?;
    let mut options = private_state(state)?;
    let sources = state.join("sources.list");
    std::fs::write(&sources, format!("deb {mirror} {suite} main\n")).context("cannot write the sources of apt")?;
    options
        .extend([format!("-oDir::Etc::sourcelist={}", sources.display()).into(), "-oDir::Etc::sourceparts=-".into()]);
    run(Command::new("apt-get").args(&options).args(["--quiet", "update"]).stdin(Stdio::null()))?;
    Ok(options)
}

/// Returns the options of an apt for another architecture, such as `arm64`, after fetching its lists.
pub(crate) fn options_for_architecture(architecture: &str) -> Result<Vec<OsString>> {
    let mut options = private_state(&tools_dir()?.join(format!("apt-{architecture}")))?;
    options.push(format!("-oAPT::Architecture={architecture}").into());
    options.push(format!("-oAPT::Architectures={architecture}").into());
    run(Command::new("apt-get").args(&options).args(["--quiet", "update"]).stdin(Stdio::null()))?;
    Ok(options)
}

/// Returns the directory with all files of a package, downloading it with these options of apt if needed.
pub(crate) fn unpack_whole(package: &str, options: &[OsString]) -> Result<PathBuf> {
    let dir = tools_dir()?.join(package);
    if dir.join("whole").is_file() {
        return Ok(dir);
    }
    println!("-- fetching Debian's {package} once into {}", dir.display());
    recreate_dir(&dir)?;
    let mut get = Command::new("apt-get");
    run(get.args(options).args(["--quiet", "download", package]).current_dir(&dir).stdin(Stdio::null()))?;
    for file in package_files(&dir)? {
        run(Command::new("dpkg-deb").arg("-x").arg(&file).arg(&dir))?;
        std::fs::remove_file(&file).with_context(|| format!("cannot remove {}", file.display()))?;
    }
    // Written last, so that an interrupted download is repeated.
    std::fs::write(dir.join("whole"), "").context("cannot mark the package as whole")?;
    Ok(dir)
}

fn package_files(dir: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(dir).with_context(|| format!("cannot read {}", dir.display()))? {
        let path = entry?.path();
        if path.extension() == Some(OsStr::new("deb")) {
            files.push(path);
        }
    }
    Ok(files)
}

/// Returns whether apt can download a version of the package.
fn has_candidate(options: &[OsString], package: &str) -> Result<bool> {
    let mut policy = Command::new("apt-cache");
    let output = capture(policy.args(options).args(["policy", package]).env("LC_ALL", "C").stdin(Stdio::null()))?;
    Ok(candidate(&output))
}

/// Parses `apt-cache policy`: empty for an unknown package, `(none)` for one that is only
/// referenced.
fn candidate(policy: &str) -> bool {
    policy.lines().filter_map(|line| line.trim().strip_prefix("Candidate:")).any(|version| version.trim() != "(none)")
}

/// Returns options with which apt keeps its parsed lists in a directory. Container images turn that cache off, and each
/// start of apt then takes a second.
fn binary_cache(dir: &Path) -> Result<Vec<OsString>> {
    std::fs::create_dir_all(dir).with_context(|| format!("cannot make {}", dir.display()))?;
    let option = |name: &str| OsString::from(format!("-oDir::Cache::{name}={}/{name}.bin", dir.display()));
    Ok(vec![option("pkgcache"), option("srcpkgcache")])
}

/// Returns options for an apt with its lists and cache in a directory, since only root may write
/// to those of the system.
fn private_state(state: &Path) -> Result<Vec<OsString>> {
    for dir in ["state/lists/partial", "cache/archives/partial"] {
        std::fs::create_dir_all(state.join(dir)).with_context(|| format!("cannot make {}/{dir}", state.display()))?;
    }
    let set = |key: &str, dir: &str| {
        let mut option = OsString::from(format!("{key}="));
        option.push(state.join(dir));
        option
    };
    let mut options = binary_cache(state)?;
    options.extend([
        "-o".into(),
        set("Dir::State", "state"),
        "-o".into(),
        set("Dir::Cache", "cache"),
        "-o".into(),
        "Dir::State::status=/var/lib/dpkg/status".into(),
    ]);
    Ok(options)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_candidate_is_a_version_and_not_none() {
        assert!(candidate("kubernetes-client:\n  Installed: (none)\n  Candidate: 1.20.5+really1.20.2-1.1\n"));
        assert!(!candidate("kubernetes-client:\n  Installed: (none)\n  Candidate: (none)\n"));
        assert!(!candidate(""));
    }

    #[test]
    fn a_program_is_not_taken_for_its_completions() {
        let dir = std::env::temp_dir().join(format!("steersman-xtask-package-{}", std::process::id()));
        let files = ["usr/share/bash-completion/completions/tool", "usr/bin/tool", "usr/lib/of-a-machine/tool.so"];
        for file in files {
            let path = dir.join(file);
            std::fs::create_dir_all(path.parent().expect("a folder")).expect("dir");
            std::fs::write(path, file).expect("write");
        }
        assert_eq!(program_or_library(&dir, "tool"), Some(dir.join(files[1])));
        assert_eq!(program_or_library(&dir, "tool.so"), Some(dir.join(files[2])));
        std::fs::remove_dir_all(&dir).expect("remove");
    }

    #[test]
    fn a_directory_without_sums_or_with_a_changed_file_is_not_intact() {
        let dir = std::env::temp_dir().join(format!("steersman-xtask-{}", std::process::id()));
        std::fs::create_dir_all(&dir).expect("dir");
        assert!(!is_intact(&dir), "no sums");
        std::fs::write(dir.join("tool"), "one").expect("write");
        let sums = capture(Command::new("sha256sum").arg("tool").current_dir(&dir)).expect("sums");
        std::fs::write(dir.join("SHA256SUMS"), sums).expect("write");
        assert!(is_intact(&dir));
        std::fs::write(dir.join("tool"), "two").expect("write");
        assert!(!is_intact(&dir), "changed");
        std::fs::remove_dir_all(&dir).expect("remove");
    }
}
