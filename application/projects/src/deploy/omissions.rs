//! Stops a release that would lose something only because this command does not see it.
//!
//! A release removes whatever its files lack. That is right after an edit, but not if a file was left out, could not be
//! read, or is missing on this machine. Only the current release can tell the two apart.

mod lost_variables;

use super::DeployOptions;
use crate::errors::{Error, Result};
use crate::host::Host;
use crate::manifest::reference;
use crate::releases::history::History;
use crate::shell::shell_quote;
use crate::sources::{Sources, compose_files};
use crate::typed;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use steersman_application::releases::{Record, Release, SOURCE_FILES, current};
use steersman_compose::PROJECT_LABEL;
use steersman_domain::compose::FILES;

/// Prints a note if the project has an override file that the release does not include.
pub(super) fn note_override_file(host: &Host, options: &DeployOptions, sources: &Sources) {
    let Some(compose) = &sources.compose else { return };
    if options.compose.environment.is_none()
        && has_directory(host, options)
        && let [_, file] = compose_files(host, options.folder(host)).as_slice()
        && !compose.project.compose_files.iter().any(|read| read.file_name() == file.file_name())
    {
        host.note(format!("note: leaving out {}, which a release includes only if -f names it", host.relative(file)));
    }
}

/// Returns the manifests and variables files of a release, for [`SOURCE_FILES`].
pub(super) fn source_files(host: &Host, options: &DeployOptions, sources: &Sources) -> BTreeSet<PathBuf> {
    let manifests = sources.manifests.iter().map(|document| document.file());
    let variables = sources.compose.iter().flat_map(|compose| &compose.project.variable_sources.read_files);
    manifests.chain(variables.map(PathBuf::as_path)).filter_map(|path| within_folder(host, options, path)).collect()
}

/// Returns a path within the project's folder, which is the same in every checkout.
fn within_folder(host: &Host, options: &DeployOptions, path: &Path) -> Option<PathBuf> {
    let folder = options.folder(host);
    let path = host.absolute(path).ok()?;
    let mut bases = [host.absolute(folder), host.workspace.canonicalize(folder)].into_iter().flatten();
    bases.find_map(|base| Some(path.strip_prefix(base).ok()?.to_owned()))
}

/// Returns whether a directory chooses the Compose files, instead of the user.
fn has_directory(host: &Host, options: &DeployOptions) -> bool {
    options.files.iter().any(|path| host.is_dir(path) && !compose_files(host, path).is_empty())
}

/// Compares the sources with the current release. A preview has nothing to lose, and follows its branch.
pub(super) async fn check(
    history: History<'_>,
    options: &DeployOptions,
    sources: &Sources,
    earlier: &[Release],
) -> Result<()> {
    let (Some(running), None) = (current(earlier), &options.preview) else { return Ok(()) };
    let Some(record) = history.record(running).await? else { return Ok(()) };
    let comparison = Comparison {
        host: &history.api.host,
        options,
        sources,
        release: &running.metadata.name,
        record,
        files: recorded_files(running, earlier),
    };
    comparison.check_compose_files()?;
    comparison.check_manifests()?;
    lost_variables::check(&comparison)
}

/// Returns the [`SOURCE_FILES`] of a release, or of the release that it rolled back to.
fn recorded_files(release: &Release, all: &[Release]) -> Option<BTreeSet<PathBuf>> {
    match release.spec.rollback_to {
        Some(number) if number < release.spec.number => {
            recorded_files(all.iter().find(|other| other.spec.number == number)?, all)
        }
        Some(_) | None => serde_json::from_str(release.metadata.annotations.get(SOURCE_FILES)?).ok(),
    }
}

/// The sources of the next release, and the current release.
struct Comparison<'a> {
    host: &'a Host,
    options: &'a DeployOptions,
    sources: &'a Sources,
    /// The name of the current release.
    release: &'a str,
    record: Record,
    /// The current release's [`SOURCE_FILES`], unless it did not record them.
    files: Option<BTreeSet<PathBuf>>,
}

impl Comparison<'_> {
    fn is_dropped(&self, file: &Path) -> bool {
        self.options.dropped_files.iter().any(|dropped| dropped == file || dropped.file_name() == file.file_name())
    }

    /// Returns whether the current release is known to have been made from a file.
    fn was_read(&self, file: &Path) -> bool {
        let file = within_folder(self.host, self.options, file);
        self.files.as_ref().zip(file).is_some_and(|(files, file)| files.contains(&file))
    }

    /// Asks for a choice if the current release has an additional Compose file, such as an override, that is not read now.
    fn check_compose_files(&self) -> Result<()> {
        let Some(compose) = &self.sources.compose else { return Ok(()) };
        if !has_directory(self.host, self.options) {
            return Ok(());
        }
        let lists = self.record.objects.iter().filter_map(|entry| {
            serde_json::from_str::<Vec<PathBuf>>(typed::metadata(&entry.manifest).annotations.get(FILES)?).ok()
        });
        // Only file names are compared, because each pipeline run may use a different directory.
        for file in lists.flat_map(|list| list.into_iter().skip(1)) {
            // `docker-compose.staging.yml` may have been renamed to `compose.staging.yaml`.
            let is_read = compose.project.compose_files.iter().any(|read| short_name(read) == short_name(&file));
            if is_read || self.is_dropped(&file) {
                continue;
            }
            let name = Path::new(file.file_name().unwrap_or_default());
            let named = self.options.files.iter().cloned().chain([self.in_folder(name)]);
            let flags: Vec<String> = named.map(|path| format!("-f {}", quoted(&path))).collect();
            return Err(Error::Refused(format!(
                "the current release {} includes {}, but this one would not, so its settings would be lost. To keep \
                 them, deploy with `{}`. To remove them, add `--drop-file {}`",
                self.release,
                name.display(),
                flags.join(" "),
                quoted(name)
            )));
        }
        Ok(())
    }

    /// Stops a release that would delete objects while the file that may define them is still there, but left out.
    fn check_manifests(&self) -> Result<()> {
        let kept: BTreeSet<_> = self.sources.documents().iter().map(|document| reference(&document.object)).collect();
        let lost = self.record.objects.iter().filter(|entry| {
            !kept.contains(&entry.reference) && !typed::metadata(&entry.manifest).labels.contains_key(PROJECT_LABEL)
        });
        let lost: Vec<String> = lost.map(|entry| entry.reference.to_string()).collect();
        // A list of nothing but manifests says exactly what the release consists of.
        let is_listed = self.sources.compose.is_none() && !self.options.files.iter().any(|path| self.host.is_dir(path));
        if lost.is_empty() || is_listed {
            return Ok(());
        }
        let read = source_files(self.host, self.options, self.sources);
        let unread = self.files.iter().flatten().filter(|file| !read.contains(*file) && is_manifest_name(file));
        let unread = unread.map(|file| self.in_folder(file)).filter(|file| self.host.is_file(file));
        let skipped = self.sources.adjacent.skipped().iter().filter(|file| self.files.is_none() || self.was_read(file));
        if let Some(file) = unread.chain(skipped.cloned()).find(|file| !self.is_dropped(file)) {
            return Err(Error::Refused(format!(
                "this release would delete {}, but {} was left out or could not be read as a manifest. Fix the file or \
                 name it with -f. If the deletion is intended, remove the file, or add `--drop-file {}`",
                lost.join(", "),
                file.display(),
                quoted(&file)
            )));
        }
        Ok(())
    }

    /// Returns the path that the user would write for a file in the project's folder.
    fn in_folder(&self, file: &Path) -> PathBuf {
        let folder = self.options.folder(self.host);
        if folder == Path::new(".") { file.to_owned() } else { folder.join(file) }
    }
}

fn is_manifest_name(file: &Path) -> bool {
    file.extension().is_some_and(|extension| crate::files::ENDINGS.iter().any(|known| extension == *known))
}

/// Returns the part of a Compose file's name that all of its spellings share.
fn short_name(file: &Path) -> Option<&str> {
    Some(file.file_stem()?.to_str()?.trim_start_matches("docker-"))
}

fn quoted(path: &Path) -> String {
    shell_quote(&path.to_string_lossy())
}
