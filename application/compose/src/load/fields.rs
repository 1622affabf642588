//! Reads the keys of a mapping, and refuses those that nothing asked for.

use super::error::LoadError;
use super::node::{Map, Node, Value};
use super::scalars;
use crate::model::{Extension, Key, Keys};
use std::collections::BTreeMap;

/// The most edits by which an unknown key differs from the key that the message suggests.
const MAX_TYPOS: usize = 2;

/// A function that reads a value.
type Read<T> = fn(&Node) -> Result<T, LoadError>;

/// A function that reads a mapping.
type Decode<T> = fn(&mut Fields<'_>) -> Result<T, LoadError>;

/// A mapping that is being decoded. A key with the value null counts as absent, and null counts as an empty mapping.
pub(crate) struct Fields<'a> {
    node: &'a Node,
    /// The keys that were asked for.
    known: Vec<&'static str>,
    other_keys: Vec<Key>,
}

impl<'a> Fields<'a> {
    pub(crate) fn new(node: &'a Node) -> Result<Self, LoadError> {
        match node.value {
            Value::Map(_) | Value::Null => Ok(Self { node, known: Vec::new(), other_keys: Vec::new() }),
            _ => Err(node.invalid("a mapping, with an indented line `key: value` for each entry")),
        }
    }

    pub(crate) fn node(&mut self, key: &'static str) -> Option<&'a Node> {
        self.known.push(key);
        self.node.get(key)
    }

    pub(crate) fn get<T>(&mut self, key: &'static str, read: Read<T>) -> Result<Option<T>, LoadError> {
        self.node(key).map(read).transpose()
    }

    pub(crate) fn required<T>(&mut self, key: &'static str, read: Read<T>) -> Result<T, LoadError> {
        self.get(key, read)?.ok_or_else(|| self.missing(key))
    }

    /// Reads a string. An empty one counts as absent, as it does for Docker.
    pub(crate) fn text(&mut self, key: &'static str) -> Result<Option<String>, LoadError> {
        Ok(self.get(key, scalars::text)?.filter(|text| !text.is_empty()))
    }

    pub(crate) fn flag(&mut self, key: &'static str) -> Result<bool, LoadError> {
        Ok(self.get(key, scalars::boolean)?.unwrap_or(false))
    }

    /// Reads a limit. Zero counts as absent, since it means no limit.
    pub(crate) fn non_zero<T: Default + PartialEq>(
        &mut self,
        key: &'static str,
        read: Read<T>,
    ) -> Result<Option<T>, LoadError> {
        Ok(self.get(key, read)?.filter(|value| *value != T::default()))
    }

    /// Reads a list of values.
    pub(crate) fn each<T>(&mut self, key: &'static str, read: Read<T>) -> Result<Vec<T>, LoadError> {
        self.items(key)?.iter().map(read).collect()
    }

    /// Reads a list of strings, without empty ones.
    pub(crate) fn texts(&mut self, key: &'static str) -> Result<Vec<String>, LoadError> {
        let mut texts = self.each(key, scalars::text)?;
        texts.retain(|text| !text.is_empty());
        Ok(texts)
    }

    /// Reads a mapping of values, without the names that have none.
    pub(crate) fn values<T>(&mut self, key: &'static str, read: Read<T>) -> Result<BTreeMap<String, T>, LoadError> {
        let mut values = BTreeMap::new();
        for (name, node) in self.entries(key)? {
            if !node.is_null() {
                values.insert(name.clone(), read(node)?);
            }
        }
        Ok(values)
    }

    /// Reads a mapping of strings, in which a name without a value has an empty one.
    pub(crate) fn pairs(&mut self, key: &'static str) -> Result<BTreeMap<String, String>, LoadError> {
        let mut pairs = self.values(key, scalars::text)?;
        for name in self.entries(key)?.keys() {
            pairs.entry(name.clone()).or_default();
        }
        Ok(pairs)
    }

    /// Decodes a mapping.
    pub(crate) fn nested<T>(&mut self, key: &'static str, decode: Decode<T>) -> Result<Option<T>, LoadError> {
        self.node(key).map(|node| self.descend(key, node, decode)).transpose()
    }

    /// Decodes a list of mappings.
    pub(crate) fn list<T>(&mut self, key: &'static str, decode: Decode<T>) -> Result<Vec<T>, LoadError> {
        let mut list = Vec::new();
        for node in self.items(key)? {
            list.push(self.descend(key, node, decode)?);
        }
        Ok(list)
    }

    /// Decodes mappings by their names.
    pub(crate) fn named<T>(&mut self, key: &'static str, decode: Decode<T>) -> Result<BTreeMap<String, T>, LoadError> {
        let mut named = BTreeMap::new();
        for (name, node) in self.entries(key)? {
            named.insert(name.clone(), self.descend(key, node, decode)?);
        }
        Ok(named)
    }

    fn descend<T>(&mut self, key: &str, node: &Node, decode: Decode<T>) -> Result<T, LoadError> {
        let mut inner = Fields::new(node)?;
        let value = decode(&mut inner)?;
        inner.finish()?;
        for other in inner.other_keys {
            self.other_keys.push(Key { name: format!("{key}.{}", other.name), ..other });
        }
        Ok(value)
    }

    fn items(&mut self, key: &'static str) -> Result<&'a [Node], LoadError> {
        match self.node(key) {
            Some(node) => scalars::items(node),
            None => Ok(&[]),
        }
    }

    pub(crate) fn entries(&mut self, key: &'static str) -> Result<&'a Map, LoadError> {
        static EMPTY: Map = Map::new();
        match self.node(key) {
            Some(node) => Ok(Fields::new(node)?.node.as_map().unwrap_or(&EMPTY)),
            None => Ok(&EMPTY),
        }
    }

    /// Accepts keys of the specification for which the model has no field, and records those that were written.
    pub(crate) fn allow(&mut self, keys: &[&'static str]) {
        for &key in keys {
            if let Some(node) = self.node(key) {
                self.other_keys.push(Key { name: key.to_owned(), place: node.place.clone(), value: node.to_json() });
            }
        }
    }

    /// Returns the keys that `allow` has recorded so far, here and in nested mappings.
    pub(crate) fn take_other_keys(&mut self) -> Vec<Key> {
        std::mem::take(&mut self.other_keys)
    }

    pub(crate) fn extensions(&self) -> BTreeMap<String, Extension> {
        let mut extensions = BTreeMap::new();
        for (key, node) in self.node.as_map().into_iter().flatten() {
            if key.starts_with("x-") {
                extensions.insert(key.clone(), Extension { value: node.to_json(), place: node.place.clone() });
            }
        }
        extensions
    }

    pub(crate) fn keys(&self) -> Keys {
        let mut written = BTreeMap::new();
        for (key, node) in self.node.as_map().into_iter().flatten() {
            if !node.is_null() {
                written.insert(key.clone(), node.place.clone());
            }
        }
        Keys { place: self.node.place.clone(), written }
    }

    pub(crate) fn missing(&self, missing: &'static str) -> LoadError {
        LoadError::MissingKey { place: self.node.place.clone(), key: self.node.key.clone(), missing }
    }

    /// Fails if two keys are both written.
    pub(crate) fn exclusive(&self, key: &'static str, other: &'static str) -> Result<(), LoadError> {
        match (self.node.get(key), self.node.get(other)) {
            (Some(node), Some(_)) => Err(LoadError::Conflict { place: node.place.clone(), key, other }),
            _ => Ok(()),
        }
    }

    /// Fails for a key that is neither known nor an extension.
    pub(crate) fn finish(&self) -> Result<(), LoadError> {
        for (key, node) in self.node.as_map().into_iter().flatten() {
            if !key.starts_with("x-") && !self.known.contains(&key.as_str()) {
                let similar = self.similar(key);
                return Err(LoadError::UnknownKey { place: node.place.clone(), key: key.clone(), similar });
            }
        }
        Ok(())
    }

    fn similar(&self, key: &str) -> Option<&'static str> {
        let key = key.to_lowercase();
        let nearest = self.known.iter().copied().min_by_key(|known| strsim::osa_distance(known, &key))?;
        // Two edits turn any short name into another.
        (strsim::osa_distance(nearest, &key) <= MAX_TYPOS.min(key.len() / 3)).then_some(nearest)
    }
}
