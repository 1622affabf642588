//! Impersonation: requests with the rights of another user, as with `kubectl --as`. It is
//! authorized like any other access: the verb `impersonate` on the user, on each group, and on the
//! UID and each extra field.

use crate::service::ApiService;
use http::{HeaderMap, HeaderName, HeaderValue};
use percent_encoding::percent_decode_str;
use std::collections::BTreeMap;
use steersman_apiserver::access::attributes::{Attributes, Decision};
use steersman_apiserver::access::user::{ANONYMOUS, AUTHENTICATED, Identity, SERVICE_ACCOUNTS, UNAUTHENTICATED, User};
use steersman_apiserver::status::Failure;
use steersman_application::service_account::USER_PREFIX;

const USER: HeaderName = HeaderName::from_static("impersonate-user");
const GROUP: HeaderName = HeaderName::from_static("impersonate-group");
const UID: HeaderName = HeaderName::from_static("impersonate-uid");
/// Header prefix. The rest of the header name is the key.
const EXTRA_PREFIX: &str = "impersonate-extra-";

impl ApiService {
    /// Returns the identity that a request impersonates, if any.
    pub(crate) async fn impersonated(&self, user: &User, headers: &HeaderMap) -> Result<Option<Identity>, Failure> {
        let Some(target) = Impersonation::from_headers(headers)? else { return Ok(None) };
        for attrs in target.attributes() {
            if let Decision::Denied(reason) = self.server().decide(user, &attrs).await? {
                return Err(user.forbidden(&attrs, &reason));
            }
        }
        Ok(Some(target.identity()))
    }
}

/// The identity that the impersonation headers request.
#[derive(Debug, Default)]
struct Impersonation {
    user: String,
    groups: Vec<String>,
    uid: String,
    extra: BTreeMap<String, Vec<String>>,
}

fn text(value: &HeaderValue) -> Result<String, Failure> {
    String::from_utf8(value.as_bytes().to_vec())
        .map_err(|_| Failure::bad_request("impersonation headers must be UTF-8"))
}

impl Impersonation {
    /// Parses the impersonation headers. Returns `None` if there are none.
    fn from_headers(headers: &HeaderMap) -> Result<Option<Self>, Failure> {
        if !headers.keys().any(|name| name.as_str().starts_with("impersonate-")) {
            return Ok(None);
        }
        let one = |name| headers.get(name).map_or(Ok(String::new()), text);
        let mut target = Impersonation { user: one(USER)?, uid: one(UID)?, ..Impersonation::default() };
        target.groups = headers.get_all(GROUP).iter().map(text).collect::<Result<_, _>>()?;
        for (name, value) in headers {
            if let Some(key) = name.as_str().strip_prefix(EXTRA_PREFIX) {
                // Malformed escapes are kept unchanged.
                let key = percent_decode_str(key).decode_utf8().map_or_else(|_| key.to_owned(), Into::into);
                target.extra.entry(key).or_default().push(text(value)?);
            }
        }
        if !target.user.is_empty() {
            return Ok(Some(target));
        }
        if target.groups.is_empty() && target.uid.is_empty() && target.extra.is_empty() {
            return Ok(None);
        }
        Err(Failure::bad_request("impersonating groups, uid or extra fields requires a user: set Impersonate-User"))
    }

    /// Returns namespace and name if the user is a service account.
    fn service_account(&self) -> Option<(&str, &str)> {
        let (namespace, name) = self.user.strip_prefix(USER_PREFIX)?.split_once(':')?;
        (!namespace.is_empty() && !name.is_empty() && !name.contains(':')).then_some((namespace, name))
    }

    /// Returns all accesses that impersonation needs.
    fn attributes(&self) -> Vec<Attributes<'_>> {
        let attrs = Attributes { verb: "impersonate", ..Attributes::default() };
        let authn = Attributes { group: "authentication.k8s.io", ..attrs.clone() };
        let mut all = vec![match self.service_account() {
            Some((namespace, name)) => Attributes { resource: "serviceaccounts", namespace, name, ..attrs.clone() },
            None => Attributes { resource: "users", name: &self.user, ..attrs.clone() },
        }];
        all.extend(self.groups.iter().map(|name| Attributes { resource: "groups", name, ..attrs.clone() }));
        for (key, values) in &self.extra {
            let extra = |name| Attributes { resource: "userextras", subresource: key, name, ..authn.clone() };
            all.extend(values.iter().map(|value| extra(value)));
        }
        if !self.uid.is_empty() {
            all.push(Attributes { resource: "uids", name: &self.uid, ..authn });
        }
        all
    }

    /// Returns the identity, with the implicit groups of its sort of user added.
    fn identity(self) -> Identity {
        let mut groups = self.groups.clone();
        if let (Some((namespace, _)), true) = (self.service_account(), groups.is_empty()) {
            groups = vec![SERVICE_ACCOUNTS.to_owned(), format!("{SERVICE_ACCOUNTS}:{namespace}")];
        }
        let has = |group: &str| groups.iter().any(|g| g == group);
        let missing = match self.user.as_str() {
            ANONYMOUS => Some(UNAUTHENTICATED).filter(|group| !has(group)),
            _ => Some(AUTHENTICATED).filter(|group| !has(group) && !has(UNAUTHENTICATED)),
        };
        groups.extend(missing.map(str::to_owned));
        let user = User { name: self.user.into(), groups: groups.into() };
        Identity { user, uid: self.uid, extra: self.extra }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(headers: &[(&'static str, &str)]) -> Option<Identity> {
        let mut map = HeaderMap::new();
        for (name, value) in headers {
            map.append(*name, value.parse().expect("a value"));
        }
        Impersonation::from_headers(&map).expect("a user is named").map(Impersonation::identity)
    }

    #[test]
    fn implicit_groups_depend_on_the_user_type() {
        for (headers, groups) in [
            (&[("impersonate-user", "ann")][..], &["system:authenticated"][..]),
            (
                &[("impersonate-user", "ann"), ("impersonate-group", "dev"), ("impersonate-group", "ops")],
                &["dev", "ops", "system:authenticated"],
            ),
            (&[("impersonate-user", "system:anonymous")], &["system:unauthenticated"]),
            (
                &[("impersonate-user", "system:serviceaccount:shop:till")],
                &["system:serviceaccounts", "system:serviceaccounts:shop", "system:authenticated"],
            ),
            (
                &[("impersonate-user", "system:serviceaccount:shop:till"), ("impersonate-group", "dev")],
                &["dev", "system:authenticated"],
            ),
        ] {
            let found = identity(headers).expect("a user is impersonated").user;
            assert_eq!(*found.groups, *groups, "{headers:?}");
        }
        assert_eq!(identity(&[]), None);
    }

    #[test]
    fn keys_of_extras_are_decoded() {
        let found = identity(&[("impersonate-user", "ann"), ("impersonate-extra-acme.com%2fproject", "x")]);
        assert_eq!(found.expect("a user").extra["acme.com/project"], ["x"]);
    }
}
