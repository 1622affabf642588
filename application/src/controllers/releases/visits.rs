//! One visit of a site, from its request to its result.

use super::routing::{Routing, Site};
use crate::gateway::visit::{MAX_DURATION, Response, VisitResult};
use crate::releases::{Inquiries, Inquiry, NotVisited, Reply};
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::Pod;

/// The visits of one release that are in flight at a time, so that a large project does not flood its pods.
pub(super) const MAX_IN_FLIGHT: usize = 8;
/// The wait for a reply. It only matters if the task that answers has died.
const REPLY_TIMEOUT: Duration = MAX_DURATION.saturating_mul(2);

/// A visit that a node has been asked to make.
#[derive(Debug)]
pub(super) struct PendingVisit {
    pub(super) pod: Arc<Pod>,
    /// The monotonic time of the request.
    pub(super) asked: Duration,
    reply: Reply<Result<VisitResult, NotVisited>>,
}

impl PendingVisit {
    pub(super) fn ask(inquiries: &Inquiries, routing: &Routing, site: &Site, pod: &Arc<Pod>, now: Duration) -> Self {
        let [reply, kept] = Reply::pair();
        match routing.visit(site, pod) {
            Some(visit) => inquiries.post(Inquiry::Visit { pod: Arc::clone(pod), visit: Box::new(visit), reply }),
            None => {
                let message = format!("the pod does not declare the targetPort of service {}", site.service.name);
                reply.send(Ok(Response::GatewayError(message).into()));
            }
        }
        PendingVisit { pod: Arc::clone(pod), asked: now, reply: kept }
    }

    /// Returns the result, once there is one.
    pub(super) fn result(&self, now: Duration) -> Option<Result<VisitResult, NotVisited>> {
        match self.reply.get() {
            None if now > self.asked + REPLY_TIMEOUT => {
                Some(Err(NotVisited::Unavailable("its node did not reply".to_owned())))
            }
            reply => reply.cloned(),
        }
    }
}
