//! Sends a request that has passed its filters to the backend of its rule, and keeps a client with its pod.

use crate::canary::COOKIE_SUFFIX;
use crate::download::ResponseBody;
use crate::failure::Failure;
use crate::filters::{Context, headers};
use crate::record::Record;
use crate::upload::RequestBody;
use crate::upstream::Destination;
use http::header::SET_COOKIE;
use http::{HeaderValue, Request, Response};
use steersman_application::gateway::{Backend, Target};

/// Returns the response of the canary, if the request goes to one that has a ready pod, and else that of the backend.
pub(crate) async fn forward(
    context: &Context<'_>,
    backend: Option<&Backend>,
    canary: Option<&Target>,
    request: &mut Request<RequestBody>,
    mut record: Option<&mut Record>,
) -> Result<Response<ResponseBody>, Failure> {
    if let Some(target) = canary {
        let result = send(context, target, COOKIE_SUFFIX, request, record.as_deref_mut()).await;
        if !result.as_ref().is_err_and(Failure::is_without_pod) {
            return result;
        }
        if let Some(record) = &mut record {
            let route = &context.found.route;
            record.set_route(&route.entry.source, &route.data.counters);
        }
    }
    let backend = backend.ok_or_else(|| Failure::of_rule(500, "the matching route rule has no backend"))?;
    let target = backend.target.as_ref().map_err(|(status, reason)| Failure::of_rule(*status, reason))?;
    send(context, target, "", request, record).await
}

/// Sends a request to a target. In the cookie for affinity, `suffix` follows the pod.
async fn send(
    context: &Context<'_>,
    target: &Target,
    suffix: &str,
    request: &mut Request<RequestBody>,
    mut record: Option<&mut Record>,
) -> Result<Response<ResponseBody>, Failure> {
    if let Some(record) = &mut record {
        record.set_service(&target.service);
    }
    let Context { client, visitor, listener, found, .. } = context;
    let rule = found.rule();
    let pinned = rule.cookie.as_ref().and_then(|it| headers::cookie(request.headers(), &it.name)).map(str::to_owned);
    let to = Destination {
        target,
        identity: listener.identity.as_ref(),
        client: visitor.address,
        preferred: pinned.as_deref().map(|value| value.trim_end_matches(COOKIE_SUFFIX)),
        timeouts: rule.timeouts,
        scratch: &client.scratch,
    };
    let mut response = client.gateway.send(&to, request).await?;
    headers::prepare_response(&mut response);
    let Some(endpoint) = response.body().pooled.as_ref().map(|pooled| pooled.exchange.endpoint()) else {
        return Ok(response);
    };
    if let Some(record) = record {
        record.note("endpoint", &endpoint.address());
    }
    if let Some(cookie) = &rule.cookie {
        let value = format!("{}{suffix}", endpoint.pod());
        let secure = if visitor.is_secure { "; Secure" } else { "" };
        if pinned.as_ref() != Some(&value)
            && let Ok(header) = HeaderValue::try_from(format!("{}={value}{}{secure}", cookie.name, cookie.attributes))
        {
            response.headers_mut().append(SET_COOKIE, header);
        }
    }
    Ok(response)
}
