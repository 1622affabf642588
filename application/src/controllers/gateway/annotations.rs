//! The annotations of ingress-nginx. Each is taken from a list when it is read, and those that are left are reported.
//! An Ingress is disabled if one that may restrict access is unknown or invalid.

use super::certificates::secret_text;
use super::view::View;
use crate::gateway::{
    BackendTls, Canary, Condition, Cookie, Cors, Entry, ExternalAuth, Filter, HeaderChanges, Problem, Rule, Source,
};
use serde_json::json;
use std::collections::BTreeMap;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::network_policy::parse_cidr;
use steersman_domain::{ObjectMeta, Secret, Str};

const PREFIX: &str = "nginx.ingress.kubernetes.io/";
/// Parts of the prefixes of ingress controllers.
const CONTROLLERS: [&str; 5] = ["ingress.kubernetes.io", "nginx.org", "nginx.com", "haproxy", "konghq.com"];
/// Parts of the names of annotations that may restrict access.
const RESTRICTIONS: &str = "auth snippet source-range allow-list deny-list allowlist denylist whitelist blacklist cidrs \
    middlewares plugins policies modsecurity owasp jwt proxy-ssl ssl-passthrough force-ssl-redirect entrypoints";

/// The annotations that apply to single rules.
#[derive(Default)]
pub(super) struct Settings {
    /// The fields that all rules have.
    pub(super) rule: Rule,
    pub(super) is_http2: bool,
    pub(super) tls: Option<Arc<BackendTls>>,
    pub(super) uses_regex: bool,
    pub(super) rewrite: Option<Str>,
    pub(super) app_root: Option<Str>,
}

struct Reader<'a> {
    left: BTreeMap<&'a str, &'a str>,
    /// The full names that were not applied, with the reason.
    ignored: Vec<(String, String)>,
}

fn flag(text: &str) -> Option<bool> {
    ["0", "f", "false", "1", "t", "true"].iter().position(|known| known.eq_ignore_ascii_case(text)).map(|at| at >= 3)
}

fn number<T: FromStr>(text: &str) -> Option<T> {
    text.parse().ok()
}

/// Returns a text that is valid in a header.
fn plain(text: &str) -> Option<Str> {
    (!text.contains(char::is_control)).then(|| text.into())
}

/// Returns whether the gateway verifies a hash. At cost 14, bcrypt takes about a second.
fn is_verifiable(hash: &str) -> bool {
    match hash.split('$').collect::<Vec<_>>()[..] {
        ["", "apr1", salt, _] => salt.len() <= 8,
        ["", "2a" | "2b" | "2y", cost, _] => number::<u8>(cost).is_some_and(|cost| cost <= 14),
        _ => hash.starts_with("{SHA}"),
    }
}

fn size(text: &str) -> Option<u64> {
    let digits = text.trim_end_matches(char::is_alphabetic);
    let power = ["", "k", "m", "g"].iter().position(|unit| text[digits.len()..].eq_ignore_ascii_case(unit))?;
    number::<u64>(digits)?.checked_mul(1 << (10 * power))
}

fn list(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty())
}

impl<'a> Reader<'a> {
    fn take<T>(&mut self, name: &str, parse: impl FnOnce(&'a str) -> Option<T>) -> Option<T> {
        let value = self.left.remove(format!("{PREFIX}{name}").as_str())?;
        let parsed = parse(value.trim());
        if parsed.is_none() {
            self.reject(name, format!("its value {value:?} is invalid"));
        }
        parsed
    }

    fn reject(&mut self, name: &str, reason: String) {
        self.ignored.push((format!("{PREFIX}{name}"), reason));
    }

    fn clients(&mut self) -> Vec<Filter> {
        let ranges = |text| {
            let ipv4 = list(text).filter(|range| !range.contains(':'));
            ipv4.map(|it| if it.contains('/') { parse_cidr(it) } else { parse_cidr(&format!("{it}/32")) }).collect()
        };
        let lists = [("denylist", false), ("allowlist", true), ("whitelist", true)].into_iter();
        let filter =
            |(name, admits)| Some(Filter::Clients(admits, self.take(&format!("{name}-source-range"), ranges)?));
        lists.filter_map(filter).collect()
    }

    fn cors(&mut self) -> Option<Filter> {
        const HEADERS: &str = "DNT,Keep-Alive,User-Agent,X-Requested-With,If-Modified-Since,Cache-Control,Content-Type,\
            Range,Authorization";
        let origins = self.take("cors-allow-origin", plain).unwrap_or("*".into());
        let cors = Cors {
            // Browsers send no cookies to a server that allows `*`, so credentials would need the origin.
            allows_credentials: self.take("cors-allow-credentials", flag).unwrap_or(true)
                && !list(&origins).any(|it| it == "*"),
            origins: list(&origins).map(Str::from).collect(),
            methods: self.take("cors-allow-methods", plain).unwrap_or("GET, PUT, POST, DELETE, PATCH, OPTIONS".into()),
            headers: self.take("cors-allow-headers", plain).unwrap_or(HEADERS.into()),
            exposed: self.take("cors-expose-headers", plain).unwrap_or_default(),
            max_age: self.take("cors-max-age", number).unwrap_or(1_728_000),
        };
        self.take("enable-cors", flag)?.then(|| Filter::Cors(Box::new(cors)))
    }

    fn basic_auth(&mut self, view: &mut View<'_>) -> Option<Filter> {
        self.take("auth-type", |kind| (kind == "basic").then_some(()))?;
        let realm = self.take("auth-realm", plain).unwrap_or("Authentication required".into());
        let is_map = self
            .take("auth-secret-type", |kind| matches!(kind, "auth-map" | "auth-file").then_some(kind == "auth-map"));
        let namespace = view.source.namespace.clone();
        let name = self.take("auth-secret", Some).unwrap_or_default();
        let secret = view.get::<Secret>(&namespace, name.strip_prefix(&format!("{namespace}/")).unwrap_or(name));
        let lines = secret.and_then(|secret| match is_map {
            Some(true) => {
                secret.data.keys().map(|user| Some(format!("{user}:{}\n", secret_text(secret, user)?))).collect()
            }
            _ => secret_text(secret, "auth"),
        });
        let pairs = lines.iter().flat_map(|lines| lines.lines()).filter(|line| !line.starts_with('#'));
        let users: BTreeMap<Str, Str> = pairs
            .filter_map(|line| line.split_once(':'))
            .map(|(user, hash)| (user.into(), hash.trim().into()))
            .collect();
        if users.is_empty() {
            self.reject("auth-secret", format!("Secret {name:?} of this namespace is missing or has no users"));
        } else if let Some((user, _)) = users.iter().find(|(_, hash)| !is_verifiable(hash)) {
            self.reject(
                "auth-secret",
                format!("the hash of user {user} is unknown or too costly: create it with `htpasswd -B`"),
            );
        }
        Some(Filter::BasicAuth(realm, users))
    }

    fn external_auth(&mut self, view: &mut View<'_>) -> Option<Filter> {
        let (url, scheme, authority) = self.take("auth-url", |url| {
            let (scheme, rest) = url.split_once("://").filter(|(scheme, _)| matches!(*scheme, "http" | "https"))?;
            Some((plain(url)?.to_string(), scheme, rest.split(['/', '?']).next()?))
        })?;
        let default = if scheme == "https" { "443" } else { "80" };
        let (host, port) = authority.split_once(':').unwrap_or((authority, default));
        let labels: Vec<&str> = host.trim_end_matches('.').split('.').collect();
        let mut target = None;
        if let [name, namespace, "svc", ..] = labels[..] {
            let to = Source { kind: "Service".into(), namespace: namespace.into(), name: name.into() };
            let resolved = view.service_port(&to, &json!(number::<u16>(port)));
            target =
                resolved.map_err(|problem| self.reject("auth-url", problem.message)).ok().map(|(target, _)| target);
            target.iter_mut().for_each(|target| target.tls = (scheme == "https").then(Arc::default));
        }
        let names = |text| Some(list(text).map(|name| name.to_lowercase().into()).collect());
        Some(Filter::ExternalAuth(Box::new(ExternalAuth {
            url,
            target,
            method: self.take("auth-method", plain).unwrap_or("GET".into()),
            sign_in: self.take("auth-signin", plain).map(String::from),
            headers: self.take("auth-response-headers", names).unwrap_or_default(),
        })))
    }

    fn redirect(&mut self, kind: &str, default: u16) -> Option<Filter> {
        let url = self.take(&format!("{kind}-redirect"), plain)?;
        let status =
            self.take(&format!("{kind}-redirect-code"), |code| number(code).filter(|it| (300..=308).contains(it)));
        Some(Filter::RedirectTo(status.unwrap_or(default), url.into()))
    }

    fn cookie(&mut self) -> Option<Box<Cookie>> {
        self.take("affinity", |kind| (kind == "cookie").then_some(()))?;
        let path = self.take("session-cookie-path", plain).unwrap_or("/".into());
        let ages = ["max-age", "expires"].map(|name| self.take(&format!("session-cookie-{name}"), number::<u32>));
        let age = ages.into_iter().flatten().next().map(|seconds| format!("; Max-Age={seconds}"));
        let same_site = self.take("session-cookie-samesite", plain).map(|value| format!("; SameSite={value}"));
        let attributes = format!("; Path={path}; HttpOnly{}{}", age.unwrap_or_default(), same_site.unwrap_or_default());
        let name = self.take("session-cookie-name", plain).unwrap_or("INGRESSCOOKIE".into());
        Some(Box::new(Cookie { name, attributes }))
    }

    fn canary(&mut self) -> Option<Box<Canary>> {
        self.take("canary", flag).filter(|is_canary| *is_canary)?;
        let header: Option<Str> = self.take("canary-by-header", |name| plain(&name.to_lowercase()));
        let pattern = self.take("canary-by-header-pattern", |text| text.to_owned().try_into().ok());
        let value = self.take("canary-by-header-value", plain);
        let condition = header.clone().and_then(|name| match value {
            Some(value) => Some(Condition::Exact(name, value)),
            None => pattern.map(|pattern| Condition::Pattern(name, pattern)),
        });
        let share = [("canary-weight", 0), ("canary-weight-total", 100)]
            .map(|(name, or)| self.take(name, number).unwrap_or(or));
        let header = header.filter(|_| condition.is_none());
        Some(Box::new(Canary { condition, header, cookie: self.take("canary-by-cookie", plain), share }))
    }

    /// Returns the filters of all rules, in the order of nginx.
    fn filters(&mut self, view: &mut View<'_>) -> Vec<Filter> {
        let mut all = self.clients();
        let is_forced = self.take("force-ssl-redirect", flag).unwrap_or(false);
        all.extend(
            (self.take("ssl-redirect", flag).unwrap_or(true) || is_forced).then_some(Filter::RequireTls(is_forced)),
        );
        all.extend(self.cors());
        all.extend([self.redirect("temporal", 302), self.redirect("permanent", 301)].into_iter().flatten());
        all.extend(self.take("proxy-body-size", size).filter(|bytes| *bytes > 0).map(Filter::BodyLimit));
        all.extend([self.basic_auth(view), self.external_auth(view)].into_iter().flatten());
        all.extend(self.take("upstream-vhost", plain).map(Filter::RewriteHost));
        let set = self.take("x-forwarded-prefix", plain).map(|prefix| vec![("x-forwarded-prefix".into(), prefix)]);
        all.extend(set.map(|set| Filter::RequestHeaders(HeaderChanges { set, ..HeaderChanges::default() })));
        all
    }
}

impl Settings {
    /// Reads the annotations, and adds their filters and problems to the entry.
    pub(super) fn read(view: &mut View<'_>, meta: &ObjectMeta, entry: &mut Entry) -> Self {
        let is_of_controller = |name: &str| {
            name.split_once('/').is_some_and(|(prefix, _)| CONTROLLERS.iter().any(|it| prefix.contains(it)))
        };
        let all = meta.annotations.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let mut reader = Reader { left: all.filter(|(name, _)| is_of_controller(name)).collect(), ignored: Vec::new() };
        entry.filters = reader.filters(view);
        let known = ["HTTP", "AUTO_HTTP", "HTTPS", "GRPC", "GRPCS"];
        let protocol =
            reader.take("backend-protocol", |it| known.into_iter().find(|known| known.eq_ignore_ascii_case(it)));
        let protocol = protocol.unwrap_or("HTTP");
        let seconds = |text: &str| number(text.trim_end_matches('s')).filter(|seconds| *seconds > 0);
        let limits = ["read", "send"].map(|name| reader.take(&format!("proxy-{name}-timeout"), seconds));
        let silence: u32 = limits.into_iter().flatten().max().unwrap_or(60);
        let mut settings = Settings {
            rule: Rule { cookie: reader.cookie(), canary: reader.canary(), ..Rule::default() },
            is_http2: protocol.starts_with("GRPC"),
            tls: protocol.ends_with('S').then(Arc::default),
            uses_regex: reader.take("use-regex", flag).unwrap_or(false),
            rewrite: reader.take("rewrite-target", plain),
            app_root: reader.take("app-root", |path| plain(path).filter(|path| path.starts_with('/') && path != "/")),
        };
        settings.rule.timeouts.silence = Some(Duration::from_secs(silence.into()));
        let unknown = reader.left.into_keys().map(|name| (name.to_owned(), "Steersman does not support it".to_owned()));
        for (name, reason) in reader.ignored.into_iter().chain(unknown) {
            let own = name.split_once('/').map_or("", |(_, own)| own);
            if RESTRICTIONS.split(' ').any(|part| own.contains(part)) {
                entry.filters = vec![Filter::Fail(503, "the route is disabled".into())];
                let message = format!("the annotation {name} may restrict access, so all requests fail: {reason}");
                entry.problems.push(Problem::new("RouteDisabled", message));
            } else {
                entry
                    .problems
                    .push(Problem::new("AnnotationIgnored", format!("the annotation {name} is ignored: {reason}")));
            }
        }
        settings
    }
}
