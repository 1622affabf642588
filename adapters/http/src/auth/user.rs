//! The credentials by which requests name their user.

use crate::auth::pki::Peer;
use crate::wire::websocket;
use http::{HeaderMap, header};
use sha2::{Digest as _, Sha256};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use steersman_apiserver::access::user::User;

impl From<&Peer> for User {
    fn from(peer: &Peer) -> Self {
        User { name: peer.user.as_str().into(), groups: peer.groups.clone().into() }
    }
}

/// Bearer tokens, stored as hashes so that a memory dump does not reveal them.
#[derive(Clone, Debug, Default)]
pub struct TokenTable(Arc<BTreeMap<[u8; 32], (User, String)>>);

impl TokenTable {
    /// Creates a table from pairs of token and user.
    pub fn new(tokens: impl IntoIterator<Item = (String, User)>) -> Self {
        Self::with_uids(tokens.into_iter().map(|(token, user)| (token, user, String::new())))
    }

    /// Creates a table from tokens with their users and the UIDs of those.
    pub fn with_uids(tokens: impl IntoIterator<Item = (String, User, String)>) -> Self {
        TokenTable(Arc::new(tokens.into_iter().map(|(token, user, uid)| (hash(&token), (user, uid))).collect()))
    }

    pub(crate) fn find(&self, token: &str) -> Option<&(User, String)> {
        self.0.get(&hash(token))
    }
}

fn hash(token: &str) -> [u8; 32] {
    Sha256::digest(token.as_bytes()).into()
}

/// Returns the bearer token of a request.
pub(crate) fn bearer(headers: &HeaderMap) -> Option<Cow<'_, str>> {
    let Some(value) = headers.get(header::AUTHORIZATION) else {
        return websocket::bearer_token(headers).map(Cow::Owned);
    };
    let (scheme, token) = value.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then_some(token.trim().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_are_found_by_their_hash() {
        let table = TokenTable::new([("secret".to_owned(), User::master("ci"))]);
        let with = |value: &'static str| {
            let mut headers = HeaderMap::new();
            headers.insert(header::AUTHORIZATION, header::HeaderValue::from_static(value));
            bearer(&headers).and_then(|token| table.find(&token).map(|(user, _)| user.clone()))
        };
        assert_eq!(with("Bearer secret"), Some(User::master("ci")));
        assert!(with("Bearer wrong").is_none() && with("Basic secret").is_none());
        assert_eq!(bearer(&HeaderMap::new()), None);
        assert!(!format!("{table:?}").contains("secret"));
    }
}
