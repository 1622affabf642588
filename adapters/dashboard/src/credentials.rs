//! The two secrets with which a browser proves its session.
//!
//! Scripts cannot read the cookie, but browsers send it to every port of the host, including those of containers. The page
//! key is in the storage of the dashboard's origin, which includes the port. Neither secret is of any use alone.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::{HeaderMap, HeaderValue, header};

/// The request header with the page key.
const KEY_HEADER: &str = "steersman-page-key";
/// Prefix of the subprotocol with the page key. Browsers cannot set headers on WebSockets.
const KEY_PROTOCOL: &str = "steersman-page-key.";

/// Returns 192 random bits as text that is valid in URLs, cookies and subprotocols.
pub(crate) fn random_secret() -> Result<String, getrandom::Error> {
    let mut bits = [0; 24];
    getrandom::fill(&mut bits)?;
    Ok(URL_SAFE_NO_PAD.encode(bits))
}

/// The secrets of a session.
#[derive(Clone)]
pub(crate) struct Credentials {
    pub(crate) cookie: String,
    pub(crate) page_key: String,
}

impl Credentials {
    pub(crate) fn generate() -> Result<Self, getrandom::Error> {
        Ok(Credentials { cookie: random_secret()?, page_key: random_secret()? })
    }

    /// Returns the credentials of a request if it has both secrets. Removes the page key from the subprotocols, because
    /// those are forwarded to the API.
    pub(crate) fn take(headers: &mut HeaderMap, cookie_name: &str) -> Option<Self> {
        let in_header = headers.get(KEY_HEADER).and_then(|key| key.to_str().ok()).map(str::to_owned);
        let page_key = take_protocol_key(headers).or(in_header)?;
        let lines = headers.get_all(header::COOKIE).into_iter().filter_map(|line| line.to_str().ok());
        let mut pairs = lines.flat_map(|line| line.split(';')).filter_map(|pair| pair.trim().split_once('='));
        let (_, cookie) = pairs.find(|(name, _)| *name == cookie_name)?;
        Some(Credentials { cookie: cookie.to_owned(), page_key })
    }

    /// Returns the secret that identifies the session.
    pub(crate) fn joined(&self) -> String {
        format!("{}.{}", self.cookie, self.page_key)
    }
}

/// Removes the page key from a request, and returns whether there was one. Only scripts can add it.
pub(crate) fn remove_page_key(headers: &mut HeaderMap) -> bool {
    take_protocol_key(headers).is_some() || headers.remove(KEY_HEADER).is_some()
}

fn take_protocol_key(headers: &mut HeaderMap) -> Option<String> {
    let lines = headers.get_all(header::SEC_WEBSOCKET_PROTOCOL).into_iter().filter_map(|line| line.to_str().ok());
    let protocols = lines.flat_map(|line| line.split(',')).map(str::trim);
    let (keys, others): (Vec<&str>, Vec<&str>) = protocols.partition(|protocol| protocol.starts_with(KEY_PROTOCOL));
    let key = keys.first()?.strip_prefix(KEY_PROTOCOL)?.to_owned();
    let others = HeaderValue::try_from(others.join(", ")).ok().filter(|others| !others.is_empty());
    headers.remove(header::SEC_WEBSOCKET_PROTOCOL);
    headers.extend(others.map(|others| (header::SEC_WEBSOCKET_PROTOCOL, others)));
    Some(key)
}
