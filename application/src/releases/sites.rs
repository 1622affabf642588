//! The sites that a release checks, and the rule for whether a response is acceptable.

use crate::gateway::visit::{Response, VisitResult};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use steersman_domain::Str;

/// The readiness gate and condition on a pod that a release must check before the pod receives traffic.
pub const SITE_CHECKED: &str = "steersman.io/site-checked";

/// How long a wrong response may last, such as a 404 or a 500. Some servers return those while the application loads.
const WRONG_RESPONSE_PATIENCE: Duration = Duration::from_secs(30);
/// How long a pod may accept connections without responding, or listen only on other ports. A program may open a
/// debug or metrics port long before its main port.
const SILENCE_PATIENCE: Duration = Duration::from_secs(60);
/// How long a pod may listen on the right port, but only on loopback.
const LOOPBACK_PATIENCE: Duration = Duration::from_secs(5);
/// How long a site may be starting while its visitors get errors, because no old pod serves them.
const OUTAGE_PATIENCE: Duration = Duration::from_secs(60);

/// One hostname and path of a project, as the status of a release records it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct SiteCheck {
    /// The hostname to request.
    pub host: Str,
    /// The path to request.
    pub path: Str,
    /// The response before the release, if the site existed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub before: Option<VisitResult>,
    /// The new version's response, once it has passed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<VisitResult>,
    /// True if the site worked when the release began. Its Service and route then change only after a check.
    pub is_protected: bool,
}

/// What a site's response is compared with.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Expectation<'a> {
    pub(crate) before: Option<&'a VisitResult>,
    /// True if the user chose the path.
    pub(crate) must_succeed: bool,
    /// True for an HTTP/2 backend. Many gRPC servers reset a plain GET.
    pub(crate) may_be_grpc: bool,
}

/// Returns whether a result shows a running application, even one that has no page at this path.
pub(crate) fn is_working(result: &VisitResult) -> bool {
    result.accepts_websocket || matches!(result.response, Response::Status(..500))
}

impl Expectation<'_> {
    pub(crate) fn is_met_by(&self, after: &VisitResult) -> bool {
        let before = self.before;
        if after.internal_redirect.is_some() {
            // A site that already redirects there must not block the release of something else.
            return before.is_some_and(|before| before.internal_redirect == after.internal_redirect);
        }
        if after.response.is_success() {
            return true;
        }
        if before.is_some_and(|before| before.response.is_success()) {
            return false;
        }
        if after.accepts_websocket {
            return true;
        }
        if self.must_succeed || before.is_some_and(|before| before.accepts_websocket) {
            return false;
        }
        match &after.response {
            Response::Refused { .. } | Response::GatewayError(_) | Response::RedirectLoop => false,
            // For example, an API that has always answered `/` with 500.
            response if before.is_some_and(|before| before.response == *response) => true,
            // Frameworks answer an unknown hostname with 400 or 421, whatever the path.
            Response::Status(400 | 421) => false,
            // 501 comes from a server that implements only other methods.
            Response::Status(status) => *status < 500 || *status == 501,
            Response::Broken => self.may_be_grpc && before.is_none(),
            Response::TimedOut => false,
        }
    }
}

/// Returns how long a new version may keep giving a response before its release fails. `None` leaves that to the
/// release's timeout, because the response is what a slow start looks like.
pub(crate) fn patience(response: &Response, are_visitors_failing: bool) -> Option<Duration> {
    match response {
        Response::Refused { port, listening } if listening.iter().any(|address| address.port() == *port) => {
            Some(LOOPBACK_PATIENCE)
        }
        Response::Refused { listening, .. } if !listening.is_empty() => Some(SILENCE_PATIENCE),
        Response::Refused { .. } | Response::Status(502..=504) => are_visitors_failing.then_some(OUTAGE_PATIENCE),
        Response::TimedOut | Response::Broken => Some(SILENCE_PATIENCE),
        Response::Status(_) | Response::GatewayError(_) | Response::RedirectLoop => Some(WRONG_RESPONSE_PATIENCE),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn result(text: &str) -> VisitResult {
        let (text, accepts_websocket) = text.strip_suffix("+ws").map_or((text, false), |text| (text, true));
        let response = match text {
            "refused" => Response::Refused { port: 80, listening: Vec::new() },
            "broken" => Response::Broken,
            "timeout" => Response::TimedOut,
            "loop" => Response::RedirectLoop,
            "localhost" | "web" => {
                return VisitResult { internal_redirect: Some(text.to_owned()), ..Response::Status(302).into() };
            }
            status => Response::Status(status.parse().unwrap()),
        };
        VisitResult { accepts_websocket, ..response.into() }
    }

    #[test]
    fn a_response_passes_unless_it_is_worse_than_before() {
        for (before, passing, failing) in [
            ("", "200 302 401 404 426 501 400+ws timeout+ws", "400 500 503 refused broken timeout loop"),
            ("200", "200 204 302", "400 401 404 429 500 500+ws refused broken timeout loop"),
            ("401", "200 401 403 404", "400 500 refused timeout loop"),
            ("400", "200 400 404", "500 refused"),
            ("500", "200 404 500", "502 refused timeout"),
            ("426+ws", "200 426+ws timeout+ws", "426 404 timeout"),
            ("timeout", "200 timeout", "500 refused"),
            ("refused", "200 404", "refused 500"),
            ("loop", "200", "loop"),
            ("", "302", "localhost"),
            ("302", "302", "localhost web"),
            ("localhost", "200 302 localhost", "web 500"),
        ] {
            let earlier = (!before.is_empty()).then(|| result(before));
            let expectation = Expectation { before: earlier.as_ref(), ..Expectation::default() };
            for (responses, passes) in [(passing, true), (failing, false)] {
                for after in responses.split(' ') {
                    assert_eq!(expectation.is_met_by(&result(after)), passes, "{after} after {before:?}");
                }
            }
        }
    }

    #[test]
    fn a_chosen_path_has_to_succeed_and_grpc_may_reset_the_request() {
        let before = result("404");
        let chosen = Expectation { before: Some(&before), must_succeed: true, ..Expectation::default() };
        assert!(!chosen.is_met_by(&result("404")) && chosen.is_met_by(&result("204")));
        assert!(Expectation { may_be_grpc: true, ..Expectation::default() }.is_met_by(&result("broken")));
    }
}
