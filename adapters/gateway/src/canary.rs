//! Decides whether a request goes to the canary of its rule, in the order of ingress-nginx.

use crate::filters::headers;
use crate::gateway::RouteState;
use crate::upstream::chance;
use http::HeaderMap;
use std::sync::Arc;
use steersman_application::gateway::{Allowance, Canary, Found, Route, Target, TooCostly};

/// The end of a cookie for affinity that names a pod of the canary.
pub(crate) const COOKIE_SUFFIX: &str = "|canary";

/// The canary that gets a request.
pub(crate) struct CanaryTarget {
    pub(crate) route: Arc<Route<RouteState>>,
    pub(crate) target: Target,
}

/// Returns the backend of a canary, if a request with these headers goes to it.
pub(crate) fn divert(
    main: &Found<RouteState>,
    canary: &Found<RouteState>,
    all: &HeaderMap,
) -> Result<Option<CanaryTarget>, TooCostly> {
    let affinity = main.rule().cookie.as_ref().and_then(|cookie| headers::cookie(all, &cookie.name));
    let is_diverted = match (affinity, &canary.rule().canary) {
        (Some(value), _) => value.ends_with(COOKIE_SUFFIX),
        (None, Some(settings)) => is_chosen(settings, all)?,
        (None, None) => false,
    };
    if !is_diverted {
        return Ok(None);
    }
    let Some(mut target) = target_of(canary).cloned() else { return Ok(None) };
    let inherits_protocol =
        main.route.data.options.read().names_protocol && !canary.route.data.options.read().names_protocol;
    if inherits_protocol && let Some(of_main) = target_of(main) {
        target.is_http2 |= of_main.is_http2;
        target.tls.clone_from(&of_main.tls);
    }
    Ok(Some(CanaryTarget { route: canary.route.clone(), target }))
}

/// Returns the only backend of the rule of an Ingress, if its Service exists.
fn target_of(found: &Found<RouteState>) -> Option<&Target> {
    found.rule().backends.first()?.target.as_ref().ok()
}

fn header_text<'a>(all: &'a HeaderMap, name: &str) -> Option<&'a str> {
    all.get(name)?.to_str().ok()
}

/// Returns whether a canary takes a request. Its condition decides first, then its header, its cookie and its share.
fn is_chosen(canary: &Canary, all: &HeaderMap) -> Result<bool, TooCostly> {
    if let Some(condition) = &canary.condition
        && condition.holds(header_text(all, condition.name()).map(str::as_bytes), &mut Allowance::default())?
    {
        return Ok(true);
    }
    let by_header = canary.header.as_ref().and_then(|name| header_text(all, name));
    let by_cookie = canary.cookie.as_ref().and_then(|name| headers::cookie(all, name));
    for choice in [by_header, by_cookie] {
        match choice {
            Some("always") => return Ok(true),
            Some("never") => return Ok(false),
            Some(_) | None => {}
        }
    }
    Ok(chance(canary.share))
}
