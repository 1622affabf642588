//! Long-lived workers.

use super::{Gauge, MINUTE, Record, SECOND, simulate};
use steersman::jobs::WorkerType;

const CONSUMER: WorkerType<String> = WorkerType::new("consumer");

#[test]
fn workers_scale_update_move_and_stop() {
    simulate(2, async |cluster| {
        let observed = (Record::new(), Gauge::default());
        let (starts, gauge) = observed.clone();
        let registered = cluster.functions().register_worker(CONSUMER, async move |ctx, topic| {
            let _running = observed.1.enter();
            observed.0.push(topic);
            ctx.stopping().await;
        });
        registered.unwrap();
        let workers = cluster.workers(CONSUMER);
        for (replicas, topic, total_starts) in [(3, "$$a", 3), (3, "$$a", 3), (4, "$$a", 4), (4, "b", 8)] {
            workers.run(replicas, topic.into()).await.unwrap();
            cluster.sleep(MINUTE).await;
            assert_eq!((gauge.now(), starts.items().len()), (replicas.into(), total_starts));
            assert_eq!(starts.items().last().unwrap(), topic);
        }

        let start = cluster.now();
        cluster.shutdown_node("node-1", MINUTE).await.unwrap();
        cluster.sleep(SECOND).await;
        assert!(cluster.now() - start < 5 * SECOND);
        assert_eq!(gauge.now(), 4);

        assert_eq!(workers.remove().await, Ok(true));
        cluster.sleep(MINUTE).await;
        assert_eq!(gauge.now(), 0);
    });
}

#[test]
fn a_worker_can_loop_forever() {
    simulate(1, async |cluster| {
        let ticks = Record::new();
        let record = ticks.clone();
        let registered = cluster.functions().register_worker(CONSUMER, async move |ctx, _| {
            loop {
                record.push(());
                ctx.clock().sleep(SECOND).await;
            }
        });
        registered.unwrap();
        cluster.workers(CONSUMER).run(1, String::new()).await.unwrap();
        cluster.sleep(MINUTE).await;
        assert!(ticks.items().len() >= 59);
    });
}

#[test]
fn workers_leave_an_unrelated_deployment_alone() {
    simulate(1, async |cluster| {
        cluster.apply(&crate::Web::default().deployment().to_string()).await.unwrap();
        let workers = cluster.workers(WorkerType::<()>::new("web"));
        let error = workers.run(1, ()).await.unwrap_err().to_string();
        assert!(error.contains("already exists"), "{error}");
        assert_eq!(workers.remove().await, Ok(false));
    });
}
