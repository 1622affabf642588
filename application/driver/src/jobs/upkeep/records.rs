//! Moves jobs from the object store to a job store of their own. They are objects in a backup, and in a cluster that has
//! just moved to PostgreSQL from another store.

use super::{Upkeep, write_options};
use crate::jobs::JobClient;
use std::collections::BTreeMap;
use std::sync::Arc;
use steersman_application::client::{ApiError, Client, DeleteOptions, Selection, Write};
use steersman_domain::Stored;
use steersman_domain::jobs::{JOB_RECORD, QueueChanges, QueueId, QueueRead, QueueState, QueueView, StoredRecord};

/// How many jobs share a transaction.
const MAX_RECORDS_PER_STEP: usize = 200;

fn selection() -> Selection {
    Selection { scope: JOB_RECORD.scope(), ..Selection::default() }
}

pub(super) async fn run(upkeep: &Upkeep) {
    if upkeep.are_jobs_objects {
        return;
    }
    loop {
        let pass = async {
            let (objects, mut watch) = upkeep.list(&selection()).await?;
            adopt(&upkeep.jobs, &*upkeep.api, &objects).await?;
            watch.next().await?;
            Ok(())
        };
        if let Err(error) = pass.await {
            upkeep.pause_after(&error).await;
        }
    }
}

/// Moves all job records from the object store to the client's store. A job that is there already stays as it is.
///
/// # Errors
/// Fails if either store is unavailable. Nothing is lost, and calling it again continues the move.
pub async fn adopt_records(jobs: &JobClient, api: &dyn Client) -> Result<(), ApiError> {
    adopt(jobs, api, &api.list(&selection()).await?.items).await
}

async fn adopt(jobs: &JobClient, api: &dyn Client, objects: &[Arc<Stored>]) -> Result<(), ApiError> {
    let mut queues = BTreeMap::<QueueId, Vec<&Stored>>::new();
    for stored in objects {
        // Keys sort so that a queue's state comes before its jobs.
        queues.entry(StoredRecord::parse_key(&stored.key).0).or_default().push(stored);
    }
    for (queue, objects) in queues {
        let queue = jobs.local(&queue);
        for objects in objects.chunks(MAX_RECORDS_PER_STEP) {
            let records = Vec::from_iter(objects.iter().filter_map(|stored| StoredRecord::of(&stored.object)));
            let ids = objects.iter().filter_map(|stored| StoredRecord::parse_key(&stored.key).1).map(Into::into);
            let read = QueueRead { ids: ids.collect(), ..QueueRead::default() };
            jobs.decide(&queue, &read, |view| (missing(&view, &records), ())).await?;
            let deletions = objects.iter().map(|stored| Write::Delete(stored.key.clone(), DeleteOptions::default()));
            for result in api.write(deletions.collect(), &write_options()).await {
                match result {
                    Ok(_) | Err(ApiError::NotFound(_)) => {}
                    Err(error) => return Err(error),
                }
            }
        }
    }
    Ok(())
}

/// Returns the changes that add the records that a queue lacks.
fn missing(view: &QueueView, records: &[StoredRecord]) -> QueueChanges {
    let mut changes = QueueChanges::default();
    for record in records {
        match record {
            StoredRecord::Queue(state) if view.state.is_none() => {
                changes.state = Some(QueueState { leases: BTreeMap::new(), ..state.clone() });
            }
            StoredRecord::Job(job) if view.jobs.iter().all(|other| other.id != job.id) => {
                changes.insert.push(job.clone())
            }
            StoredRecord::Queue(_) | StoredRecord::Job(_) => {}
        }
    }
    changes
}
