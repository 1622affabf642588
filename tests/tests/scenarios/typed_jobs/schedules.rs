//! Cron schedules.

use super::{Gauge, MINUTE, Record, SECOND, simulate};
use steersman::Cluster;
use steersman::domain::CronJob;
use steersman::functions::Registry;
use steersman::jobs::{Cron, JobPhase, JobType};

const REPORT: JobType<String> = JobType::new("report");

#[test]
fn a_schedule_can_be_repeated_updated_and_removed() {
    simulate(1, async |cluster| {
        let runs = Record::new();
        let record = runs.clone();
        let registered = cluster.functions().register_job(REPORT, async move |_, text| {
            record.push(text);
            Ok(())
        });
        registered.unwrap();
        let reports = cluster.jobs(REPORT);
        cluster.sleep(MINUTE / 2).await;
        for text in ["$$old", "$$old", "new"] {
            reports.schedule("often", "*/10 * * * *", text.into()).await.unwrap();
            cluster.sleep(10 * MINUTE).await;
        }
        assert_eq!(reports.unschedule("often").await, Ok(true));
        assert_eq!(reports.unschedule("often").await, Ok(false));
        cluster.sleep(30 * MINUTE).await;
        assert_eq!(runs.items(), ["$$old", "$$old", "new"]);
    });
}

#[test]
fn an_invalid_schedule_is_rejected() {
    simulate(1, async |cluster| {
        let cases = [
            ("a", Cron::new("every day"), "spec.schedule"),
            ("a", Cron::new("@daily").time_zone("Mars/Olympus"), "spec.timeZone"),
            ("Not A Name", Cron::new("@daily"), "metadata.name"),
        ];
        for (name, when, field) in cases {
            let error = cluster.jobs(REPORT).schedule(name, when, String::new()).await.unwrap_err().to_string();
            assert!(error.contains(field), "{error}");
        }
    });
}

#[test]
fn a_schedule_leaves_other_cron_jobs_and_a_suspension_alone() {
    simulate(1, async |cluster| {
        let reports = cluster.jobs(REPORT);
        reports.schedule("to-boss", "@daily", String::new()).await.unwrap();
        cluster.edit("default", "report-to-boss", |cron: &mut CronJob| cron.spec.suspend = Some(true)).await.unwrap();
        reports.schedule("to-boss", "@hourly", String::new()).await.unwrap();

        let clashing = cluster.jobs(JobType::<()>::new("report-to"));
        let error = clashing.schedule("boss", "@weekly", ()).await.unwrap_err().to_string();
        assert!(error.contains("already exists"), "{error}");
        assert_eq!(clashing.unschedule("boss").await, Ok(false));

        let cron = cluster.get::<CronJob>("default", "report-to-boss").await.unwrap();
        assert_eq!((cron.spec.schedule.as_str(), cron.spec.suspend), ("@hourly", Some(true)));
    });
}

#[test]
fn failed_runs_are_kept_like_other_jobs() {
    const BROKEN: JobType<()> = JobType::new("broken").retries(0);
    simulate(1, async |cluster| {
        cluster.functions().register_job(BROKEN, async |_, ()| Err("no".into())).unwrap();
        cluster.sleep(SECOND).await;
        cluster.jobs(BROKEN).schedule("always", "* * * * *", ()).await.unwrap();
        cluster.sleep(10 * MINUTE + 30 * SECOND).await;
        assert_eq!(cluster.jobs(BROKEN).list(JobPhase::Failed, 100).await.unwrap().len(), 10);
        let findings = cluster.diagnose().await.findings;
        assert!(
            matches!(&findings[..], [one] if one.cause == "10 jobs failed and will not be retried"),
            "{findings:?}"
        );
    });
}

#[test]
fn runs_do_not_overlap_and_end_with_their_schedule() {
    simulate(1, async |cluster| {
        let observed = (Record::new(), Gauge::default());
        let (runs, gauge) = observed.clone();
        let registered = cluster.functions().register_job(REPORT, async move |job, _| {
            let _running = observed.1.enter();
            observed.0.push(());
            job.sleep(10 * MINUTE).await;
            Ok(())
        });
        registered.unwrap();
        cluster.jobs(REPORT).schedule("slow", "* * * * *", String::new()).await.unwrap();
        cluster.sleep(25 * MINUTE).await;
        assert_eq!((runs.items().len(), gauge.peak(), gauge.now()), (3, 1, 1));
        assert_eq!(cluster.jobs(REPORT).unschedule("slow").await, Ok(true));
        cluster.sleep(10 * SECOND).await;
        assert_eq!((gauge.now(), cluster.jobs(REPORT).stats().await.unwrap().running), (0, 0));
    });
}

#[test]
fn a_time_that_the_clocks_skip_runs_right_after_the_change() {
    const NIGHTLY: JobType<(), String> = JobType::new("nightly");
    let functions = Registry::new();
    functions.register_job(NIGHTLY, async |job, ()| Ok(job.clock().now().to_string())).unwrap();
    let mut simulation = Cluster::builder().functions(functions).servers(1).simulated_time(1).unwrap();
    let test = simulation.run(async |servers| {
        // Clocks in New York go forward at 07:00 UTC on 10 March 2024, which is 69 days after the simulation starts.
        servers.skew_clock(0, ((69 * 24 * 60 + 6 * 60 + 58) * 60).into());
        let queue = servers.server(servers.wait_for_leader().await).jobs(NIGHTLY);
        queue.schedule("report", Cron::new("30 2 * * *").time_zone("America/New_York"), ()).await.unwrap();
        servers.sleep(4 * MINUTE).await;
        let runs = queue.list(JobPhase::Succeeded, 10).await.unwrap();
        assert_eq!(runs.len(), 1);
        let started = queue.get(runs[0].id()).await.unwrap().unwrap().result().await.unwrap();
        assert!(started.starts_with("2024-03-10T07:00:0"), "{started}");
    });
    test.unwrap();
}
