//! The requests that the dashboard refuses although the user's roles allow them: the streams to pods other than a shell,
//! and in a read-only session all changes and Secrets.

use crate::rejection::Rejection;
use http::{Method, StatusCode};
use percent_encoding::percent_decode_str;

/// The subresources through which a pod or a node could serve content from the origin of the site.
const STREAMS: [&str; 4] = ["attach", "exec", "portforward", "proxy"];
/// The requests that are sent by POST and change nothing.
const REVIEWS: [&str; 2] =
    ["/apis/authentication.k8s.io/v1/selfsubjectreviews", "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews"];

/// Fails if a request must not reach the API.
pub(crate) fn check(method: &Method, path: &str, is_shell: bool, is_read_only: bool) -> Result<(), Rejection> {
    refusal(method, path, is_shell, is_read_only)
        .map_or(Ok(()), |reason| Err(Rejection::new(StatusCode::FORBIDDEN, reason)))
}

/// Returns why a request is not passed on.
fn refusal(method: &Method, path: &str, is_shell: bool, is_read_only: bool) -> Option<&'static str> {
    let decoded: Vec<_> =
        path.trim_matches('/').split('/').map(|segment| percent_decode_str(segment).decode_utf8_lossy()).collect();
    let segments: Vec<&str> = decoded.iter().map(|segment| &**segment).collect();
    let below_version = match &segments[..] {
        ["api", _, "watch", rest @ ..] | ["api", _, rest @ ..] => rest,
        _ => &[],
    };
    let address = match below_version {
        ["namespaces", _, rest @ ..] if !rest.is_empty() => rest,
        other => other,
    };
    let is_stream = address.get(2).is_some_and(|subresource| STREAMS.contains(subresource));
    let only_reads = matches!(*method, Method::GET | Method::HEAD) || REVIEWS.contains(&path);
    if is_stream && !is_shell {
        Some("the dashboard does not proxy connections to pods: use the API server's address")
    } else if is_read_only && (is_stream || !only_reads) {
        Some(
            "this session is read-only: sign in without \"Read-only\", or run `steer dashboard` with --kubeconfig and \
            without --view",
        )
    } else if is_read_only && address.first() == Some(&"secrets") {
        Some("a read-only dashboard may not read secrets")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_spelling_of_a_path_opens_a_stream() {
        let is_refused = |path| refusal(&Method::GET, path, false, false).is_some();
        for path in [
            "/api/v1/namespaces/a/pods/b/proxy/app.js",
            "/api/v1/namespaces/a/services/b:80/%70roxy/",
            "/api/v1/watch/namespaces/a/pods/b/proxy",
            "/api/v1/nodes/b/proxy/metrics",
            "/api/v1/namespaces/a/pods/b/exec",
        ] {
            assert!(is_refused(path), "{path}");
        }
        for path in ["/api/v1/namespaces/proxy", "/api/v1/namespaces/proxy/pods/proxy/log", "/apis"] {
            assert!(!is_refused(path), "{path}");
        }
        assert_eq!(refusal(&Method::GET, "/api/v1/namespaces/a/pods/b/exec", true, false), None);
    }

    #[test]
    fn a_read_only_session_has_no_changes_shells_or_secrets() {
        let is_refused = |method: Method, path: &str| refusal(&method, path, path.ends_with("exec"), true).is_some();
        assert!(is_refused(Method::DELETE, "/api/v1/namespaces/a/pods/b"));
        assert!(is_refused(Method::GET, "/api/v1/namespaces/a/pods/b/exec"));
        assert!(is_refused(Method::GET, "/api/v1/secrets"));
        assert!(is_refused(Method::GET, "/api/v1/namespaces/a/secrets/b/history"));
        assert!(!is_refused(Method::GET, "/api/v1/namespaces/secrets/pods"));
        assert!(!is_refused(Method::POST, REVIEWS[1]));
    }
}
