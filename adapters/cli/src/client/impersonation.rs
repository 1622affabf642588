//! The headers with which a request asks for the rights of another user.

use super::encode;
use anyhow::{Context as _, ensure};
use hyper::HeaderMap;
use hyper::header::{HeaderName, HeaderValue};
use std::collections::BTreeMap;

/// The fields `as`, `as-uid`, `as-groups` and `as-user-extra` of a user in a kubeconfig.
pub(super) struct Impersonation<'a> {
    pub(super) user: &'a str,
    pub(super) uid: &'a str,
    pub(super) groups: &'a [String],
    pub(super) extra: &'a BTreeMap<String, Vec<String>>,
}

impl Impersonation<'_> {
    /// Returns the headers for every request. There are none if all fields are empty.
    pub(super) fn headers(&self) -> anyhow::Result<HeaderMap> {
        let mut headers = HeaderMap::new();
        if self.user.is_empty() && self.uid.is_empty() && self.groups.is_empty() && self.extra.is_empty() {
            return Ok(headers);
        }
        // A server trims the header. It would take a blank name for none, and grant the rights of the real user.
        ensure!(!self.user.trim().is_empty(), "impersonation needs a user: set `as` to its name");
        headers.append("impersonate-user", header_value("as", self.user)?);
        if !self.uid.is_empty() {
            headers.append("impersonate-uid", header_value("as-uid", self.uid)?);
        }
        for group in self.groups {
            headers.append("impersonate-group", header_value("as-groups", group)?);
        }
        for (key, values) in self.extra {
            let mut name = "impersonate-extra-".to_owned();
            encode(key, &mut name);
            let name = HeaderName::try_from(name).context("as-user-extra has a key that is too long for a header")?;
            for value in values {
                headers.append(&name, header_value("as-user-extra", value)?);
            }
        }
        Ok(headers)
    }
}

fn header_value(field: &str, text: &str) -> anyhow::Result<HeaderValue> {
    HeaderValue::from_str(text).with_context(|| format!("`{field}` has a control character in {text:?}: remove it"))
}
