//! The annotations of ingress-nginx, which give an Ingress the features that its spec lacks.
//!
//! Every annotation of an ingress controller is either applied or reported. If an annotation that may restrict access
//! is unknown or invalid, the whole Ingress is disabled, because serving it would expose what its author has protected.

mod access;
mod balancing;
mod filters;
mod rate_limits;
mod reader;

use super::view::View;
use crate::gateway::variables::{self, Variables};
use crate::gateway::{BackendTls, Entry, Filter, Options, Problem, Rule, maintenance};
pub(super) use access::AuthUrl;
use reader::{Ignored, PREFIX, Reader, header_text, number};
pub(super) use reader::{flag, list};
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::{ObjectMeta, Str};

/// An annotation may restrict access if its name contains one of these words.
const RESTRICTIONS: &str = "auth snippet source-range allow-list deny-list allowlist denylist whitelist blacklist cidrs \
    middlewares plugins policies modsecurity owasp jwt proxy-ssl ssl-passthrough force-ssl-redirect entrypoints \
    tls.options limit-rp limit-connections rate-limit ratelimit";

/// With the value `internal`, AWS serves the Ingress only on a private network.
const ALB_SCHEME: &str = "alb.ingress.kubernetes.io/scheme";

/// These annotations of other controllers restrict access, although their names have no such word.
const OTHER_RESTRICTIONS: [&str; 3] = [ALB_SCHEME, "ingress.pomerium.io/policy", "ingress.pomerium.io/allowed_"];

/// These annotations have such a word, but restrict nothing. Without a cache, the server decides on each request,
/// and without exceptions the rate limits apply to all clients.
const HARMLESS: [&str; 4] = ["auth-cache-key", "auth-cache-duration", "limit-allowlist", "limit-whitelist"];

/// These annotations restrict access unless they are off.
const SWITCHES: [&str; 5] =
    ["enable-global-auth", "ssl-passthrough", "proxy-ssl-verify", "enable-modsecurity", "enable-owasp-core-rules"];

/// With these values, the annotations ask for what the gateway always does.
const BUILT_IN: [(&str, &str); 5] = [
    ("affinity-canary-behavior", "sticky"),
    ("affinity-mode", "persistent"),
    ("auth-always-set-cookie", "true"),
    ("preserve-trailing-slash", "true"),
    ("proxy-request-buffering", "off"),
];

/// The annotations whose values may have variables of nginx.
const WITH_VARIABLES: [&str; 7] = [
    "app-root",
    "auth-signin",
    "auth-url",
    "permanent-redirect",
    "rewrite-target",
    "temporal-redirect",
    "upstream-vhost",
];

/// The values of the annotation `backend-protocol`.
const BACKEND_PROTOCOLS: [&str; 4] = ["HTTP", "HTTPS", "GRPC", "GRPCS"];

/// The longest silence of a backend, by the default of ingress-nginx.
const DEFAULT_SILENCE: Duration = Duration::from_secs(60);

/// What the annotations of an Ingress say about each of its rules.
pub(super) struct Settings {
    /// A rule with the fields that all rules have in common: cookie, canary and time-outs.
    pub(super) rule: Rule,
    /// The path of the cookie, if all rules have the same.
    pub(super) cookie_path: Option<Str>,
    /// True if the backends speak HTTP/2.
    pub(super) is_http2: bool,
    /// Set if the backends speak TLS.
    pub(super) tls: Option<Arc<BackendTls>>,
    /// True if the gateway relays connections with TLS, and does not terminate them.
    pub(super) is_passthrough: bool,
    /// True if paths are regular expressions.
    pub(super) uses_regex: bool,
    /// The path that backends get in place of the requested path.
    pub(super) rewrite: Option<Str>,
    /// The path to which requests for `/` are redirected.
    pub(super) app_root: Option<Str>,
    /// The settings that are stored beside the entry.
    pub(super) options: Options,
}

impl Settings {
    /// Reads the annotations of an Ingress, and adds their filters and problems to its entry.
    pub(super) fn read(view: &mut View<'_>, meta: &ObjectMeta, entry: &mut Entry) -> Self {
        let mut reader = Reader::new(meta);
        for name in SWITCHES {
            reader.take_if(name, |value| value == "off" || flag(value) == Some(false));
        }
        for (name, usual) in BUILT_IN {
            reader.take_if(name, |value| value == usual);
        }
        reader.take_by_full_name(ALB_SCHEME, |scheme| (scheme == "internet-facing").then_some(()));
        let mut options = Options { rate_limits: rate_limits::read(&mut reader), ..Options::default() };
        options.maintenance_page = maintenance::page_of(meta);
        entry.filters = filters::read(&mut reader, view, &mut options);
        let protocol = reader.take("backend-protocol", backend_protocol);
        options.names_protocol = protocol.is_some();
        let protocol = protocol.unwrap_or("HTTP");

        let mut rule = Rule::default();
        let read_timeout = reader.take("proxy-read-timeout", seconds);
        let send_timeout = reader.take("proxy-send-timeout", seconds);
        // The gateway has one limit for both directions, so the longer of the two applies.
        rule.timeouts.silence = Some(read_timeout.max(send_timeout).unwrap_or(DEFAULT_SILENCE));
        rule.cookie = balancing::cookie(&mut reader).map(Box::new);
        let cookie_path = if rule.cookie.is_some() { reader.take("session-cookie-path", header_text) } else { None };
        rule.canary = balancing::canary(&mut reader).map(Box::new);

        let is_passthrough = reader.take("ssl-passthrough", flag).unwrap_or(false);
        let needs_tls = is_passthrough || matches!(protocol, "HTTPS" | "GRPCS");
        let mut app_root = reader.take("app-root", app_root);
        // The redirect would replace the rule for `/`, to whose backend the connections are relayed.
        if is_passthrough && app_root.take().is_some() {
            reader.warn("app-root", "with ssl-passthrough, the backend must perform the redirect itself".to_owned());
        }

        let settings = Settings {
            rule,
            cookie_path,
            is_http2: matches!(protocol, "GRPC" | "GRPCS"),
            tls: if needs_tls { Some(Arc::default()) } else { None },
            is_passthrough,
            uses_regex: reader.take("use-regex", flag).unwrap_or(false),
            rewrite: reader.take("rewrite-target", header_text),
            app_root,
            options,
        };
        for ignored in reader.finish() {
            report(&ignored, entry);
        }
        entry.problems.extend(WITH_VARIABLES.into_iter().filter_map(|name| unknown_variable(meta, name)));
        settings
    }
}

/// Reports an annotation that the rules of its Ingress do not allow.
pub(super) fn reject(name: &str, reason: String, entry: &mut Entry) {
    report(&Ignored { name: format!("{PREFIX}{name}"), reason, is_harmless: false }, entry);
}

/// Adds the problem of an annotation that was not applied, and disables the entry if the annotation may restrict
/// access.
fn report(ignored: &Ignored, entry: &mut Entry) {
    let Ignored { name, reason, is_harmless } = ignored;
    let short_name = name.split_once('/').map_or("", |(_, short_name)| short_name);
    let may_restrict = RESTRICTIONS.split(' ').any(|word| short_name.contains(word))
        || OTHER_RESTRICTIONS.iter().any(|start| name.starts_with(start));
    if may_restrict && !is_harmless && !HARMLESS.contains(&short_name) {
        entry.filters = vec![Filter::Fail(503, "the route is disabled".into())];
        let message = format!(
            "the annotation {name} cannot be applied: {reason}. Because it may be meant to restrict \
             access, all requests are rejected"
        );
        entry.problems.push(Problem::new("RouteDisabled", message));
    } else {
        let message = format!("the annotation {name} is ignored: {reason}");
        entry.problems.push(Problem::new("AnnotationIgnored", message));
    }
}

/// Returns the problem of the first variable in an annotation that the gateway cannot replace.
fn unknown_variable(meta: &ObjectMeta, short_name: &str) -> Option<Problem> {
    let name = format!("{PREFIX}{short_name}");
    let value = meta.annotations.get(name.as_str())?;
    let has_groups = short_name == "rewrite-target";
    let unknown = variables::names(value).find(|variable| {
        let is_group = has_groups && number::<usize>(variable).is_some();
        !is_group && Variables::default().get(variable).is_none()
    })?;
    let message =
        format!("the variable ${unknown} in the annotation {name} is not expanded: Steersman does not support it");
    Some(Problem::new("AnnotationIgnored", message))
}

fn backend_protocol(text: &str) -> Option<&'static str> {
    BACKEND_PROTOCOLS.into_iter().find(|known| known.eq_ignore_ascii_case(text))
}

/// Parses a positive number of seconds, with or without the unit `s`.
fn seconds(text: &str) -> Option<Duration> {
    let seconds: u32 = number(text.trim_end_matches('s'))?;
    if seconds > 0 { Some(Duration::from_secs(seconds.into())) } else { None }
}

/// Parses the target of the redirect from `/`. The target `/` itself would be a loop.
fn app_root(text: &str) -> Option<Str> {
    header_text(text).filter(|path| path.starts_with('/') && path != "/")
}
