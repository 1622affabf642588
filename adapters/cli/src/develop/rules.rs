//! The entries of `develop.watch`: the files that each selects, and their place in the container.

use crate::{host, out};
use anyhow::{Context as _, bail, ensure};
use std::path::{Path, PathBuf};
use steersman_buildkit::Patterns;
use steersman_compose::model::{Build, Hook, Project, VariableFiles, Watch, WatchAction};
use steersman_projects::images::build_of;

/// The names of the state of Git and editors, and of the file with which Vim tests a directory.
const EDITOR_NAMES: [&str; 3] = [".git", ".idea", "4913"];
/// The endings of the temporary files of editors.
const EDITOR_ENDINGS: [&str; 8] = ["~", ".swp", ".swo", ".swn", ".swx", ".kate-swp", "___jb_old___", "___jb_tmp___"];

/// A checked entry of `develop.watch`.
#[derive(Debug)]
pub(super) struct Rule {
    pub(super) service: String,
    pub(super) watch: Watch,
    include: Patterns,
    ignore: Patterns,
    /// The context of the build, to which `docker_ignore` is relative.
    context: PathBuf,
    docker_ignore: Patterns,
    variable_files: VariableFiles,
}

impl Rule {
    /// Returns the rules of all services.
    pub(super) fn all(project: &Project) -> anyhow::Result<Vec<Rule>> {
        let mut rules = Vec::new();
        for (name, service) in &project.services {
            for watch in service.develop.iter().flat_map(|develop| &develop.watch) {
                rules.push(Rule::new(project, name, watch).with_context(|| watch.keys.place.to_string())?);
            }
        }
        Ok(rules)
    }

    fn new(project: &Project, service: &str, watch: &Watch) -> anyhow::Result<Self> {
        ensure!(
            watch.action != WatchAction::Rebuild || build_of(project, service).is_some(),
            "{service} is not built, so it cannot be rebuilt: add `build`, and do not set `pull_policy: always`"
        );
        if watch.exec.as_ref().is_some_and(|hook| hook.user.is_some() || hook.privileged) {
            bail!("a watch command cannot override the container's user or privileges: remove `user` and `privileged`");
        }
        if !watch.path.exists() {
            out::eprintln(format!("Warning: {}: {} does not exist yet", watch.keys.place, watch.path.display()));
        }
        let mut rule = Rule {
            service: service.to_owned(),
            watch: watch.clone(),
            include: Patterns::new(watch.include.iter().map(String::as_str))?,
            ignore: Patterns::new(watch.ignore.iter().map(String::as_str))?,
            context: PathBuf::new(),
            docker_ignore: Patterns::default(),
            variable_files: project.variable_files.clone(),
        };
        if let Some(build) = &project.services[service].build {
            rule.context = PathBuf::from(&build.context);
            let patterns = read_docker_ignore(build)?;
            // A rule for a path that the image leaves out, such as the Dockerfile itself, would never fire.
            let own = watch.path.strip_prefix(&rule.context);
            if !own.is_ok_and(|own| !own.as_os_str().is_empty() && patterns.matches_whole(own)) {
                rule.docker_ignore = patterns;
            }
        }
        Ok(rule)
    }

    /// Returns whether the rule applies to a path below its own.
    pub(super) fn selects(&self, path: &Path) -> bool {
        let Ok(relative) = path.strip_prefix(&self.watch.path) else { return false };
        let is_ignored = is_of_editor(path)
            || self.variable_files.is_foreign(path)
            || self.ignore.matches(relative)
            || path.strip_prefix(&self.context).is_ok_and(|path| self.docker_ignore.matches(path));
        !is_ignored && (self.include.is_empty() || self.include.matches(relative))
    }

    /// Returns whether the rule applies to nothing in a directory below its own path.
    pub(super) fn skips(&self, directory: &Path) -> bool {
        is_of_editor(directory)
            || directory.strip_prefix(&self.watch.path).is_ok_and(|path| self.ignore.matches_whole(path))
            || directory.strip_prefix(&self.context).is_ok_and(|path| self.docker_ignore.matches_whole(path))
    }

    /// Returns the absolute path in the container to which a path is copied, if the rule copies files.
    pub(super) fn target_of(&self, path: &Path) -> Option<PathBuf> {
        if matches!(self.watch.action, WatchAction::Rebuild | WatchAction::Restart) {
            return None;
        }
        let written = self.watch.target.as_deref()?;
        let mut target = Path::new("/").join(written);
        if path != self.watch.path {
            target.push(path.strip_prefix(&self.watch.path).ok()?);
        } else if written.ends_with('/') {
            target.push(path.file_name()?);
        }
        Some(target)
    }
}

fn is_of_editor(path: &Path) -> bool {
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    let is_of_emacs = name.starts_with(".#") || (name.starts_with('#') && name.ends_with('#'));
    is_of_emacs || EDITOR_NAMES.contains(&name) || EDITOR_ENDINGS.iter().any(|end| name.ends_with(end))
}

/// Reads the patterns beside the Dockerfile, or else those of the context.
fn read_docker_ignore(build: &Build) -> anyhow::Result<Patterns> {
    let own = format!("{}.dockerignore", build.dockerfile.as_deref().unwrap_or_default());
    for file in [own.as_str(), ".dockerignore"].map(|name| Path::new(&build.context).join(name)) {
        if file.is_file() {
            let text = host::read_text(&file)?;
            return Patterns::new(text.lines()).with_context(|| format!("cannot read {}", file.display()));
        }
    }
    Ok(Patterns::default())
}

/// Returns the words that run a hook. The API has no parameters for the variables and the directory of a command.
pub(super) fn command_of(hook: &Hook) -> Vec<String> {
    let mut words = Vec::new();
    if let Some(directory) = &hook.working_dir {
        words.extend(["sh", "-c", r#"cd -- "$0" && exec "$@""#, directory.as_str()].map(str::to_owned));
    }
    if !hook.environment.is_empty() {
        words.push("env".to_owned());
        words.extend(hook.environment.iter().map(|(name, value)| format!("{name}={value}")));
    }
    words.extend_from_slice(&hook.command);
    words
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use std::collections::BTreeMap;
    use steersman_compose::{Input, load};

    /// Returns the rules of a service that is built in a directory.
    pub(in crate::develop) fn rules(dir: &Path, watch: &str) -> anyhow::Result<Vec<Rule>> {
        let text = format!("name: shop\nservices:\n  web:\n    build: .\n    develop:\n      watch: [{watch}]\n");
        Rule::all(&load(&Input::new(dir), &BTreeMap::from([(dir.join("compose.yaml"), text.into_bytes())]))?)
    }

    #[test]
    fn a_rule_leaves_out_the_files_of_editors_and_those_that_the_image_ignores() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name);
        std::fs::write(path(".dockerignore"), "src/cache\r\nconf\r\n").unwrap();
        let watch = "{path: src, action: sync, target: /app, ignore: ['*.md']}, \
            {path: conf, action: restart, include: ['*.ini']}, {path: a.ini, action: sync, target: /etc/b.ini}";
        let rules = rules(dir.path(), watch).unwrap();
        let selected = ["src/a/b.py", "src/b.md", "src/cache/x", "src/.b.py.swp", "other"];
        assert_eq!(selected.map(|name| rules[0].selects(&path(name))), [true, false, false, false, false]);
        assert_eq!(["src/a", "src/cache", "src/.git"].map(|name| rules[0].skips(&path(name))), [false, true, true]);
        assert_eq!(["conf/a.ini", "conf/a.txt"].map(|name| rules[1].selects(&path(name))), [true, false]);

        assert_eq!(rules[0].target_of(&path("src/a/b.py")), Some(PathBuf::from("/app/a/b.py")));
        assert_eq!(rules[1].target_of(&path("conf/a.ini")), None);
        assert_eq!(rules[2].target_of(&path("a.ini")), Some(PathBuf::from("/etc/b.ini")));
    }

    #[test]
    fn a_command_gets_its_directory_and_variables_as_words_but_no_other_user() {
        let rule = |exec: &str| {
            rules(Path::new("/shop"), &format!("{{path: /, action: sync+exec, target: /app, exec: {{{exec}}}}}"))
        };
        let plain = rule("command: make all, working_dir: /my app, environment: {A: b c}").unwrap();
        assert_eq!(command_of(plain[0].watch.exec.as_ref().unwrap())[3..], ["/my app", "env", "A=b c", "make", "all"]);
        let error = format!("{:#}", rule("command: make, user: root").unwrap_err());
        assert!(error.starts_with("compose.yaml:6: ") && error.contains("remove `user`"), "{error}");
    }
}
