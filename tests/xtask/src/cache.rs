//! Keeps the compiled third-party crates of a build for the next checkout on this machine.
//!
//! An archive has no key. Cargo names the files of a crate by a hash of its version, features, profile and compiler, and
//! compiles what is missing. So a change of the manifests costs only the crates that it affects. Each archive has the
//! files of the last build alone, and does not grow.

use crate::files::{recreate_dir, user_cache_dir, write};
use crate::run::{capture, run};
use anyhow::{Context, Result};
use serde::Deserialize;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The option with which cargo reports the crates of a build, and still prints its errors.
pub(crate) const REPORT_CRATES: &str = "--message-format=json-render-diagnostics";

/// Cargo's folders with the files of crates. A fingerprint marks a crate as compiled, so the fingerprints are extracted last.
const FOLDERS: [&str; 3] = ["deps", "build", ".fingerprint"];

/// Marks a build directory that has received its archive. It may have newer files since.
const RESTORED: &str = "restored-from-cache";

/// The number of hexadecimal digits in cargo's hashes.
const HASH_LENGTH: usize = 16;

/// The archive of a build directory. It only saves time, so its errors are printed, and fail no task.
#[derive(Debug)]
pub(crate) struct Cache {
    archive: PathBuf,
    /// The directory of a profile, such as `target/suite`.
    build_dir: PathBuf,
}

impl Cache {
    /// Returns the cache of this name, after its archive has been extracted into a build directory that lacks it.
    ///
    /// # Errors
    /// When the user has no directory for caches.
    pub(crate) fn restore(name: &str, build_dir: PathBuf) -> Result<Self> {
        let cache = Self { archive: user_cache_dir()?.join(format!("{name}.tar")), build_dir };
        if let Err(error) = cache.extract() {
            println!("-- the cache is not used: {error:#}");
        }
        Ok(cache)
    }

    /// Replaces the archive with the crates that the last build has used.
    pub(crate) fn save(&self, used: &UsedCrates) {
        match self.pack(used) {
            Ok(()) => println!("-- saved the third-party crates in {}", self.archive.display()),
            Err(error) => println!("-- the third-party crates are not saved: {error:#}"),
        }
    }

    fn extract(&self) -> Result<()> {
        let marker = self.build_dir.join(RESTORED);
        if marker.exists() {
            return Ok(());
        }
        write(&marker, "")?;
        if !self.archive.exists() {
            println!("-- {} does not exist yet, so all crates are compiled", self.archive.display());
            return Ok(());
        }
        println!("-- the third-party crates come from {}", self.archive.display());
        let mut tar = Command::new("tar");
        tar.arg("--extract").arg("--file").arg(&self.archive).arg("--directory").arg(&self.build_dir);
        let extracted = run(&mut tar);
        if extracted.is_err() {
            // Cargo would take a file that is cut short for a compiled crate.
            recreate_dir(&self.build_dir.join(".fingerprint"))?;
        }
        extracted
    }

    fn pack(&self, used: &UsedCrates) -> Result<()> {
        let mut list = String::new();
        for folder in FOLDERS {
            for entry in std::fs::read_dir(self.build_dir.join(folder))? {
                let name = entry?.file_name().to_string_lossy().into_owned();
                if hash_in(&name).is_some_and(|hash| used.hashes.contains(hash)) {
                    list.push_str(&format!("{folder}/{name}\n"));
                }
            }
        }
        let list_file = self.build_dir.join("saved-to-cache");
        write(&list_file, list)?;

        let dir = self.archive.parent().context("the archive has no directory")?;
        std::fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
        // Another checkout may read or write the archive meanwhile.
        let unfinished = self.archive.with_extension(format!("{}.new", std::process::id()));
        let mut tar = Command::new("tar");
        // Cargo compares the times of files, and only this format keeps their fractions of a second.
        tar.args(["--create", "--format=posix", "--file"]).arg(&unfinished);
        if let Err(error) = run(tar.arg("--directory").arg(&self.build_dir).arg("--files-from").arg(&list_file)) {
            let _ = std::fs::remove_file(&unfinished);
            return Err(error);
        }
        std::fs::rename(&unfinished, &self.archive).context("cannot replace the archive")
    }
}

/// The third-party crates of a build, including those that were up to date.
#[derive(Debug, Default)]
pub(crate) struct UsedCrates {
    hashes: BTreeSet<String>,
}

/// The fields of cargo's messages that name the files of a crate.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Message {
    package_id: String,
    filenames: Vec<PathBuf>,
    /// The output of a build script.
    out_dir: Option<PathBuf>,
}

impl UsedCrates {
    /// Runs a command of cargo that has the option [`REPORT_CRATES`], and adds its crates.
    ///
    /// # Errors
    /// When the command fails.
    pub(crate) fn compile(&mut self, cargo: &mut Command) -> Result<()> {
        self.add(&capture(cargo.stderr(Stdio::inherit()))?)
    }

    fn add(&mut self, messages: &str) -> Result<()> {
        for line in messages.lines() {
            let message: Message = serde_json::from_str(line).context("cargo wrote a message that is not JSON")?;
            if message.package_id.starts_with("registry+") || message.package_id.starts_with("sparse+") {
                let paths = message.filenames.iter().chain(&message.out_dir);
                self.hashes.extend(paths.filter_map(|path| last_hash_in(path)).map(str::to_owned));
            }
        }
        Ok(())
    }
}

/// Returns the hash in a path such as `build/ring-0123456789abcdef/out`.
fn last_hash_in(path: &Path) -> Option<&str> {
    path.iter().rev().find_map(|name| hash_in(name.to_str()?))
}

/// Returns the hash in a name such as `libring-0123456789abcdef.rlib`.
fn hash_in(name: &str) -> Option<&str> {
    let stem = name.split('.').next()?;
    let (_, hash) = stem.rsplit_once('-')?;
    let is_hash = hash.len() == HASH_LENGTH && hash.bytes().all(|digit| digit.is_ascii_hexdigit());
    is_hash.then_some(hash)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::{Duration, UNIX_EPOCH};

    const MESSAGES: &str = r#"{"package_id":"registry+r#ring@1","filenames":["/t/deps/libring-00000000000000aa.rlib"]}
{"package_id":"registry+r#ring@1","out_dir":"/t/build/ring-00000000000000bb/out"}
{"package_id":"path+file:///w#own@1","filenames":["/t/deps/libown-00000000000000cc.rlib"]}
{"reason":"build-finished","success":true}"#;

    const USED: [&str; 3] = [
        "deps/libring-00000000000000aa.rlib",
        "build/ring-00000000000000bb/out/ring.a",
        ".fingerprint/ring-00000000000000aa/lib-ring",
    ];
    /// A crate of the workspace, and a third-party crate of an earlier build.
    const UNUSED: [&str; 2] = ["deps/libown-00000000000000cc.rlib", "deps/libring-00000000000000dd.rlib"];

    /// Saves a build in `dir`, and returns the cache of another checkout.
    fn saved_build(dir: &Path) -> Cache {
        let first = Cache { archive: dir.join("cache/a.tar"), build_dir: dir.join("first") };
        for file in USED.iter().chain(&UNUSED) {
            write(&first.build_dir.join(file), "x".repeat(2000)).unwrap();
        }
        let library = std::fs::File::options().write(true).open(first.build_dir.join(USED[0])).unwrap();
        library.set_modified(UNIX_EPOCH + Duration::from_millis(1500)).unwrap();
        let mut used = UsedCrates::default();
        used.add(MESSAGES).unwrap();
        first.pack(&used).unwrap();
        Cache { archive: first.archive, build_dir: dir.join("second") }
    }

    #[test]
    fn another_checkout_gets_the_third_party_crates_of_the_last_build_with_their_times() {
        let dir = tempfile::tempdir().unwrap();
        let cache = saved_build(dir.path());
        cache.extract().unwrap();
        assert_eq!(USED.map(|file| cache.build_dir.join(file).exists()), [true; 3]);
        assert_eq!(UNUSED.map(|file| cache.build_dir.join(file).exists()), [false; 2]);
        let modified = cache.build_dir.join(USED[0]).metadata().unwrap().modified().unwrap();
        assert_eq!(modified, UNIX_EPOCH + Duration::from_millis(1500));
    }

    #[test]
    fn a_build_directory_gets_its_archive_once() {
        let dir = tempfile::tempdir().unwrap();
        let cache = saved_build(dir.path());
        cache.extract().unwrap();
        write(&cache.build_dir.join(USED[0]), "newer").unwrap();
        cache.extract().unwrap();
        assert_eq!(std::fs::read_to_string(cache.build_dir.join(USED[0])).unwrap(), "newer");
    }

    #[test]
    fn a_damaged_archive_leaves_no_crate_marked_as_compiled() {
        let dir = tempfile::tempdir().unwrap();
        let cache = saved_build(dir.path());
        write(&cache.build_dir.join(USED[2]), "").unwrap();
        std::fs::File::options().write(true).open(&cache.archive).unwrap().set_len(2048).unwrap();
        cache.extract().unwrap_err();
        assert!(!cache.build_dir.join(USED[2]).exists());
    }
}
