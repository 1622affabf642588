//! The headers that end at the gateway (RFC 9110, 7.6.1), those that it adds, and the changes by rules.

use crate::client::Client;
use crate::download::ResponseBody;
use crate::failure::Failure;
use crate::upload::RequestBody;
use http::header::{
    CONNECTION, CONTENT_LENGTH, COOKIE, EXPECT, FORWARDED, HOST, PROXY_AUTHORIZATION, TE, TRANSFER_ENCODING, UPGRADE,
};
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, StatusCode, Version};
use hyper::body::Body as _;
use steersman_application::gateway::HeaderChanges;

/// Returns the items of all headers of a name.
fn items<'a>(headers: &'a HeaderMap, name: &HeaderName, separator: u8) -> impl Iterator<Item = &'a str> + use<'a> {
    let all =
        headers.get_all(name).iter().flat_map(move |value| value.as_bytes().split(move |byte| *byte == separator));
    all.filter_map(|item| item.trim_ascii().utf8_chunks().next()).map(|start| start.valid())
}

pub(crate) fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    items(headers, &COOKIE, b';').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
}

/// Removes the headers that `is_removed` selects. It is rarely true, so one pass is faster than a lookup for each name.
fn remove(headers: &mut HeaderMap, is_removed: impl Fn(&HeaderName) -> bool) {
    let names: Vec<HeaderName> = headers.keys().filter(|name| is_removed(name)).cloned().collect();
    names.iter().for_each(|name| drop(headers.remove(name)));
}

/// Removes a header, with the spellings that gateways such as CGI read as the same.
pub(super) fn remove_spellings(headers: &mut HeaderMap, name: &str) {
    remove(headers, |other| other.as_str().replace('_', "-") == name.replace('_', "-"));
}

/// Removes the headers of the connection, but keeps or restores those of an upgrade.
fn remove_hop_by_hop(headers: &mut HeaderMap, upgrade: Option<HeaderValue>) {
    // The framing and the host must not be subject to the other side.
    let named = items(headers, &CONNECTION, b',').filter(|name| !name.eq_ignore_ascii_case("keep-alive"));
    let named =
        named.filter_map(|name| HeaderName::try_from(name).ok()).filter(|name| name != HOST && name != CONTENT_LENGTH);
    named.collect::<Vec<_>>().iter().for_each(|name| drop(headers.remove(name)));
    let own = [CONNECTION, TE, TRANSFER_ENCODING, UPGRADE];
    remove(headers, |name| own.contains(name) || matches!(name.as_str(), "keep-alive" | "proxy-connection"));
    if let Some(protocol) = upgrade {
        headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
        headers.insert(UPGRADE, protocol);
    }
}

/// Returns whether a header tells backends about the client, so that the client must not set it.
fn is_forwarding(name: &HeaderName) -> bool {
    let text = name.as_str();
    [EXPECT, FORWARDED, PROXY_AUTHORIZATION].contains(name)
        || text == "proxy"
        || text.starts_with('x') && {
            let text = text.replace('_', "-");
            let own = ["for", "host", "port", "proto", "scheme", "ssl", "prefix", "server", "uri", "client-cert"];
            text == "x-real-ip" || text.strip_prefix("x-forwarded-").is_some_and(|rest| own.contains(&rest))
        }
}

/// Makes the headers of a client fit for a backend.
pub(crate) fn prepare_request(request: &mut Request<RequestBody>, client: &Client) -> Result<(), Failure> {
    let is_unsized = request.body().size_hint().exact().is_none();
    let is_http2 = request.version() == Version::HTTP_2;
    let headers = request.headers_mut();
    if items(headers, &TRANSFER_ENCODING, b',').count() > 1 {
        return Err(Failure::new(StatusCode::NOT_IMPLEMENTED, "the only transfer coding is chunked"));
    }
    // After an upgrade to HTTP/2, the client could send requests past the rules.
    let is_upgrade = items(headers, &CONNECTION, b',').any(|name| name.eq_ignore_ascii_case("upgrade"))
        && !items(headers, &UPGRADE, b',').any(|protocol| protocol.to_lowercase().starts_with("h2"));
    let has_trailers = items(headers, &TE, b',').any(|coding| coding == "trailers");
    remove_hop_by_hop(headers, headers.get(UPGRADE).filter(|_| is_upgrade).cloned());
    remove(headers, is_forwarding);
    if has_trailers {
        headers.insert(TE, HeaderValue::from_static("trailers"));
    }
    // Without it, the body of a GET would be dropped. HTTP/2 removes it again.
    if is_unsized {
        headers.insert(TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
    }
    if is_http2 && headers.get_all(COOKIE).iter().nth(1).is_some() {
        let all: Vec<&[u8]> = headers.get_all(COOKIE).iter().map(HeaderValue::as_bytes).collect();
        HeaderValue::try_from(all.join(&b"; "[..])).into_iter().for_each(|joined| _ = headers.insert(COOKIE, joined));
    }
    let [address, port] = client.forwarded.clone();
    let scheme = HeaderValue::from_static(client.scheme());
    let host = headers.get(HOST).cloned();
    headers.reserve(5);
    headers.extend(host.map(|host| (const { HeaderName::from_static("x-forwarded-host") }, host)));
    headers.insert(const { HeaderName::from_static("x-forwarded-for") }, address.clone());
    headers.insert(const { HeaderName::from_static("x-real-ip") }, address);
    headers.insert(const { HeaderName::from_static("x-forwarded-proto") }, scheme);
    headers.insert(const { HeaderName::from_static("x-forwarded-port") }, port);
    Ok(())
}

/// Makes the headers of a backend fit for a client.
pub(crate) fn prepare_response(response: &mut Response<ResponseBody>) {
    let upgrade =
        response.headers().get(UPGRADE).filter(|_| response.status() == StatusCode::SWITCHING_PROTOCOLS).cloned();
    let headers = response.headers_mut();
    if headers.contains_key(TRANSFER_ENCODING) {
        headers.remove(CONTENT_LENGTH);
    }
    remove_hop_by_hop(headers, upgrade);
}

/// Applies the changes of a rule. They cannot change the framing.
pub(super) fn change(changes: &HeaderChanges, headers: &mut HeaderMap) {
    let name =
        |text: &str| HeaderName::try_from(text).ok().filter(|it| it != CONTENT_LENGTH && it != TRANSFER_ENCODING);
    changes.remove.iter().filter_map(|text| name(text)).for_each(|name| drop(headers.remove(name)));
    for (is_set, pairs) in [(true, &changes.set), (false, &changes.add)] {
        for (name, value) in
            pairs.iter().filter_map(|(text, value)| name(text).zip(HeaderValue::from_bytes(value.as_bytes()).ok()))
        {
            if is_set {
                headers.remove(&name);
            }
            headers.append(name, value);
        }
    }
}
