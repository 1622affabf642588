//! The result of a diagnosis, and its text.

use serde::{Deserialize, Serialize};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Write as _};
use steersman_domain::{Key, Str, Time};

/// The characters of a line. Messages and log lines of other programs can have any length.
const MAX_LINE: usize = 400;

/// The weight of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Severity {
    /// Something does not work.
    Error,
    /// Something is probably a mistake, or will fail later.
    Warning,
}

/// The name of an object, which need not exist.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ObjectRef {
    /// The kind, in CamelCase.
    pub kind: Str,
    /// The API group; empty for the core group.
    pub group: Str,
    /// The namespace; empty for cluster scope.
    pub namespace: Str,
    /// The name.
    pub name: Str,
}

impl From<&Key> for ObjectRef {
    fn from(key: &Key) -> Self {
        let names = key.kind_names();
        ObjectRef {
            kind: names.kind.into(),
            group: names.group.into(),
            namespace: key.object_namespace().into(),
            name: key.object_name().into(),
        }
    }
}

impl fmt::Display for ObjectRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.kind.to_lowercase(), self.name)
    }
}

/// Returns an object as commands name it: `deployment/web`.
pub(crate) fn named(key: &Key) -> String {
    ObjectRef::from(key).to_string()
}

/// Returns an object as the arguments of a command, with its namespace.
pub(crate) fn argument(key: &Key) -> String {
    match key.object_namespace() {
        "" => named(key),
        namespace => format!("{} -n {namespace}", named(key)),
    }
}

/// Returns a text as one line of limited length.
fn line(text: &str) -> String {
    let line = text.split_whitespace().collect::<Vec<_>>().join(" ");
    match line.char_indices().nth(MAX_LINE) {
        Some((end, _)) => format!("{}…", &line[..end]),
        None => line,
    }
}

/// An object whose change may be a cause.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Suspect {
    pub(crate) key: Key,
    /// Parts of the paths of the fields that matter, separated by `|`.
    pub(crate) fields: &'static str,
    /// The time after which a change cannot be the cause.
    pub(crate) before: Option<Time>,
}

impl Suspect {
    pub(crate) fn is_in_time(&self, time: Time) -> bool {
        self.before.is_none_or(|before| time.truncated() <= before)
    }
}

/// One cause, with all that fails because of it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Finding {
    /// Its weight.
    pub severity: Severity,
    /// The type of cause in CamelCase, such as `OOMKilled`.
    pub reason: String,
    /// The object at the root of the failure.
    pub object: ObjectRef,
    /// The cause, in one line.
    pub cause: String,
    /// The last change that fits the cause, with field, author and age; empty if none is known.
    pub change: String,
    /// The recommended action.
    pub remedy: String,
    /// The other objects that fail because of it.
    pub affected: BTreeSet<ObjectRef>,
    /// Messages and log lines that support it.
    pub evidence: Vec<String>,
    /// The time at which it was seen.
    pub since: Option<Time>,
    /// Tells it from others of the same object and reason, such as by a container's name.
    #[serde(skip)]
    part: String,
    #[serde(skip)]
    pub(crate) suspects: Vec<Suspect>,
}

impl Finding {
    pub(crate) fn error(object: &Key, reason: &str, cause: impl AsRef<str>) -> Self {
        Finding {
            severity: Severity::Error,
            reason: reason.into(),
            object: object.into(),
            cause: line(cause.as_ref()),
            change: String::new(),
            remedy: String::new(),
            affected: BTreeSet::new(),
            evidence: Vec::new(),
            since: None,
            part: String::new(),
            suspects: Vec::new(),
        }
    }

    pub(crate) fn warning(object: &Key, reason: &str, cause: impl AsRef<str>) -> Self {
        Finding::error(object, reason, cause).minor_if(true)
    }

    pub(crate) fn minor_if(self, is_minor: bool) -> Self {
        Finding { severity: if is_minor { Severity::Warning } else { self.severity }, ..self }
    }

    pub(crate) fn remedy(self, remedy: impl AsRef<str>) -> Self {
        Finding { remedy: line(remedy.as_ref()), ..self }
    }

    pub(crate) fn part(self, part: impl ToString) -> Self {
        Finding { part: part.to_string(), ..self }
    }

    pub(crate) fn since(self, since: Option<Time>) -> Self {
        Finding { since, ..self }
    }

    pub(crate) fn evidence(mut self, lines: impl IntoIterator<Item: AsRef<str>>) -> Self {
        self.evidence.extend(lines.into_iter().map(|text| line(text.as_ref())).filter(|text| !text.is_empty()));
        self
    }

    /// Names an object whose change may be the cause, with parts of the paths of its fields, separated by `|`.
    pub(crate) fn suspect(self, key: &Key, fields: &'static str) -> Self {
        self.suspect_before(key, fields, None)
    }

    pub(crate) fn suspect_before(mut self, key: &Key, fields: &'static str, before: Option<Time>) -> Self {
        self.suspects.push(Suspect { key: key.clone(), fields, before });
        self
    }

    /// Returns the affected objects in brief: `2 pods, service/web`.
    fn affected_text(&self) -> String {
        let mut by_kind: BTreeMap<&str, Vec<&ObjectRef>> = BTreeMap::new();
        for object in self.affected.iter().filter(|object| object.kind != "ReplicaSet") {
            by_kind.entry(&object.kind).or_default().push(object);
        }
        let part = |(kind, all): (&str, Vec<&ObjectRef>)| match all[..] {
            [one] => one.to_string(),
            _ => format!("{} {}{}", all.len(), kind.to_lowercase(), if kind.ends_with('s') { "es" } else { "s" }),
        };
        by_kind.into_iter().map(part).collect::<Vec<_>>().join(", ")
    }
}

/// Combines the findings with the same cause.
pub(crate) fn merge(findings: impl IntoIterator<Item = Finding>) -> Vec<Finding> {
    let mut merged = BTreeMap::new();
    for mut finding in findings {
        match merged.entry((finding.object.clone(), finding.reason.clone(), finding.part.clone())) {
            Entry::Vacant(free) => _ = free.insert(finding),
            Entry::Occupied(same) => {
                // The newest pods tell the present state, and the check of an owner adds to their evidence.
                let rank = |it: &Finding| (it.suspects.iter().filter_map(|it| it.before).max(), it.evidence.len());
                let kept = same.into_mut();
                if rank(&finding) > rank(kept) {
                    std::mem::swap(kept, &mut finding);
                }
                kept.severity = kept.severity.min(finding.severity);
                kept.since = kept.since.into_iter().chain(finding.since).min();
                if finding.affected.len() > kept.affected.len() {
                    std::mem::swap(&mut kept.affected, &mut finding.affected);
                }
                kept.affected.extend(finding.affected);
            }
        }
    }
    merged.into_values().collect()
}

/// The cause, the change, the remedy and the affected objects, in at most four lines. `{:#}` adds the evidence.
impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} {}", self.severity, self.object)?;
        if !matches!(&*self.object.namespace, "" | "default") {
            write!(f, " in {}", self.object.namespace)?;
        }
        writeln!(f, ": {}", self.cause)?;
        let affected = self.affected_text();
        for (title, text) in [("Change: ", &self.change), ("Remedy: ", &self.remedy), ("Affects:", &affected)] {
            if !text.is_empty() {
                writeln!(f, "  {title} {text}")?;
            }
        }
        if f.alternate() {
            self.evidence.iter().try_for_each(|text| writeln!(f, "    | {text}"))?;
        }
        Ok(())
    }
}

/// The problems of an object or a cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Diagnosis {
    /// The causes, worst first.
    pub findings: Vec<Finding>,
    /// The kinds that it needed and could not read, one line for each reason.
    pub unseen: Vec<String>,
}

impl Diagnosis {
    /// Returns whether something does not work.
    pub fn has_errors(&self) -> bool {
        self.findings.iter().any(|finding| finding.severity == Severity::Error)
    }
}

/// All findings, and what was not seen. `{:#}` adds the evidence.
impl fmt::Display for Diagnosis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, finding) in self.findings.iter().enumerate() {
            if index > 0 {
                f.write_char('\n')?;
            }
            finding.fmt(f)?;
        }
        self.unseen.iter().try_for_each(|what| writeln!(f, "Not checked: {what}"))
    }
}
