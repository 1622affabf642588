//! Distinguishes the variables files of a command's target from those of the project's other environments.
//!
//! The files of all environments are in the same directory, so `env_file`, a bind mount or `COPY . .` can take
//! production's passwords to staging. Each of those asks [`VariableFiles`] first.

use super::keys::Place;
use crate::input::{Input, Purpose};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// The name that a preview's files use instead of an environment's name.
const PREVIEW: &str = "preview";
/// The names that mark a file as an environment's, even if the project does not define that environment.
const COMMON_NAMES: [&str; 6] = ["dev", "development", "local", "prod", "production", "staging"];
/// The endings of files that only show which variables exist.
const TEMPLATES: [&str; 4] = [".dist", ".example", ".sample", ".template"];

/// The rule for which variables files may reach the target of a command. By default, all may.
#[derive(Clone, Debug, Default)]
pub struct VariableFiles {
    directory: PathBuf,
    /// The environment's name, or [`PREVIEW`].
    target: Option<String>,
    /// The environment that a preview is made for.
    parent: Option<String>,
    /// The files that the command names.
    named: Vec<PathBuf>,
    /// The names of the other targets.
    others: BTreeSet<String>,
}

impl VariableFiles {
    /// Returns the rule for a project in `directory`. `named` has the absolute paths of [`Input::env_files`].
    pub(crate) fn new(input: &Input, directory: &Path, named: Vec<PathBuf>) -> Self {
        let (target, parent) = match input.purpose {
            Purpose::Preview => (Some(PREVIEW.to_owned()), input.variant.clone()),
            Purpose::Development | Purpose::Release => (input.variant.clone(), None),
        };
        let mut others = BTreeSet::new();
        if target.is_some() || input.purpose == Purpose::Release {
            others.extend(input.known_variants.iter().chain(&parent).cloned());
            others.insert(PREVIEW.to_owned());
        }
        if let Some(target) = &target {
            // `.env.prod` is a likely name for the file of `production`.
            let unrelated = COMMON_NAMES.iter().filter(|name| !target.starts_with(**name) && !name.starts_with(target));
            others.extend(unrelated.map(|name| (*name).to_owned()));
            others.remove(target);
        }
        VariableFiles { directory: directory.to_owned(), target, parent, named, others }
    }

    /// Returns whether any file could be held back.
    #[must_use]
    pub fn is_restricted(&self) -> bool {
        !self.others.is_empty()
    }

    /// Returns the files from which the target takes its variables.
    #[must_use]
    pub fn own(&self) -> Vec<PathBuf> {
        if self.named.is_empty() { vec![self.default_in(&self.directory)] } else { self.named.clone() }
    }

    /// Returns whether the command names a file, or the file's name says that it is meant for the target.
    #[must_use]
    pub fn is_own(&self, path: &Path) -> bool {
        self.named.iter().any(|named| named == path)
            || self.labels(path).is_some_and(|labels| self.is_of_target(&labels))
    }

    fn default_in(&self, directory: &Path) -> PathBuf {
        directory.join(self.target.as_ref().map_or(".env".to_owned(), |name| format!(".env.{name}")))
    }

    /// Returns whether the file at an absolute path holds the variables of another target, such as `.env`,
    /// `.env.production.local` or `config/production.env` for `staging`.
    #[must_use]
    pub fn is_foreign(&self, path: &Path) -> bool {
        let Some(labels) = self.labels(path) else { return false };
        if self.named.iter().any(|named| named == path) || self.is_of_target(&labels) {
            return false;
        }
        // A `.env` elsewhere, such as /etc/shop/.env, is unlikely to be a developer's. It may be production's, though.
        let is_nearby =
            path.starts_with(&self.directory) || path.parent().is_some_and(|it| self.directory.starts_with(it));
        let is_default =
            path.ends_with(".env") && self.target.as_deref().is_some_and(|name| is_nearby || name == PREVIEW);
        is_default || labels.iter().any(|label| self.others.contains(*label))
    }

    /// Returns whether a file has to stay out of images. That includes an environment's own file, since the nodes
    /// store images unencrypted.
    #[must_use]
    pub fn is_kept_from_images(&self, path: &Path) -> bool {
        let is_named = self.target.is_some() && self.named.iter().any(|named| named == path);
        // `.env.prod` is not foreign to `production`, because it is probably that environment's own file.
        let is_own = |labels: Vec<&str>| {
            self.is_of_target(&labels) || self.target.is_some() && labels.iter().any(|it| COMMON_NAMES.contains(it))
        };
        is_named || self.is_foreign(path) || self.labels(path).is_some_and(is_own)
    }

    /// Returns the target's files that take the place of a foreign one. Only `.env` has such files, and in a preview,
    /// the file of its environment.
    pub(crate) fn replacements(&self, foreign: &Path) -> Vec<PathBuf> {
        let is_of_parent = self.parent.as_ref().is_some_and(|name| foreign.ends_with(format!(".env.{name}")));
        match foreign.parent() {
            _ if !foreign.ends_with(".env") && !is_of_parent => Vec::new(),
            Some(directory) if directory != self.directory => vec![self.default_in(directory)],
            Some(_) | None => self.own(),
        }
    }

    /// Returns the message for a foreign file that a key needs.
    pub(crate) fn refusal(&self, foreign: &Path) -> String {
        let file = self.show(foreign);
        let target = match self.target.as_deref() {
            None => "this release".to_owned(),
            Some(PREVIEW) => "a preview".to_owned(),
            Some(name) => format!("the environment {name}"),
        };
        let remedy = match self.replacements(foreign).as_slice() {
            [] => "use another file here".to_owned(),
            [own] => format!("create {}, which is used instead", self.show(own)),
            _ => "pass only one --env-file, which is used instead".to_owned(),
        };
        format!(
            "{file} holds the variables of another environment, so it is not sent to {target}: {remedy}, or allow it \
             with `--env-file {file}`"
        )
    }

    fn show(&self, path: &Path) -> String {
        path.strip_prefix(&self.directory).unwrap_or(path).to_string_lossy().escape_debug().to_string()
    }

    fn is_of_target(&self, labels: &[&str]) -> bool {
        self.target.as_deref().is_some_and(|target| labels.contains(&target))
    }

    /// Returns the words in a variables file's path that could name an environment, or `None` for any other file.
    fn labels<'a>(&'a self, path: &'a Path) -> Option<Vec<&'a str>> {
        let name = path.file_name()?.to_str()?;
        let within = path.strip_prefix(&self.directory).unwrap_or(Path::new(name));
        let has_prefix = name.strip_prefix(".env").is_some_and(|rest| rest.starts_with(['.', '-', '_']));
        let is_variables = has_prefix || name.ends_with(".env") || within.starts_with(".envs");
        if !is_variables || TEMPLATES.iter().any(|ending| name.ends_with(ending)) {
            return None;
        }
        let parts = within.iter().filter_map(|part| part.to_str());
        let mut labels: Vec<&str> = parts.flat_map(words).collect();
        if !self.names().any(|known| labels.contains(&known)) {
            labels.extend(words(name).filter_map(|word| self.name_within(word)));
        }
        Some(labels)
    }

    /// Returns the names of the target and of all other targets.
    fn names(&self) -> impl Iterator<Item = &str> {
        self.target.iter().chain(&self.others).map(String::as_str)
    }

    /// Returns the target that a hyphenated word such as `db-production` mentions. Names can have hyphens too, so the
    /// longest match wins: `db-eu-production` belongs to `eu-production`.
    fn name_within(&self, word: &str) -> Option<&str> {
        let word = format!("-{word}-");
        self.names().filter(|name| word.contains(&format!("-{name}-"))).max_by_key(|name| name.len())
    }
}

/// Splits the name of a file or a folder at its dots and underscores.
fn words(name: &str) -> impl Iterator<Item = &str> {
    name.trim_start_matches(".env-").trim_end_matches('~').split(['.', '_'])
}

/// Where the loader looked for variables, and what it did not find. None of the gaps is a mistake in itself, but a
/// release compares them with the release before it.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct VariableSources {
    /// The variables files that were read.
    pub read_files: BTreeSet<PathBuf>,
    /// The names and the values that each of those files has contributed.
    pub values: BTreeMap<PathBuf, BTreeSet<(String, String)>>,
    /// The optional files that do not exist.
    pub missing_files: BTreeSet<PathBuf>,
    /// The files of other environments that the project names, and that were replaced or left out.
    pub foreign_files: BTreeSet<PathBuf>,
    /// The names that an env file lists without a value, and that are not set.
    pub unset_names: BTreeSet<String>,
    /// The variables in each line that became empty text, because their value or their default is empty.
    pub empty: BTreeMap<Place, BTreeSet<String>>,
    /// The lines in which a variable fell back on its default.
    pub defaulted: BTreeSet<Place>,
    /// The keys that cannot do without another environment's file, each with its message.
    pub(crate) refusals: Vec<(Place, String)>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_target_gets_only_its_own_files() {
        let shared = ".env.example .env.production.sample .env.db db.env .envrc src/env.production.ts \
                      my-products.env dev-tools/db.env";
        let of_production = ".env.production .env.production~ .env.production.bak .env-production production.env \
                             api/.env.production envs/production/db.env .envs/.production/.db \
                             db-production.env .env.production-db";
        for (purpose, variant, own, foreign) in [
            (
                Purpose::Release,
                Some("eu-test"),
                ".env.eu-test eu-test/.env /etc/shop/.env",
                ".env api/.env /.env .env.local",
            ),
            (Purpose::Release, Some("eu-test"), shared, of_production),
            (Purpose::Release, Some("production"), of_production, ".env .env.eu-test .env.preview .env.staging"),
            (Purpose::Release, Some("eu-production"), "db-eu-production.env", "db-production.env"),
            (Purpose::Release, Some("production"), "production-db.env", "db-eu-test.env .env.staging.production-copy"),
            (Purpose::Development, Some("production"), ".env.prod", ".env"),
            (Purpose::Release, None, ".env .env.local", of_production),
            (Purpose::Preview, Some("production"), ".env.preview .env.db", of_production),
            (Purpose::Preview, None, ".env.preview", ".env /etc/shop/.env .env.prod"),
            (Purpose::Development, None, of_production, ""),
        ] {
            let known_variants = ["eu-test", "production"].map(str::to_owned).into();
            let input = Input { purpose, variant: variant.map(str::to_owned), known_variants, ..Input::default() };
            let files = VariableFiles::new(&input, Path::new("/shop"), Vec::new());
            for (names, expected) in [(own, false), (foreign, true)] {
                for name in names.split_whitespace() {
                    let is_foreign = files.is_foreign(&Path::new("/shop").join(name));
                    assert_eq!(is_foreign, expected, "{name} for {purpose:?} of {variant:?}");
                }
            }
        }
    }

    #[test]
    fn an_image_does_not_even_get_the_files_of_its_own_environment() {
        let input = Input { purpose: Purpose::Release, variant: Some("production".to_owned()), ..Input::default() };
        let files = VariableFiles::new(&input, Path::new("/shop"), Vec::new());
        for (name, expected) in
            [(".env.production", true), (".env.prod", true), ("db-production.env", true), (".env.db", false)]
        {
            assert_eq!(files.is_kept_from_images(&Path::new("/shop").join(name)), expected, "{name}");
        }
    }
}
