//! What a rule does with a request: its filters, and the pods of its backends.

use super::Tracer;
use crate::gateway::{Backend, Entry, Filter, Options, PathChange, PathMatch, Problem, Rule, path};
use crate::network::connection::ready_endpoints;
use steersman_domain::Secret;

/// The reasons of problems that fail only the requests of some rules or hosts.
const OF_SOME_RULES: [&str; 6] =
    ["BackendNotFound", "HostConflict", "InvalidKind", "InvalidPath", "RefNotPermitted", "UnsupportedValue"];

/// Returns whether a rule is valid, with all backends that get requests.
fn is_intact(rule: &Rule) -> bool {
    let mut in_use = rule.backends.iter().filter(|backend| backend.weight > 0);
    in_use.all(|backend| backend.target.is_ok())
        && !rule.filters.iter().any(|filter| matches!(filter, Filter::Fail(..)))
}

impl Tracer<'_> {
    /// Adds a step for each problem of an entry.
    pub(super) fn explain_problems(&mut self, entry: &Entry) {
        for problem in &entry.problems {
            self.explain_problem(problem);
        }
    }

    /// Adds a step for each problem of an entry. A step fails only if its problem may concern a request for this rule.
    pub(super) fn explain_problems_of(&mut self, entry: &Entry, rule: &Rule, needs_tls: bool) {
        let is_intact = is_intact(rule);
        for problem in &entry.problems {
            let is_elsewhere = match problem.reason.as_str() {
                "InvalidCertificate" => !needs_tls,
                reason => is_intact && OF_SOME_RULES.contains(&reason),
            };
            if is_elsewhere {
                self.step(true, &problem.reason, format!("affects only other requests: {}", problem.message));
            } else {
                self.explain_problem(problem);
            }
        }
    }

    /// An ignored annotation is the only problem that fails no request.
    fn explain_problem(&mut self, problem: &Problem) {
        self.step(problem.reason == "AnnotationIgnored", &problem.reason, problem.message.clone());
    }

    /// Explains the share of a canary, which is all that it gets of requests without headers.
    pub(super) fn explain_canary(&mut self, rule: &Rule) {
        let has_share = rule.canary.as_ref().is_some_and(|canary| canary.share[0] > 0);
        let target = rule.backends.first().and_then(|backend| backend.target.as_ref().ok());
        // The main Ingress takes the requests of a canary without a ready pod.
        if has_share && target.is_some_and(|target| ready_endpoints(self.snapshot, &target.service).is_ok()) {
            self.explain_backends(rule);
        }
    }

    pub(super) fn explain_rule(&mut self, entry: &Entry, rule: &Rule) {
        self.step(true, "Rule", format!("{} serves {}", entry.source, describe_requests(rule)));
        let is_for_challenges = rule.matches.iter().all(|alternative| alternative.path.is_for_challenges());
        if self.is_in_maintenance(entry) && !is_for_challenges {
            let remedy = format!("turn it off with `steer maintenance off -n {}`", entry.source.namespace);
            return self.step(
                false,
                "Maintenance",
                format!("the maintenance page is on, so visitors get 503: {remedy}"),
            );
        }
        for filter in entry.filters.iter().chain(&rule.filters) {
            match filter {
                Filter::Fail(status, reason) => {
                    self.step(false, "Disabled", format!("{reason}: {status}"));
                    return;
                }
                Filter::Redirect(_) | Filter::RedirectTo(..) => {
                    self.step(true, "Redirect", "it redirects".into());
                    return;
                }
                Filter::RewritePath(PathChange::Template(target)) if path::is_url(target) => {
                    self.step(true, "Redirect", "it redirects".into());
                    return;
                }
                Filter::Clients(..) => self.step(true, "Access", "clients outside the allowed ranges get 403".into()),
                Filter::BasicAuth(..) | Filter::ExternalAuth(_) if is_for_challenges => {}
                Filter::BasicAuth(..) => self.step(true, "Access", "clients without a password get 401".into()),
                Filter::ExternalAuth(auth) => {
                    self.step(true, "Access", format!("{} authorizes each request", auth.url));
                }
                _ => {}
            }
        }
        self.explain_backends(rule);
    }

    fn is_in_maintenance(&self, entry: &Entry) -> bool {
        let key = entry.source.entry_key();
        let secret = self.snapshot.get::<Secret>(&key.namespace, &key.name);
        secret.and_then(|secret| Options::decode(secret).ok()).is_some_and(|options| options.maintenance_page.is_some())
    }

    fn explain_backends(&mut self, rule: &Rule) {
        if rule.backends.iter().all(|backend| backend.weight == 0) {
            self.step(
                false,
                "NoBackend",
                "the rule has no backend with a non-zero weight, so the request gets 500".into(),
            );
        }
        for backend in rule.backends.iter().filter(|backend| backend.weight > 0) {
            self.explain_backend(backend);
        }
    }

    fn explain_backend(&mut self, backend: &Backend) {
        // An invalid backend needs no step here, because one of the entry's problems has explained it.
        let Ok(target) = &backend.target else { return };
        self.passage.backends.insert(target.service.clone());
        match ready_endpoints(self.snapshot, &target.service) {
            Ok(pods) => self.step(true, "Backend", format!("service {} routes to {pods}", target.service)),
            Err(finding) => self.step(false, finding.reason, format!("{}: 503", finding.message)),
        }
    }
}

/// Returns a text such as "paths below /cart of shop.example".
fn describe_requests(rule: &Rule) -> String {
    let paths: Vec<String> = rule.matches.iter().map(|alternative| describe_path(&alternative.path)).collect();
    let paths = paths.join(" and ");
    match &rule.host {
        Some(host) if !host.is_empty() => format!("{paths} of {host}"),
        _ => paths,
    }
}

fn describe_path(condition: &PathMatch) -> String {
    match condition {
        PathMatch::Exact(path) => format!("the path {path}"),
        PathMatch::Prefix(path) => format!("paths below {path}"),
        PathMatch::Pattern(pattern, _) => format!("paths like {}", pattern.as_str()),
    }
}
