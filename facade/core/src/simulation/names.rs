//! Stable names for objects with generated names, so that a trace does not change with the random
//! numbers.

use std::collections::BTreeMap;
use steersman_domain::ports::Change;
use steersman_domain::{Key, Str};

/// Counted names by real name.
#[derive(Debug, Default)]
pub(super) struct NameCounter {
    by_name: BTreeMap<Str, String>,
    /// Number of objects per namespace and prefix.
    counts: BTreeMap<(Key, Str), usize>,
}

impl NameCounter {
    /// Numbers a new object with a generated name. Every UID becomes `uid`.
    pub(super) fn record(&mut self, change: &Change) {
        let Change::Put { before, after } = change else { return };
        let meta = after.object.meta();
        if before.as_ref().is_some_and(|before| before.object.meta().uid == meta.uid) {
            return;
        }
        if !meta.uid.0.is_empty() {
            self.by_name.insert(meta.uid.0.clone(), "uid".to_owned());
        }
        // Replicas of a StatefulSet have an ordinal instead of a random suffix.
        if meta.controller().is_some_and(|owner| owner.kind == "StatefulSet") {
            return;
        }
        if meta.generate_name.is_empty() || self.by_name.contains_key(&meta.name) {
            return;
        }
        let prefix = self.rewrite(&meta.generate_name);
        let group = after.key.sibling(&after.key.namespace, "");
        let count = self.counts.entry((group, meta.generate_name.clone())).or_default();
        *count += 1;
        self.by_name.insert(meta.name.clone(), format!("{prefix}{count}"));
    }

    /// Returns the real name for a counted one.
    pub(super) fn real(&self, counted: &str) -> Option<&Str> {
        self.by_name.iter().find(|(_, name)| *name == counted).map(|(real, _)| real)
    }

    /// Replaces all real names in a text.
    pub(super) fn rewrite(&self, text: &str) -> String {
        let part_of_name = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-' || c == '.';
        let mut out = String::with_capacity(text.len());
        let mut rest = text;
        while !rest.is_empty() {
            let end = rest.find(|c: char| !part_of_name(c)).unwrap_or(rest.len());
            let (word, after) = rest.split_at(end);
            let name = word.trim_end_matches(['.', '-']);
            match self.by_name.get(name) {
                Some(counted) => out.extend([counted, &word[name.len()..]]),
                None => out.push_str(word),
            }
            let separators = after.find(part_of_name).unwrap_or(after.len());
            out.push_str(&after[..separators]);
            rest = &after[separators..];
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use steersman_domain::{Pod, Resource, Revision, Stored};

    fn created(name: &str, prefix: &str) -> Change {
        let mut pod = Pod::default();
        (pod.metadata.name, pod.metadata.generate_name) = (name.into(), prefix.into());
        Change::Put {
            before: None,
            after: Arc::new(Stored::new(pod.key(), Revision(1), Pod::into_object(Arc::new(pod)))),
        }
    }

    #[test]
    fn generated_names_are_counted_and_others_stay() {
        let mut names = NameCounter::default();
        for (name, prefix) in [("web-abc", "web-"), ("db-0", ""), ("web-xyz", "web-"), ("job-abc", "job-")] {
            names.record(&created(name, prefix));
        }
        let text = "pod default/web-xyz: \"web-abc\", db-0 and web-abcd. It is web-xyz. As is job-abc";
        let wanted = "pod default/web-2: \"web-1\", db-0 and web-abcd. It is web-2. As is job-1";
        assert_eq!(names.rewrite(text), wanted);
        assert_eq!((names.real("web-2"), names.real("web-3")), (Some(&"web-xyz".into()), None));
    }
}
