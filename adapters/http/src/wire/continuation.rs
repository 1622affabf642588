//! Continue tokens of paginated lists: the revision of the list, and the last key of the previous
//! page.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use steersman_apiserver::status::Failure;
use steersman_domain::{Key, Kind, Revision, StoredKey};

#[derive(Serialize, Deserialize)]
struct Token {
    v: String,
    /// 0 continues with the current state.
    rv: u64,
    ns: String,
    name: String,
    /// Unix time of the first page.
    since: Option<i64>,
}

const VERSION: &str = "steersman/v1";

/// Position at which a list continues.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Continuation {
    /// `None`: the current state, which is not consistent with the previous pages.
    pub(crate) at: Option<Revision>,
    pub(crate) after: Key,
    /// Unix time of the first page.
    pub(crate) since: Option<i64>,
}

impl Continuation {
    pub(crate) fn is_expired(&self, now: i64, lifetime: Duration) -> bool {
        let lifetime = i64::try_from(lifetime.as_secs()).unwrap_or(i64::MAX);
        self.since.is_some_and(|since| now.saturating_sub(since) > lifetime)
    }

    pub(crate) fn encode(&self) -> String {
        let after = StoredKey::of(&self.after);
        let ns = after.namespace.to_owned();
        let name = after.name.to_string();
        let token = Token { v: VERSION.into(), rv: self.at.map_or(0, |r| r.0), ns, name, since: self.since };
        URL_SAFE_NO_PAD.encode(serde_json::to_vec(&token).unwrap_or_default())
    }

    pub(crate) fn decode(kind: Kind, text: &str) -> Result<Self, Failure> {
        let bad = || Failure::bad_request("continue key is not valid: start a new list without the continue parameter");
        let bytes = URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).map_err(|_| bad())?;
        let token: Token = serde_json::from_slice(&bytes).map_err(|_| bad())?;
        if token.v != VERSION || token.name.is_empty() {
            return Err(bad());
        }
        let at = (token.rv > 0).then_some(Revision(token.rv));
        let after = StoredKey::decode(StoredKey::stored_kind(kind), &token.ns, &token.name);
        Ok(Continuation { at, after, since: token.since })
    }
}

/// Returns the error for a continue token whose revision is compacted. It contains a token that
/// continues inconsistently.
pub(crate) fn expired(from: &Continuation) -> Failure {
    let mut failure = Failure::new(
        http::StatusCode::GONE,
        "Expired",
        "The provided continue parameter is too old to display a consistent list result. You can start a new list without \
         the continue parameter, or use the continue token in this response to retrieve the remainder of the results. \
         Continuing with the provided token results in an inconsistent list - objects that were created, modified, or \
         deleted between the time the first chunk was returned and now may show up in the list.",
    );
    failure.continuation = Some(Continuation { at: None, after: from.after.clone(), since: None }.encode());
    failure
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_round_trip_and_invalid_ones_are_rejected() {
        let token = Continuation { at: Some(Revision(7)), after: Key::new(Kind::Pod, "d", "a"), since: Some(9) };
        assert_eq!(Continuation::decode(Kind::Pod, &token.encode()), Ok(token.clone()));
        let token = Continuation { after: steersman_domain::dynamic::builtin::ROLE.key("d", "a"), ..token };
        assert_eq!(Continuation::decode(Kind::Dynamic, &token.encode()), Ok(token));
        for text in ["x", "e30", "%%%"] {
            assert!(Continuation::decode(Kind::Pod, text).is_err(), "{text}");
        }
    }
}
