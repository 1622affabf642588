//! Compiles the filters of a route's rule or backend.
//!
//! An error is the text that tells the author of the route why the rule is not supported.

use crate::gateway::{Cors, Filter, HeaderChanges, PathChange, Redirect, Target};
use steersman_domain::Str;
use steersman_domain::views::Verbatim;
use steersman_domain::views::gateway_api::{
    CorsSpec, FilterSpec, Header, HeaderModifier, MirrorSpec, PathModifier, Reference,
};

/// The seconds for which browsers keep the result of a preflight request, by the default of the Gateway API.
const DEFAULT_CORS_MAX_AGE: u64 = 5;

/// Compiles a list of filters. `resolve` finds the backend of a mirror; a mirror without a valid backend is left out.
pub(super) fn compile(
    specs: &[FilterSpec],
    mut resolve: impl FnMut(&Reference) -> Option<Target>,
) -> Result<Vec<Filter>, String> {
    let mut filters = Vec::new();
    for spec in specs {
        match spec.kind.as_str() {
            // A redirect responds at once, and skips the filters after it. The two filters that add headers to the
            // response go to the front, so that they also apply to a redirect.
            "ResponseHeaderModifier" => {
                filters.insert(0, Filter::ResponseHeaders(header_changes(&spec.response_header_modifier)?));
            }
            "CORS" => filters.insert(0, Filter::Cors(Box::new(cors(&spec.cors)))),
            "RequestHeaderModifier" => {
                filters.push(Filter::RequestHeaders(header_changes(&spec.request_header_modifier)?));
            }
            "RequestRedirect" => {
                let redirect = &spec.request_redirect;
                filters.push(Filter::Redirect(Box::new(Redirect {
                    status: redirect.status_code.unwrap_or(302),
                    scheme: redirect.scheme.clone(),
                    host: redirect.hostname.clone(),
                    port: redirect.port,
                    path: path_change(&redirect.path),
                })));
            }
            "URLRewrite" => {
                if let Some(host) = &spec.url_rewrite.hostname {
                    filters.push(Filter::RewriteHost(host.clone()));
                }
                if let Some(change) = path_change(&spec.url_rewrite.path) {
                    filters.push(Filter::RewritePath(change));
                }
            }
            "RequestMirror" => {
                if let Some(target) = resolve(&spec.request_mirror.backend_ref) {
                    filters.push(mirror(&spec.request_mirror, target));
                }
            }
            other => return Err(format!("the filter {other} is not supported")),
        }
    }
    Ok(filters)
}

fn header_changes(spec: &HeaderModifier) -> Result<HeaderChanges, String> {
    Ok(HeaderChanges {
        set: spec.set.iter().map(name_and_value).collect::<Result<_, _>>()?,
        add: spec.add.iter().map(name_and_value).collect::<Result<_, _>>()?,
        remove: spec.remove.iter().map(|name| name.to_lowercase().into()).collect(),
    })
}

fn name_and_value(header: &Header) -> Result<(Str, Str), String> {
    if header.value.contains(|character: char| character.is_ascii_control() && character != '\t') {
        return Err(format!("the value of header {} contains a control character", header.name));
    }
    Ok((header.name.text().to_lowercase().into(), header.value.clone()))
}

fn path_change(spec: &PathModifier) -> Option<PathChange> {
    match &spec.replace_full_path {
        Some(path) => Some(PathChange::Full(path.clone())),
        None => spec.replace_prefix_match.clone().map(PathChange::Prefix),
    }
}

fn mirror(spec: &MirrorSpec, target: Target) -> Filter {
    let numerator = spec.percent.or(spec.fraction.numerator).unwrap_or(100);
    let denominator = spec.fraction.denominator.unwrap_or(100);
    Filter::Mirror(Box::new(target), [numerator, denominator])
}

fn cors(spec: &CorsSpec) -> Cors {
    Cors {
        origins: spec.allow_origins.iter().filter_map(Verbatim::as_str).map(Str::from).collect(),
        methods: spec.allow_methods.join(", ").into(),
        headers: spec.allow_headers.join(", ").into(),
        exposed: spec.expose_headers.join(", ").into(),
        allows_credentials: spec.allow_credentials,
        max_age: spec.max_age.unwrap_or(DEFAULT_CORS_MAX_AGE),
    }
}
