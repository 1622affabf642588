//! Autoscaling of deployments with the compatibility interface, based on measured usage.

use super::{pod, simulated};
use crate::TIMEOUT;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};
use steersman::compat::{
    AsyncOrchestrator, AutoScalingConfig, KubernetesOrchestrator, Pod, ScalingDirection, default_nodes,
};
use steersman::domain::ReplicaSet;
use steersman::domain::ports::ContainerSpec;
use steersman::functions::Context;
use steersman::simulation::{SimulatedLife as Life, Simulation, SimulationBuilder};
use steersman::{Autoscaling, Cluster, Snapshot};

fn config(name: &str) -> AutoScalingConfig {
    AutoScalingConfig { config_id: "c".into(), deployment_name: name.into(), ..AutoScalingConfig::default() }
}

#[test]
fn a_function_under_load_scales_up_one_replica_at_a_time() {
    let quick = Autoscaling::default().sync(Duration::from_secs(1)).window(Duration::from_secs(1));
    let k8s = KubernetesOrchestrator::start("node-1", Cluster::builder().autoscaling(quick)).expect("starts");
    let busy = Arc::new(AtomicBool::new(true));
    let works = busy.clone();
    let work = move |ctx: Context, (): ()| {
        let works = works.clone();
        async move {
            while ctx.sleep(Duration::from_millis(if works.load(Ordering::Relaxed) { 2 } else { 50 })).await {
                let began = Instant::now();
                // Real work, whose thread time the runtime measures.
                while works.load(Ordering::Relaxed) && began.elapsed() < Duration::from_millis(8) {
                    std::hint::spin_loop();
                }
            }
        }
    };
    k8s.functions().register("work", work).expect("free");
    // Each pod uses most of a core, or less on a busy machine, and requests a tenth.
    assert!(k8s.schedule_pod(Pod { cpu_request: 0.1, ..pod("first", "work", "work") }));
    let config = AutoScalingConfig {
        min_replicas: 1,
        max_replicas: 3,
        scale_up_cooldown: 1,
        scale_down_cooldown: 1,
        ..config("work")
    };
    k8s.configure_autoscaling(config.clone()).expect("taken");
    let running = |wanted: usize| {
        let end = Instant::now() + TIMEOUT;
        while k8s.get_cluster_stats().running_pods != wanted {
            assert!(Instant::now() < end, "{:?}\n{:?}", k8s.get_cluster_stats(), k8s.get_autoscaling_configs());
            k8s.sleep(Duration::from_millis(50));
        }
    };
    running(3);
    busy.store(false, Ordering::Relaxed);
    running(1);
    let [now] = &k8s.get_autoscaling_configs()[..] else { panic!("one is configured") };
    assert!(now.last_scale_time.is_some());
    assert_eq!(*now, AutoScalingConfig { last_scale_time: now.last_scale_time, ..config });
}

#[test]
fn min_replicas_applies_regardless_of_creation_order() {
    for configured_first in [false, true] {
        let k8s = simulated();
        let first = pod("first", "My App", "nginx");
        if configured_first {
            k8s.configure_autoscaling(config("My App")).expect("taken");
            assert_eq!(k8s.check_autoscaling(), [("My App".to_owned(), ScalingDirection::None)], "there is none yet");
        }
        assert!(k8s.schedule_pod(first));
        if !configured_first {
            k8s.configure_autoscaling(config("My App")).expect("taken");
        }
        k8s.sleep(Duration::from_secs(30));
        assert_eq!(k8s.get_cluster_stats().running_pods, 2, "the fewest are two");
        // Scheduling another replica adds one, which is removed again because there is no load.
        assert!(k8s.schedule_pod(pod("second", "My App", "nginx")));
        assert!(k8s.schedule_pod(pod("other", "other", "nginx")));
        k8s.sleep(Duration::from_secs(10));
        assert_eq!(k8s.get_cluster_stats().running_pods, 4);
        k8s.sleep(Duration::from_secs(900));
        assert_eq!(k8s.get_cluster_stats().running_pods, 3);
        assert!(k8s.get_pod_status("first").is_some(), "the oldest stays");
    }
}

#[test]
fn scaling_steps_respect_the_cooldown() {
    let k8s = simulated();
    assert!(k8s.schedule_pod(Pod { replicas: 4, ..pod("p", "app", "nginx") }));
    k8s.configure_autoscaling(config("app")).expect("taken");
    k8s.sleep(Duration::from_secs(400));
    let mut sizes = Vec::new();
    for _ in 0..8 {
        sizes.push(k8s.get_cluster_stats().running_pods);
        assert_eq!(k8s.check_autoscaling().len(), 1);
        k8s.sleep(Duration::from_secs(100));
    }
    assert!(sizes.is_sorted_by(|a, b| a == b || a - b == 1), "one at a time: {sizes:?}");
    assert_eq!(sizes.last(), Some(&2), "{sizes:?}");
}

/// Kubernetes reverts a recent change immediately; the compatibility rule allows one step per
/// cooldown.
#[test]
fn a_step_up_soon_after_one_down_is_one_step_too() {
    // Usage of each container from its next start on, in thousandths of a core; it requests 500.
    let load = Arc::new(AtomicU64::new(0));
    let used = load.clone();
    let life = move |_: &ContainerSpec| Life { cpu_milli: used.load(Ordering::Relaxed), ..Life::default() };
    let builder = default_nodes().into_iter().fold(Simulation::builder().life(life), SimulationBuilder::machine);
    let mut simulation = builder.start().expect("starts");
    let sizes = simulation.run(async move |cluster| {
        let k8s = AsyncOrchestrator::from(cluster);
        assert!(k8s.schedule_pod(Pod { replicas: 5, ..pod("p", "app", "nginx") }).await);
        k8s.configure_autoscaling(config("app")).await.expect("taken");
        let size = || cluster.snapshot().get::<ReplicaSet>("default", "app").map_or(0, |set| set.replicas());
        let less = |_: &Snapshot| size() == 4;
        cluster.until("there is one less", Duration::from_secs(900), less).await.expect("nothing is used");
        load.store(2000, Ordering::Relaxed);
        for pod in cluster.snapshot().all::<steersman::domain::Pod>().filter(|pod| pod.is_active()) {
            cluster.crash_pod("default", &pod.metadata.name, 1).await.expect("it runs");
        }
        let mut sizes = vec![(0, 4)];
        for second in 1..300 {
            cluster.sleep(Duration::from_secs(1)).await;
            if sizes.last().is_some_and(|(_, last)| *last != size()) {
                sizes.push((second, size()));
            }
        }
        sizes
    });
    let sizes = sizes.expect("it goes on");
    assert!(sizes.len() >= 4, "it grows: {sizes:?}");
    // It is evaluated once per second.
    assert!(sizes.is_sorted_by(|(t0, a), (t1, b)| b - a == 1 && t1 - t0 >= 59), "{sizes:?}");
}

#[test]
fn a_contradictory_config_is_refused() {
    let k8s = simulated();
    for (config, expected) in [
        (config(""), "deployment_name is empty"),
        (AutoScalingConfig { min_replicas: 5, max_replicas: 3, ..config("a") }, "spec.maxReplicas"),
        (AutoScalingConfig { min_replicas: 0, ..config("a") }, "spec.minReplicas"),
        (AutoScalingConfig { target_cpu_utilization: 0.0, ..config("a") }, "averageUtilization"),
        (AutoScalingConfig { scale_up_cooldown: 1801, ..config("a") }, "periodSeconds"),
    ] {
        let error = k8s.configure_autoscaling(config).expect_err(expected).to_string();
        assert!(error.contains(expected), "{error}");
    }
    assert!(k8s.get_autoscaling_configs().is_empty());
}
