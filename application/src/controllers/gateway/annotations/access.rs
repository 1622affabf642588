//! The annotations that restrict access: by the client's address, by a password, or by the decision of a server.

use super::reader::{Reader, header_text, list, number};
use crate::controllers::gateway::backends::service_of_name;
use crate::controllers::gateway::certificates::secret_text;
use crate::controllers::gateway::view::View;
use crate::gateway::{AddressRanges, ExternalAuth, Filter, HeaderChanges, Options, parse_range};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::ops::RangeInclusive;
use std::sync::Arc;
use steersman_domain::views::Verbatim;
use steersman_domain::{Secret, Str};

/// The highest cost of bcrypt that the gateway verifies. At this cost, one password takes about a second.
const MAX_BCRYPT_COST: u8 = 14;
/// The most rounds of SHA crypt, for the same reason.
const MAX_SHA_ROUNDS: u32 = 1_000_000;
/// The longest salt that MD5 crypt has.
const MAX_MD5_SALT: usize = 8;

/// Returns the filters for the addresses of clients. `whitelist` is the former name of `allowlist`.
pub(super) fn client_ranges(reader: &mut Reader<'_>, options: &mut Options) -> Vec<Filter> {
    let mut filters = Vec::new();
    if let Some(denied) = client_list(reader, "denylist-source-range") {
        filters.push(Filter::Clients(false, denied.ipv4));
        options.denied_ipv6 = denied.ipv6;
    }
    for name in ["allowlist-source-range", "whitelist-source-range"] {
        if let Some(allowed) = client_list(reader, name) {
            filters.push(Filter::Clients(true, allowed.ipv4));
            options.allowed_ipv6.push(allowed.ipv6);
        }
    }
    filters
}

/// A list of addresses and CIDR ranges.
#[derive(Default)]
struct ClientList {
    ipv4: Vec<RangeInclusive<Ipv4Addr>>,
    ipv6: AddressRanges,
}

/// Takes a list of clients. An invalid item makes the whole list invalid.
fn client_list(reader: &mut Reader<'_>, name: &str) -> Option<ClientList> {
    let text = reader.take(name, Some)?;
    let mut clients = ClientList::default();
    for item in list(text) {
        match parse_range(item).map(RangeInclusive::into_inner) {
            Some((IpAddr::V4(first), IpAddr::V4(last))) => clients.ipv4.push(first..=last),
            Some((first, last)) => clients.ipv6.0.push(first..=last),
            None => {
                reader.reject(name, format!("{item:?} is not an IP address or CIDR range"));
                return None;
            }
        }
    }
    Some(clients)
}

/// The layout of a Secret with passwords.
#[derive(Clone, Copy)]
enum SecretLayout {
    /// The key `auth` has a file of `htpasswd`.
    File,
    /// Each key is the name of a user, and its value is the hash of the password.
    Map,
}

impl SecretLayout {
    fn parse(text: &str) -> Option<Self> {
        match text {
            "auth-file" => Some(SecretLayout::File),
            "auth-map" => Some(SecretLayout::Map),
            _ => None,
        }
    }
}

/// Returns the filters that ask for a password and for the decision of a server.
pub(super) fn authentication(reader: &mut Reader<'_>, view: &mut View<'_>) -> Vec<Filter> {
    let basic = basic_auth(reader, view);
    let external = external_auth(reader, view);
    // The server sees the password, but the backend does not. The server may replace the header with its own.
    let is_replaced = external.as_ref().is_some_and(|auth| auth.headers.iter().any(|name| name == "authorization"));
    let hides_password = basic.is_some() && !is_replaced;

    let mut filters = Vec::from_iter(basic);
    filters.extend(external.map(Filter::ExternalAuth));
    if hides_password {
        let remove = vec!["authorization".into()];
        filters.push(Filter::RequestHeaders(HeaderChanges { remove, ..HeaderChanges::default() }));
    }
    filters
}

fn basic_auth(reader: &mut Reader<'_>, view: &mut View<'_>) -> Option<Filter> {
    if !reader.take_keyword("auth-type", "basic") {
        return None;
    }
    let realm = reader.take("auth-realm", header_text).unwrap_or("Authentication required".into());
    let layout = reader.take("auth-secret-type", SecretLayout::parse).unwrap_or(SecretLayout::File);
    let name = reader.take("auth-secret", Some).unwrap_or_default();

    // The annotation may have the form `NAMESPACE/NAME`, but only with the namespace of the Ingress.
    let namespace = view.source.namespace.clone();
    let local_name = name.strip_prefix(&format!("{namespace}/")).unwrap_or(name);
    let secret = view.get::<Secret>(&namespace, local_name);
    let file = secret.and_then(|secret| password_file(secret, layout)).unwrap_or_default();
    let users = parse_password_file(&file);

    if users.is_empty() {
        reader.reject("auth-secret", format!("Secret {name:?} does not exist in this namespace, or contains no users"));
    } else if let Some((user, _)) = users.iter().find(|(_, hash)| !is_verifiable(hash)) {
        let reason = format!(
            "the password hash for user {user} is unsupported or too expensive to verify: create it with `htpasswd -B`"
        );
        reader.reject("auth-secret", reason);
    }
    Some(Filter::BasicAuth(realm, users))
}

/// Returns the passwords in a Secret as lines of the form `USER:HASH`.
fn password_file(secret: &Secret, layout: SecretLayout) -> Option<String> {
    match layout {
        SecretLayout::File => secret_text(secret, "auth"),
        SecretLayout::Map => {
            let mut file = String::new();
            for user in secret.data.keys() {
                let hash = secret_text(secret, user)?;
                file.push_str(&format!("{user}:{hash}\n"));
            }
            Some(file)
        }
    }
}

/// Returns the hash of each user.
fn parse_password_file(file: &str) -> BTreeMap<Str, Str> {
    let mut users = BTreeMap::new();
    for line in file.lines().filter(|line| !line.starts_with('#')) {
        // A comment may follow as a third field.
        let mut fields = line.split(':');
        if let Some((user, hash)) = fields.next().zip(fields.next()) {
            users.insert(user.into(), hash.trim().into());
        }
    }
    users
}

/// Returns whether the gateway can verify passwords against a hash.
fn is_verifiable(hash: &str) -> bool {
    let parts: Vec<&str> = hash.split('$').collect();
    match parts[..] {
        ["", "apr1" | "1", salt, _] => salt.len() <= MAX_MD5_SALT,
        ["", "5" | "6", _, _] => true,
        ["", "5" | "6", rounds, _, _] => {
            let rounds = rounds.strip_prefix("rounds=").and_then(number::<u32>);
            rounds.is_some_and(|rounds| (1000..=MAX_SHA_ROUNDS).contains(&rounds))
        }
        ["", "2a" | "2b" | "2y", cost, _] => number::<u8>(cost).is_some_and(|cost| cost <= MAX_BCRYPT_COST),
        _ => hash.starts_with("{SHA}"),
    }
}

/// The URL of a server that decides about requests.
pub(crate) struct AuthUrl<'a> {
    text: Str,
    is_secure: bool,
    pub(crate) host: &'a str,
    /// The path and the query.
    pub(crate) target: &'a str,
    /// `None` if the port in the URL is no valid number.
    port: Option<u16>,
}

impl<'a> AuthUrl<'a> {
    pub(crate) fn parse(text: &'a str) -> Option<Self> {
        let (scheme, rest) = text.split_once("://")?;
        let default_port = match scheme {
            "http" => "80",
            "https" => "443",
            _ => return None,
        };
        let authority = rest.split(['/', '?']).next()?;
        let (host, port) = authority.split_once(':').unwrap_or((authority, default_port));
        let target = &rest[authority.len()..];
        Some(AuthUrl { text: header_text(text)?, is_secure: scheme == "https", host, target, port: number(port) })
    }
}

fn external_auth(reader: &mut Reader<'_>, view: &mut View<'_>) -> Option<Box<ExternalAuth>> {
    let url = reader.take("auth-url", AuthUrl::parse)?;
    let mut target = None;
    if let Some(service) = service_of_name(url.host) {
        match view.service_port(&service, &Verbatim::new(url.port)) {
            Ok(mut port) => {
                if url.is_secure {
                    port.target.tls = Some(Arc::default());
                }
                target = Some(port.target);
            }
            Err(problem) => reader.reject("auth-url", problem.message),
        }
    }
    let method = reader.take("auth-method", header_text).unwrap_or("GET".into());
    let sign_in = reader.take("auth-signin", header_text).map(String::from);
    reader.take_if("auth-snippet", sets_only_sent_headers);
    let header_names = reader.take("auth-response-headers", Some).unwrap_or_default();
    let headers = list(header_names).map(|name| name.to_lowercase().into()).collect();
    Some(Box::new(ExternalAuth { url: url.text.into(), target, method, sign_in, headers }))
}

/// Returns whether a snippet of nginx's configuration only sets headers that the server gets anyway, as the snippet in
/// the instructions of authentik does.
fn sets_only_sent_headers(snippet: &str) -> bool {
    const SENT: [(&str, &str); 5] = [
        ("x-forwarded-host", "$http_host"),
        ("x-forwarded-proto", "$scheme"),
        ("x-original-method", "$request_method"),
        ("x-original-uri", "$request_uri"),
        ("x-original-url", "$scheme://$http_host$request_uri"),
    ];
    snippet.split(';').all(|statement| match statement.split_whitespace().collect::<Vec<_>>()[..] {
        [] => true,
        ["proxy_set_header", name, value] => SENT.contains(&(name.to_ascii_lowercase().as_str(), value)),
        _ => false,
    })
}
