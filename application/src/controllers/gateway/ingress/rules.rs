//! Compiles the paths and the default backend of an Ingress to rules.

use crate::controllers::gateway::annotations::Settings;
use crate::controllers::gateway::api::{IngressBackend, IngressPath, IngressSpec};
use crate::controllers::gateway::view::View;
use crate::gateway::{Backend, Entry, Filter, Match, PathChange, PathMatch, Pattern, Problem, Rule, Source, Target};
use std::collections::BTreeSet;
use steersman_domain::Str;

/// Adds the rules of an Ingress for the host names in `served`.
pub(super) fn add(
    view: &mut View<'_>,
    spec: &IngressSpec,
    settings: &Settings,
    served: &BTreeSet<&str>,
    entry: &mut Entry,
) {
    for rule in spec.rules.iter().filter(|rule| served.contains(rule.host.as_str())) {
        for path in &rule.http.paths {
            entry.rules.push(path_rule(view, &rule.host, path, settings, &mut entry.problems));
        }
    }
    if let Some(root) = &settings.app_root {
        for &host in served {
            entry.rules.push(Rule {
                host: Some(host.into()),
                matches: vec![Match { path: PathMatch::Exact("/".into()), ..Match::default() }],
                filters: vec![Filter::RedirectTo(302, root.to_string())],
                ..Rule::default()
            });
        }
    }
    if let Some(default_backend) = &spec.default_backend {
        let backend = backend(view, default_backend, settings, &mut entry.problems);
        for &host in served {
            entry.rules.push(Rule {
                host: Some(host.into()),
                matches: vec![Match::default()],
                backends: vec![backend.clone()],
                is_default: true,
                ..settings.rule.clone()
            });
        }
    }
}

fn path_rule(
    view: &mut View<'_>,
    host: &Str,
    spec: &IngressPath,
    settings: &Settings,
    problems: &mut Vec<Problem>,
) -> Rule {
    let path = if spec.path.is_empty() { "/" } else { spec.path.as_str() };
    let rewrite = settings.rewrite.as_ref().filter(|target| *target != path);
    let mut filters = Vec::new();
    if let Some(target) = rewrite {
        filters.push(Filter::RewritePath(PathChange::Template(target.clone())));
    }

    // As in ingress-nginx, a path with a rewrite is a regular expression, whose groups the target may use.
    let is_pattern = settings.uses_regex || rewrite.is_some();
    let condition = match path_condition(path, &spec.path_type, is_pattern) {
        Ok(condition) => condition,
        Err(error) => {
            let message = format!("the path {path:?} is no valid regular expression: {error}");
            problems.push(Problem::new("InvalidPath", message));
            // The rule stays and fails its requests. If it were left out, they would go to a broader rule.
            filters = vec![Filter::Fail(503, "the path of the route is invalid".into())];
            PathMatch::around(path)
        }
    };
    Rule {
        host: Some(host.clone()),
        matches: vec![Match { path: condition, ..Match::default() }],
        filters,
        backends: vec![backend(view, &spec.backend, settings, problems)],
        ..settings.rule.clone()
    }
}

fn path_condition(path: &str, path_type: &str, is_pattern: bool) -> Result<PathMatch, String> {
    if path_type == "Exact" {
        Ok(PathMatch::Exact(path.into()))
    } else if is_pattern {
        let pattern = Pattern::try_from(format!("(?i)^(?:{path})"))?;
        Ok(PathMatch::Pattern(pattern, path.len()))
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
    let mut target = view.service_port(&to, service.port.name_or_number())?.target;
    target.is_http2 |= settings.is_http2;
    target.tls = settings.tls.clone();
    Ok(target)
}
