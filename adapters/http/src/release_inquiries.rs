//! Answers the release controller's inquiries: a node makes each visit, and this server runs each diagnosis.

use crate::handlers::diagnosis::{reader_of, reader_within};
use crate::service::ApiService;
use crate::streams::trials;
use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use std::net::SocketAddr;
use std::sync::Arc;
use steersman_apiserver::access::user::User;
use steersman_application::client::ApiError;
use steersman_application::controllers::cluster::api_access::ApiBoard;
use steersman_application::gateway::visit::{Response, Visit, VisitResult};
use steersman_application::network::trial::{NO_NETWORK, Outcome, Trial, TrialRequest};
use steersman_application::releases::{Inquiry, NotVisited, ReleaseDiagnosis};
use steersman_diagnosis::{Reader as _, examine_release};
use steersman_domain::inspection::Query;
use steersman_domain::{Object, Pod, Protocol, Resource as _, Str};

/// The addresses that the message about a closed port lists.
const MAX_LISTED_ADDRESSES: usize = 5;

/// Returns the loop that answers the inquiries on a board.
pub fn answer_inquiries(service: ApiService, board: Arc<ApiBoard>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let mut answering = FuturesUnordered::new();
        loop {
            tokio::select! {
                inquiry = board.inquiries().next() => answering.push(answer(&service, inquiry)),
                Some(()) = answering.next() => {}
            }
        }
    })
}

async fn answer(service: &ApiService, inquiry: Inquiry) {
    match inquiry {
        Inquiry::Visit { pod, visit, reply } => reply.send(make_visit(service, &pod, visit).await),
        Inquiry::Diagnosis { namespace, objects, reply } => reply.send(diagnose(service, namespace, objects).await),
    }
}

async fn make_visit(service: &ApiService, pod: &Pod, visit: Box<Visit>) -> Result<VisitResult, NotVisited> {
    if pod.spec.runtime_class_name == "simulated" {
        return Err(NotVisited::Unsupported("its pods are simulated".to_owned()));
    }
    let request = TrialRequest::new(None, vec![Trial::Visit(visit)]);
    let node = &pod.spec.node_name;
    let mut outcomes = trials::send(service, node, request).await.map_err(|error| match error {
        ApiError::NotSupported(_) | ApiError::BadRequest(_) => NotVisited::Unsupported(trials::reason(node, error)),
        _ => NotVisited::Unavailable(trials::reason(node, error)),
    })?;
    let mut result = match outcomes.pop() {
        Some(Outcome::Visited(result)) => result,
        Some(Outcome::NotTried(reason)) if reason == NO_NETWORK => return Err(NotVisited::Unsupported(reason)),
        Some(Outcome::NotTried(reason)) => return Err(NotVisited::Unavailable(reason)),
        Some(_) | None => return Err(NotVisited::Unavailable(format!("node {node} sent no result"))),
    };
    if let Response::Refused { listening, .. } = &mut result.response {
        *listening = tcp_listeners(service, pod).await.unwrap_or_default();
    }
    Ok(result)
}

async fn tcp_listeners(service: &ApiService, pod: &Pod) -> Option<Vec<SocketAddr>> {
    // A query without a container asks for the pod's sockets.
    let query = Query { container: Str::default(), paths: Vec::new() };
    let listeners = reader_of(service).inspect(&pod.key(), &query).await?.sockets?.listeners;
    let tcp = listeners.into_iter().filter(|listener| listener.protocol == Protocol::Tcp);
    Some(tcp.map(|listener| listener.address).take(MAX_LISTED_ADDRESSES).collect())
}

async fn diagnose(service: &ApiService, namespace: Str, objects: Vec<Object>) -> Option<ReleaseDiagnosis> {
    // Each namespace gets its own turn at the workers.
    let viewer = User::viewer(&format!("releases:{namespace}"));
    let reader = reader_within(service, &namespace, viewer.clone());
    let now = service.api().now();
    let work = Box::pin(async move { examine_release(&reader, &namespace, objects, now).await });
    let result = service.run_diagnosis(&viewer, work).await;
    result.inspect_err(|error| tracing::warn!(?error, "cannot diagnose a release")).ok()
}
