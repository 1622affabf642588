//! Compiles the paths and the default backend of an Ingress to rules.

use crate::controllers::gateway::annotations::Settings;
use crate::controllers::gateway::view::View;
use crate::gateway::limits::{Budget, MAX_BYTES, MAX_PATTERNS};
use crate::gateway::{
    Backend, Entry, Filter, Match, PathChange, PathMatch, Pattern, Problem, Rule, Source, Target, path,
};
use std::collections::BTreeSet;
use steersman_domain::views::ingress::{IngressBackend, IngressPath, IngressSpec};

/// The paths of one Ingress that match as the start of a text. Each takes one of the regular expressions of the entry.
const MAX_TEXT_PREFIXES: usize = MAX_PATTERNS / 4;

/// Adds the rules of an Ingress for the host names in `served`.
///
/// Each rule has a copy of the settings. Once the rules are past the limits of an entry, the further ones get only
/// their host name and path, which is all that a disabled entry keeps.
pub(super) fn add(
    view: &mut View<'_>,
    spec: &IngressSpec,
    settings: &Settings,
    served: &BTreeSet<&str>,
    entry: &mut Entry,
) {
    let mut builder = Builder { settings, entry, budget: Budget::new(MAX_BYTES), patterns: 0 };
    for rule in spec.rules.iter().filter(|rule| served.contains(rule.host.as_str())) {
        for path in &rule.http.paths {
            builder.add_path(view, &rule.host, path);
        }
    }
    // A canary only lends its backends, and a redirect would be served for all clients.
    if settings.rule.canary.is_none() {
        builder.add_redirects(spec, served);
    }
    if let Some(default_backend) = &spec.default_backend {
        let backend = backend(view, default_backend, settings, &mut builder.entry.problems);
        for host in served {
            builder.add_default(host, &backend);
        }
    }
}

struct Builder<'a> {
    settings: &'a Settings,
    entry: &'a mut Entry,
    budget: Budget,
    /// The number of paths that were compiled as regular expressions.
    patterns: usize,
}

impl Builder<'_> {
    fn add_path(&mut self, view: &mut View<'_>, host: &str, spec: &IngressPath) {
        let settings = self.settings;
        let path = if spec.path.is_empty() { "/" } else { spec.path.as_str() };
        let rewrite = settings.rewrite.as_ref().filter(|target| *target != path);
        let mut filters = Vec::new();
        if let Some(target) = rewrite {
            filters.push(Filter::RewritePath(PathChange::Template(target.clone())));
        }

        // As in ingress-nginx, a path with a rewrite is a regular expression, whose groups the target may use.
        let is_pattern = (settings.uses_regex && !is_one_challenge(path)) || rewrite.is_some();
        let condition = match path_condition(path, &spec.path_type, is_pattern && self.patterns <= MAX_PATTERNS) {
            Ok(condition) => condition,
            Err(error) => {
                let message = format!("the path {path:?} is not a valid regular expression: {error}");
                self.entry.problems.push(Problem::new("InvalidPath", message));
                // The rule stays and fails its requests. If it were left out, they would go to a broader rule.
                filters = vec![Filter::Fail(503, "the path of the route is invalid".into())];
                PathMatch::around(path)
            }
        };
        if matches!(condition, PathMatch::Pattern(..)) {
            self.patterns += 1;
        }

        let is_text_prefix = spec.path_type == "ImplementationSpecific" && matches!(condition, PathMatch::Prefix(_));
        let mut rule = self.new_rule(host, condition);
        if !self.budget.is_exceeded() {
            if is_text_prefix && !path.ends_with('/') && !rule.matches[0].path.is_for_challenges() {
                rule.matches.extend(self.text_prefix(path));
            }
            rule.filters = filters;
            rule.backends = vec![backend(view, &spec.backend, settings, &mut self.entry.problems)];
        }
        self.push(rule);
    }

    /// Returns the alternative by which `/pre` also matches `/prefix`, as a location of nginx does.
    fn text_prefix(&mut self, prefix: &str) -> Option<Match> {
        let canonical = path::canonical(prefix);
        if self.patterns < MAX_TEXT_PREFIXES
            && let Ok(text) = str::from_utf8(&canonical)
            && let Ok(pattern) = Pattern::try_from(format!("^{}", regex::escape(text)))
        {
            self.patterns += 1;
            return Some(Match { path: PathMatch::Pattern(pattern, canonical.len()), ..Match::default() });
        }
        let message = format!(
            "some paths of type ImplementationSpecific match only whole segments, because the Ingress has more than \
             {MAX_TEXT_PREFIXES} such paths or the paths are too long: split the Ingress, or use the type Prefix"
        );
        let problem = Problem::new("AnnotationIgnored", message);
        if !self.entry.problems.contains(&problem) {
            self.entry.problems.push(problem);
        }
        None
    }

    /// Adds the redirects to `app-root`, and those from `/docs` to a path `/docs/` of the type ImplementationSpecific.
    fn add_redirects(&mut self, spec: &IngressSpec, served: &BTreeSet<&str>) {
        let settings = self.settings;
        if let Some(root) = &settings.app_root {
            for host in served {
                self.add_redirect(host, "/", 302, root);
            }
        }
        if settings.uses_regex || settings.rewrite.is_some() {
            return;
        }
        let mut paths = BTreeSet::new();
        let mut directories = BTreeSet::new();
        for rule in spec.rules.iter().filter(|rule| served.contains(rule.host.as_str())) {
            for path in &rule.http.paths {
                paths.insert((rule.host.as_str(), path.path.as_str()));
                if let Some(name) = directory_name(path) {
                    directories.insert((rule.host.as_str(), name));
                }
            }
        }
        for (host, name) in directories.difference(&paths) {
            self.add_redirect(host, name, 301, &format!("{name}/$is_args$args"));
        }
    }

    fn add_redirect(&mut self, host: &str, path: &str, status: u16, location: &str) {
        let mut rule = bare_rule(host, PathMatch::Exact(path.into()));
        if !self.budget.is_exceeded() {
            rule.filters = vec![Filter::RedirectTo(status, location.to_owned())];
        }
        self.push(rule);
    }

    fn add_default(&mut self, host: &str, backend: &Backend) {
        let rule = self.new_rule(host, PathMatch::default());
        self.push(Rule { backends: vec![backend.clone()], is_default: true, ..rule });
    }

    /// Returns a rule without backends. It has the settings of the Ingress as long as the entry has room for them.
    fn new_rule(&self, host: &str, path: PathMatch) -> Rule {
        let bare = bare_rule(host, path);
        if self.budget.is_exceeded() {
            return bare;
        }
        let mut rule = Rule { host: bare.host, matches: bare.matches, ..self.settings.rule.clone() };
        if let Some(cookie) = &mut rule.cookie {
            let path = self.settings.cookie_path.as_deref().unwrap_or(cookie_path(&rule.matches[0].path));
            cookie.attributes.insert_str(0, &format!("; Path={path}"));
        }
        rule
    }

    fn push(&mut self, rule: Rule) {
        self.budget.charge(&rule);
        self.entry.rules.push(rule);
    }
}

/// Returns a path without its final slash, if nginx redirects from that name to the path.
fn directory_name(spec: &IngressPath) -> Option<&str> {
    let name = spec.path.strip_suffix('/')?;
    // The target of the redirect has the name as it is, and must not be taken for a variable or a query.
    let is_plain = name.bytes().all(|byte| byte.is_ascii_graphic() && !b"$?#".contains(&byte));
    let is_directory = spec.path_type == "ImplementationSpecific" && !name.is_empty() && !name.ends_with('/');
    if is_plain && is_directory { Some(name) } else { None }
}

/// Returns the path of the cookie of a rule. With one path for all rules, the cookies for the pods of different
/// Services would replace each other.
fn cookie_path(condition: &PathMatch) -> &str {
    let path = match condition {
        PathMatch::Exact(path) => path.as_str(),
        PathMatch::Prefix(path) => path.trim_end_matches('/'),
        PathMatch::Pattern(..) => return "/",
    };
    // A semicolon would end the attribute, and browsers escape the other characters before they compare paths.
    let is_usable = path.starts_with('/') && path.bytes().all(|byte| byte.is_ascii_graphic() && byte != b';');
    if is_usable { path } else { "/" }
}

fn bare_rule(host: &str, path: PathMatch) -> Rule {
    Rule { host: Some(host.into()), matches: vec![Match { path, ..Match::default() }], ..Rule::default() }
}

/// Returns whether a path is that of one challenge of ACME. cert-manager adds such a path to an existing Ingress, and
/// does not mean it as a regular expression.
fn is_one_challenge(path: &str) -> bool {
    let token = path.strip_prefix("/.well-known/acme-challenge/").unwrap_or_default();
    !token.is_empty() && token.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
}

fn path_condition(path: &str, path_type: &str, is_pattern: bool) -> Result<PathMatch, String> {
    if path_type == "Exact" {
        Ok(PathMatch::Exact(path.into()))
    } else if is_pattern {
        PathMatch::of_ingress_pattern(path)
    } else {
        Ok(PathMatch::Prefix(path.into()))
    }
}

/// Returns the backend of a rule. If its Service cannot be used, the backend fails its requests, and a problem is
/// added.
fn backend(view: &mut View<'_>, spec: &IngressBackend, settings: &Settings, problems: &mut Vec<Problem>) -> Backend {
    let target = match target(view, spec, settings) {
        Ok(target) => Ok(target),
        Err(problem) => {
            if !problems.contains(&problem) {
                problems.push(problem);
            }
            Err((503, "the backend does not exist".to_owned()))
        }
    };
    Backend { weight: 1, target, filters: Vec::new() }
}

fn target(view: &mut View<'_>, spec: &IngressBackend, settings: &Settings) -> Result<Target, Problem> {
    let Some(service) = &spec.service else {
        return Err(Problem::new("BackendNotFound", "a backend must be a Service, not a resource"));
    };
    let to = Source { kind: "Service".into(), namespace: view.source.namespace.clone(), name: service.name.clone() };
    let mut target = view.ingress_backend(&to, service.port.name_or_number())?;
    target.is_http2 |= settings.is_http2;
    target.tls = settings.tls.clone();
    Ok(target)
}
