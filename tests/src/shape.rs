//! The shape of Kubernetes' load test: many small Deployments, a few large ones, and a Service for every second one.

use serde_json::{Value, json};

/// The nodes for which there is one namespace.
const NODES_PER_NAMESPACE: usize = 100;
const PODS_PER_NODE: usize = 30;

/// The load for a cluster.
#[derive(Clone, Debug, Default)]
pub struct Shape {
    /// The names of the namespaces.
    pub namespaces: Vec<String>,
    /// The workloads of all namespaces.
    pub workloads: Vec<Workload>,
}

impl Shape {
    /// Returns the load for a number of nodes, in namespaces whose names start with `prefix`.
    #[must_use]
    pub fn for_nodes(nodes: usize, prefix: &str) -> Self {
        let mut shape = Shape::default();
        for first in (0..nodes).step_by(NODES_PER_NAMESPACE) {
            let namespace = format!("{prefix}-{first}");
            let pods = NODES_PER_NAMESPACE.min(nodes - first) * PODS_PER_NODE;
            shape.workloads.extend(Workload::of_namespace(&namespace, pods));
            shape.namespaces.push(namespace);
        }
        shape
    }

    /// Returns the number of pods.
    #[must_use]
    pub fn pods(&self) -> usize {
        self.workloads.iter().map(|workload| workload.replicas).sum()
    }
}

/// A Deployment of the load.
#[derive(Clone, Debug)]
pub struct Workload {
    /// The namespace.
    pub namespace: String,
    /// The name, which its Service has too.
    pub name: String,
    /// The number of pods.
    pub replicas: usize,
    /// True if it has a Service.
    pub has_service: bool,
}

impl Workload {
    /// Returns the workloads of a namespace with a number of pods. A quarter of the pods is in Deployments of 250, a
    /// quarter in Deployments of 30, and the rest in Deployments of 5.
    fn of_namespace(namespace: &str, pods: usize) -> Vec<Self> {
        let mut sizes = vec![250; pods / 4 / 250];
        sizes.extend(vec![30; pods / 4 / 30]);
        sizes.extend(vec![5; (pods - sizes.iter().sum::<usize>()) / 5]);
        let mut workloads = Vec::new();
        for (number, replicas) in sizes.into_iter().enumerate() {
            let name = format!("web-{number}");
            workloads.push(Workload { namespace: namespace.to_owned(), name, replicas, has_service: number % 2 == 0 });
        }
        workloads
    }

    /// Returns the Deployment with a version of its image.
    #[must_use]
    pub fn deployment(&self, version: u64) -> Value {
        let labels = json!({"group": "load", "name": self.name});
        let resources = json!({"requests": {"cpu": "10m", "memory": "10Mi"}});
        let container = json!({"name": "main", "image": format!("web:{version}"), "resources": resources});
        let template = json!({"metadata": {"labels": labels}, "spec": {"containers": [container]}});
        let spec = json!({"replicas": self.replicas, "selector": {"matchLabels": labels}, "template": template});
        json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": self.metadata(), "spec": spec})
    }

    /// Returns the Service, if it has one.
    #[must_use]
    pub fn service(&self) -> Option<Value> {
        let spec = json!({"selector": {"group": "load", "name": self.name}, "ports": [{"port": 8080}]});
        self.has_service
            .then(|| json!({"apiVersion": "v1", "kind": "Service", "metadata": self.metadata(), "spec": spec}))
    }

    fn metadata(&self) -> Value {
        json!({"namespace": self.namespace, "name": self.name})
    }
}
