//! A YAML tree in which every node knows its key, file and line.

use super::error::LoadError;
use crate::model::{Place, Template};
use std::collections::BTreeMap;

/// The characters of a value that a message quotes.
const QUOTED_CHARACTERS: usize = 80;

pub(crate) type Map = BTreeMap<String, Node>;

#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub(crate) value: Value,
    /// The key for messages. An entry of a list has the key of the list.
    pub(crate) key: String,
    /// The place of the key, or of the entry of a list.
    pub(crate) place: Place,
    pub(crate) tag: Option<Tag>,
    /// The origins of a text that contains the values of variables.
    pub(crate) template: Option<Box<Template>>,
}

#[derive(Clone, Debug)]
pub(crate) enum Value {
    Null,
    Bool(bool),
    /// A number in decimal digits.
    Number(String),
    Text(String),
    List(Vec<Node>),
    Map(Map),
}

/// The effect of a node on the value that an earlier file has for its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tag {
    /// Removes that value. The node itself is null.
    Reset,
    /// Replaces that value, and is not merged with it.
    Override,
    /// Like `Override`, for a key such as `command` whose values are never merged. Unlike the tags that users write,
    /// this one stays when the node passes through `extends` or `include`.
    Whole,
}

impl Node {
    /// Returns a node in the same line.
    pub(crate) fn child(&self, key: &str, value: Value) -> Self {
        Self { value, key: key.to_owned(), place: self.place.clone(), tag: None, template: None }
    }

    /// Returns a text node in the same line.
    pub(crate) fn text_child(&self, key: &str, text: Template) -> Self {
        let mut child = self.child(key, Value::Null);
        child.set_template(text);
        child
    }

    /// Makes this node a text that remembers its origins.
    pub(crate) fn set_template(&mut self, text: Template) {
        self.value = Value::Text(text.text());
        self.template = text.has_variables().then(|| Box::new(text));
    }

    /// Returns the node's text with its origins.
    pub(crate) fn to_template(&self) -> Template {
        self.template.as_deref().cloned().unwrap_or_else(|| Template::literal(self.as_text().unwrap_or_default()))
    }

    /// Returns an empty mapping with the same key and line.
    pub(crate) fn empty_map(&self) -> Self {
        self.child(&self.key, Value::Map(Map::new()))
    }

    pub(crate) fn is_null(&self) -> bool {
        matches!(self.value, Value::Null)
    }

    /// Returns the text of a string, number or boolean.
    pub(crate) fn as_text(&self) -> Option<&str> {
        match &self.value {
            Value::Bool(true) => Some("true"),
            Value::Bool(false) => Some("false"),
            Value::Number(text) | Value::Text(text) => Some(text.as_str()),
            Value::Null | Value::List(_) | Value::Map(_) => None,
        }
    }

    pub(crate) fn as_map(&self) -> Option<&Map> {
        match &self.value {
            Value::Map(map) => Some(map),
            _ => None,
        }
    }

    /// Returns the entry of a mapping, unless it is null.
    pub(crate) fn get(&self, key: &str) -> Option<&Self> {
        self.as_map()?.get(key).filter(|node| !node.is_null())
    }

    pub(crate) fn text_of(&self, key: &str) -> Option<&str> {
        self.get(key)?.as_text()
    }

    /// Sets an entry of a mapping, in the line of the mapping. Other nodes stay as they are.
    pub(crate) fn set(&mut self, key: &str, value: Value) {
        let child = self.child(key, value);
        if let Value::Map(map) = &mut self.value {
            map.insert(key.to_owned(), child);
        }
    }

    pub(crate) fn set_text(&mut self, key: &str, text: &str) {
        self.set(key, Value::Text(text.to_owned()));
    }

    /// Removes an entry of a mapping, and returns it unless it is null.
    pub(crate) fn take(&mut self, key: &str) -> Option<Self> {
        let Value::Map(map) = &mut self.value else { return None };
        map.remove(key).filter(|node| !node.is_null())
    }

    /// Returns the entries of a mapping or list.
    pub(crate) fn children(&mut self) -> Vec<&mut Self> {
        match &mut self.value {
            Value::Map(map) => map.values_mut().collect(),
            Value::List(items) => items.iter_mut().collect(),
            _ => Vec::new(),
        }
    }

    /// Returns the nodes at a path such as `services.*.ports`, in which `*` is every entry of a mapping or list.
    pub(crate) fn select(&mut self, path: &str) -> Vec<&mut Self> {
        let mut found = vec![self];
        for step in path.split('.') {
            let mut next = Vec::new();
            for node in found {
                if step == "*" {
                    next.extend(node.children());
                } else if let Value::Map(map) = &mut node.value {
                    next.extend(map.get_mut(step));
                }
            }
            found = next;
        }
        found
    }

    /// Returns the error for a value that is not what its key takes.
    pub(crate) fn invalid(&self, expected: &'static str) -> LoadError {
        let found = match &self.value {
            Value::Null => "empty".to_owned(),
            Value::Bool(value) => value.to_string(),
            Value::Number(digits) => digits.clone(),
            Value::Text(text) => format!("{:?}", text.chars().take(QUOTED_CHARACTERS).collect::<String>()),
            Value::List(_) => "a list".to_owned(),
            Value::Map(_) => "a mapping".to_owned(),
        };
        LoadError::Invalid { place: self.place.clone(), key: self.key.clone(), expected, found }
    }

    pub(crate) fn to_json(&self) -> serde_json::Value {
        match &self.value {
            Value::Null => serde_json::Value::Null,
            Value::Bool(value) => serde_json::Value::Bool(*value),
            Value::Number(digits) => digits.parse().unwrap_or_else(|_| serde_json::Value::String(digits.clone())),
            Value::Text(text) => serde_json::Value::String(text.clone()),
            Value::List(items) => serde_json::Value::Array(items.iter().map(Self::to_json).collect()),
            Value::Map(map) => {
                serde_json::Value::Object(map.iter().map(|(key, node)| (key.clone(), node.to_json())).collect())
            }
        }
    }
}
