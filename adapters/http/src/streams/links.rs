//! Rewrites the links in the pages of a pod, so that they lead through the proxy.

use crate::wire::body::{Body, BoxError};
use futures_util::{StreamExt as _, stream};
use http::{Response, header};
use http_body_util::BodyDataStream;
use regex::bytes::{Captures, Regex};
use std::sync::LazyLock;

/// Larger pages are passed on as they are.
const MAX_PAGE_BYTES: usize = 4 << 20;

static TAG: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"(?-u)<[a-zA-Z][^<>]*>").expect("valid"));
/// An attribute with a URL, up to the start of its value, and that value.
static LINK: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r#"(?i-u)(\s(?:action|cite|data|formaction|href|poster|src)\s*=\s*["']?)([^"'\s>]+)"#).expect("valid")
});

/// Returns a link to the pod's own pages as one through the proxy. `host` is the address of the pod.
pub(crate) fn through_proxy(link: &str, host: &str, prefix: &str) -> Option<String> {
    let path = match link.split_once("//").filter(|(scheme, _)| matches!(*scheme, "" | "http:" | "https:")) {
        Some((_, rest)) => rest.strip_prefix(host).filter(|path| path.is_empty() || path.starts_with(['/', '?']))?,
        None => Some(link).filter(|link| link.starts_with('/') && !link.starts_with(prefix))?,
    };
    Some(format!("{prefix}{path}"))
}

fn rewrite(page: &[u8], host: &str, prefix: &str) -> Vec<u8> {
    let link = |found: &Captures<'_>| {
        let rewritten = str::from_utf8(&found[2]).ok().and_then(|link| through_proxy(link, host, prefix));
        [&found[1], rewritten.as_ref().map_or(&found[2], String::as_bytes)].concat()
    };
    TAG.replace_all(page, |tag: &Captures<'_>| LINK.replace_all(&tag[0], link).into_owned()).into_owned()
}

/// Rewrites a response if it is uncompressed HTML.
pub(crate) async fn rewrite_page(
    response: Response<Body>,
    host: &str,
    prefix: &str,
) -> Result<Response<Body>, BoxError> {
    let headers = response.headers();
    let is_page = headers.get(header::CONTENT_TYPE).is_some_and(|media| media.as_bytes().starts_with(b"text/html"));
    if !is_page || headers.contains_key(header::CONTENT_ENCODING) || headers.contains_key(header::CONTENT_RANGE) {
        return Ok(response);
    }
    let (mut parts, body) = response.into_parts();
    let mut chunks = BodyDataStream::new(body);
    let mut page = Vec::new();
    while let Some(chunk) = chunks.next().await {
        page.extend_from_slice(&chunk?);
        if page.len() > MAX_PAGE_BYTES {
            return Ok(Response::from_parts(parts, Body::stream(stream::iter([Ok(page.into())]).chain(chunks))));
        }
    }
    parts.headers.remove(header::CONTENT_LENGTH);
    Ok(Response::from_parts(parts, Body::whole(rewrite(&page, host, prefix))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_links_to_the_pod_get_the_prefix() {
        let page =
            r#"<a href="~/a">src=/b</a><IMG alt=x SRC=~/c href='//h:80/d'><a href="//h:8000/" src="e" cite="/p/f">"#;
        for (media, expected) in [
            ("text/html; charset=utf-8", page.replace('~', "/p").replace("//h:80/", "/p/")),
            ("text/plain", page.replace('~', "")),
        ] {
            let response = Response::builder().header("content-type", media).body(Body::whole(page.replace('~', "")));
            let response = rewrite_page(response.expect("valid"), "h:80", "/p").await.expect("whole");
            assert_eq!(response.into_body().collect_all().await.expect("whole"), expected);
        }
    }
}
