//! Basic authentication.
//!
//! One thread hashes all passwords, and a hash can take a second. So that wrong passwords block no other client, a
//! password first waits for the earlier ones of its client at its route, and then for one from each other client of its
//! namespace. The thread thus serves the namespaces in turn.

use crate::download::ResponseBody;
use crate::failure::Failure;
use crate::hashes::verify;
use crate::tally::{Tally, counted_address};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::header::{AUTHORIZATION, WWW_AUTHENTICATE};
use http::{HeaderMap, Response, StatusCode};
use parking_lot::Mutex;
use ring::digest::{SHA256, digest};
use std::collections::{BTreeMap, HashSet};
use std::net::IpAddr;
use std::sync::Arc;
use steersman_domain::Str;

/// The waiting passwords of one client at one route, and the waiting clients of a namespace. Further ones get 503.
const MAX_WAITING: usize = 64;
/// The remembered passwords. Past this number, all are hashed again.
const MAX_KNOWN: usize = 10_000;
/// The length of a password. The time of a hash grows with it.
const MAX_PASSWORD_BYTES: usize = 256;

/// A lock that its waiters get in the order of their arrival.
type Turn = Arc<tokio::sync::Mutex<()>>;

#[derive(Debug, Default)]
pub(crate) struct Passwords {
    /// The passwords that were right, as digests with their hashes.
    known: Mutex<HashSet<Vec<u8>>>,
    clients: Tally<(u64, IpAddr), Turn>,
    namespaces: Tally<Str, Turn>,
}

/// A client that asks for access to a route.
pub(crate) struct Requester<'a> {
    pub(crate) address: IpAddr,
    pub(crate) route: u64,
    pub(crate) namespace: &'a Str,
}

/// Returns the hash of the user of a request, and the password in the request.
fn credentials(users: &BTreeMap<Str, Str>, headers: &HeaderMap) -> Option<(Str, Vec<u8>)> {
    let (scheme, encoded) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    let decoded = STANDARD.decode(encoded.trim()).ok()?;
    let colon = decoded.iter().position(|byte| *byte == b':')?;
    let password = &decoded[colon + 1..];
    if !scheme.eq_ignore_ascii_case("basic") || password.len() > MAX_PASSWORD_BYTES {
        return None;
    }
    let hash = users.get(str::from_utf8(&decoded[..colon]).ok()?)?;
    Some((hash.clone(), password.to_vec()))
}

fn busy() -> Failure {
    Failure::new(StatusCode::SERVICE_UNAVAILABLE, "too many password checks are in progress")
}

impl Passwords {
    /// Returns the response for a request without a right password.
    pub(crate) async fn check(
        &self,
        realm: &str,
        users: &BTreeMap<Str, Str>,
        headers: &HeaderMap,
        requester: &Requester<'_>,
    ) -> Result<Option<Response<ResponseBody>>, Failure> {
        if let Some((hash, password)) = credentials(users, headers)
            && self.is_right(hash, password, requester).await?
        {
            return Ok(None);
        }
        let mut response =
            Failure::new(StatusCode::UNAUTHORIZED, "this route requires a username and password").into_response();
        let challenge = format!("Basic realm=\"{}\"", realm.replace(['"', '\\'], "'"));
        response.headers_mut().insert(WWW_AUTHENTICATE, challenge.into_bytes().try_into().map_err(Failure::of_filter)?);
        Ok(Some(response))
    }

    async fn is_right(&self, hash: Str, password: Vec<u8>, requester: &Requester<'_>) -> Result<bool, Failure> {
        let key = [hash.as_bytes(), digest(&SHA256, &password).as_ref()].concat();
        if self.known.lock().contains(&key) {
            return Ok(true);
        }
        let client = (requester.route, counted_address(requester.address));
        let of_client = self.clients.enter(client, MAX_WAITING).ok_or_else(busy)?;
        let _turn_of_client = of_client.shared.lock().await;
        // A browser sends many requests at once, and an earlier one may have had the same password.
        if self.known.lock().contains(&key) {
            return Ok(true);
        }
        let of_namespace = self.namespaces.enter(requester.namespace.clone(), MAX_WAITING).ok_or_else(busy)?;
        let turn = of_namespace.shared.clone().lock_owned().await;
        // The thread keeps the turn, since it goes on hashing if the client leaves.
        let hashing = tokio::task::spawn_blocking(move || {
            let _place = of_namespace;
            let _turn = turn;
            verify(&password, &hash)
        });
        let is_right = hashing.await.map_err(Failure::of_filter)?;
        if is_right {
            let mut known = self.known.lock();
            if known.len() >= MAX_KNOWN {
                known.clear();
            }
            known.insert(key);
        }
        Ok(is_right)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::Ipv4Addr;
    use std::task::{Context, Poll, Waker};

    #[tokio::test]
    async fn the_wrong_passwords_of_one_client_keep_no_other_route_or_client_out() {
        let passwords = Passwords::default();
        let namespace = Str::from("default");
        let hash = Str::from("{SHA}hHrGBv3JQH2gJO6hwwO+jzDofvc=");
        let requester =
            |route, last| Requester { address: Ipv4Addr::new(192, 0, 2, last).into(), route, namespace: &namespace };
        let guesser = requester(1, 1);
        // The test holds the turn of the guesser, as a slow hash would.
        let first = passwords.clients.enter((1, guesser.address), MAX_WAITING).unwrap();
        let _turn = first.shared.lock().await;
        let mut guesses = Vec::new();
        for number in 1..=MAX_WAITING {
            let mut guess = Box::pin(passwords.is_right(hash.clone(), b"wrong".to_vec(), &guesser));
            let polled = guess.as_mut().poll(&mut Context::from_waker(Waker::noop()));
            assert_eq!(matches!(polled, Poll::Ready(Err(_))), number == MAX_WAITING);
            guesses.push(guess);
        }
        for other in [requester(2, 1), requester(1, 2)] {
            passwords.known.lock().clear();
            assert!(passwords.is_right(hash.clone(), b"a rather long password".to_vec(), &other).await.unwrap());
        }
    }
}
