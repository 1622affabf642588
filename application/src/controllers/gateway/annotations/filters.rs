//! The annotations that become filters of all rules of an Ingress.

use super::access;
use super::reader::{ALLOW_HTTP, Reader, flag, header_text, list, number};
use crate::controllers::gateway::view::View;
use crate::gateway::{Cors, Filter, HeaderChanges, Options};
use steersman_domain::Str;

// The defaults of ingress-nginx for CORS.
const CORS_METHODS: &str = "GET, PUT, POST, DELETE, PATCH, OPTIONS";
const CORS_HEADERS: &str =
    "DNT,Keep-Alive,User-Agent,X-Requested-With,If-Modified-Since,Cache-Control,Content-Type,Range,Authorization";
const CORS_MAX_AGE: u64 = 1_728_000;

/// The annotation with the ports at which Traefik serves an Ingress. On k3s, `web` is port 80 and `websecure` is 443.
const ENTRY_POINTS: &str = "traefik.ingress.kubernetes.io/router.entrypoints";
/// The annotation with which Traefik serves an Ingress only by TLS.
const ROUTER_TLS: &str = "traefik.ingress.kubernetes.io/router.tls";
/// The annotation with the protocols over which Kong serves an Ingress, such as `https` or `grpcs`.
const KONG_PROTOCOLS: &str = "konghq.com/protocols";

/// Returns the filters in the order in which nginx applies them. Those that can answer a request without its backend
/// come before those that restrict access.
pub(super) fn read(reader: &mut Reader<'_>, view: &mut View<'_>, options: &mut Options) -> Vec<Filter> {
    let mut filters = Vec::from_iter(cors(reader));
    // The size 0 turns the limit off.
    if let Some(bytes) = reader.take("proxy-body-size", size)
        && bytes > 0
    {
        filters.push(Filter::BodyLimit(bytes));
    }
    filters.extend(redirect(reader, "temporal-redirect", 302));
    filters.extend(redirect(reader, "permanent-redirect", 301));
    filters.extend(redirect_to_tls(reader));
    filters.extend(access::client_ranges(reader, options));
    filters.extend(access::authentication(reader, view));
    if let Some(host) = reader.take("upstream-vhost", header_text) {
        filters.push(Filter::RewriteHost(host));
    }
    if let Some(prefix) = reader.take("x-forwarded-prefix", header_text) {
        let set = vec![("x-forwarded-prefix".into(), prefix)];
        filters.push(Filter::RequestHeaders(HeaderChanges { set, ..HeaderChanges::default() }));
    }
    filters
}

fn redirect_to_tls(reader: &mut Reader<'_>) -> Option<Filter> {
    let is_forced = [
        reader.take("force-ssl-redirect", flag),
        reader.take_by_full_name(ENTRY_POINTS, has_only_secure_entry_point),
        reader.take_by_full_name(ROUTER_TLS, flag),
        reader.take_by_full_name(ALLOW_HTTP, |text| flag(text).map(|allows| !allows)),
        reader.take_by_full_name(KONG_PROTOCOLS, |text| Some(list(text).all(|name| name.ends_with('s')))),
    ]
    .contains(&Some(true));
    let is_enabled = reader.take("ssl-redirect", flag).unwrap_or(true);
    if is_forced || is_enabled { Some(Filter::RequireTls(is_forced)) } else { None }
}

/// Parses a list of Traefik's entry points. Any other name than the two usual ones may stand for a private port.
fn has_only_secure_entry_point(text: &str) -> Option<bool> {
    let names: Vec<&str> = list(text).collect();
    if names.is_empty() || names.iter().any(|name| !matches!(*name, "web" | "websecure")) {
        return None;
    }
    Some(!names.contains(&"web"))
}

/// Reads the settings of CORS. They are taken even if CORS is off, so that they are not reported as unsupported.
fn cors(reader: &mut Reader<'_>) -> Option<Filter> {
    let origins = reader.take("cors-allow-origin", header_text).unwrap_or("*".into());
    let origins: Vec<Str> = list(&origins).map(Str::from).collect();
    let wants_credentials = reader.take("cors-allow-credentials", flag).unwrap_or(true);
    let cors = Cors {
        // Browsers refuse credentials when a server allows the origin `*`. To allow both, the gateway would have to
        // repeat the origin of each request, and every site could then act with the cookies of its visitors.
        allows_credentials: wants_credentials && !origins.iter().any(|origin| origin == "*"),
        origins,
        methods: reader.take("cors-allow-methods", header_text).unwrap_or(CORS_METHODS.into()),
        headers: reader.take("cors-allow-headers", header_text).unwrap_or(CORS_HEADERS.into()),
        exposed: reader.take("cors-expose-headers", header_text).unwrap_or_default(),
        max_age: reader.take("cors-max-age", number).unwrap_or(CORS_MAX_AGE),
    };
    let is_enabled = reader.take("enable-cors", flag).unwrap_or(false);
    if is_enabled { Some(Filter::Cors(Box::new(cors))) } else { None }
}

/// Reads the URL of a redirect from the annotation `name`, and its status from `name-code`.
fn redirect(reader: &mut Reader<'_>, name: &str, default_status: u16) -> Option<Filter> {
    let url = reader.take(name, header_text)?;
    let status = reader.take(&format!("{name}-code"), redirect_status).unwrap_or(default_status);
    Some(Filter::RedirectTo(status, url.into()))
}

fn redirect_status(text: &str) -> Option<u16> {
    number(text).filter(|status| (300..=308).contains(status))
}

/// Parses a number of bytes in the notation of nginx, such as `512k` or `8m`.
fn size(text: &str) -> Option<u64> {
    let digits = text.trim_end_matches(char::is_alphabetic);
    let unit: u64 = match text[digits.len()..].to_ascii_lowercase().as_str() {
        "" => 1,
        "k" => 1 << 10,
        "m" => 1 << 20,
        "g" => 1 << 30,
        _ => return None,
    };
    number::<u64>(digits)?.checked_mul(unit)
}
