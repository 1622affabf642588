//! Compiles the matches of a route's rule: the conditions for the path, the method, the headers and the query.
//!
//! An error is the text that tells the author of the route why the rule is not supported.

use crate::gateway::{Condition, Match, PathMatch, Pattern};
use std::collections::BTreeSet;
use steersman_domain::Str;
use steersman_domain::views::gateway_api::{GrpcMethod, MatchSpec, Method, ValueMatch};

/// The pattern for any one segment of a path.
const ANY_SEGMENT: &str = "[^/]+";

pub(super) fn compile(spec: &MatchSpec) -> Result<Match, String> {
    let method = match &spec.method {
        Method::Http(method) => Some(method.clone()),
        Method::Grpc(_) | Method::Any => None,
    };
    Ok(Match {
        path: path(spec)?,
        method,
        headers: conditions(&spec.headers, |name| name.to_lowercase().into())?,
        query: conditions(&spec.query_params, |name| name.into())?,
    })
}

/// Returns a substitute for a match that does not compile. It takes the requests that the author may have meant.
pub(super) fn approximate(spec: &MatchSpec) -> Match {
    let path = spec.path.value.as_deref().unwrap_or_default();
    Match { path: PathMatch::around(path), ..Match::default() }
}

fn path(spec: &MatchSpec) -> Result<PathMatch, String> {
    if let Method::Grpc(call) = &spec.method
        && let Some(path) = grpc_path(call)?
    {
        return Ok(path);
    }
    let path = spec.path.value.as_deref().unwrap_or("/");
    match spec.path.kind.as_str() {
        "Exact" => Ok(PathMatch::Exact(path.into())),
        "RegularExpression" => path_pattern(path),
        _ => Ok(PathMatch::Prefix(path.into())),
    }
}

/// Returns the condition for the path of a gRPC call, which is `/SERVICE/METHOD`, or `None` if all calls match.
fn grpc_path(call: &GrpcMethod) -> Result<Option<PathMatch>, String> {
    if call.kind == "RegularExpression" {
        let service = call.service.as_deref().unwrap_or(ANY_SEGMENT);
        let method = call.method.as_deref().unwrap_or(ANY_SEGMENT);
        return path_pattern(&format!("/(?:{service})/(?:{method})")).map(Some);
    }
    let path = match (&call.service, &call.method) {
        (Some(service), Some(method)) => PathMatch::Exact(format!("/{service}/{method}").into()),
        (Some(service), None) => PathMatch::Prefix(format!("/{service}").into()),
        (None, Some(method)) => {
            let pattern = anchored(&format!("/{ANY_SEGMENT}/{}", regex::escape(method)))?;
            // With the length 1, this match wins over a rule for all calls, and loses to a rule for a service.
            PathMatch::Pattern(pattern, 1)
        }
        (None, None) => return Ok(None),
    };
    Ok(Some(path))
}

fn path_pattern(pattern: &str) -> Result<PathMatch, String> {
    Ok(PathMatch::Pattern(anchored(pattern)?, pattern.len()))
}

/// Compiles the conditions for headers or parameters. If several have the same name, only the first one counts.
fn conditions(specs: &[ValueMatch], normalize: fn(&str) -> Str) -> Result<Vec<Condition>, String> {
    let mut names = BTreeSet::new();
    let mut conditions = Vec::new();
    for spec in specs {
        let name = normalize(&spec.name);
        if !names.insert(name.clone()) {
            continue;
        }
        if spec.kind == "RegularExpression" {
            conditions.push(Condition::Pattern(name, anchored(&spec.value)?));
        } else {
            conditions.push(Condition::Exact(name, spec.value.clone()));
        }
    }
    Ok(conditions)
}

/// Compiles a regular expression that must match a whole text.
fn anchored(pattern: &str) -> Result<Pattern, String> {
    // The expression is first compiled alone. Otherwise `a)|(b` would be valid, and would escape from the anchors.
    Pattern::try_from(pattern.to_owned())
        .and_then(|_| Pattern::try_from(format!("^(?:{pattern})$")))
        .map_err(|error| format!("the regular expression {pattern:?} is invalid: {error}"))
}
