//! Job objects that ask for a background job, as schedules and the hosts of release 0.1.5 create them.

use super::queue::{NAP, register_nap};
use super::{MINUTE, SECOND, simulate};
use steersman::Query;
use steersman::domain::{Job, Pod};
use steersman::jobs::{JobError, JobPhase};
use steersman_application::jobs::requests::{CANCELLED, end};
use steersman_application::jobs::{JobEnd, keyed_id};

fn request(name: &str, seconds: u32, is_suspended: bool) -> String {
    let pod = format!("{{restartPolicy: Never, containers: [{{name: main, image: nap, args: ['{seconds}']}}]}}");
    format!(
        "{{apiVersion: batch/v1, kind: Job, metadata: {{name: {name}, labels: {{steersman.io/queue: nap}}}}, \
            spec: {{suspend: {is_suspended}, template: {{spec: {pod}}}}}}}"
    )
}

#[test]
fn a_job_object_runs_in_its_queue_and_shows_the_outcome() {
    simulate(1, async |cluster| {
        let (runs, gauge) = register_nap(cluster, NAP);
        for (name, seconds) in [("done", 5), ("cancelled", 1000), ("deleted", 1001)] {
            cluster.apply(&request(name, seconds, false)).await.unwrap();
        }
        cluster.sleep(2 * SECOND).await;
        let deleted = cluster.jobs(NAP).get("deleted").await.unwrap().unwrap();
        cluster.delete::<Job>("default", "deleted").await.unwrap();
        let cancel = |job: &mut Job| drop(job.metadata.annotations.insert(CANCELLED, "true".into()));
        cluster.edit("default", "cancelled", cancel).await.unwrap();
        cluster.sleep(MINUTE).await;

        let jobs = cluster.list::<Job>(&Query::all()).await.unwrap();
        let ends = Vec::from_iter(jobs.iter().map(|job| end(job)));
        assert_eq!(ends, [Some(JobEnd::Cancelled), Some(JobEnd::Succeeded("5".into()))]);
        assert!(jobs.iter().all(|job| job.finished().is_some() && job.metadata.finalizers.is_empty()));
        assert_eq!((deleted.result().await, runs.items().len(), gauge.now()), (Err(JobError::Deleted), 3, 0));
        assert!(cluster.list::<Pod>(&Query::all()).await.unwrap().is_empty());
        assert_eq!(cluster.diagnose().await.findings, []);
    });
}

#[test]
fn a_job_object_keeps_its_idempotency_key_before_it_reaches_the_queue() {
    simulate(1, async |cluster| {
        let (runs, _) = register_nap(cluster, NAP);
        let name = keyed_id("nap", "order-7");
        cluster.apply(&request(&name, 1, true)).await.unwrap();
        let job = cluster.jobs(NAP).submit_once("order-7", 2).await.unwrap();
        assert_eq!((job.is_duplicate(), job.phase().await), (true, Ok(JobPhase::Queued)));
        cluster.edit("default", &name, |job: &mut Job| job.spec.suspend = Some(false)).await.unwrap();
        assert_eq!((job.result().await, runs.items()), (Ok(1), vec![1]));
    });
}
