//! Static files of the dashboard: embedded in the binary, or read from a directory during development.

use bytes::Bytes;
use sha2::{Digest as _, Sha256};
use std::path::PathBuf;

macro_rules! embedded {
    ($($name:literal),* $(,)?) => { &[$(($name, include_bytes!(concat!("../web/", $name)).as_slice())),*] };
}

const EMBEDDED: &[(&str, &[u8])] = embedded![
    "icon.svg",
    "index.html",
    "style.css",
    "js/actions.js",
    "js/api.js",
    "js/app.js",
    "js/applications.js",
    "js/backups.js",
    "js/cluster.js",
    "js/create.js",
    "js/dialog.js",
    "js/diff.js",
    "js/dom.js",
    "js/editor.js",
    "js/events.js",
    "js/findings.js",
    "js/graph.js",
    "js/helm.js",
    "js/history.js",
    "js/kinds.js",
    "js/logs.js",
    "js/map.js",
    "js/model.js",
    "js/pages.js",
    "js/paging.js",
    "js/palette.js",
    "js/parts.js",
    "js/project.js",
    "js/projects.js",
    "js/queues.js",
    "js/relations.js",
    "js/release-page.js",
    "js/releases.js",
    "js/resources.js",
    "js/screen.js",
    "js/search.js",
    "js/shell.js",
    "js/sign-in.js",
    "js/time.js",
    "js/trends.js",
    "js/usage.js",
    "js/volumes.js",
    "js/why.js",
];

/// Source of the dashboard's static files.
#[derive(Clone, Debug, Default)]
pub enum Files {
    /// Embedded in the binary.
    #[default]
    Embedded,
    /// A directory that is read on every request, for development.
    Dir(PathBuf),
}

/// A static file with its response headers.
#[derive(Debug)]
pub(crate) struct File {
    pub(crate) bytes: Bytes,
    pub(crate) media_type: &'static str,
    /// ETag, which changes with the content.
    pub(crate) etag: String,
}

impl Files {
    /// Returns the file for a URL path. `/` is the start page.
    pub(crate) fn find(&self, path: &str) -> Option<File> {
        let name = match path.strip_prefix('/')? {
            "" => "index.html",
            name => name,
        };
        let bytes = match self {
            Files::Embedded => Bytes::from_static(EMBEDDED.iter().find(|(known, _)| *known == name)?.1),
            Files::Dir(dir) => {
                let is_plain = name.split('/').all(|part| !part.is_empty() && !part.starts_with('.'));
                std::fs::read(dir.join(name)).ok().filter(|_| is_plain)?.into()
            }
        };
        let etag = hex::encode(&Sha256::digest(&bytes)[..8]);
        Some(File { bytes, media_type: media_type(name), etag: format!("\"{etag}\"") })
    }
}

fn media_type(name: &str) -> &'static str {
    match name.rsplit_once('.').map_or("", |(_, extension)| extension) {
        "html" => "text/html; charset=utf-8",
        "js" => "text/javascript; charset=utf-8",
        "css" => "text/css; charset=utf-8",
        "svg" => "image/svg+xml",
        _ => "application/octet-stream",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;
    use std::path::Path;

    fn names(dir: &Path, prefix: &str, found: &mut BTreeSet<String>) {
        for entry in std::fs::read_dir(dir).expect("a folder").flatten() {
            let name = format!("{prefix}{}", entry.file_name().to_string_lossy());
            if entry.path().is_dir() {
                names(&entry.path(), &format!("{name}/"), found);
            } else {
                found.insert(name);
            }
        }
    }

    #[test]
    fn every_web_file_is_embedded() {
        let mut found = BTreeSet::new();
        names(&Path::new(env!("CARGO_MANIFEST_DIR")).join("web"), "", &mut found);
        assert_eq!(found, EMBEDDED.iter().map(|(name, _)| (*name).to_owned()).collect());
    }

    #[test]
    fn files_outside_the_directory_are_not_served() {
        let dir = tempfile::tempdir().expect("a folder");
        std::fs::write(dir.path().join("index.html"), "page").expect("written");
        std::fs::create_dir(dir.path().join("js")).expect("made");
        let files = Files::Dir(dir.path().join("js"));
        assert!(files.find("/../index.html").is_none() && files.find("//etc/passwd").is_none());
        let files = Files::Dir(dir.path().to_owned());
        assert_eq!(files.find("/").map(|file| (file.bytes, file.media_type)).expect("it is there").0, "page");
        assert!(files.find("/js").is_none() && files.find("").is_none());
    }
}
