//! One attempt of a job: the commands to its nodes, and the data of a round between them.

use crate::api::Api;
use crate::api::node_request::{NodeRequest, StandbyCommand};
use std::future::{pending, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use steersman_application::volume_jobs::{Job, JobResult, Work};
use steersman_domain::ports::{PodStream, StreamInput, StreamOutput, StreamReceiver, StreamSender};
use steersman_domain::volume_copies::Failure;
use steersman_domain::{PersistentVolume, Str};

/// Maximum length of the error output of a standby that is kept, since it becomes part of an annotation.
const MAX_MESSAGE_BYTES: usize = 1024;

/// Carries data in both directions. It returns only a failure.
type Relay = Pin<Box<dyn Future<Output = Failure> + Send>>;

/// Performs a job for its volumes, which are in the job's order.
pub(super) async fn perform(api: &Api, job: &Job, volumes: &[Arc<PersistentVolume>]) -> JobResult {
    let Some(first) = volumes.first() else { return Ok(None) };
    match &job.work {
        Work::Tidy(leftover) => ask(api, &leftover.node, first, &StandbyCommand::Tidy(leftover.cleanup)).await,
        Work::Activate { node, accepts_mixed_moments } => {
            let volumes = job.volumes.clone();
            let command = StandbyCommand::Activate { volumes, accepts_mixed_moments: *accepts_mixed_moments };
            ask(api, node, first, &command).await
        }
        Work::Rounds { from, to, kind, max_pause, .. } => {
            let mut relays: Vec<Relay> = Vec::new();
            for (own, volume) in job.volumes.iter().zip(volumes) {
                let standby = open(api, to, volume, &StandbyCommand::Receive { step: own.step }).await?;
                let source = open(api, from, volume, &StandbyCommand::Connect { step: own.step }).await?;
                relays.push(Box::pin(relay(source, from.clone(), standby, to.clone())));
            }
            let max_pause_millis = u64::try_from(max_pause.as_millis()).unwrap_or(u64::MAX);
            let command = StandbyCommand::Send { volumes: job.volumes.clone(), kind: *kind, max_pause_millis };
            tokio::select! {
                biased;
                result = ask(api, from, first, &command) => result,
                failure = first_failure(&mut relays) => Err(failure),
            }
        }
    }
}

fn on_node(node: &str, error: impl std::fmt::Display) -> Failure {
    Failure::other(format!("node {node}: {error}"))
}

async fn open(
    api: &Api,
    node: &str,
    volume: &PersistentVolume,
    command: &StandbyCommand,
) -> Result<PodStream, Failure> {
    api.dial(node, &NodeRequest::Standby(volume.into(), command.clone())).await.map_err(|error| on_node(node, error))
}

/// Sends a command, and returns the result that the node reports.
async fn ask(api: &Api, node: &str, volume: &PersistentVolume, command: &StandbyCommand) -> JobResult {
    let mut stream = open(api, node, volume, command).await?;
    // A result is far smaller than one frame.
    let reported: JobResult = match stream.output.next().await.map_err(|error| on_node(node, error))? {
        StreamOutput::Data(json) => serde_json::from_slice(&json).map_err(|error| on_node(node, error))?,
        StreamOutput::Stderr(_) | StreamOutput::End(_) => Err(Failure::other("the response has no result")),
    };
    reported.map_err(|failure| Failure { kind: failure.kind, ..on_node(node, &failure) })
}

async fn first_failure(relays: &mut [Relay]) -> Failure {
    poll_fn(|context| {
        for relay in &mut *relays {
            if let Poll::Ready(failure) = relay.as_mut().poll(context) {
                return Poll::Ready(failure);
            }
        }
        Poll::Pending
    })
    .await
}

/// Joins the streams of a volume and its standby. They stay open after their ends, so that the node of the volume
/// reports its own failure before the standby reports an incomplete round.
async fn relay(mut source: PodStream, from: Str, mut standby: PodStream, to: Str) -> Failure {
    tokio::select! {
        biased;
        failure = forward_round(&mut *source.output, &mut *standby.input, &from) => failure,
        failure = forward_responses(&mut *standby.output, &mut *source.input, &to) => failure,
    }
}

async fn forward_round(source: &mut dyn StreamReceiver, standby: &mut dyn StreamSender, node: &str) -> Failure {
    loop {
        match source.next().await {
            Ok(StreamOutput::Data(bytes)) => standby.send(StreamInput::Data(bytes)).await,
            Ok(StreamOutput::Stderr(_) | StreamOutput::End(_)) => return pending().await,
            Err(error) => return on_node(node, error),
        }
    }
}

async fn forward_responses(standby: &mut dyn StreamReceiver, source: &mut dyn StreamSender, node: &str) -> Failure {
    let mut message = Vec::new();
    loop {
        match standby.next().await {
            Ok(StreamOutput::Data(bytes)) => source.send(StreamInput::Data(bytes)).await,
            Ok(StreamOutput::Stderr(bytes)) => {
                message.extend_from_slice(&bytes);
                message.truncate(MAX_MESSAGE_BYTES);
            }
            Ok(StreamOutput::End(0)) => {
                source.send(StreamInput::End).await;
                return pending().await;
            }
            Ok(StreamOutput::End(code)) => {
                let message = String::from_utf8_lossy(&message);
                return on_node(node, format!("the standby failed with code {code}: {}", message.trim()));
            }
            Err(error) => return on_node(node, error),
        }
    }
}
