//! How functions behave in tests: their panics, and the runtime that they get.

use super::{MINUTE, Record, simulate};
use std::sync::Arc;
use std::time::Duration;
use steersman::Cluster;
use steersman::domain::ports::{MockPodRepository, PodRepository as _};
use steersman::domain::{Job, Pod};
use steersman::functions::{Context, container};
use steersman::jobs::JobType;

const CHECK: JobType<u32> = JobType::new("check");

const PLAIN_JOB: &str = "{apiVersion: batch/v1, kind: Job, metadata: {name: plain}, spec: {template: {spec: \
    {restartPolicy: Never, containers: [{name: main, image: work}]}}}}";

#[test]
#[should_panic(expected = "the total is wrong")]
fn a_failed_assertion_in_a_job_fails_the_test() {
    simulate(1, async |cluster| {
        let registered = cluster.functions().register_job(CHECK, async |_, total| {
            assert!(total == 1, "the total is wrong");
            Ok(())
        });
        registered.unwrap();
        cluster.jobs(CHECK).submit(2).await.unwrap();
        cluster.sleep(MINUTE).await;
    });
}

#[test]
#[should_panic(expected = "No matching expectation found")]
fn a_violated_mock_in_a_plain_function_fails_the_test() {
    simulate(1, async |cluster| {
        let mock = Arc::new(MockPodRepository::new());
        let registered = cluster.functions().register("work", move |_: Context, (): ()| {
            let mock = mock.clone();
            async move { drop(mock.list(None).await) }
        });
        registered.unwrap();
        cluster.apply(PLAIN_JOB).await.unwrap();
        cluster.sleep(MINUTE).await;
    });
}

#[test]
#[should_panic(expected = "fewer than expected")]
fn an_unmet_expectation_of_a_captured_mock_fails_the_test() {
    simulate(1, async |cluster| {
        let mut mock = MockPodRepository::new();
        mock.expect_list().times(2).returning(|_| Ok(Vec::new()));
        let mock = Arc::new(mock);
        let registered = cluster.functions().register_job(CHECK, async move |_, _| {
            mock.list(None).await?;
            Ok(())
        });
        registered.unwrap();
        cluster.jobs(CHECK).submit(1).await.unwrap().result().await.unwrap();
    });
}

#[test]
#[should_panic(expected = "use `ctx.sleep`")]
fn a_tokio_timer_in_virtual_time_gets_a_hint() {
    simulate(1, async |cluster| {
        let registered = cluster.functions().register_job(CHECK, async |_, _| {
            tokio::time::sleep(MINUTE).await;
            Ok(())
        });
        registered.unwrap();
        cluster.jobs(CHECK).submit(1).await.unwrap();
        cluster.sleep(MINUTE).await;
    });
}

#[test]
fn registered_functions_run_on_simulated_nodes() {
    let mut simulation = Cluster::builder().simulated_nodes(2).simulated_time(1).start().unwrap();
    let test = simulation.run(async |cluster| {
        let runs = Record::new();
        let record = runs.clone();
        let work = move |_: Context, text: Option<String>| {
            record.push(text);
            async {}
        };
        cluster.functions().register("work", work).unwrap();
        cluster.apply(PLAIN_JOB).await.unwrap();
        let is_finished = |job: Option<&Job>| job.is_some_and(|job| job.status.succeeded == 1);
        cluster.wait_for(("default", "plain"), Duration::MAX, is_finished).await.unwrap();

        let mut pod = Pod::default();
        pod.metadata.name = "built".into();
        pod.spec.containers.push(Arc::new(container("work", &"$$ $(HOSTNAME)").unwrap()));
        cluster.create(pod).await.unwrap();
        cluster.until("it runs", Duration::MAX, |_| runs.items().len() >= 2).await.unwrap();
        assert_eq!(runs.items()[..2], [None, Some("$$ $(HOSTNAME)".into())]);
    });
    test.unwrap();
}
