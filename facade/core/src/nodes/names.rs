//! The names of the nodes in a data directory. Volumes are stored by node name, so a node keeps its
//! name when the host name or the number of nodes changes.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::SystemTime;
use steersman_domain::Str;

/// The nodes that have used a data directory.
#[derive(Debug, Default)]
pub(crate) struct StoredNodes {
    names: BTreeSet<String>,
    /// The node that was used last.
    latest: Option<String>,
}

impl StoredNodes {
    /// Reads the directories of the nodes: those of the server's own process are in `nodes`, the
    /// others in `agents`.
    pub(crate) fn read(data_dir: &Path) -> Self {
        let entries = ["nodes", "agents"].iter().flat_map(|part| std::fs::read_dir(data_dir.join(part)));
        let dated = entries.flatten().flatten().filter_map(|entry| {
            let changed = entry.metadata().ok().filter(std::fs::Metadata::is_dir)?.modified();
            Some((changed.unwrap_or(SystemTime::UNIX_EPOCH), entry.file_name().into_string().ok()?))
        });
        let mut dated: Vec<_> = dated.collect();
        dated.sort_unstable();
        let latest = dated.last().map(|(_, name)| name.clone());
        StoredNodes { names: dated.into_iter().map(|(_, name)| name).collect(), latest }
    }

    pub(crate) fn contains(&self, name: &str) -> bool {
        self.names.contains(name)
    }

    /// Returns the names for `count` nodes. `configured` is the name in the settings, if any.
    pub(crate) fn choose(&self, count: u16, configured: Option<&str>, hostname: &str) -> Vec<Str> {
        let base = match (configured, &self.latest) {
            (Some(configured), _) => configured,
            // The host had another name at the last start.
            (None, Some(latest)) if !self.names.iter().any(|name| ordinal(hostname, name).is_some()) => latest
                .rsplit_once('-')
                .filter(|(base, _)| ordinal(base, latest).is_some())
                .map_or(latest.as_str(), |(base, _)| base),
            (None, _) => hostname,
        };
        let fresh: Vec<String> = match count {
            1 => vec![base.to_owned()],
            count => (1..=count).map(|number| format!("{base}-{number}")).collect(),
        };
        if fresh.iter().all(|name| self.names.contains(name)) {
            return fresh.into_iter().map(Str::from).collect();
        }
        let mut stored: Vec<(u32, &String)> =
            self.names.iter().filter_map(|name| Some((ordinal(base, name)?, name))).collect();
        stored.sort_unstable();
        if stored.is_empty() {
            return fresh.into_iter().map(Str::from).collect();
        }
        let mut names: Vec<String> = stored.into_iter().take(count.into()).map(|(_, name)| name.clone()).collect();
        let mut number = names.len();
        while names.len() < usize::from(count) {
            number += 1;
            let name = format!("{base}-{number}");
            if !names.contains(&name) {
                names.push(name);
            }
        }
        names.into_iter().map(Str::from).collect()
    }
}

/// Returns the index of a name among those that start with `base`: 0 for `base` itself, `None` for
/// any other name.
fn ordinal(base: &str, name: &str) -> Option<u32> {
    match name.strip_prefix(base)? {
        "" => Some(0),
        rest => rest.strip_prefix('-')?.parse().ok().filter(|number| *number > 0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the names of `count` nodes on the host `host`, with these stored nodes, the most
    /// recent last.
    fn names(stored: &[&str], count: u16, configured: Option<&str>) -> Vec<String> {
        let latest = stored.last().map(ToString::to_string);
        let stored = StoredNodes { names: stored.iter().map(ToString::to_string).collect(), latest };
        stored.choose(count, configured, "host").iter().map(ToString::to_string).collect()
    }

    #[test]
    fn new_nodes_are_numbered_where_there_are_several() {
        assert_eq!(names(&[], 1, None), ["host"]);
        assert_eq!(names(&[], 2, Some("solo")), ["solo-1", "solo-2"]);
        assert!(names(&[], 0, None).is_empty());
    }

    #[test]
    fn stored_nodes_keep_their_names_when_their_number_changes() {
        assert_eq!(names(&["solo"], 2, Some("solo")), ["solo", "solo-2"]);
        assert_eq!(names(&["solo", "solo-2"], 3, Some("solo")), ["solo", "solo-2", "solo-3"]);
        assert_eq!(names(&["solo", "solo-2"], 1, Some("solo")), ["solo"]);
        assert_eq!(names(&["solo-1", "solo-2"], 1, Some("solo")), ["solo-1"]);
        assert_eq!(names(&["solo", "solo-1", "solo-2"], 2, Some("solo")), ["solo-1", "solo-2"]);
        assert_eq!(names(&["solo"], 1, Some("other")), ["other"], "who asks for another name gets it");
    }

    #[test]
    fn stored_nodes_keep_their_names_when_the_host_gets_another() {
        assert_eq!(names(&["localhost"], 1, None), ["localhost"]);
        assert_eq!(names(&["old-1", "old-2"], 2, None), ["old-1", "old-2"]);
        assert_eq!(names(&["old", "host"], 1, None), ["host"]);
        assert_eq!(names(&["web-1"], 1, None), ["web-1"]);
    }

    #[test]
    fn stored_nodes_are_read_from_their_directories() {
        let dir = tempfile::tempdir().expect("a directory");
        for node in ["nodes/solo", "agents/solo-2"] {
            std::fs::create_dir_all(dir.path().join(node)).expect("made");
        }
        let stored = StoredNodes::read(dir.path());
        assert_eq!(stored.choose(2, Some("solo"), "host"), ["solo", "solo-2"]);
        assert!(StoredNodes::read(&dir.path().join("none")).names.is_empty());
    }
}
