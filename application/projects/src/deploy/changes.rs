//! The changes of a release, as its command prints them.

use std::collections::BTreeMap;
use std::fmt;
use steersman_application::releases::Reference;

/// The width at which a list of objects continues on the next line.
const COLUMNS: usize = 100;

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
pub struct Changes(BTreeMap<Verb, Vec<String>>);

impl Changes {
    pub(super) fn add(&mut self, verb: Verb, object: &Reference) {
        self.0.entry(verb).or_default().push(object.to_string());
    }

    /// Returns whether the release changes nothing.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl fmt::Display for Changes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.values().map(Vec::len).sum::<usize>() {
            0 => write!(f, "changes nothing")?,
            1 => write!(f, "1 change")?,
            count => write!(f, "{count} changes")?,
        }
        for (verb, objects) in &self.0 {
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
        Ok(())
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
