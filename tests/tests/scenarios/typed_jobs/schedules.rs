//! Cron schedules.

use super::{MINUTE, Record, simulate};
use steersman::domain::CronJob;
use steersman::jobs::{Cron, JobType};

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
