//! Join tokens. A token is created for an operator and stored as a hash in a Secret. It contains the
//! fingerprint of the CA, so the client verifies the server before it sends the secret.

use crate::auth::pki::Authority;
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use sha2::{Digest as _, Sha256};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use steersman_apiserver::status::Failure;
use steersman_application::client::{ApiError, Client as _, WriteOptions};
use steersman_application::controllers::cluster::tokens::{EXPIRATION, JOIN_TOKEN};
use steersman_domain::{Key, Kind, Resource, Secret, Stored, Str, Time, names};
use steersman_driver::api::Api;

const NAMESPACE: &str = "kube-system";
const HASH: &str = "token-secret-sha256";
/// Key in the Secret for the role that the token grants.
const USAGE: &str = "usage";

/// A join token: `<ca-fingerprint>.<id>.<secret>`.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinToken {
    /// SHA-256 of the CA certificate, in hexadecimal.
    pub fingerprint: String,
    /// ID of the token, which is not secret.
    pub id: String,
    pub(crate) secret: String,
}

/// Role that a token grants.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Joins {
    /// A node, which gets the rights of a node agent.
    #[default]
    Node,
    /// A server, which gets full access.
    Server,
}

impl Joins {
    fn as_str(self) -> &'static str {
        match self {
            Joins::Node => "node",
            Joins::Server => "server",
        }
    }

    /// Returns the command that creates such a token.
    fn create_command(self) -> &'static str {
        match self {
            Joins::Node => "steer token create",
            Joins::Server => "steer cluster add",
        }
    }

    /// Returns the same error for every invalid token, so that it reveals nothing to strangers.
    pub(crate) fn invalid_token(self) -> Failure {
        let message = format!(
            "the join token is invalid, expired or already used: create a new one with `{}`",
            self.create_command()
        );
        Failure { message, ..Failure::unauthorized() }
    }
}

/// Error for text that is not a join token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid join token: copy the whole <ca-fingerprint>.<id>.<secret> from `steer token create`")]
pub struct InvalidToken;

impl JoinToken {
    /// Parses the text form.
    ///
    /// # Errors
    /// If the text does not have the three parts.
    pub fn parse(text: &str) -> Result<Self, InvalidToken> {
        let mut parts = text.trim().split('.').map(str::to_owned);
        let (Some(fingerprint), Some(id), Some(secret), None) =
            (parts.next(), parts.next(), parts.next(), parts.next())
        else {
            return Err(InvalidToken);
        };
        let hex = fingerprint.len() == 64 && fingerprint.bytes().all(|b| b.is_ascii_hexdigit());
        if !hex || names::label(&id).is_err() || secret.len() < 16 {
            return Err(InvalidToken);
        }
        Ok(JoinToken { fingerprint: fingerprint.to_ascii_lowercase(), id, secret })
    }

    /// Returns the text form, including the secret.
    pub fn reveal(&self) -> String {
        format!("{}.{}.{}", self.fingerprint, self.id, self.secret)
    }
}

impl fmt::Debug for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JoinToken").field("id", &self.id).finish_non_exhaustive()
    }
}

fn hash(secret: &str) -> String {
    hex::encode(Sha256::digest(secret))
}

fn key(id: &str) -> Key {
    Key::new(Kind::Secret, NAMESPACE, &format!("bootstrap-token-{id}"))
}

/// Creates a token with which one node or one server can join within `lifetime`.
///
/// # Errors
/// If the token cannot be stored.
pub async fn create_join_token(
    api: &Api,
    authority: &Authority,
    (joins, lifetime): (Joins, Duration),
) -> Result<JoinToken, ApiError> {
    let random = || api.entropy().random();
    let id = format!("{}{}", names::suffix(random()), names::suffix(random()));
    let bits: Vec<u8> = (0..3).flat_map(|_| random().to_be_bytes()).collect();
    // Dots separate the parts of a token, and this alphabet contains none.
    let token = JoinToken { fingerprint: authority.fingerprint(), id, secret: URL_SAFE_NO_PAD.encode(bits) };
    let mut secret = Secret { kind: JOIN_TOKEN.into(), ..Secret::default() };
    let secret_key = key(&token.id);
    secret.metadata.name = secret_key.name;
    secret.metadata.namespace = secret_key.namespace;
    secret.string_data.insert(HASH, hash(&token.secret).into());
    secret.string_data.insert(USAGE, joins.as_str().into());
    secret.string_data.insert(EXPIRATION, api.now().after(lifetime).to_string().into());
    api.create(Secret::into_object(Arc::new(secret)), &WriteOptions::default()).await?;
    Ok(token)
}

/// Compares two strings in constant time.
fn constant_time_eq(a: &str, b: &str) -> bool {
    a.len() == b.len() && a.bytes().zip(b.bytes()).fold(0, |d, (x, y)| d | (x ^ y)) == 0
}

fn entry(secret: &Secret, name: &str) -> Option<String> {
    let bytes = STANDARD.decode(secret.data.get(name)?.as_bytes()).ok()?;
    String::from_utf8(bytes).ok()
}

/// Returns the Secret of a valid token, given as `<id>.<secret>`.
///
/// # Errors
/// If the token is wrong, used, expired or for something else.
pub(crate) async fn check_join_token(api: &Api, token: &str, joins: Joins) -> Result<Arc<Stored>, Failure> {
    let invalid = || joins.invalid_token();
    let (id, secret) = token.split_once('.').ok_or_else(invalid)?;
    let stored = api.get(&key(id)).await.map_err(|error| match error {
        ApiError::Unavailable(_) | ApiError::Late(_) => Failure::from(error),
        _ => invalid(),
    })?;
    let record = stored.typed::<Secret>().filter(|s| s.kind == Str::new_static(JOIN_TOKEN)).ok_or_else(invalid)?;
    let hash_matches = entry(record, HASH).is_some_and(|record| constant_time_eq(&record, &hash(secret)));
    let expires = entry(record, EXPIRATION).and_then(|t| Time::parse(&t).ok());
    if !hash_matches || expires.is_none_or(|at| at <= api.now()) {
        return Err(invalid());
    }
    // The usage is revealed only to clients that know the secret.
    let usage = entry(record, USAGE).unwrap_or_else(|| Joins::Node.as_str().to_owned());
    if usage != joins.as_str() {
        let message = format!("this token is for a {usage}, not for a {}", joins.as_str());
        let expected = joins.as_str();
        return Err(Failure::forbidden(format!(
            "{message}: create a token for a {expected} with `{}`",
            joins.create_command()
        )));
    }
    Ok(stored)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_round_trip() {
        let text = format!("{}.abc.{}", "a".repeat(64), "s".repeat(32));
        let token = JoinToken::parse(&text).expect("a token");
        assert_eq!(token.reveal(), text);
        assert!(!format!("{token:?}").contains("ssss"));
        for text in ["", "a.b.c", "a.b", &format!("{text}.x")] {
            assert_eq!(JoinToken::parse(text), Err(InvalidToken), "{text}");
        }
    }

    #[test]
    fn constant_time_eq_detects_every_difference() {
        assert!(
            constant_time_eq("abc", "abc")
                && !constant_time_eq("abc", "abd")
                && !constant_time_eq("abc", "ab")
                && !constant_time_eq("", "a")
        );
    }
}
