//! Asks another server whether a request may pass. That is a Service or a route, never an address outside the cluster.

use super::headers::remove_spellings;
use super::{Context, Reroute, SIDE_TIMEOUTS, redirect};
use crate::client::Client;
use crate::download::ResponseBody;
use crate::failure::Failure;
use crate::upload::{RequestBody, copy_of};
use crate::upstream::{Destination, origin_form};
use http::header::{
    CONNECTION, CONTENT_LENGTH, HOST, SET_COOKIE, TRAILER, TRANSFER_ENCODING, UPGRADE, WWW_AUTHENTICATE,
};
use http::{HeaderName, Request, Response, StatusCode, Uri};
use steersman_application::gateway::{ExternalAuth, ServiceRef, path};

async fn ask(
    auth: &ExternalAuth,
    mut question: Request<RequestBody>,
    context: &Context<'_>,
    reroute: Reroute,
) -> Result<Response<ResponseBody>, Failure> {
    let client = context.client;
    let url: Uri = context.expand(&auth.url).try_into().map_err(Failure::of_filter)?;
    *question.method_mut() = auth.method.parse().map_err(Failure::of_filter)?;
    *question.uri_mut() = origin_form(&url);
    let headers = question.headers_mut();
    [CONNECTION, CONTENT_LENGTH, TRANSFER_ENCODING, UPGRADE].iter().for_each(|name| drop(headers.remove(name)));
    headers.insert(HOST, url.authority().map_or("", |it| it.as_str()).try_into().map_err(Failure::of_filter)?);
    let Some(target) = &auth.target else {
        let is_secure = url.scheme_str() == Some("https");
        let at = ServiceRef { port: if is_secure { 443 } else { 80 }, ..client.at.clone() };
        let mut own = Client::new(client.gateway.clone(), context.visitor.address, at, None);
        own.secured_by = is_secure.then(|| context.listener.id.clone());
        own.asks_for = Some([context.found.route.entry.source.namespace.clone(), context.host.into()]);
        return reroute(&own, &mut question).await;
    };
    let to = Destination {
        target,
        identity: None,
        client: context.visitor.address,
        preferred: None,
        timeouts: SIDE_TIMEOUTS,
        scratch: &client.scratch,
    };
    client.gateway.send(&to, &mut question).await
}

fn failed(cause: &str) -> Failure {
    Failure::new(StatusCode::INTERNAL_SERVER_ERROR, format!("external authentication error: {cause}"))
}

/// Returns the failure of a request about which the server has not decided.
fn unanswered(auth: &ExternalAuth, cause: Failure) -> Failure {
    let mut failure = if cause.status == StatusCode::NOT_FOUND {
        failed("the auth URL does not match a Service, or an Ingress in this namespace or for this host")
    } else {
        failed("the auth server is unavailable")
    };
    let cause = cause.detail.unwrap_or_else(|| cause.reason.into_owned());
    failure.detail = Some(format!("{}: {}: {cause}", failure.reason, auth.url));
    failure
}

/// Returns the response for a request that may not pass.
pub(super) async fn check(
    auth: &ExternalAuth,
    request: &mut Request<RequestBody>,
    context: &Context<'_>,
) -> Result<Option<Response<ResponseBody>>, Failure> {
    let reroute = context.reroute.ok_or_else(|| failed("the route to the auth server also requires authentication"))?;
    let original = context.expand("$scheme://$http_host$request_uri");
    let mut question = copy_of(request, RequestBody::Empty);
    let target = context.target(None);
    // The server decides by these headers. So they have the host that has selected the rule, whatever a proxy has sent.
    for (name, value) in [
        ("x-original-url", original.as_str()),
        ("x-original-uri", target.as_str()),
        ("x-original-method", request.method().as_str()),
        ("x-auth-request-redirect", target.as_str()),
        ("x-forwarded-host", context.authority.as_str()),
    ] {
        question.headers_mut().insert(name, value.try_into().map_err(Failure::of_filter)?);
    }
    let answer = ask(auth, question, context, reroute).await.map_err(|cause| unanswered(auth, cause))?;
    let mut response = match (answer.status(), &auth.sign_in) {
        (status, _) if status.is_success() => {
            for name in auth.headers.iter().filter_map(|name| HeaderName::try_from(name.as_str()).ok()) {
                if ![CONTENT_LENGTH, TRANSFER_ENCODING].contains(&name) {
                    remove_spellings(request.headers_mut(), name.as_str());
                    answer
                        .headers()
                        .get_all(&name)
                        .iter()
                        .for_each(|value| _ = request.headers_mut().append(&name, value.clone()));
                }
            }
            // The client must not repeat those headers as trailers. HTTP/1.1 has only the trailers that this announces.
            if !auth.headers.is_empty() {
                request.headers_mut().remove(TRAILER);
            }
            context.cookies.lock().extend(answer.headers().get_all(SET_COOKIE).iter().cloned());
            return Ok(None);
        }
        (StatusCode::UNAUTHORIZED, Some(url)) => {
            let mut url = context.expand(url);
            if !url.contains("?rd=") && !url.contains("&rd=") {
                url.push_str(if url.contains('?') { "&rd=" } else { "?rd=" });
                path::escape(original.as_bytes(), b"", &mut url);
            }
            redirect::to(302, url)?
        }
        (status @ (StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN), _) => {
            Failure::new(status, "access is denied").into_response()
        }
        (status, _) => return Err(failed(&format!("the auth server responded with {status}"))),
    };
    for name in [SET_COOKIE, WWW_AUTHENTICATE] {
        answer
            .headers()
            .get_all(&name)
            .iter()
            .for_each(|value| _ = response.headers_mut().append(&name, value.clone()));
    }
    Ok(Some(response))
}
