//! Lays one tree over another, for override files, `extends` and `include`.
//!
//! Mappings are merged by key, lists are joined, and other values are replaced. The exceptions need no code here, since
//! `expand` has given such values a tag, and has turned lists of `NAME=VALUE` into mappings.

use super::node::{Node, Tag, Value};
use std::collections::BTreeMap;

/// The lists of a service whose entries are unique, each with the keys that identify an entry. An entry that is a
/// string identifies itself.
const UNIQUE_ENTRIES: &[(&str, &[&str])] = &[
    ("ports", &["host_ip", "published", "target", "protocol"]),
    ("volumes", &["target"]),
    ("devices", &["target"]),
    ("secrets", &["target"]),
    ("configs", &["target"]),
    ("env_file", &["path"]),
    ("build.secrets", &["target"]),
    ("build.tags", &[]),
    ("build.platforms", &[]),
    ("build.extra_hosts.*", &[]),
    ("cap_add", &[]),
    ("cap_drop", &[]),
    ("dns", &[]),
    ("dns_opt", &[]),
    ("dns_search", &[]),
    ("expose", &[]),
    ("extra_hosts.*", &[]),
    ("group_add", &[]),
    ("links", &[]),
    ("networks.*.aliases", &[]),
    ("profiles", &[]),
    ("security_opt", &[]),
    ("tmpfs", &[]),
    ("volumes_from", &[]),
];

/// Returns `over` laid over `base`. The result keeps the tags of `over`, since they also apply to earlier files.
pub(crate) fn merge(mut base: Node, over: Node) -> Node {
    drop_tags(&mut base);
    merge_into(&mut base, over);
    base
}

fn merge_into(base: &mut Node, over: Node) {
    if over.tag.is_some() {
        *base = over;
        return;
    }
    match (&mut base.value, over.value) {
        (_, Value::Null) => return,
        (Value::Map(entries), Value::Map(later)) => {
            for (key, node) in later {
                if let Some(earlier) = entries.get_mut(&key) {
                    merge_into(earlier, node);
                } else {
                    entries.insert(key, node);
                }
            }
        }
        (Value::List(items), Value::List(later)) => items.extend(later),
        (earlier, later) => *earlier = later,
    }
    base.key = over.key;
    base.template = over.template;
    base.place = over.place;
}

/// Removes the entries with `!reset`, and the tag `!override`.
pub(crate) fn drop_tags(node: &mut Node) {
    if node.tag != Some(Tag::Whole) {
        node.tag = None;
    }
    if let Value::Map(map) = &mut node.value {
        map.retain(|_, entry| entry.tag != Some(Tag::Reset));
    }
    for child in node.children() {
        drop_tags(child);
    }
}

/// Replaces each entry of a service's lists with the last one that has the same identity.
pub(crate) fn drop_repeated_entries(service: &mut Node) {
    for (path, keys) in UNIQUE_ENTRIES {
        for list in service.select(path) {
            if let Value::List(items) = &mut list.value {
                *items = unique(std::mem::take(items), keys);
            }
        }
    }
}

fn unique(items: Vec<Node>, keys: &[&str]) -> Vec<Node> {
    let mut kept = Vec::new();
    let mut indexes = BTreeMap::new();
    for item in items {
        let index = *indexes.entry(identity(&item, keys)).or_insert(kept.len());
        if index == kept.len() {
            kept.push(item);
        } else {
            kept[index] = item;
        }
    }
    kept
}

fn identity(item: &Node, keys: &[&str]) -> Vec<String> {
    if let Some(text) = item.as_text() {
        return vec![text.to_owned()];
    }
    let mut identity = Vec::new();
    for &key in keys {
        let default = match key {
            "host_ip" => "0.0.0.0",
            "protocol" => "tcp",
            _ => "",
        };
        identity.push(item.text_of(key).unwrap_or(default).to_owned());
    }
    identity
}
