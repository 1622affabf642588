//! The headers that end at the gateway (RFC 9110, 7.6.1), those that it adds, and the changes by rules.

use crate::client::{Client, address_value};
use crate::download::ResponseBody;
use crate::failure::Failure;
use crate::forwarding::is_forwarding;
use crate::upload::RequestBody;
use crate::visitor::Visitor;
use http::header::{CONNECTION, CONTENT_LENGTH, COOKIE, HOST, TE, TRANSFER_ENCODING, UPGRADE};
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, StatusCode, Version};
use steersman_application::gateway::HeaderChanges;

/// Returns the items of a list.
fn items(value: &HeaderValue, separator: u8) -> impl Iterator<Item = &[u8]> {
    value.as_bytes().split(move |byte| *byte == separator).map(<[u8]>::trim_ascii)
}

pub(crate) fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let pairs = headers.get_all(COOKIE).iter().flat_map(|value| items(value, b';'));
    pairs
        .filter_map(|pair| pair.utf8_chunks().next())
        .find_map(|pair| pair.valid().strip_prefix(name)?.strip_prefix('='))
}

/// Removes a header, with the spellings that gateways such as CGI read as the same.
pub(super) fn remove_spellings(headers: &mut HeaderMap, name: &str) {
    let is_same = |other: &&HeaderName| other.as_str().replace('_', "-") == name.replace('_', "-");
    headers.keys().filter(is_same).cloned().collect::<Vec<_>>().iter().for_each(|name| drop(headers.remove(name)));
}

/// The values of the hop-by-hop headers.
#[derive(Default)]
struct Hop {
    /// The value of `upgrade`.
    protocols: Option<HeaderValue>,
    asks_for_upgrade: bool,
    offers_http2: bool,
    takes_trailers: bool,
    codings: usize,
}

/// Removes the headers of the connection, and those that `also` selects. One pass is faster than a lookup for each name.
fn remove_hop_by_hop(headers: &mut HeaderMap, also: impl Fn(&HeaderName) -> bool) -> Hop {
    let mut hop = Hop::default();
    let mut removed = Vec::new();
    for (name, value) in &*headers {
        if name == CONNECTION {
            for option in items(value, b',').filter(|option| !option.eq_ignore_ascii_case(b"keep-alive")) {
                hop.asks_for_upgrade |= option.eq_ignore_ascii_case(b"upgrade");
                // The framing and the host must not be subject to the other side.
                removed.extend(HeaderName::from_bytes(option).ok().filter(|it| it != HOST && it != CONTENT_LENGTH));
            }
        } else if name == UPGRADE {
            hop.protocols.get_or_insert_with(|| value.clone());
            hop.offers_http2 |= items(value, b',').any(|protocol| matches!(protocol, [b'h' | b'H', b'2', ..]));
        } else if name == TE {
            hop.takes_trailers |= items(value, b',').any(|coding| coding == b"trailers");
        } else if name == TRANSFER_ENCODING {
            hop.codings += items(value, b',').count();
        } else if !matches!(name.as_str(), "keep-alive" | "proxy-connection") && !also(name) {
            continue;
        }
        removed.push(name.clone());
    }
    removed.iter().for_each(|name| drop(headers.remove(name)));
    hop
}

fn restore_upgrade(headers: &mut HeaderMap, protocols: Option<HeaderValue>) {
    if let Some(protocols) = protocols {
        headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
        headers.insert(UPGRADE, protocols);
    }
}

/// Returns whether a header of a request must not reach the backend.
fn is_withheld(name: &HeaderName, visitor: &Visitor) -> bool {
    let settings = &visitor.settings;
    let text = name.as_str();
    if settings.drops_underscores && text.contains('_') {
        return true;
    }
    if visitor.is_relayed {
        // A proxy that asks an authentication server names the target of its own request in this header.
        return is_forwarding(name) && text != "x-original-uri";
    }
    is_forwarding(name) || text == settings.forwarded_for_header.as_str()
}

/// Makes the headers of a client fit for a backend.
pub(crate) fn prepare_request(
    request: &mut Request<RequestBody>,
    client: &Client,
    visitor: &Visitor,
) -> Result<(), Failure> {
    let is_http2 = request.version() == Version::HTTP_2;
    let headers = request.headers_mut();
    let hop = remove_hop_by_hop(headers, |name| is_withheld(name, visitor));
    if hop.codings > 1 {
        return Err(Failure::new(StatusCode::NOT_IMPLEMENTED, "only the chunked transfer encoding is supported"));
    }
    // After an upgrade to HTTP/2, the client could send requests past the rules.
    restore_upgrade(headers, hop.protocols.filter(|_| hop.asks_for_upgrade && !hop.offers_http2));
    if hop.takes_trailers {
        headers.insert(TE, HeaderValue::from_static("trailers"));
    }
    if is_http2 && headers.get_all(COOKIE).iter().nth(1).is_some() {
        let all: Vec<&[u8]> = headers.get_all(COOKIE).iter().map(HeaderValue::as_bytes).collect();
        HeaderValue::try_from(all.join(&b"; "[..])).into_iter().for_each(|joined| _ = headers.insert(COOKIE, joined));
    }
    describe_visitor(headers, client, visitor);
    Ok(())
}

fn describe_visitor(headers: &mut HeaderMap, client: &Client, visitor: &Visitor) {
    let host = match &visitor.host {
        Some(host) => HeaderValue::try_from(host.as_str()).ok(),
        None => headers.get(HOST).cloned(),
    };
    if let Some(host) = host {
        headers.insert(const { HeaderName::from_static("x-forwarded-host") }, host);
    }

    let [own_address, own_port] = &client.forwarded;
    let address = if visitor.address == client.from { own_address.clone() } else { address_value(visitor.address) };
    let mut addresses = address.clone();
    if let Some(chain) = &visitor.chain {
        if visitor.settings.sends_all_addresses
            && let Ok(all) = HeaderValue::try_from([chain.as_bytes(), own_address.as_bytes()].join(&b", "[..]))
        {
            addresses = all;
        }
        headers.insert(const { HeaderName::from_static("x-original-forwarded-for") }, chain.clone());
    }
    headers.insert(const { HeaderName::from_static("x-forwarded-for") }, addresses);
    headers.insert(const { HeaderName::from_static("x-real-ip") }, address);

    let scheme = HeaderValue::from_static(visitor.scheme());
    headers.insert(const { HeaderName::from_static("x-forwarded-proto") }, scheme.clone());
    headers.insert(const { HeaderName::from_static("x-forwarded-scheme") }, scheme.clone());
    headers.insert(const { HeaderName::from_static("x-scheme") }, scheme);
    let port = if visitor.port == client.port() { own_port.clone() } else { visitor.port.into() };
    headers.insert(const { HeaderName::from_static("x-forwarded-port") }, port);
}

/// Makes the headers of a backend fit for a client.
pub(crate) fn prepare_response(response: &mut Response<ResponseBody>) {
    let names_protocols = matches!(response.status(), StatusCode::SWITCHING_PROTOCOLS | StatusCode::UPGRADE_REQUIRED);
    // A 204 has no body, whatever its length says. A client with HTTP/2 refuses a response whose length is wrong.
    let has_wrong_length = response.status() == StatusCode::NO_CONTENT
        && response.headers().get_all(CONTENT_LENGTH).iter().any(|length| length != "0");
    let headers = response.headers_mut();
    let hop = remove_hop_by_hop(headers, |_| false);
    if hop.codings > 0 || has_wrong_length {
        headers.remove(CONTENT_LENGTH);
    }
    if names_protocols {
        restore_upgrade(headers, hop.protocols);
    }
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
