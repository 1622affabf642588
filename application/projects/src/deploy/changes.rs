//! The changes of a release, as its command prints them.

use std::collections::BTreeMap;
use std::fmt;
use steersman_application::releases::Reference;
use steersman_kubernetes::Difference;

/// The width at which a list of objects continues on the next line.
const COLUMNS: usize = 100;
/// The most changed fields that are named for one object.
const MAX_FIELDS: usize = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Verb {
    Runs,
    Creates,
    Changes,
    Deletes,
}

impl Verb {
    fn as_str(self) -> &'static str {
        match self {
            Verb::Runs => "runs",
            Verb::Creates => "creates",
            Verb::Changes => "changes",
            Verb::Deletes => "deletes",
        }
    }
}

/// The objects that a release changes. Its text is their number, and below it the objects of each verb.
#[derive(Debug, Default)]
pub struct Changes {
    objects: BTreeMap<Verb, Vec<String>>,
    details: Vec<String>,
    /// The workloads that will be without a pod for a while.
    downtime: Vec<String>,
}

impl Changes {
    pub(super) fn add(&mut self, verb: Verb, object: &Reference) {
        self.objects.entry(verb).or_default().push(object.to_string());
        self.details.push(format!("{} {object}", verb.as_str()));
    }

    /// Adds an updated object, unless there are no `differences`.
    pub(super) fn add_fields(&mut self, object: &Reference, differences: &[Difference]) {
        if differences.is_empty() {
            return;
        }
        self.objects.entry(Verb::Changes).or_default().push(object.to_string());
        let paths = differences.iter().map(|difference| difference.path.trim_start_matches("spec.template.spec."));
        // This annotation repeats the whole manifest, so it changes with every field.
        let mut fields: Vec<&str> = paths.filter(|path| !path.contains("last-applied-configuration")).collect();
        if fields.len() > MAX_FIELDS {
            fields.truncate(MAX_FIELDS);
            fields.push("…");
        }
        let separator = if fields.is_empty() { "" } else { ": " };
        self.details.push(format!("{} {object}{separator}{}", Verb::Changes.as_str(), fields.join(", ")));
    }

    /// Returns the names of the new objects of a kind, which is given in lower case.
    pub(super) fn created(&self, kind: &str) -> impl Iterator<Item = &str> {
        let created = self.objects.get(&Verb::Creates).into_iter().flatten();
        created.filter_map(move |object| object.strip_prefix(kind)?.strip_prefix('/'))
    }

    pub(super) fn add_downtime(&mut self, workload: &Reference) {
        self.downtime.push(workload.to_string());
    }

    /// Returns one line per object, with the names of its changed fields. Values are left out, since they may be secret.
    pub fn details(&self) -> &[String] {
        &self.details
    }

    /// Returns whether some workload will be without a pod for a while.
    pub fn has_downtime(&self) -> bool {
        !self.downtime.is_empty()
    }

    /// Returns one line for each such workload.
    pub(super) fn downtime(&self) -> impl Iterator<Item = String> {
        self.downtime.iter().map(|it| format!("downtime for {it}: its old pod stops before the new one starts"))
    }

    /// Returns whether the release changes nothing.
    pub fn is_empty(&self) -> bool {
        self.objects.is_empty()
    }
}

impl fmt::Display for Changes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.objects.values().map(Vec::len).sum::<usize>() {
            0 => write!(f, "changes nothing")?,
            1 => write!(f, "1 change")?,
            count => write!(f, "{count} changes")?,
        }
        for (verb, objects) in &self.objects {
            let mut line = format!("  {:7}", verb.as_str());
            let indent = line.len();
            for object in objects {
                if line.len() > indent && line.len() + 1 + object.len() > COLUMNS {
                    write!(f, "\n{line}")?;
                    line = " ".repeat(indent);
                }
                line.push(' ');
                line.push_str(object);
            }
            write!(f, "\n{line}")?;
        }
        self.downtime().try_for_each(|line| write!(f, "\n  {line}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn objects_are_grouped_by_verb_and_wrapped() {
        let object = |kind: &str, name: &str| Reference { kind: kind.to_owned(), name: name.to_owned() };
        let mut changes = Changes::default();
        assert_eq!(changes.to_string(), "changes nothing");
        let long = "a".repeat(75);
        for name in ["db", "web", &long] {
            changes.add(Verb::Creates, &object("Service", name));
        }
        changes.add(Verb::Runs, &object("Job", "migrate"));
        let expected =
            format!("4 changes\n  runs    job/migrate\n  creates service/db service/web\n          service/{long}");
        assert_eq!(changes.to_string(), expected);
    }
}
