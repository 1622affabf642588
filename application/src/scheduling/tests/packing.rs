//! Shared GPUs, and the profiles that keep room usable.

use super::{context, node, pod};
use crate::scheduling::{GPU, GPU_MILLI, Nodes, schedule};
use proptest::prelude::*;
use std::sync::Arc;
use steersman_domain::ports::Placement;
use steersman_domain::{Container, Key, Node, Pod, Quantity, Resource as _};

/// A cluster in which all pods use one profile.
struct Cluster {
    nodes: Nodes,
    profile: &'static str,
    created: usize,
}

impl Cluster {
    /// Creates nodes `n000` and so on, with these numbers of cores and GPUs.
    fn new(profile: &'static str, sizes: impl IntoIterator<Item = (i64, i64)>) -> Self {
        let mut nodes = Nodes::default();
        for (at, (cores, gpus)) in sizes.into_iter().enumerate() {
            let mut node = Node::clone(&node(&format!("n{at:03}"), cores * 1000));
            for (name, amount) in [(GPU, gpus), (GPU_MILLI, gpus * 1000), ("pods", 110)] {
                node.status.allocatable.insert(name, Quantity::from_units(amount));
            }
            nodes.put_node(Arc::new(node));
        }
        Cluster { nodes, profile, created: 0 }
    }

    /// Returns a pod that requests a share of a GPU, or from 1,000 thousandths whole ones.
    fn pod(&mut self, cores: i64, milli: i64) -> Pod {
        self.created += 1;
        let mut pod = pod(&format!("p{}", self.created), cores * 1000);
        let mut container = Container::clone(&pod.spec.containers[0]);
        let (name, amount) = if milli < 1000 { (GPU_MILLI, milli) } else { (GPU, milli / 1000) };
        container.resources.requests.insert(name, Quantity::from_units(amount));
        pod.spec.containers = vec![Arc::new(container)];
        pod.spec.scheduler_name = self.profile.into();
        pod
    }

    fn decide(&mut self, pod: &Pod) -> Placement {
        schedule(&mut self.nodes, &[Arc::new(pod.clone())], &context()).remove(0).placement
    }

    fn place(&mut self, cores: i64, milli: i64) -> Option<Key> {
        let pod = self.pod(cores, milli);
        matches!(self.decide(&pod), Placement::Node(_)).then(|| pod.key())
    }

    /// Returns the thousandths of GPUs that are allocated once the pods have arrived in turn, so many times.
    fn allocated(mut self, pods: &[(i64, i64)], rounds: usize) -> i64 {
        let arrivals = pods.iter().cycle().take(pods.len() * rounds);
        arrivals.filter_map(|(cores, milli)| self.place(*cores, *milli).map(|_| milli)).sum()
    }
}

#[test]
fn a_share_lies_on_one_device_and_stays_there() {
    let mut cluster = Cluster::new("default-scheduler", [(8, 2)]);
    let [first, second, _] = [600, 600, 300].map(|milli| cluster.place(0, milli).unwrap());
    let refusal = |cluster: &mut Cluster, milli| {
        let pod = cluster.pod(0, milli);
        let Placement::Unschedulable(reason) = cluster.decide(&pod) else { panic!("{milli} fits") };
        reason
    };
    assert_eq!(refusal(&mut cluster, 450), "0/1 nodes are available: 1 node(s) had no GPU with 450/1000 free.");
    // The 300 share the device of the first pod, not that of the equal second one.
    cluster.nodes.remove_pod(&first);
    assert_eq!(refusal(&mut cluster, 1000), "0/1 nodes are available: 1 node(s) had fewer than 1 idle GPUs.");
    cluster.nodes.remove_pod(&second);
    assert!(cluster.place(0, 1000).is_some());
}

#[test]
fn preemption_frees_one_device() {
    let mut cluster = Cluster::new("look-ahead", [(8, 2)]);
    let [_, _, small] = [700, 500, 500].map(|milli| cluster.place(0, milli).unwrap());
    cluster.nodes.remove_pod(&small);
    let mut urgent = cluster.pod(0, 800);
    urgent.spec.priority = Some(10);
    let Placement::Preempt(preemption) = cluster.decide(&urgent) else { panic!("800 are free, on two devices") };
    assert_eq!(preemption.victims.len(), 1);
}

#[test]
fn a_reservation_keeps_its_device_from_other_shares() {
    // The last share has the lowest priority. The urgent pod needs its place, and so does the late one.
    for (gpus, shares, urgent, late) in [(1, &[300][..], 1000, 300), (3, &[650, 650, 400, 360], 500, 400)] {
        let mut cluster = Cluster::new("default-scheduler", [(8, gpus)]);
        let mut pod = |milli, priority| {
            let mut pod = cluster.pod(0, milli);
            pod.spec.priority = Some(priority);
            (cluster.decide(&pod), pod)
        };
        let (victim, others) = shares.split_last().unwrap();
        others.iter().for_each(|milli| _ = pod(*milli, 9));
        let (_, victim) = pod(*victim, 0);
        let (preemption, urgent) = pod(urgent, 9);
        assert!(matches!(preemption, Placement::Preempt(it) if it.victims == [victim.key()]));
        assert!(matches!(pod(late, 0).0, Placement::Unschedulable(_)), "{shares:?}");
        cluster.nodes.remove_pod(&victim.key());
        assert_eq!(cluster.decide(&urgent), Placement::Node("n000".into()));
    }
}

#[test]
fn a_victim_keeps_its_device_until_it_is_gone() {
    let mut cluster = Cluster::new("default-scheduler", [(8, 2)]);
    let [mut victim, mut filler, mut other, mut urgent] = [300, 700, 300, 1000].map(|milli| cluster.pod(0, milli));
    [&mut filler, &mut other, &mut urgent].into_iter().for_each(|pod| pod.spec.priority = Some(9));
    [&victim, &filler, &other].into_iter().for_each(|pod| _ = cluster.decide(pod));
    cluster.nodes.remove_pod(&filler.key());
    assert!(matches!(cluster.decide(&urgent), Placement::Preempt(_)));
    victim.spec.node_name = "n000".into();
    victim.metadata.deletion_timestamp = Some(steersman_domain::Time::from_secs(1));
    cluster.nodes.put_pod(&Arc::new(victim));
    assert!(matches!(cluster.decide(&urgent), Placement::Preempt(_)), "the victim still runs on its device");
}

#[test]
fn pods_go_where_they_strand_no_gpu() {
    // Only the pods with few cores can use all GPUs of the small nodes.
    let sizes = || [(64, 4), (8, 4)].into_iter().cycle().take(100);
    let allocated = |profile| Cluster::new(profile, sizes()).allocated(&[(8, 1000), (2, 1000)], 200);
    assert!(allocated("default-scheduler") < 300_000);
    assert!(allocated("look-ahead") > 380_000, "{} of 400,000", allocated("look-ahead"));
}

#[test]
fn shares_are_paired_so_that_they_fill_their_device() {
    let pods = [300, 400, 600, 700].map(|milli| (1, milli));
    let allocated = |profile| Cluster::new(profile, [(64, 4); 100]).allocated(&pods, 200);
    assert!(allocated("default-scheduler") < 360_000);
    assert!(allocated("fragmentation-gradient") > 396_000 && allocated("look-ahead") > 396_000);
}

#[test]
fn the_last_empty_nodes_are_kept_for_large_pods() {
    let mut cluster = Cluster::new("look-ahead", [(64, 8); 80]);
    for round in 0..12 {
        assert!(cluster.place(8, 8000).is_some(), "round {round}");
        (0..40).for_each(|pod| assert!(cluster.place(1 + pod % 8, 1000).is_some()));
    }
}

#[test]
fn without_gpus_cpu_and_memory_are_used_up_together() {
    let placed = |profile| {
        let mut cluster = Cluster::new(profile, [(16, 0); 100]);
        // Each node has 1 GiB. It takes four pods only if it gets two of each kind.
        let kinds = [(6, 128), (6, 128), (6, 128), (2, 384), (2, 384), (2, 384)].into_iter().cycle().take(402);
        let is_placed = |(cores, memory): &(i64, i64)| {
            let mut pod = cluster.pod(*cores, 0);
            let requests = &mut Arc::make_mut(&mut pod.spec.containers[0]).resources.requests;
            requests.insert("memory", Quantity::from_bytes(memory << 20));
            matches!(cluster.decide(&pod), Placement::Node(_))
        };
        kinds.filter(is_placed).count()
    };
    assert!(placed("look-ahead") >= 396.max(placed("bin-packing")), "{}", placed("look-ahead"));
}

#[test]
fn absurd_amounts_do_not_overflow() {
    for profile in ["look-ahead", "fragmentation-gradient"] {
        let mut cluster = Cluster::new(profile, [(1 << 40, 1 << 40), (1, 1)].into_iter().cycle().take(70));
        for (cores, milli) in [(1 << 39, 1), (0, 1 << 39), (0, 0), (1 << 39, 0), (0, 999)].into_iter().cycle().take(40)
        {
            assert!(cluster.place(cores, milli).is_some(), "{profile}: {cores} and {milli}");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, ..ProptestConfig::default() })]

    /// The sample of nodes must not hide a feasible one, whatever came and went before.
    #[test]
    fn a_pod_is_refused_only_if_no_node_fits(
        is_gradient: bool,
        sizes in proptest::collection::vec((1_i64..8, 0_i64..3), 60..90),
        steps in proptest::collection::vec((0_i64..4, 0_i64..24, any::<usize>()), 300),
    ) {
        let mut cluster = Cluster::new(if is_gradient { "fragmentation-gradient" } else { "look-ahead" }, sizes);
        let mut placed = Vec::new();
        for (cores, tenths, which) in steps {
            let mut pod = cluster.pod(cores, tenths * 100);
            if let Placement::Node(_) = cluster.decide(&pod) {
                placed.push(pod.key());
            } else {
                pod.spec.scheduler_name = "default-scheduler".into();
                prop_assert!(matches!(cluster.decide(&pod), Placement::Unschedulable(_)));
            }
            match which % 50 {
                0 => cluster.nodes.remove_node(&format!("n{:03}", which / 50 % 60)),
                1..10 if !placed.is_empty() => prop_assert!(cluster.nodes.remove_pod(&placed.swap_remove(which % placed.len()))),
                _ => {}
            }
        }
        for (_, info) in cluster.nodes.iter() {
            let taken = |name| info.taken.allocated.extended.get(name).copied().unwrap_or(0);
            let free = info.gpus().idle() * 1000 + info.gpus().holes().map(|(_, free)| free).sum::<i64>();
            prop_assert_eq!(free, (info.gpus().capacity.whole - taken(GPU)) * 1000 - taken(GPU_MILLI));
        }
    }
}
