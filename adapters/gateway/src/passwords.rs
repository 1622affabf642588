//! Basic authentication, with the hashes of `htpasswd`.

use crate::download::ResponseBody;
use crate::failure::Failure;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::header::{AUTHORIZATION, WWW_AUTHENTICATE};
use http::{HeaderMap, Response, StatusCode};
use md5::{Digest as _, Md5};
use parking_lot::Mutex;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA256, digest};
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use steersman_domain::Str;
use tokio::sync::Semaphore;

/// The passwords that wait for the one thread that hashes them. Further ones get the status 503.
const MAX_WAITING: usize = 64;
/// The remembered passwords. Past this number, all are hashed again.
const MAX_KNOWN: usize = 10_000;
/// The length of a password. The time of a hash grows with it.
const MAX_PASSWORD_BYTES: usize = 256;

/// The passwords that were right, as digests with their hashes.
#[derive(Debug)]
pub(crate) struct Passwords {
    known: Mutex<HashSet<Vec<u8>>>,
    waiting: Arc<Semaphore>,
}

impl Default for Passwords {
    fn default() -> Self {
        Passwords { known: Mutex::default(), waiting: Arc::new(Semaphore::new(MAX_WAITING)) }
    }
}

/// Returns Apache's variant of the MD5 crypt, which is the default of `htpasswd`.
fn apr1(password: &[u8], salt: &str) -> String {
    let md5 = |parts: &[&[u8]]| Md5::digest(parts.concat()).to_vec();
    let mixed: Vec<u8> = md5(&[password, salt.as_bytes(), password]).into_iter().cycle().take(password.len()).collect();
    let bits = (0..usize::BITS - password.len().leading_zeros())
        .map(|bit| if password.len() >> bit & 1 == 1 { 0 } else { password[0] });
    let mut hash = md5(&[password, b"$apr1$", salt.as_bytes(), &mixed, &bits.collect::<Vec<_>>()]);
    for round in 0..1000 {
        let [first, last] = if round % 2 == 1 { [password, &hash] } else { [&hash, password] };
        hash = md5(&[
            first,
            if round % 3 > 0 { salt.as_bytes() } else { &[] },
            if round % 7 > 0 { password } else { &[] },
            last,
        ]);
    }
    let mut text = format!("$apr1${salt}$");
    for group in [&[0, 6, 12][..], &[1, 7, 13], &[2, 8, 14], &[3, 9, 15], &[4, 10, 5], &[11]] {
        let value = group.iter().fold(0, |value, at| value << 8 | usize::from(hash[*at]));
        let digits = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
        text.extend((0..=group.len()).map(|place| char::from(digits[value >> (6 * place) & 63])));
    }
    text
}

fn verify(password: &[u8], hash: &str) -> bool {
    let computed = match hash.split('$').collect::<Vec<_>>()[..] {
        ["", "apr1", salt, _] => apr1(password, salt),
        ["", _, _, _] => return bcrypt::verify(password, hash).unwrap_or(false),
        _ => format!("{{SHA}}{}", STANDARD.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, password))),
    };
    // The time of this comparison says nothing about the hash.
    digest(&SHA256, computed.as_bytes()).as_ref() == digest(&SHA256, hash.as_bytes()).as_ref()
}

impl Passwords {
    /// Returns the response for a request without a right password.
    pub(crate) async fn check(
        &self,
        realm: &str,
        users: &BTreeMap<Str, Str>,
        headers: &HeaderMap,
    ) -> Result<Option<Response<ResponseBody>>, Failure> {
        let given = || {
            let (scheme, encoded) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
            let mut user = STANDARD.decode(encoded.trim()).ok().filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
            let password = user.split_off(user.iter().position(|byte| *byte == b':')?).split_off(1);
            Some((users.get(str::from_utf8(&user).ok()?)?.clone(), password))
                .filter(|it| it.1.len() <= MAX_PASSWORD_BYTES)
        };
        if let Some((hash, password)) = given() {
            let key = [hash.as_bytes(), digest(&SHA256, &password).as_ref()].concat();
            if self.known.lock().contains(&key) {
                return Ok(None);
            }
            let busy = |_| Failure::new(StatusCode::SERVICE_UNAVAILABLE, "too many passwords are being checked");
            let permit = self.waiting.clone().try_acquire_owned().map_err(busy)?;
            if tokio::task::spawn_blocking(move || (verify(&password, &hash), permit).0)
                .await
                .map_err(Failure::of_filter)?
            {
                let mut known = self.known.lock();
                if known.len() >= MAX_KNOWN {
                    known.clear();
                }
                known.insert(key);
                return Ok(None);
            }
        }
        let mut response =
            Failure::new(StatusCode::UNAUTHORIZED, "the route needs a user and a password").into_response();
        let challenge = format!("Basic realm=\"{}\"", realm.replace(['"', '\\'], "'"));
        response.headers_mut().insert(WWW_AUTHENTICATE, challenge.into_bytes().try_into().map_err(Failure::of_filter)?);
        Ok(Some(response))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The hashes are those of `htpasswd` with `-m`, `-B` and `-s`.
    #[test]
    fn each_kind_of_hash_admits_only_its_password() {
        for hash in [
            "$apr1$vAV6Ywpi$n7oGxHca2VY68OA9AKBt11",
            "$2y$05$3D1ZkWC9hJHRp8I0bfKCZOL5c8SdtcUo.z4riy4u4owziBpUll6wq",
            "{SHA}hHrGBv3JQH2gJO6hwwO+jzDofvc=",
        ] {
            assert!(verify(b"a rather long password", hash), "{hash}");
            assert!(!verify(b"a rather long passwore", hash) && !verify(b"", hash), "{hash}");
        }
    }
}
