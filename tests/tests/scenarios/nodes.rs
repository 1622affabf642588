//! Nodes that become silent, return, shrink, or are lost permanently.

use crate::Web;
use crate::fixture::{Setup, check, node_name};
use crate::history::State;
use std::collections::BTreeSet;
use std::time::Duration;
use steersman_application::client::Propagation;
use steersman_domain::ledger::Resources;
use steersman_domain::meta::condition;
use steersman_domain::{Kind, Node, Pod};

/// Returns the active pods on a node.
fn pods_on<'a>(state: &'a State, node: &str) -> Vec<&'a Pod> {
    state.active("web").into_iter().filter(|p| p.spec.node_name == node).collect()
}

fn ready(state: &State, node: &str) -> bool {
    state.get::<Node>(node).is_some_and(|n| n.is_ready() && n.spec.taints.is_empty())
}

#[test]
fn a_silent_node_loses_its_pods_and_is_taken_back() {
    let lost = node_name(0);
    check(
        Setup::default(),
        async |env| {
            env.create(Web::default().deployment()).await;
            env.until("web serves", |s| s.rolled_out("web", "v1", 3)).await;
            env.kill_agent(&lost);
            let silent = env.now();
            let state = env
                .within(Duration::from_secs(60), "the node is unknown", |s| {
                    let node = s.get::<Node>(&lost).expect("there");
                    condition(&node.status.conditions, "Ready").is_some_and(|c| c.status == "Unknown")
                })
                .await;
            assert!(env.now() - silent >= Duration::from_secs(30), "not at the first missed renewal");
            let node = state.get::<Node>(&lost).expect("there");
            let readiness = condition(&node.status.conditions, "Ready").expect("there");
            assert!(readiness.message.contains("stopped posting node status"), "{readiness:?}");
            assert_eq!(pods_on(&state, &lost).len(), 1, "its pods are given time\n{state}");
            env.until("its pods serve no more", |s| s.available("web") == 2).await;
            let state = env
                .within(Duration::from_secs(400), "the pod is replaced elsewhere", |s| s.available("web") == 3)
                .await;
            assert!(env.now() - silent >= Duration::from_secs(300), "five minutes are tolerated");
            assert_eq!(pods_on(&state, &lost).len(), 0, "{state}");
            assert_eq!(env.running_on(&lost).await, 1, "the unreachable node still runs its pod");

            env.start_agent(&lost);
            env.until("the node is taken back", |s| ready(s, &lost)).await;
            let state = env.until("the old pod is gone", |s| s.pods("web").len() == 3).await;
            assert_eq!((env.running_on(&lost).await, state.available("web")), (0, 3), "{state}");
            env.edit(Kind::Deployment, "web", |d| d["spec"]["replicas"] = 6.into()).await;
            let state = env.until("web is larger", |s| s.rolled_out("web", "v1", 6)).await;
            assert!(!pods_on(&state, &lost).is_empty(), "it takes pods again\n{state}");
        },
        |_| {},
    );
}

#[test]
fn a_partitioned_node_restarts_crashed_containers() {
    let alone = node_name(0);
    check(
        Setup { nodes: 1, ..Setup::default() },
        async |env| {
            env.create(Web::service()).await;
            env.create(Web::default().pod("web")).await;
            env.until("web serves", |s| s.available("web") == 1).await;
            env.cut(&alone, true);
            env.cluster.crash_pod("default", "web", 7).await.expect("it runs");
            env.cluster.sleep(Duration::from_secs(5)).await;
            let found = env.cluster.sandboxes(&alone).await.expect("there");
            let attempts: Vec<_> =
                found.iter().flat_map(|s| &s.containers).map(|c| (c.attempt, c.exit.is_none())).collect();
            assert_eq!(attempts, [(1, true)], "it was started again without the API");
            env.cut(&alone, false);
            env.until("the API knows", |s| {
                s.get::<Pod>("web").is_some_and(|p| p.is_ready() && p.status.container_statuses[0].restart_count.0 == 1)
            })
            .await;
        },
        |_| {},
    );
}

#[test]
fn a_partitioned_node_keeps_running_and_later_stops_replaced_pods() {
    let lost = node_name(2);
    check(
        Setup::default(),
        async |env| {
            env.create(Web::default().deployment()).await;
            env.until("web serves", |s| s.rolled_out("web", "v1", 3)).await;
            env.cut(&lost, true);
            let replaced = |s: &State| s.available("web") == 3 && pods_on(s, &lost).is_empty();
            env.within(Duration::from_secs(500), "its pod is replaced", replaced).await;
            assert_eq!(env.running_on(&lost).await, 1, "the unreachable node still runs its pod");
            env.cut(&lost, false);
            env.until("it is taken back", |s| ready(s, &lost) && s.pods("web").len() == 3).await;
            assert_eq!(env.running_on(&lost).await, 0);
        },
        |_| {},
    );
}

#[test]
fn a_short_silence_moves_nothing() {
    let lost = node_name(1);
    check(
        Setup::default(),
        async |env| {
            env.create(Web::default().deployment()).await;
            let before = env.until("web serves", |s| s.rolled_out("web", "v1", 3)).await;
            env.kill_agent(&lost);
            env.advance(Duration::from_secs(120)).await;
            assert!(!ready(&env.state().await, &lost), "the silence was noticed");
            env.start_agent(&lost);
            let after = env.until("all is as it was", |s| ready(s, &lost) && s.rolled_out("web", "v1", 3)).await;
            let who = |s: &State| -> Vec<String> {
                s.pods("web")
                    .iter()
                    .map(|p| format!("{} {}", p.metadata.uid, p.status.container_statuses[0].restart_count.0))
                    .collect()
            };
            assert_eq!(who(&before), who(&after), "the same pods, and none was restarted");
        },
        |_| {},
    );
}

#[test]
fn a_node_that_is_gone_leaves_no_pods_behind() {
    let lost = node_name(0);
    check(
        Setup::default(),
        async |env| {
            env.create(Web::default().deployment()).await;
            env.create(Web::default().pod("alone")).await;
            env.until("all serve", |s| s.available("web") == 4).await;
            env.kill_agent(&lost);
            env.delete(Kind::Node, &lost, Propagation::Background).await;
            let state = env
                .within(Duration::from_secs(120), "its pods are collected and replaced", |s| {
                    s.pods("web").iter().all(|p| p.spec.node_name != lost) && s.available("web") >= 3
                })
                .await;
            assert!(state.get::<Node>(&lost).is_none(), "{state}");
        },
        |_| {},
    );
}

#[test]
fn a_deleted_node_with_a_live_agent_registers_again() {
    let node = node_name(0);
    check(
        Setup { nodes: 1, ..Setup::default() },
        async |env| {
            env.create(Web::default().deployment()).await;
            let before = env.until("web serves", |s| s.rolled_out("web", "v1", 3)).await;
            let uid = before.get::<Node>(&node).expect("there").metadata.uid.clone();
            env.delete(Kind::Node, &node, Propagation::Background).await;
            let again = |s: &State| s.get::<Node>(&node).is_some_and(|n| n.is_ready() && n.metadata.uid != uid);
            env.until("it has registered again", again).await;
            env.advance(Duration::from_secs(300)).await;
            env.edit(Kind::Deployment, "web", |d| d["spec"]["replicas"] = 5.into()).await;
            let after = env.until("web is larger", |s| s.rolled_out("web", "v1", 5)).await;
            let survived = |p: &&&Pod| before.pods("web").iter().any(|b| b.metadata.uid == p.metadata.uid);
            assert_eq!(after.pods("web").iter().filter(survived).count(), 3, "existing pods keep running\n{after}");
        },
        |_| {},
    );
}

#[test]
fn a_node_that_shrank_keeps_what_it_has_and_takes_nothing_more() {
    let node = node_name(0);
    let size = |cpu: i64| Resources { cpu_milli: cpu, memory_bytes: 1 << 30, pods: 110, ..Resources::default() };
    check(
        Setup { nodes: 1, size: size(4000), ..Setup::default() },
        async |env| {
            let web = Web { replicas: 4, cpu: "1", ..Web::default() };
            env.create(web.deployment()).await;
            let before = env.until("web serves", |s| s.rolled_out("web", "v1", 4)).await;
            env.resize(&node, size(2000));
            env.until("the node is smaller", |s| {
                s.get::<Node>(&node).is_some_and(|n| n.status.allocatable.get("cpu").is_some_and(|c| c.milli() == 2000))
            })
            .await;
            env.create(Web { cpu: "500m", ..Web::default() }.pod("more")).await;
            let has_reason = |s: &State| {
                let scheduled = s.get::<Pod>("more").and_then(|p| condition(&p.status.conditions, "PodScheduled"));
                scheduled.is_some_and(|c| c.status == "False" && c.message.contains("cpu"))
            };
            let state = env.until("the new pod has a pending reason", has_reason).await;
            let uids = |s: &State| -> Vec<String> {
                s.pods("web").iter().filter(|p| p.metadata.name != "more").map(|p| p.metadata.uid.to_string()).collect()
            };
            assert_eq!(uids(&before), uids(&state), "existing pods keep running\n{state}");
            // Three pods must end before another half core is free.
            env.edit(Kind::Deployment, "web", |d| d["spec"]["replicas"] = 2.into()).await;
            env.until("two are left", |s| s.pods("web").len() == 3).await;
            assert!(has_reason(&env.state().await), "full is full");
            env.edit(Kind::Deployment, "web", |d| d["spec"]["replicas"] = 1.into()).await;
            env.until("the new pod runs", |s| s.get::<Pod>("more").is_some_and(Pod::is_ready)).await;
        },
        |_| {},
    );
}

#[test]
fn agents_that_start_again_and_again_lose_no_container() {
    check(
        Setup::default(),
        async |env| {
            env.create(Web::default().deployment()).await;
            for round in 0..20 {
                // A third of a second per step, so that starts, port checks and status writes are
                // interrupted at different points.
                env.advance(Duration::from_millis(330)).await;
                let node = node_name(round % 3);
                env.kill_agent(&node);
                env.start_agent(&node);
            }
            let state = env.until("web serves", |s| s.rolled_out("web", "v1", 3)).await;
            for pod in state.pods("web") {
                assert_eq!(pod.status.container_statuses[0].restart_count.0, 0, "taken over, not restarted\n{state}");
            }
            let mut running = 0;
            for index in 0..3 {
                running += env.running_on(&node_name(index)).await;
            }
            assert_eq!(running, 3, "no sandbox runs without a pod");
        },
        |history| {
            history.check_bounds("web", |_| true, 0, 3);
        },
    );
}

#[test]
fn an_unschedulable_pod_waits_for_a_node() {
    check(
        Setup { nodes: 1, ..Setup::default() },
        async |env| {
            env.create(Web { cpu: "20", ..Web::default() }.pod("large")).await;
            env.until("it has a pending reason", |s| {
                let scheduled = s.get::<Pod>("large").and_then(|p| condition(&p.status.conditions, "PodScheduled"));
                scheduled.is_some_and(|c| c.message.to_lowercase().contains("insufficient cpu"))
            })
            .await;
            let size = Resources { cpu_milli: 32_000, memory_bytes: 1 << 30, pods: 10, ..Resources::default() };
            env.cluster.add_node("large-node", size);
            let state = env.until("it runs", |s| s.get::<Pod>("large").is_some_and(Pod::is_ready)).await;
            assert_eq!(state.get::<Pod>("large").map(|p| p.spec.node_name.as_str()), Some("large-node"));
        },
        |_| {},
    );
}

#[test]
fn every_node_has_its_own_range_also_after_it_registers_again() {
    let ranges = |state: &State| -> BTreeSet<String> {
        state.all::<Node>().map(|node| node.spec.pod_cidr.to_string()).collect()
    };
    let expected = BTreeSet::from(["10.216.0.0/24", "10.216.1.0/24", "10.216.2.0/24"].map(str::to_owned));
    check(
        Setup::default(),
        async |env| {
            env.until("all nodes have a range", |s| ranges(s) == expected).await;
            env.delete(Kind::Node, &node_name(1), Propagation::Background).await;
            env.within(Duration::from_secs(60), "the freed range is given out again", |s| ranges(s) == expected).await;
        },
        |history| {
            history.each(|step| {
                let assigned = step.state.all::<Node>().filter(|node| !node.spec.pod_cidr.is_empty()).count();
                assert_eq!(ranges(step.state).iter().filter(|range| !range.is_empty()).count(), assigned);
            });
        },
    );
}
