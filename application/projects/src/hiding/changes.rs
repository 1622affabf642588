//! Hides the confidential values in the responses of the history API.

use super::{KnownSecrets, Place};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::collections::BTreeSet;

/// The namespaces that are read one by one, with a request for each kind. Beyond it, all are read at once.
const MAX_NAMESPACES: usize = 20;

/// An object's history, or the differences between two revisions. Unknown fields are preserved.
#[derive(Deserialize, Serialize)]
pub struct Changes {
    #[serde(flatten)]
    rest: Map<String, Value>,
    items: Vec<Change>,
}

#[derive(Deserialize, Serialize)]
struct Change {
    /// The type of the object. The changes in a history have none.
    #[serde(skip_serializing_if = "Option::is_none")]
    resource: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    object: Option<ObjectName>,
    #[serde(flatten)]
    rest: Map<String, Value>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    differences: Vec<Difference>,
}

#[derive(Deserialize, Serialize)]
struct ObjectName {
    kind: String,
    namespace: String,
    name: String,
}

#[derive(Deserialize, Serialize)]
struct Difference {
    path: String,
    #[serde(flatten)]
    values: Values,
}

#[derive(Deserialize, Serialize)]
#[serde(untagged)]
enum Values {
    Shown {
        from: Value,
        to: Value,
    },
    /// The values differ only in what is hidden.
    Hidden {
        value: String,
    },
}

/// Returns whether `TYPE` or `TYPE/NAME` is of Secrets, in any spelling, such as `Secret/a` or `secrets.v1`.
fn names_secrets(subject: &str) -> bool {
    let word = subject.split(['/', '.']).next().unwrap_or_default();
    word.eq_ignore_ascii_case("secret") || word.eq_ignore_ascii_case("secrets")
}

impl Changes {
    /// Returns the namespaces of the objects whose fields are shown. Those of a history are in `of_call`.
    pub fn namespaces<'a>(&'a self, of_call: &'a str) -> Vec<Option<&'a str>> {
        let modified = self.items.iter().filter(|change| !change.differences.is_empty());
        let mut names: BTreeSet<&str> =
            modified.map(|change| change.object.as_ref().map_or(of_call, |object| object.namespace.as_str())).collect();
        names.remove("");
        if names.len() > MAX_NAMESPACES { vec![None] } else { names.into_iter().map(Some).collect() }
    }

    /// Hides the values. `subject` is the `TYPE` or `TYPE/NAME` of a history.
    pub fn hide(&mut self, mut known: KnownSecrets, subject: Option<&str>) {
        // An earlier password of a variable may also stand in the earlier command.
        self.for_each(subject, |values, place| {
            if let Values::Shown { from, to } = values {
                known.add_changed_part(from, place);
                known.add_changed_part(to, place);
            }
        });
        let filter = known.filter();
        self.for_each(subject, |values, place| {
            let Values::Shown { from, to } = values else { return };
            filter.hide(from, place);
            filter.hide(to, place);
            if from == to {
                *values = Values::Hidden { value: "changed".to_owned() };
            }
        });
    }

    fn for_each(&mut self, subject: Option<&str>, mut on_difference: impl FnMut(&mut Values, Place<'_>)) {
        for change in &mut self.items {
            let is_secret = change.resource.as_deref().or(subject).is_none_or(names_secrets);
            for Difference { path, values } in &mut change.differences {
                on_difference(values, Place::of_path(path, is_secret));
            }
        }
    }
}
