//! The reference: nodes in an ordered set by free CPU, where the best fit is the first with enough
//! CPU and memory. It records pods by name in a table, so that they can be removed, and returns pod
//! and node. It has no rules, priorities, scores or reasons.

use crate::fixture::{Rng, pod};
use serde_json::Value;
use std::collections::{BTreeSet, HashMap};
use std::hint::black_box;
use std::sync::Arc;
use std::time::{Duration, Instant};
use steersman_domain::{Key, Pod, Resource as _, Str};

struct Index {
    free: BTreeSet<(i64, u32)>,
    available: Vec<(i64, i64)>,
    names: Vec<Str>,
    placed: HashMap<Key, (u32, i64, i64)>,
}

impl Index {
    /// Creates empty nodes of three sizes.
    fn new(nodes: usize) -> Self {
        let available: Vec<(i64, i64)> =
            (0..nodes).map(|n| [(32_000, 128 << 30), (64_000, 256 << 30), (96_000, 384 << 30)][n % 3]).collect();
        let free = available.iter().zip(0..).map(|((cpu, _), n)| (*cpu, n)).collect();
        let names = (0..nodes).map(|n| format!("node-{n:06}").into()).collect();
        Index { free, available, names, placed: HashMap::new() }
    }

    fn schedule(&mut self, pod: &Arc<Pod>, cpu: i64, memory: i64) -> Option<(Arc<Pod>, Str)> {
        let fits = |(_, node): &&(i64, u32)| self.available[*node as usize].1 >= memory;
        let found = self.free.range((cpu, 0)..).find(fits).copied()?;
        self.insert(pod, found.1, cpu, memory);
        Some((pod.clone(), self.names[found.1 as usize].clone()))
    }

    fn insert(&mut self, pod: &Pod, node: u32, cpu: i64, memory: i64) {
        self.change(node, -cpu, -memory);
        self.placed.insert(pod.key(), (node, cpu, memory));
    }

    fn remove(&mut self, pod: &Key) {
        if let Some((node, cpu, memory)) = self.placed.remove(pod) {
            self.change(node, cpu, memory);
        }
    }

    fn change(&mut self, node: u32, cpu: i64, memory: i64) {
        let available = &mut self.available[node as usize];
        self.free.remove(&(available.0, node));
        *available = (available.0 + cpu, available.1 + memory);
        self.free.insert((available.0, node));
    }
}

/// Runs the reference in rounds that alternate with the scheduler.
pub(crate) struct Reference {
    index: Index,
    templates: Vec<Pod>,
    requests: Vec<(i64, i64)>,
    rng: Rng,
    created: usize,
    running: Vec<Key>,
    pub(crate) times: Vec<Duration>,
}

impl Reference {
    /// Creates nodes that are 80 % full, like those of the scheduler.
    pub(crate) fn new(nodes: usize, shapes: &[Value]) -> Self {
        let templates: Vec<Pod> = shapes.iter().map(pod).collect();
        let requests = templates.iter().map(Pod::requests).map(|r| (r.cpu_milli, r.memory_bytes)).collect();
        let index = Index::new(nodes);
        let times = Vec::new();
        let mut reference =
            Reference { index, templates, requests, rng: Rng::new(), created: 0, running: Vec::new(), times };
        for node in 0..nodes {
            let enough = reference.index.available[node].0 / 5;
            while reference.index.available[node].0 > enough {
                let (pod, which) = reference.pod();
                let (cpu, memory) = reference.requests[which];
                reference.index.insert(&pod, u32::try_from(node).expect("few nodes"), cpu, memory);
            }
        }
        reference
    }

    /// The next pod, and its shape.
    fn pod(&mut self) -> (Arc<Pod>, usize) {
        let which = self.rng.below(self.templates.len());
        let mut pod = self.templates[which].clone();
        self.created += 1;
        pod.metadata.name = format!("pod-{:08}", self.created).into();
        (Arc::new(pod), which)
    }

    /// Places `count` pods and ends as many.
    pub(crate) fn round(&mut self, count: usize) {
        let batch: Vec<(Arc<Pod>, usize)> = (0..count).map(|_| self.pod()).collect();
        let start = Instant::now();
        let results: Vec<_> = batch
            .iter()
            .filter_map(|(pod, which)| self.index.schedule(pod, self.requests[*which].0, self.requests[*which].1))
            .collect();
        self.times.push(start.elapsed());
        self.running.extend(black_box(results).into_iter().map(|(pod, _)| pod.key()));
        for _ in 0..count.min(self.running.len()) {
            let key = self.running.swap_remove(self.rng.below(self.running.len()));
            self.index.remove(&key);
        }
    }
}
