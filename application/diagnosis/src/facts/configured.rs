//! All that a container is given: its variables, its arguments, and the files of its ConfigMaps and Secrets. No finding
//! may show a value.

use super::environment;
use super::environment::Environment;
use crate::cost::BYTES_PER_STEP;
use crate::finding::named;
use crate::view::View;
use steersman_application::hiding::is_confidential;
use steersman_domain::compose::CARRIED_VOLUME_PREFIX;
use steersman_domain::{Container, Key, Kind, Pod, Volume, VolumeMount};

/// The size up to which a file is searched. Larger ones are data, such as dashboards.
const MAX_FILE: usize = 64 * 1024;
/// The number of files of a container that are searched.
const MAX_FILES: usize = 50;

/// A key of a ConfigMap or a Secret that is mounted.
pub(crate) struct File<'a> {
    /// Its path in the container.
    pub(crate) path: String,
    pub(crate) key: &'a str,
    pub(crate) source: Key,
    pub(crate) text: &'a str,
}

impl File<'_> {
    /// Returns its key with its source, such as `app.ini of configmap/web`. A file from a Compose bind mount has its path
    /// instead, because its key and its Secret have generated names.
    pub(crate) fn title(&self) -> String {
        if self.is_secret() && self.source.name.contains(&format!("-{CARRIED_VOLUME_PREFIX}")) {
            return format!("the file {}", self.path);
        }
        format!("{} of {}", self.key, named(&self.source))
    }

    /// Returns whether it may have settings by name, as opposed to one value or a certificate.
    pub(crate) fn has_keys(&self) -> bool {
        let is_certificate = self.text.trim_start().starts_with("-----BEGIN CERTIFICATE");
        (self.text.contains(['=', ':', ';']) || self.text.trim().contains('\n')) && !is_certificate
    }

    pub(crate) fn is_secret(&self) -> bool {
        self.source.kind == Kind::Secret
    }
}

/// A value, or one line of a file.
pub(crate) struct Setting<'a> {
    /// Follows the word "in", as `the variable PORT` does.
    pub(crate) place: String,
    pub(crate) text: &'a str,
    /// True for a password, and for all that comes from a Secret.
    pub(crate) is_secret: bool,
}

pub(crate) struct Configuration<'a> {
    pub(crate) environment: Environment<'a>,
    pub(crate) container: &'a Container,
    pub(crate) files: Vec<File<'a>>,
    /// False if the container has further settings, such as the files of a host, or some that the user may not read.
    pub(crate) is_complete: bool,
}

/// Returns whether a text has a word, other than as a part of a longer one.
pub(crate) fn has_word(text: &str, word: &str) -> bool {
    let mut matches = text.match_indices(word).map(|(start, _)| [&text[..start], &text[start + word.len()..]]);
    !word.is_empty() && matches.any(|[before, after]| !before.ends_with(is_in_word) && !after.starts_with(is_in_word))
}

fn is_in_word(letter: char) -> bool {
    letter.is_alphanumeric() || letter == '_'
}

pub(crate) fn volume_of<'p>(pod: &'p Pod, mount: &VolumeMount) -> Option<&'p Volume> {
    pod.spec.volumes.iter().find(|volume| volume.name == mount.name).map(|volume| &**volume)
}

/// Returns the files of a mount, or `None` if it may have settings that cannot be read.
fn files_of<'a>(view: &View<'a>, namespace: &str, mount: &VolumeMount, volume: &Volume) -> Option<Vec<File<'a>>> {
    let (source, items) = match (&volume.config_map, &volume.secret) {
        (Some(map), _) => (Key::new(Kind::ConfigMap, namespace, &map.name), &map.items),
        (_, Some(secret)) => (Key::new(Kind::Secret, namespace, &secret.secret_name), &secret.items),
        _ => {
            let is_of_cluster = mount.mount_path.starts_with("/var/run/secrets/kubernetes.io/");
            return (volume.host_path.is_none() && (volume.projected.is_none() || is_of_cluster)).then(Vec::new);
        }
    };
    let mut files = Vec::new();
    for (key, text) in environment::entries(view, &source)?.into_iter().take(MAX_FILES) {
        let name = match items.iter().find(|item| item.key == key) {
            Some(item) => item.path.as_str(),
            None if items.is_empty() => key,
            None => continue,
        };
        let path = match mount.sub_path.as_str() {
            "" => format!("{}/{name}", mount.mount_path.trim_end_matches('/')),
            single if single == name => mount.mount_path.to_string(),
            _ => continue,
        };
        files.push(File { path, key, source: source.clone(), text });
    }
    Some(files)
}

impl<'a> Configuration<'a> {
    pub(crate) fn of(view: &'a View<'_>, pod: &Pod, container: &'a Container) -> Self {
        let namespace = &pod.metadata.namespace;
        let environment = Environment::of(view, pod, container);
        let mut is_complete = environment.is_complete;
        let mut files = Vec::new();
        for mount in container.volume_mounts.iter().take(MAX_FILES) {
            let Some(volume) = volume_of(pod, mount) else { continue };
            let mounted = if view.has_budget(namespace) { files_of(view, namespace, mount, volume) } else { None };
            is_complete &= mounted.is_some();
            files.extend(mounted.unwrap_or_default());
        }
        let all = files.len();
        files.retain(|file| file.text.len() <= MAX_FILE);
        files.truncate(MAX_FILES);
        is_complete &= files.len() == all && container.volume_mounts.len() <= MAX_FILES;
        view.spend(namespace, files.iter().map(|file| file.text.len() / BYTES_PER_STEP).sum());
        Configuration { environment, container, files, is_complete }
    }

    /// Returns the first setting whose text has some property.
    pub(crate) fn find(&self, is_wanted: impl Fn(&str) -> bool) -> Option<Setting<'a>> {
        for variable in self.environment.variables() {
            if let Some(text) = variable.value.filter(|text| is_wanted(text)) {
                let place = format!("the variable {}", variable.title());
                return Some(Setting {
                    place,
                    text,
                    is_secret: variable.is_from_secret() || is_confidential(&variable.name),
                });
            }
        }
        if let Some(text) = self.container.command.iter().chain(&self.container.args).find(|text| is_wanted(text)) {
            return Some(Setting { place: "its command line".to_owned(), text, is_secret: false });
        }
        self.files.iter().find_map(|file| {
            let mut settings = file.text.lines().enumerate().filter(|(_, text)| !text.trim_start().starts_with('#'));
            let (index, text) = settings.find(|(_, text)| is_wanted(text))?;
            Some(Setting {
                place: format!("line {} of {}", index + 1, file.title()),
                text,
                is_secret: file.is_secret(),
            })
        })
    }

    /// Returns the first setting that has a word.
    pub(crate) fn with_word(&self, word: &str) -> Option<Setting<'a>> {
        self.find(|text| has_word(text, word))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_word_is_not_found_within_another() {
        assert!(has_word("redis://queue:6380/0", "6380"));
        assert!(has_word("notes_old notes", "notes"));
        assert!(!has_word("63800 notes_old", "6380"));
        assert!(!has_word("notes_old", "notes"));
        assert!(!has_word("notes", ""));
    }
}
