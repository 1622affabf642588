//! The paths of a connection or a request, and their basis: derived from the objects, tried by a node, or neither.

use super::Finding;
use super::path::Peer;
use crate::network::link;
use crate::network::trial::{Outcome, Trial};
use std::collections::BTreeMap;
use steersman_domain::Str;

/// The most endpoints that are tried from one client. With the other trials of a node, they stay below its limit.
pub(super) const MAX_ENDPOINTS: usize = 16;

/// The findings about the paths from some clients, and the trials that are still to be made.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Reachability {
    /// The result that follows from the objects.
    pub derived: Vec<Finding>,
    /// The results of trials.
    pub tried: Vec<Finding>,
    /// The paths that seem open and that no node has tried, each with the reason.
    pub untried: Vec<String>,
    planned: BTreeMap<Str, Planned>,
}

/// The trials of one node, which all have the same client.
#[derive(Debug)]
struct Planned {
    client: String,
    attempts: Vec<Attempt>,
}

/// A trial, with the words for its result.
#[derive(Debug)]
pub(super) struct Attempt {
    trial: Trial,
    /// The destination, such as `pod shop/web`.
    server: String,
    /// The port at which clients expect the destination, if the trial has a choice.
    expected_port: Option<u16>,
    /// The end of the message about a failure.
    hint: String,
}

impl Attempt {
    pub(super) fn new(trial: Trial, server: String) -> Self {
        Attempt { trial, server, expected_port: None, hint: String::new() }
    }

    /// Creates the trial of the path to an endpoint, which may be on another host.
    pub(super) fn to_endpoint(trial: Trial, to: &Peer<'_>, port: u16, shares_host: bool) -> Self {
        let mut attempt = Attempt::new(trial, format!("{} on port {port}", to.name));
        if let Some(node) = to.node
            && let Some(address) = link::address_of(node)
            && !shares_host
        {
            attempt.hint = format!("; the path goes through node {} at {address}", node.metadata.name);
        }
        attempt
    }

    pub(super) fn expected_at(self, port: u16) -> Self {
        Attempt { expected_port: Some(port), ..self }
    }
}

impl Reachability {
    pub(super) fn plan(&mut self, node: &Str, client: &str, attempt: Attempt) {
        let planned = Planned { client: client.to_owned(), attempts: Vec::new() };
        self.planned.entry(node.clone()).or_insert(planned).attempts.push(attempt);
    }

    /// Returns the trials that each node should make.
    pub fn trials(&self) -> Vec<(Str, Vec<Trial>)> {
        let trials = |planned: &Planned| planned.attempts.iter().map(|attempt| attempt.trial.clone()).collect();
        self.planned.iter().map(|(node, planned)| (node.clone(), trials(planned))).collect()
    }

    /// Takes the outcomes of a node's trials in their order, or the reason why the node has made none.
    pub fn record(&mut self, node: &str, outcomes: Result<Vec<Outcome>, String>) {
        let Some(Planned { client, attempts }) = self.planned.remove(node) else { return };
        let outcomes = match outcomes {
            Ok(outcomes) if outcomes.len() == attempts.len() => outcomes,
            Ok(_) => return self.untried.push(format!("the paths from {client}: the node's response is incomplete")),
            Err(reason) => return self.untried.push(format!("the paths from {client}: {reason}")),
        };
        let mut reached = Vec::new();
        for (attempt, outcome) in attempts.into_iter().zip(outcomes) {
            let Attempt { server, hint, expected_port, .. } = attempt;
            match outcome {
                Outcome::Connected(address) => {
                    if let Some(port) = expected_port.filter(|port| *port != address.port()) {
                        self.untried.push(format!("port {port}: something must forward it to {address}"));
                    }
                    reached.push(format!("{server} ({address})"));
                }
                // These plans have no visits.
                Outcome::Visited(_) => {}
                Outcome::Failed(error) => {
                    let message = format!("{client} cannot connect to {server}: {error}{hint}");
                    self.tried.push(Finding::stop("ConnectFailed", message));
                }
                Outcome::NotTried(reason) => self.untried.push(format!("the path from {client} to {server}: {reason}")),
            }
        }
        if !reached.is_empty() {
            let message = format!("{client} connects to {}", reached.join(", "));
            self.tried.push(Finding { works: true, reason: "Connected", policies: Vec::new(), message });
        }
    }
}
