//! Parameters, results, errors, retries and timeouts.

use super::{MINUTE, Record, SECOND, simulate};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;
use steersman::ApiError;
use steersman::jobs::{Failure, JobError, JobPhase, JobType, MAX_PAYLOAD_BYTES, Progress, SubmitError};

const ECHO: JobType<String, String> = JobType::new("echo");

#[test]
fn parameters_and_results_arrive_unchanged() {
    const FLOAT: JobType<f64, f64> = JobType::new("float");
    simulate(1, async |cluster| {
        cluster.functions().register_job(ECHO, async |_, text| Ok(text)).unwrap();
        cluster.functions().register_job(FLOAT, async |_, value| Ok(value)).unwrap();
        let largest = "$".repeat(MAX_PAYLOAD_BYTES - 2);
        for text in ["DO $$ BEGIN END $$; $(HOSTNAME)", "", " \n\0\u{1b}[2J\"\\ é 🚢 \u{2028}", &largest] {
            let job = cluster.jobs(ECHO).submit(text.into()).await.unwrap();
            assert!(job.result().await.unwrap() == text, "{text:.40} changed");
        }
        for value in [0.1 + 0.2, 1.0715660391465826e-75, f64::MAX] {
            let result = cluster.jobs(FLOAT).submit(value).await.unwrap().result().await.unwrap();
            assert_eq!(result.to_bits(), value.to_bits());
        }
        let error = cluster.jobs(FLOAT).submit(f64::NAN).await.unwrap_err();
        assert!(matches!(error, SubmitError::Json(_)), "{error}");
    });
}

#[test]
fn oversized_parameters_and_results_are_rejected() {
    simulate(1, async |cluster| {
        let runs = Record::new();
        let record = runs.clone();
        let double = async move |_, text: String| {
            record.push(());
            Ok(text.repeat(2))
        };
        cluster.functions().register_job(ECHO, double).unwrap();
        let error = cluster.jobs(ECHO).submit("x".repeat(MAX_PAYLOAD_BYTES - 1)).await.unwrap_err();
        assert!(matches!(error, SubmitError::TooLarge { bytes } if bytes == MAX_PAYLOAD_BYTES + 1), "{error}");

        let job = cluster.jobs(ECHO).submit("x".repeat(40_000)).await.unwrap();
        let error = job.result().await.unwrap_err().to_string();
        assert!(error.contains("result is 80002 bytes of JSON, but the limit is 65536"), "{error}");
        assert_eq!(runs.items().len(), 1, "a retry would only repeat the side effects");
    });
}

#[test]
fn a_failed_job_is_retried_with_backoff() {
    const FLAKY: JobType<u32, u32> = JobType::new("flaky").retries(3).backoff(Duration::from_millis(200), SECOND);
    simulate(1, async |cluster| {
        let starts = Record::new();
        let record = starts.clone();
        let registered = cluster.functions().register_job(FLAKY, async move |job, good_attempt| {
            record.push(job.clock().monotonic());
            job.log(format!("attempt {}", job.attempt()));
            if job.attempt() < good_attempt {
                Err(format!("error {}", job.attempt()).into())
            } else {
                Ok(job.attempt())
            }
        });
        registered.unwrap();
        let job = cluster.jobs(FLAKY).submit(4).await.unwrap();
        assert_eq!(job.result().await, Ok(4));
        for (pair, backoff) in starts.items().windows(2).zip([200, 400, 800]) {
            assert!((backoff..=backoff * 5 / 4).contains(&(pair[1] - pair[0]).as_millis()), "{pair:?}");
        }
        assert!(job.logs().await.unwrap().starts_with("attempt 1\nerror 1\nattempt 2\nerror 2\n"));

        let job = cluster.jobs(FLAKY).submit(5).await.unwrap();
        assert_eq!(job.result().await, Err(JobError::Failed { attempts: 4, message: "error 4".into() }));
        assert_eq!(job.phase().await, Ok(JobPhase::Failed));
    });
}

#[test]
fn a_permanent_error_keeps_its_type_and_is_not_retried() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Declined {
        code: u16,
    }
    const CHARGE: JobType<(), (), Declined> = JobType::new("charge");
    simulate(1, async |cluster| {
        let runs = Record::new();
        let record = runs.clone();
        let registered = cluster.functions().register_job(CHARGE, async move |_, ()| {
            record.push(());
            Err(Failure::permanent(Declined { code: 51 }))
        });
        registered.unwrap();
        let job = cluster.jobs(CHARGE).submit(()).await.unwrap();
        assert_eq!(job.result().await, Err(JobError::Permanent(Declined { code: 51 })));
        cluster.sleep(MINUTE).await;
        assert_eq!(runs.items().len(), 1);
    });
}

#[test]
fn each_attempt_has_its_own_timeout() {
    const SLOW: JobType<u32> = JobType::new("slow").retries(1).timeout(Duration::from_secs(5));
    simulate(1, async |cluster| {
        let registered = cluster.functions().register_job(SLOW, async |job, fast_attempt| {
            job.sleep(if job.attempt() == fast_attempt { 4 * SECOND } else { MINUTE }).await;
            Ok(())
        });
        registered.unwrap();
        assert_eq!(cluster.jobs(SLOW).submit(2).await.unwrap().result().await, Ok(()));
        let job = cluster.jobs(SLOW).submit(3).await.unwrap();
        assert_eq!(job.result().await, Err(JobError::TimedOut { attempts: 2 }));
    });
}

#[test]
fn a_job_is_found_by_its_id_and_type() {
    simulate(1, async |cluster| {
        cluster.functions().register_job(ECHO, async |_, text| Ok(text)).unwrap();
        let id = cluster.jobs(ECHO).submit("hello".into()).await.unwrap().id().to_owned();
        cluster.sleep(MINUTE).await;
        let found = cluster.jobs(ECHO).get(&id).await.unwrap().expect("the job is kept");
        assert_eq!(found.result().await.unwrap(), "hello");
        assert!(cluster.jobs(ECHO).get("../No such ID").await.unwrap().is_none());
        assert!(cluster.jobs(JobType::<()>::new("other")).get(&id).await.unwrap().is_none());

        let changed = cluster.jobs(JobType::<String, u32>::new("echo")).get(&id).await.unwrap().unwrap();
        assert!(matches!(changed.result().await, Err(JobError::Unreadable(_))));
    });
}

#[test]
fn jobs_that_fail_together_retry_apart_unless_they_ask_for_a_delay() {
    const BUSY: JobType<Option<u32>> = JobType::new("busy").retries(1).concurrency(50);
    simulate(1, async |cluster| {
        let retries = Record::new();
        let record = retries.clone();
        let registered =
            cluster.functions().register_job(BUSY, async move |job, minutes| match (job.attempt(), minutes) {
                (1, None) => Err("overloaded".into()),
                (1, Some(minutes)) => Err(Failure::retry_after(minutes * MINUTE, "come back later")),
                _ => {
                    record.push(job.clock().monotonic());
                    Ok(())
                }
            });
        registered.unwrap();
        cluster.jobs(BUSY).submit_all([None; 50]).await.unwrap();
        cluster.sleep(MINUTE).await;
        let moments = BTreeSet::from_iter(retries.items().iter().map(Duration::as_millis));
        assert!(retries.items().len() == 50 && moments.len() > 30, "{moments:?}");

        let start = cluster.now();
        cluster.jobs(BUSY).submit(Some(90)).await.unwrap().result().await.unwrap();
        assert_eq!((cluster.now() - start).as_secs(), 90 * 60);
    });
}

#[test]
fn an_outage_of_the_cluster_api_does_not_use_up_an_attempt() {
    const RELAY: JobType<(), u32> = JobType::new("relay").retries(0);
    simulate(1, async |cluster| {
        let runs = Record::new();
        let registered = cluster.functions().register_job(RELAY, async move |job, ()| match runs.push(()) {
            1 => Err(SubmitError::Api(ApiError::Unavailable("no quorum".into())).into()),
            2 => Err(ApiError::Late("no response".into()).into()),
            3 => Ok(job.attempt()),
            _ => Err(ApiError::BadRequest("my fault".into()).into()),
        });
        registered.unwrap();
        assert_eq!(cluster.jobs(RELAY).submit(()).await.unwrap().result().await, Ok(1));
        let result = cluster.jobs(RELAY).submit(()).await.unwrap().result().await;
        assert_eq!(result, Err(JobError::Failed { attempts: 1, message: "my fault".into() }));
    });
}

#[test]
fn parameters_that_a_host_cannot_read_wait_and_are_diagnosed() {
    #[derive(Serialize, Deserialize)]
    enum Old {
        Mail,
    }
    const OLD: JobType<Old> = JobType::new("notify").retries(0);
    simulate(1, async |cluster| {
        cluster.functions().register_job(OLD, async |_, _| Ok(())).unwrap();
        let newer = cluster.jobs(JobType::<String>::new("notify"));
        let unreadable = newer.submit_all(vec!["Sms".to_owned(); 40]).await.unwrap();
        for _ in 0..20 {
            let start = cluster.now();
            cluster.jobs(OLD).submit(Old::Mail).await.unwrap().result().await.unwrap();
            assert!(cluster.now() - start < SECOND, "a readable job waited for the others");
            cluster.sleep(7 * SECOND).await;
        }
        assert_eq!(newer.stats().await.unwrap().failed, 0);
        let diagnosis = format!("{:#}", cluster.diagnose().await);
        assert!(
            diagnosis.contains("do not match the type") && diagnosis.contains("unknown variant `Sms`"),
            "{diagnosis}"
        );
        for job in unreadable {
            job.cancel().await.unwrap();
        }
        cluster.sleep(10 * SECOND).await;
        assert_eq!(cluster.diagnose().await.findings, []);
    });
}

#[test]
fn progress_is_visible_while_a_job_runs() {
    const IMPORT: JobType<()> = JobType::new("import");
    simulate(1, async |cluster| {
        let registered = cluster.functions().register_job(IMPORT, async |job, ()| {
            job.report_progress(40, 100);
            job.sleep(MINUTE).await;
            job.report_progress(100, 100);
            Ok(())
        });
        registered.unwrap();
        let job = cluster.jobs(IMPORT).submit(()).await.unwrap();
        cluster.sleep(3 * SECOND).await;
        assert_eq!(job.progress().await, Ok(Some(Progress { done: 40, total: 100 })));
        job.result().await.unwrap();
        assert_eq!(job.progress().await, Ok(Some(Progress { done: 100, total: 100 })));
    });
}
