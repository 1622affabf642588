//! Pausing and limiting a queue, and dealing with its failed jobs.

use super::queue::{NAP, register_nap};
use super::{MINUTE, SECOND, simulate};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use steersman::domain::Namespace;
use steersman::jobs::{Failure, JobError, JobPhase, JobType};
use steersman_application::client::DeleteOptions;
use steersman_application::jobs::queue_object::JOB_QUEUE;

#[test]
fn the_limit_and_a_pause_apply_to_jobs_that_are_already_queued() {
    simulate(2, async |cluster| {
        let queue = cluster.jobs(NAP.concurrency(16));
        queue.submit_all([10; 100]).await.unwrap();
        let (_, gauge) = register_nap(cluster, NAP.concurrency(2));
        let running_after = async |seconds: u32| {
            cluster.sleep(seconds * SECOND).await;
            gauge.now()
        };
        assert_eq!((running_after(5).await, gauge.peak()), (2, 2));
        queue.set_concurrency(Some(5)).await.unwrap();
        assert_eq!(running_after(1).await, 5);
        queue.pause().await.unwrap();
        assert_eq!((running_after(1).await, running_after(60).await), (5, 0));
        assert_eq!(cluster.diagnose().await.findings, [], "a pause is intended");

        cluster.shutdown_node("node-1", SECOND).await.unwrap();
        cluster.return_node("node-1").unwrap();
        let stats = queue.stats().await.unwrap();
        assert_eq!((running_after(5).await, stats.is_paused, stats.concurrency, stats.waiting), (0, true, 5, 95));
        queue.set_concurrency(None).await.unwrap();
        queue.resume().await.unwrap();
        assert_eq!((running_after(1).await, gauge.peak()), (2, 5));
        assert!(queue.set_concurrency(Some(0)).await.is_err());
    });
}

#[test]
fn failed_jobs_can_be_listed_and_retried_the_next_day() {
    const MAIL: JobType<String, u32> = JobType::new("mail");
    simulate(1, async |cluster| {
        let is_down = Arc::new(AtomicBool::new(true));
        let outage = is_down.clone();
        let registered = cluster.functions().register_job(MAIL, async move |job, to| match to.as_str() {
            "nobody" => Err(Failure::permanent("no such mailbox")),
            _ if outage.load(Ordering::Relaxed) => Err(format!("cannot reach {to}").into()),
            _ => Ok(job.attempt()),
        });
        registered.unwrap();
        let mail = cluster.jobs(MAIL);
        for to in ["$$ann", "bob", "cy", "nobody"] {
            let start = cluster.now();
            mail.submit_once(to, to.into()).await.unwrap().result().await.unwrap_err();
            assert_eq!(cluster.now() - start > 15 * MINUTE, to != "nobody", "the retries outlast a short outage");
        }
        cluster.sleep(12 * 60 * MINUTE).await;
        let mut failed = mail.list(JobPhase::Failed, 3).await.unwrap();
        failed.extend(mail.list_after(&failed[2], 3).await.unwrap());
        assert_eq!(
            Vec::from_iter(failed.iter().map(|job| job.parameters().unwrap())),
            ["nobody", "cy", "bob", "$$ann"]
        );
        assert_eq!((failed[1].attempt(), failed[1].last_error()), (11, Some("cannot reach cy")));
        assert!(cluster.diagnose().await.to_string().contains("3 jobs failed and will not be retried"));

        is_down.store(false, Ordering::Relaxed);
        let again = mail.submit_once("cy", "cy".into()).await.unwrap();
        assert_eq!((again.is_duplicate(), again.result().await), (false, Ok(1)), "the key expired after an hour");
        assert_eq!((mail.retry(failed[2].id()).await, mail.retry(again.id()).await), (Ok(true), Ok(false)));
        assert_eq!(mail.get(failed[2].id()).await.unwrap().unwrap().result().await, Ok(1));
        assert_eq!((mail.retry_failed().await, mail.delete_failed().await), (Ok(1), Ok(1)));
        cluster.sleep(10 * SECOND).await;
        assert_eq!(mail.list(JobPhase::Succeeded, 10).await.unwrap().len(), 3);
        assert_eq!(cluster.diagnose().await.findings, []);
    });
}

#[test]
fn deleting_a_queue_or_its_namespace_deletes_its_jobs() {
    simulate(1, async |cluster| {
        let (runs, gauge) = register_nap(cluster, NAP);
        cluster.apply("{apiVersion: v1, kind: Namespace, metadata: {name: other}}").await.unwrap();
        let mut jobs = cluster.jobs(NAP).submit_all([1000; 5]).await.unwrap();
        jobs.extend(cluster.jobs(NAP).in_namespace("other").submit_all([1000; 5]).await.unwrap());
        cluster.sleep(SECOND).await;
        cluster.client().delete(&JOB_QUEUE.key("default", "nap"), &DeleteOptions::default()).await.unwrap();
        cluster.delete::<Namespace>("", "other").await.unwrap();
        for job in jobs {
            assert_eq!(job.result().await, Err(JobError::Deleted));
        }
        cluster.wait_for::<Namespace>(("", "other"), MINUTE, |namespace| namespace.is_none()).await.unwrap();
        cluster.sleep(MINUTE).await;
        assert_eq!((gauge.now(), runs.items().len()), (0, 6));
        assert_eq!(cluster.snapshot().dynamic(&JOB_QUEUE).count(), 0);
        assert_eq!(cluster.jobs(NAP).submit(1).await.unwrap().result().await, Ok(1));
    });
}

#[test]
fn a_job_can_be_retried_while_its_cancellation_is_still_under_way() {
    for pause in [std::time::Duration::ZERO, SECOND / 2, 5 * SECOND] {
        simulate(1, async |cluster| {
            let (_, gauge) = super::queue::register_nap(cluster, super::queue::NAP);
            let queue = cluster.jobs(super::queue::NAP);
            let job = queue.submit(20).await.unwrap();
            cluster.sleep(SECOND).await;
            job.cancel().await.unwrap();
            cluster.sleep(pause).await;
            assert_eq!(queue.retry(job.id()).await, Ok(true));
            queue.get(job.id()).await.unwrap().unwrap().result().await.unwrap();
            assert_eq!(gauge.peak(), 1);
        });
    }
}
