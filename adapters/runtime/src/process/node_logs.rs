//! The logs of a node in the layout that collectors expect below `/var/log`:
//!
//! ```text
//! DATA/log/pods/NAMESPACE_POD_UID/CONTAINER/ATTEMPT.log     the file that is being written
//! DATA/log/pods/NAMESPACE_POD_UID/CONTAINER/ATTEMPT.log.1   the one before it
//! DATA/log/containers/POD_NAMESPACE_CONTAINER-ID.log        link to the former, in /var/log/pods
//! ```
//!
//! The files are hard links to those in the pod's directory. So they take no space, and a collector
//! reads them without access to anything else of the pod.

use crate::layout;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use steersman_domain::ports::SandboxSpec;

/// The place of these logs on a node of Kubernetes.
pub(super) const VAR_LOG: &str = "/var/log";
pub(super) const PODS: &str = "pods";
pub(super) const CONTAINERS: &str = "containers";
/// Maximum length of a file name.
const MAX_NAME_BYTES: usize = 255;

/// Returns the directory of the logs for that of a pod, `DATA/pods/UID`.
pub(super) fn root(pod: &Path) -> PathBuf {
    pod.ancestors().nth(2).unwrap_or(pod).join("log")
}

/// Creates a directory that every user of a collector can enter.
pub(super) fn make_dir(path: &Path) -> io::Result<()> {
    fs::create_dir_all(path)?;
    fs::set_permissions(path, Permissions::from_mode(0o755))
}

/// Joins the parts of a file name, and shortens the name of the pod if they are too long.
fn file_name(before: &str, pod: &str, after: &str) -> String {
    format!("{before}{pod:.room$}{after}", room = MAX_NAME_BYTES.saturating_sub(before.len() + after.len()))
}

/// The entries of one pod.
#[derive(Clone, Debug)]
pub(super) struct PodLogs {
    root: PathBuf,
    /// Path of its directory below the root.
    directory: PathBuf,
}

impl PodLogs {
    pub(super) fn new(pod: &Path, spec: &SandboxSpec) -> Self {
        let name = file_name(&format!("{}_", spec.namespace), &spec.name, &format!("_{}", spec.uid));
        PodLogs { root: root(pod), directory: Path::new(PODS).join(name.replace('/', "-")) }
    }

    /// Removes all entries of the pod.
    pub(super) fn remove(&self) {
        let _none = fs::remove_dir_all(self.root.join(&self.directory));
        self.remove_dead_links();
    }

    fn remove_dead_links(&self) {
        for link in fs::read_dir(self.root.join(CONTAINERS)).into_iter().flatten().flatten() {
            if let Ok(target) = fs::read_link(link.path())
                && let Ok(file) = target.strip_prefix(VAR_LOG)
                && file.starts_with(&self.directory)
                && !self.root.join(file).exists()
            {
                let _gone = fs::remove_file(link.path());
            }
        }
    }

    /// Removes the entries of the attempts that the pod's directory no longer has.
    fn prune(&self, pod: &Path, container: &str) {
        let kept = layout::attempts(pod, container);
        let mut is_pruned = false;
        for entry in fs::read_dir(self.root.join(&self.directory).join(container)).into_iter().flatten().flatten() {
            let attempt = entry.file_name().to_str().and_then(|name| name.split('.').next()?.parse().ok());
            if !attempt.is_some_and(|attempt| kept.contains(&attempt)) {
                is_pruned |= fs::remove_file(entry.path()).is_ok();
            }
        }
        if is_pruned {
            self.remove_dead_links();
        }
    }
}

/// The entry of one attempt of a container.
#[derive(Debug)]
pub(super) struct PublishedLog(PathBuf);

impl PublishedLog {
    /// Adds the entries for the first log file of an attempt.
    pub(super) fn create(
        pod: &Path,
        spec: &SandboxSpec,
        container: &str,
        attempt: u32,
        file: &Path,
    ) -> io::Result<Self> {
        let logs = PodLogs::new(pod, spec);
        logs.prune(pod, container);
        let directory = logs.directory.join(container);
        for part in [Path::new(CONTAINERS), Path::new(PODS), &logs.directory, &directory] {
            make_dir(&logs.root.join(part))?;
        }
        let path = directory.join(format!("{attempt}.log"));
        let published = PublishedLog(logs.root.join(&path));
        published.rotate(file)?;
        // Collectors expect an ID of 64 hexadecimal digits.
        let id = ring::digest::digest(&ring::digest::SHA256, path.as_os_str().as_encoded_bytes());
        let id = hex::encode(id);
        let name = file_name("", &spec.name, &format!("_{}_{container}-{id}.log", spec.namespace));
        let link = logs.root.join(CONTAINERS).join(name.replace('/', "-"));
        match std::os::unix::fs::symlink(Path::new(VAR_LOG).join(path), link) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
            Ok(()) | Err(_) => Ok(published),
        }
    }

    /// Publishes the next file. The former is renamed, which is the rotation that collectors follow.
    pub(super) fn rotate(&self, file: &Path) -> io::Result<()> {
        fs::set_permissions(file, Permissions::from_mode(0o640))?;
        let _first = fs::rename(&self.0, self.0.with_extension("log.1"));
        fs::hard_link(file, &self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(dir: &Path) -> Vec<String> {
        let mut names: Vec<_> =
            fs::read_dir(dir).unwrap().map(|e| e.unwrap().file_name().into_string().unwrap()).collect();
        names.sort();
        names
    }

    fn publish(pod: &Path, spec: &SandboxSpec, attempt: u32) -> (PublishedLog, PathBuf) {
        let dir = layout::attempt_dir(pod, "app", attempt);
        fs::create_dir_all(&dir).unwrap();
        fs::write(dir.join("0.log"), format!("attempt {attempt}")).unwrap();
        (PublishedLog::create(pod, spec, "app", attempt, &dir.join("0.log")).unwrap(), dir)
    }

    fn spec(name: &str, uid: &str) -> SandboxSpec {
        SandboxSpec::new(uid.into(), "shop", name)
    }

    #[test]
    fn entries_follow_rotations_restarts_and_removal() {
        let data = tempfile::tempdir().unwrap();
        let pod = data.path().join("pods/u1");
        let files = data.path().join("log/pods/shop_web_u1/app");
        let links = data.path().join("log/containers");
        let (log, dir) = publish(&pod, &spec("web", "u1"), 0);
        for text in ["second", "third"] {
            fs::write(dir.join(text), text).unwrap();
            log.rotate(&dir.join(text)).unwrap();
        }
        assert_eq!(["0.log", "0.log.1"].map(|name| fs::read_to_string(files.join(name)).unwrap()), ["third", "second"]);
        publish(&pod, &spec("web", "u1"), 1);
        fs::remove_dir_all(dir).unwrap();
        publish(&pod, &spec("web", "u1"), 2);
        assert_eq!(names(&files), ["1.log", "2.log"]);
        assert_eq!(names(&links).len(), 2);

        publish(&data.path().join("pods/u2"), &spec("web", "u2"), 0);
        PodLogs::new(&pod, &spec("web", "u1")).remove();
        assert_eq!(names(&data.path().join("log/pods")), ["shop_web_u2"]);
        let targets: Vec<_> = names(&links).iter().map(|name| fs::read_link(links.join(name)).unwrap()).collect();
        assert_eq!(targets, [Path::new("/var/log/pods/shop_web_u2/app/0.log")]);
    }

    #[test]
    fn the_longest_name_of_a_pod_is_shortened() {
        let data = tempfile::tempdir().unwrap();
        publish(&data.path().join("pods/u1"), &spec(&"n".repeat(253), "u1"), 0);
        assert!(names(&data.path().join("log/pods"))[0].ends_with("n_u1"));
        assert!(names(&data.path().join("log/containers"))[0].contains("n_shop_app-"));
    }
}
