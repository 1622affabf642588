//! Keeps the variables files of environments out of a build.
//!
//! The builders have no common way to exclude a file from the command line: Docker's classic builder reads only
//! `.dockerignore`, and no flag covers additional contexts. So a context that holds such a file is copied without it.

use crate::{host, out};
use anyhow::{Context as _, ensure};
use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};
use steersman_buildkit::Patterns;
use steersman_compose::model::{Build, VariableFiles};

/// The largest context that is copied. The temporary directory may be in memory.
const MAX_COPY_BYTES: u64 = 1 << 30;
const IGNORE_FILES: [&str; 2] = [".dockerignore", ".containerignore"];
/// The folders of other people's code, whose `.env` files are not the project's.
const DEPENDENCY_FOLDERS: [&str; 3] = ["node_modules", "site-packages", "vendor"];

/// Replaces each local context of a build that holds a variables file with a copy in `scratch`.
pub(crate) fn withhold_variable_files(
    build: &mut Build,
    files: &VariableFiles,
    builder: &str,
    scratch: &Path,
) -> anyhow::Result<()> {
    if !files.is_restricted() {
        return Ok(());
    }
    let main = (&mut build.context, build.dockerfile.as_deref());
    let additional = build.additional_contexts.values_mut().map(|context| (context, None));
    for (index, (context, dockerfile)) in [main].into_iter().chain(additional).enumerate() {
        let root = PathBuf::from(&*context);
        if !root.is_absolute() || !root.is_dir() {
            continue;
        }
        let listing = Listing::of(&root, &Ignored::read(&root, dockerfile, builder)?, files);
        if listing.withheld.is_empty() {
            continue;
        }
        let names = Vec::from_iter(listing.withheld.iter().map(|path| path.display().to_string())).join(", ");
        let ignore_file = root.join(IGNORE_FILES[0]);
        // A private parent folder may be all that keeps other users from reading the original files.
        fs::set_permissions(scratch, fs::Permissions::from_mode(0o700)).context("cannot protect the context's copy")?;
        let copy = scratch.join(format!("context-{index}"));
        listing.copy(&root, &copy).with_context(|| {
            format!("cannot keep {names} out of the image: list the variables files in {}", ignore_file.display())
        })?;
        out::eprintln(format!(
            "note: leaving {names} out of the build, to keep an environment's variables out of the image. List such \
             files in {} to speed up builds, or write !NAME there if the image needs one",
            ignore_file.display()
        ));
        *context = copy.to_string_lossy().into_owned();
    }
    Ok(())
}

/// The ignore files that a builder might apply. Which one it does depends on its version.
struct Ignored(Vec<Patterns>);

impl Ignored {
    fn read(root: &Path, dockerfile: Option<&str>, builder: &str) -> anyhow::Result<Self> {
        let [of_docker, of_podman] = IGNORE_FILES.map(|name| root.join(name));
        let general = if builder != "docker" && of_podman.is_file() { &of_podman } else { &of_docker };
        let mut lists = vec![read_patterns(general)?];
        let of_dockerfile =
            dockerfile.into_iter().flat_map(|file| IGNORE_FILES.map(|end| root.join(format!("{file}{end}"))));
        // A podman may be installed under the name docker.
        for file in of_dockerfile.chain([of_podman.clone()]).filter(|file| file.is_file()) {
            lists.push(read_patterns(&file)?);
        }
        Ok(Ignored(lists))
    }

    /// Returns whether the builder is certain to ignore a relative path, with everything below it.
    fn covers(&self, path: &Path, is_directory: bool) -> bool {
        self.0.iter().all(|list| if is_directory { list.matches_whole(path) } else { list.matches(path) })
    }

    fn asks_for(&self, path: &Path) -> bool {
        self.0.iter().any(|list| list.excepts_by_name(path))
    }
}

fn read_patterns(file: &Path) -> anyhow::Result<Patterns> {
    if !file.is_file() {
        return Ok(Patterns::default());
    }
    Patterns::new(host::read_text(file)?.lines()).with_context(|| format!("cannot read {}", file.display()))
}

/// The part of a context that a builder would see, by relative paths.
#[derive(Default)]
struct Listing {
    /// Each directory comes before its entries.
    entries: Vec<(PathBuf, fs::Metadata)>,
    withheld: BTreeSet<PathBuf>,
    /// The first entry that could not be read. That matters only if the context has to be copied.
    unreadable: Option<(PathBuf, io::Error)>,
}

impl Listing {
    fn of(root: &Path, ignored: &Ignored, files: &VariableFiles) -> Self {
        let mut listing = Listing::default();
        let mut open = vec![PathBuf::new()];
        // A variables file may be a link to a file with any name.
        let mut link_targets = BTreeSet::new();
        let real_root = root.canonicalize().unwrap_or_else(|_| root.to_owned());
        while let Some(directory) = open.pop() {
            let entries = read_directory(root, &directory).unwrap_or_else(|error| {
                listing.unreadable.get_or_insert((directory.clone(), error));
                Vec::new()
            });
            let is_dependency = directory.iter().any(|part| DEPENDENCY_FOLDERS.iter().any(|name| part == *name));
            for (path, metadata) in entries {
                let is_secret = !metadata.is_dir()
                    && !is_dependency
                    && files.is_kept_from_images(&root.join(&path))
                    && !ignored.asks_for(&path);
                if is_secret && let Ok(target) = root.join(&path).canonicalize() {
                    link_targets.extend(target.strip_prefix(&real_root).ok().map(Path::to_owned));
                }
                let is_ignore_file = IGNORE_FILES.iter().any(|name| path == Path::new(name));
                if ignored.covers(&path, metadata.is_dir()) && !is_ignore_file {
                    continue;
                }
                if is_secret {
                    listing.withheld.insert(path);
                    continue;
                }
                if metadata.is_dir() {
                    open.push(path.clone());
                }
                listing.entries.push((path, metadata));
            }
        }
        let is_target = |path: &PathBuf| link_targets.contains(path) && !ignored.asks_for(path);
        let targets = listing.entries.extract_if(.., |(path, metadata)| metadata.is_file() && is_target(path));
        listing.withheld.extend(targets.map(|(path, _)| path));
        listing
    }

    fn copy(self, root: &Path, copy: &Path) -> anyhow::Result<()> {
        if let Some((path, error)) = self.unreadable {
            return Err(error).with_context(|| format!("cannot read {}", root.join(path).display()));
        }
        let bytes: u64 = self.entries.iter().map(|(_, metadata)| metadata.len()).sum();
        ensure!(bytes <= MAX_COPY_BYTES, "the context has {} MiB, which is too much to copy", bytes >> 20);
        fs::create_dir(copy)?;
        for (path, metadata) in &self.entries {
            let source = root.join(path);
            copy_entry(&source, &copy.join(path), metadata)
                .with_context(|| format!("cannot copy {}", source.display()))?;
        }
        // Creating an entry changes its directory's time, which a builder's cache may compare.
        for (path, metadata) in self.entries.iter().rev().filter(|(_, metadata)| metadata.is_dir()) {
            let directory = fs::File::open(copy.join(path))?;
            directory.set_modified(metadata.modified()?)?;
            directory.set_permissions(metadata.permissions())?;
        }
        Ok(())
    }
}

fn read_directory(root: &Path, directory: &Path) -> io::Result<Vec<(PathBuf, fs::Metadata)>> {
    let mut entries = Vec::new();
    for entry in fs::read_dir(root.join(directory))? {
        let entry = entry?;
        entries.push((directory.join(entry.file_name()), entry.metadata()?));
    }
    Ok(entries)
}

/// Copies a file or a link, or creates a directory. Sockets and devices are left out.
fn copy_entry(source: &Path, target: &Path, metadata: &fs::Metadata) -> io::Result<()> {
    if metadata.is_dir() {
        fs::create_dir(target)?;
    } else if metadata.is_symlink() {
        std::os::unix::fs::symlink(fs::read_link(source)?, target)?;
    } else if metadata.is_file() {
        fs::copy(source, target)?;
        fs::File::open(target)?.set_modified(metadata.modified()?)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;
    use steersman_compose::{Input, Purpose, load};

    const COMPOSE: &str = "services: {web: {build: {context: ., additional_contexts: {api: api}}}}";

    /// Returns the files of the main and the additional context in a build for `staging`, or `None` for the original.
    fn contexts(files: &[(&str, &str)], links: &[(&str, &str)], builder: &str) -> [Option<String>; 2] {
        let [shop, scratch] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        for (name, text) in files {
            let path = shop.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        for (name, target) in links {
            std::os::unix::fs::symlink(target, shop.path().join(name)).unwrap();
        }
        let mut input = Input::new(shop.path());
        input.variant = Some("staging".to_owned());
        input.purpose = Purpose::Release;
        input.environment.insert("COMPOSE_PROJECT_NAME".to_owned(), "shop".to_owned());
        let project = load(&input, &BTreeMap::from([(shop.path().join("compose.yaml"), Vec::from(COMPOSE))])).unwrap();
        let mut build = project.services["web"].build.clone().unwrap();
        withhold_variable_files(&mut build, &project.variable_files, builder, scratch.path()).unwrap();
        let is_private = fs::metadata(scratch.path()).unwrap().permissions().mode() & 0o777 == 0o700;
        assert!(is_private || !Path::new(&build.context).starts_with(scratch.path()));
        [&build.context, &build.additional_contexts["api"]].map(|context| {
            let nothing = Ignored(vec![Patterns::default()]);
            let entries = Listing::of(Path::new(context), &nothing, &VariableFiles::default()).entries;
            let files = entries.iter().filter(|(_, metadata)| !metadata.is_dir());
            let names = BTreeSet::from_iter(files.map(|(path, _)| path.to_str().unwrap()));
            Path::new(context).starts_with(scratch.path()).then(|| Vec::from_iter(names).join(" "))
        })
    }

    #[test]
    fn no_context_has_the_variables_of_an_environment() {
        let names =
            ".env .env.production .env.staging .env.example api/.env.production api/main.py logs/a private/live";
        let mut files = Vec::from_iter(names.split(' ').map(|name| (name, "")));
        files.push((".dockerignore", "logs\n.dockerignore"));
        let links = [("production.env", "private/live"), ("current", "api")];
        let expected = [".dockerignore .env.example api/main.py current", "main.py"].map(|it| Some(it.to_owned()));
        assert_eq!(contexts(&files, &links, "docker"), expected);
    }

    #[test]
    fn a_context_is_copied_unless_the_builder_is_certain_to_ignore_the_file_or_it_is_asked_for() {
        for (ignore_files, builder, is_copied) in [
            (vec![(".dockerignore", ".env*")], "docker", false),
            (vec![(".dockerignore", "!.env.production")], "docker", false),
            (vec![(".dockerignore", "*\n!.env.production*")], "docker", true),
            (vec![(".containerignore", ".env*")], "podman", false),
            (vec![(".containerignore", ".env*")], "docker", true),
            (vec![(".dockerignore", ".env*"), (".containerignore", "logs")], "buildah", true),
            (vec![(".dockerignore", ".env*"), ("Dockerfile.dockerignore", "logs")], "docker", true),
        ] {
            let files = [ignore_files.as_slice(), &[(".env.production", ""), ("api/main.py", "")]].concat();
            let [main, _] = contexts(&files, &[], builder);
            assert_eq!(main.is_some(), is_copied, "{ignore_files:?} with {builder}");
        }
    }
}
