//! Hands out each annotation once, and remembers the annotations that were not applied.

use std::collections::BTreeMap;
use std::str::FromStr;
use steersman_domain::{ObjectMeta, Str};

/// The prefix of the annotations that are supported.
pub(super) const PREFIX: &str = "nginx.ingress.kubernetes.io/";

/// An annotation is meant for an ingress controller if its prefix contains one of these texts. They are short, so that
/// a typo elsewhere in the prefix does not hide a restriction.
const CONTROLLERS: [&str; 5] = ["ingres", "nginx", "traefik", "haproxy", "konghq.com"];

/// With the value `false`, GKE serves an Ingress only over TLS.
pub(super) const ALLOW_HTTP: &str = "kubernetes.io/ingress.allow-http";

/// An annotation that was not applied.
pub(super) struct Ignored {
    /// The name with its prefix.
    pub(super) name: String,
    pub(super) reason: String,
    /// True if the Ingress admits no client by mistake, whatever the name of the annotation suggests.
    pub(super) is_harmless: bool,
}

pub(super) struct Reader<'a> {
    /// The annotations for ingress controllers that nothing has taken yet.
    unread: BTreeMap<&'a str, &'a str>,
    ignored: Vec<Ignored>,
}

impl<'a> Reader<'a> {
    pub(super) fn new(meta: &'a ObjectMeta) -> Self {
        let mut unread = BTreeMap::new();
        for (name, value) in meta.annotations.iter() {
            if let Some((prefix, _)) = name.split_once('/')
                && (name == ALLOW_HTTP || CONTROLLERS.iter().any(|controller| prefix.contains(controller)))
            {
                unread.insert(name.as_str(), value.as_str());
            }
        }
        Reader { unread, ignored: Vec::new() }
    }

    /// Takes the annotation with this name after the prefix, and parses its value. If `parse` refuses the value, the
    /// annotation is recorded as ignored.
    pub(super) fn take<T>(&mut self, name: &str, parse: impl FnOnce(&'a str) -> Option<T>) -> Option<T> {
        self.take_by_full_name(&format!("{PREFIX}{name}"), parse)
    }

    /// Takes an annotation with any prefix.
    pub(super) fn take_by_full_name<T>(&mut self, name: &str, parse: impl FnOnce(&'a str) -> Option<T>) -> Option<T> {
        let value = self.unread.remove(name)?;
        let parsed = parse(value.trim());
        if parsed.is_none() {
            let reason = format!("its value {value:?} is invalid");
            self.ignored.push(Ignored { name: name.to_owned(), reason, is_harmless: false });
        }
        parsed
    }

    /// Takes an annotation if its value asks for what the gateway does anyway. With another value it stays unread, and
    /// is reported as unsupported.
    pub(super) fn take_if(&mut self, name: &str, is_met: impl FnOnce(&str) -> bool) {
        let name = format!("{PREFIX}{name}");
        if self.unread.get(name.as_str()).is_some_and(|value| is_met(value.trim())) {
            self.unread.remove(name.as_str());
        }
    }

    /// Takes an annotation that turns a feature on, and returns whether it has the one value that is supported.
    pub(super) fn take_keyword(&mut self, name: &str, supported: &str) -> bool {
        self.take(name, |value| if value == supported { Some(value) } else { None }).is_some()
    }

    /// Records that an annotation cannot be applied.
    pub(super) fn reject(&mut self, name: &str, reason: String) {
        self.ignored.push(Ignored { name: format!("{PREFIX}{name}"), reason, is_harmless: false });
    }

    /// Records that a part of an annotation cannot be applied, and that the Ingress is served all the same.
    pub(super) fn warn(&mut self, name: &str, reason: String) {
        self.ignored.push(Ignored { name: format!("{PREFIX}{name}"), reason, is_harmless: true });
    }

    /// Returns the annotations that were rejected, followed by those that nothing has taken.
    pub(super) fn finish(mut self) -> Vec<Ignored> {
        for name in self.unread.into_keys() {
            let reason = "Steersman does not support it".to_owned();
            self.ignored.push(Ignored { name: name.to_owned(), reason, is_harmless: false });
        }
        self.ignored
    }
}

pub(crate) fn flag(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "1" | "t" | "true" => Some(true),
        "0" | "f" | "false" => Some(false),
        _ => None,
    }
}

pub(super) fn number<T: FromStr>(text: &str) -> Option<T> {
    text.parse().ok()
}

/// Accepts a text that can be sent in a header, which means that it has no control characters.
pub(super) fn header_text(text: &str) -> Option<Str> {
    if text.contains(char::is_control) { None } else { Some(text.into()) }
}

/// Splits a list at its commas, and skips empty items.
pub(crate) fn list(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty())
}
