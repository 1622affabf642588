//! Sets of field paths, and their format `FieldsV1`.

use serde::de::{DeserializeSeed, Error as _, MapAccess, Visitor};
use serde::ser::SerializeMap as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fmt;
use steersman_domain::Str;

/// Maximum length of a path that a client sends. JSON parsers reject 128 levels, so one deeper object
/// would make every list with it unreadable.
const MAX_DEPTH: usize = 64;

/// A set of paths as a trie. A path element has its `FieldsV1` spelling: `f:name` for a field,
/// `k:{"name":"a"}` for a list item with keys, `v:"a"` for an item of a set. No child is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct FieldSet {
    /// True if the path that ends here is in the set.
    pub(super) is_member: bool,
    children: BTreeMap<Str, FieldSet>,
}

/// Returns the path element of a field or map key.
pub(super) fn field_element(name: &str) -> Str {
    Str::from_iter(["f:", name])
}

/// Returns the path element of a list item with these keys.
pub(super) fn key_element(keys: &BTreeMap<&str, &Value>) -> Str {
    Str::from_iter(["k:", &serde_json::to_string(keys).expect("JSON values serialize")])
}

impl FieldSet {
    /// Returns a set without children.
    pub(super) fn leaf(is_member: bool) -> Self {
        FieldSet { is_member, children: BTreeMap::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        !self.is_member && self.children.is_empty()
    }

    pub(super) fn child(&self, element: &str) -> Option<&FieldSet> {
        self.children.get(element)
    }

    /// Sets the paths below an element.
    pub(super) fn insert(&mut self, element: Str, child: FieldSet) {
        if !child.is_empty() {
            self.children.insert(element, child);
        }
    }

    /// Removes and returns the paths below an element.
    pub(super) fn take(&mut self, element: &str) -> FieldSet {
        self.children.remove(element).unwrap_or_default()
    }

    /// Keeps the children that `keep` accepts and does not empty.
    pub(super) fn retain(&mut self, mut keep: impl FnMut(&str, &mut FieldSet) -> bool) {
        self.children.retain(|element, child| keep(element, child) && !child.is_empty());
    }

    /// Adds all paths of another set.
    pub(super) fn add(&mut self, other: FieldSet) {
        if self.is_empty() {
            *self = other;
            return;
        }
        self.is_member |= other.is_member;
        for (element, child) in other.children {
            self.children.entry(element).or_default().add(child);
        }
    }

    /// Removes all paths of another set. Paths below them stay.
    pub(super) fn subtract(&mut self, other: &FieldSet) {
        self.is_member &= !other.is_member;
        self.retain(|element, child| {
            if let Some(other) = other.child(element) {
                child.subtract(other);
            }
            true
        });
    }

    pub(super) fn intersection(&self, other: &FieldSet) -> FieldSet {
        let mut common = FieldSet::leaf(self.is_member && other.is_member);
        for (element, child) in &self.children {
            if let Some(other) = other.child(element) {
                common.insert(element.clone(), child.intersection(other));
            }
        }
        common
    }

    /// Returns the paths as messages show them, in Kubernetes' order: `.spec.ports[port=80].name`.
    pub(super) fn paths(&self) -> Vec<String> {
        let members = self.children.iter().filter(|(_, child)| child.is_member);
        let mut paths: Vec<String> = members.map(|(element, _)| display(element)).collect();
        for (element, child) in &self.children {
            let prefix = display(element);
            paths.extend(child.paths().into_iter().map(|rest| format!("{prefix}{rest}")));
        }
        paths
    }
}

/// Reads `FieldsV1` with at most this many levels.
struct Within(usize);

impl<'de> Deserialize<'de> for FieldSet {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Within(MAX_DEPTH).deserialize(deserializer)
    }
}

impl<'de> DeserializeSeed<'de> for Within {
    type Value = FieldSet;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<FieldSet, D::Error> {
        deserializer.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for Within {
    type Value = FieldSet;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a set of fields")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<FieldSet, A::Error> {
        let mut set = FieldSet::default();
        while let Some(element) = members.next_key::<Str>()? {
            if element == "." {
                members.next_value::<serde::de::IgnoredAny>()?;
                set.is_member = true;
                continue;
            }
            let depth = self.0.checked_sub(1).ok_or_else(|| A::Error::custom("too deep"))?;
            let mut child = members.next_value_seed(Within(depth))?;
            child.is_member |= child.children.is_empty();
            set.insert(normalize(element).ok_or_else(|| A::Error::custom("a malformed element"))?, child);
        }
        Ok(set)
    }
}

/// Returns the one spelling of an element. Clients differ in escapes and in the order of keys.
fn normalize(element: Str) -> Option<Str> {
    match element.split_at_checked(2)? {
        ("f:" | "i:", _) => Some(element),
        ("v:", value) => Some(format!("v:{}", serde_json::from_str::<Value>(value).ok()?).into()),
        ("k:", keys) => {
            let keys: Value = serde_json::from_str(keys).ok()?;
            Some(key_element(&keys.as_object()?.iter().map(|(name, value)| (name.as_str(), value)).collect()))
        }
        _ => None,
    }
}

/// Formats an element for messages.
pub(super) fn display(element: &str) -> String {
    match element.split_at_checked(2).unwrap_or_default() {
        ("f:", name) => format!(".{name}"),
        ("v:", value) => format!("[={value}]"),
        ("k:", keys) => {
            let keys: Value = serde_json::from_str(keys).unwrap_or_default();
            let pairs = keys.as_object().into_iter().flatten().map(|(name, value)| format!("{name}={value}"));
            format!("[{}]", pairs.collect::<Vec<_>>().join(","))
        }
        (_, index) => format!("[{index}]"),
    }
}

impl Serialize for FieldSet {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        if self.is_member && !self.children.is_empty() {
            map.serialize_entry(".", &FieldSet::default())?;
        }
        for (element, child) in &self.children {
            map.serialize_entry(element, child)?;
        }
        map.end()
    }
}
