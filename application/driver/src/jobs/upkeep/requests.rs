//! Submits the Job objects that ask for a background job, and copies the outcomes back. The rules are in
//! [`steersman_application::jobs::requests`].

use super::{Upkeep, write_options};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Selection};
use steersman_application::jobs::requests::{self, Request};
use steersman_domain::jobs::{QUEUE, QueueId, QueueRead};
use steersman_domain::ports::Scope;
use steersman_domain::selector::Selector;
use steersman_domain::{Job, Kind, Node, Pod, Str, Uid};

/// How often unfinished jobs are checked.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// How many Jobs share a transaction.
const MAX_REQUESTS_PER_STEP: usize = 100;

fn labelled(kind: Kind) -> Selection {
    let labels = Selector::parse(QUEUE).expect("a label key is a valid selector");
    Selection { scope: Scope::kind(kind), labels, ..Selection::default() }
}

pub(super) async fn run(upkeep: &Upkeep) {
    loop {
        if let Err(error) = pass(upkeep).await {
            upkeep.pause_after(&error).await;
        }
    }
}

async fn pass(upkeep: &Upkeep) -> Result<(), ApiError> {
    let clock = upkeep.clock();
    let started = clock.monotonic();
    let (jobs, mut watch) = upkeep.list(&labelled(Kind::Job)).await?;
    let open = jobs.iter().filter_map(|stored| stored.typed::<Job>()).filter(|job| requests::is_open(job));
    let open = Vec::from_iter(open.cloned());
    drop(jobs);
    let is_idle = open.is_empty();
    for (queue, requests) in by_queue(upkeep, open).await? {
        let queue = upkeep.jobs.local(&queue);
        for requests in requests.chunks(MAX_REQUESTS_PER_STEP) {
            let ids = requests.iter().map(|request| request.job.metadata.name.clone()).collect();
            let read = QueueRead { ids, ..QueueRead::default() };
            let writes = upkeep.jobs.decide(&queue, &read, |view| requests::decide(view, requests)).await?;
            for error in upkeep.api.write(writes, &write_options()).await.into_iter().filter_map(Result::err) {
                tracing::debug!(queue = %queue.id, %error, "failed to update a Job, retrying");
            }
        }
    }
    // Each pass reads all Jobs, so a large backlog must not keep this loop busy all the time.
    clock.sleep(clock.monotonic().saturating_sub(started)).await;
    tokio::select! {
        biased;
        changes = watch.next() => drop(changes?),
        () = async { clock.sleep(POLL_INTERVAL).await }, if !is_idle => {}
    }
    Ok(())
}

/// Groups Jobs by their queue, and finds their pods. Pods that will never finish are deleted.
async fn by_queue(upkeep: &Upkeep, jobs: Vec<Arc<Job>>) -> Result<BTreeMap<QueueId, Vec<Request>>, ApiError> {
    let mut pods = BTreeMap::<Uid, Vec<Arc<Pod>>>::new();
    if jobs.iter().any(|job| requests::is_new(job)) {
        for pod in upkeep.api.list(&labelled(Kind::Pod)).await?.items.iter().filter_map(|stored| stored.typed::<Pod>())
        {
            pod.metadata
                .controller()
                .into_iter()
                .for_each(|job| pods.entry(job.uid.clone()).or_default().push(pod.clone()));
        }
    }
    let mut ready = BTreeSet::<Str>::new();
    if !pods.is_empty() {
        let nodes = upkeep.api.list(&Selection { scope: Scope::kind(Kind::Node), ..Selection::default() }).await?;
        let nodes = nodes.items.iter().filter_map(|stored| stored.typed::<Node>());
        ready.extend(nodes.filter(|node| node.is_ready()).map(|node| node.metadata.name.clone()));
    }
    let mut queues = BTreeMap::<QueueId, Vec<Request>>::new();
    let mut deletions = Vec::new();
    for job in jobs {
        let Some(queue) = requests::queue_of(&job) else { continue };
        let request = Request { pods: pods.remove(&job.metadata.uid).unwrap_or_default(), job };
        deletions.extend(request.delete_stuck_pods(|node| ready.contains(node)));
        queues.entry(queue).or_default().push(request);
    }
    if !deletions.is_empty() {
        upkeep.api.write(deletions, &write_options()).await;
    }
    Ok(queues)
}
