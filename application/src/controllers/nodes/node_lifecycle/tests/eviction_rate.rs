//! Eviction rate for lost nodes, and pods with disruption budgets.

use super::*;

/// Returns a cluster in which the last `lost` nodes become silent at once, with their names.
fn cluster_with(count: usize, lost: usize) -> (Cluster, NodeLifecycle, Vec<String>) {
    let mut cluster = Cluster::new();
    let names: Vec<String> = (0..count).map(|at| format!("m{at:03}")).collect();
    for name in &names {
        cluster.put(node(name));
        renew(&mut cluster, name);
    }
    let mut lifecycle = NodeLifecycle::default();
    cluster.converge(&mut lifecycle);
    let lost = names[count - lost..].to_vec();
    wait(&mut cluster, &mut lifecycle, 50, &lost);
    (cluster, lifecycle, lost)
}

/// Advances the time while all nodes except these send heartbeats.
fn wait(cluster: &mut Cluster, lifecycle: &mut NodeLifecycle, secs: u64, lost: &[String]) {
    cluster.advance(secs);
    let names: Vec<Str> = cluster.snapshot.all::<Node>().map(|n| n.metadata.name.clone()).collect();
    for name in names.iter().filter(|name| !lost.iter().any(|lost| lost == name.as_str())) {
        renew(cluster, name);
    }
    cluster.converge(lifecycle);
}

fn evicting_nodes(cluster: &Cluster) -> usize {
    cluster.snapshot.all::<Node>().filter(|node| taints::has_eviction_taint(node)).count()
}

#[test]
fn eviction_from_lost_nodes_is_rate_limited_or_suspended() {
    // Number of nodes whose evictions start at once, after ten seconds, and after a hundred.
    for (count, lost, expect) in [
        (10, 1, [1, 1, 1]),
        (10, 5, [1, 2, 5]),
        (10, 6, [0, 0, 0]),
        (10, 10, [0, 0, 0]),
        (60, 40, [1, 1, 2]),
        (60, 60, [0, 0, 0]),
    ] {
        let (mut cluster, mut lifecycle, silent) = cluster_with(count, lost);
        let mut found = [evicting_nodes(&cluster), 0, 0];
        wait(&mut cluster, &mut lifecycle, 10, &silent);
        found[1] = evicting_nodes(&cluster);
        for _ in 0..9 {
            wait(&mut cluster, &mut lifecycle, 10, &silent);
        }
        found[2] = evicting_nodes(&cluster);
        assert_eq!(found, expect, "{lost} of {count}");
        let reason =
            lifecycle.reconcile(&cluster.snapshot, &Key::cluster(Kind::Node, &silent[0]), cluster.now).why.concat();
        assert!(
            reason.contains(if lost == count { "all nodes are lost" } else { "nodes in the zone are lost" }),
            "{reason}"
        );
    }
}

#[test]
fn losing_all_nodes_removes_eviction_taints() {
    let (mut cluster, mut lifecycle, mut lost) = cluster_with(10, 1);
    cluster.put(running_pod("ns", "p", &lost[0], "10.0.0.1"));
    cluster.edit::<Pod>("ns", "p", |p| p.spec.tolerations = tolerating("p", "", Some(60)).spec.tolerations);
    cluster.converge(&mut lifecycle);
    assert_eq!(evicting_nodes(&cluster), 1);
    lost = cluster.snapshot.all::<Node>().map(|n| n.metadata.name.to_string()).collect();
    wait(&mut cluster, &mut lifecycle, 55, &lost);
    assert_eq!(evicting_nodes(&cluster), 0);
    wait(&mut cluster, &mut lifecycle, 600, &lost);
    assert!(
        !cluster.get::<Pod>("ns", "p").metadata.is_deleting(),
        "nothing is evicted while all nodes are unreachable"
    );
    let back = lost.split_off(1);
    for name in &back {
        renew(&mut cluster, name);
        cluster.edit::<Node>("", name, |n| n.status.conditions[1].status = "True".into());
    }
    cluster.process_changes(&mut lifecycle);
    assert_eq!(evicting_nodes(&cluster), 1, "the one that is still lost, from now on");
}

fn budget(cluster: &mut Cluster, allowed: i32) {
    let mut budget = PodDisruptionBudget::default();
    (budget.metadata.name, budget.metadata.namespace) = ("web".into(), "ns".into());
    budget.spec.selector = Some(steersman_domain::LabelSelector::default());
    budget.status.disruptions_allowed.0 = allowed;
    (budget.status.desired_healthy.0, budget.status.current_healthy.0) = (3 - allowed, 3);
    cluster.put(budget);
}

#[test]
fn budget_limits_evictions_of_ready_pods_only() {
    let (mut cluster, mut lifecycle) = cluster();
    for name in ["a", "b", "c"] {
        cluster.put(running_pod("ns", name, "n1", "10.0.0.1"));
    }
    budget(&mut cluster, 1);
    cluster.edit::<Node>("", "n1", |n| {
        let key = "example.com/broken".into();
        let effect = "NoExecute".into();
        n.spec.taints.push(Taint { key, effect, time_added: Some(START), ..Taint::default() });
    });
    let outcome = lifecycle.reconcile(&cluster.snapshot, &key(), cluster.now);
    let evicted = |outcome: &Outcome| outcome.writes.iter().filter(|w| matches!(w, Write::Evict(..))).count();
    assert_eq!((outcome.writes.len(), evicted(&outcome)), (1, 1), "{outcome:?}");
    assert!(outcome.why.iter().any(|reason| reason.contains("is exhausted for now")), "{:?}", outcome.why);
    budget(&mut cluster, 0);
    let outcome = lifecycle.reconcile(&cluster.snapshot, &key(), cluster.now);
    assert!(outcome.is_converged() && outcome.why[0].contains("web needs 3 healthy pods"), "{outcome:?}");
    let before = |allowed: i32| {
        let mut cluster = Cluster::new();
        budget(&mut cluster, allowed);
        let budget = cluster.get::<PodDisruptionBudget>("ns", "web");
        Arc::new(steersman_domain::Stored::new(budget.key(), Default::default(), Object::PodDisruptionBudget(budget)))
    };
    let change = Change::Put { before: Some(before(0)), after: before(1) };
    assert_eq!(lifecycle.triggers(&change, &cluster.snapshot), [key()], "a replenished budget triggers a pass");
    // The same pods on an unreachable node are not ready any more.
    cluster.edit::<Node>("", "n1", |n| n.spec.taints.clear());
    advance(&mut cluster, 50);
    cluster.converge(&mut lifecycle);
    assert!(cluster.snapshot.in_namespace::<Pod>("ns").all(|p| p.metadata.is_deleting()));
}

#[test]
fn unique_pod_is_released_once_its_unreachable_node_must_have_stopped_it() {
    let (mut cluster, mut lifecycle) = cluster();
    let unique = |name: &str, secs| {
        let mut pod = tolerating(name, "", secs);
        pod.metadata.annotations.insert(steersman_domain::fencing::UNIQUE, "true".into());
        pod
    };
    cluster.put(unique("db-0", Some(20)));
    cluster.put(unique("db-1", None));
    cluster.put(tolerating("web", "", Some(20)));
    let mut founding = tolerating("founding", "", Some(20));
    founding.metadata.annotations.insert(steersman_domain::healing::HEALING, "founding".into());
    cluster.put(founding);
    cluster.converge(&mut lifecycle);
    advance(&mut cluster, 50);
    cluster.converge(&mut lifecycle);
    advance(&mut cluster, 20);
    cluster.converge(&mut lifecycle);
    let ending = |cluster: &Cluster| -> Vec<(Str, Option<i64>)> {
        let pods = cluster.snapshot.in_namespace::<Pod>("ns");
        pods.map(|p| (p.metadata.name.clone(), p.metadata.deletion_grace_period_seconds)).collect()
    };
    let is =
        |list: &[(&str, Option<i64>)]| list.iter().map(|(name, secs)| (Str::from(*name), *secs)).collect::<Vec<_>>();
    let gone = Some(30);
    let stays = None;
    assert_eq!(
        ending(&cluster),
        is(&[("db-0", gone), ("db-1", stays), ("founding", Some(0)), ("web", gone)]),
        "there may be two compat pods, for a while"
    );
    let outcome = lifecycle.reconcile(&cluster.snapshot, &key(), cluster.now);
    assert_eq!(outcome.requeue_after, Some(Duration::from_millis(5500)), "70 s, a twentieth, and two");
    advance(&mut cluster, 6);
    cluster.converge(&mut lifecycle);
    assert_eq!(ending(&cluster), is(&[("db-1", stays), ("founding", Some(0)), ("web", gone)]));
}
