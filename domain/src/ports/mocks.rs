//! Hand-written mocks, for the ports that `automock` cannot handle: the runtime combines three ports, the decision
//! ports borrow their input, and stores and repositories need to keep some of their default methods.

#![allow(missing_debug_implementations, reason = "mocks have nothing to display")]

use super::*;
use crate::{Condition, Key, Node, Pod, Revision, Stored, Str, Time, Uid};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

mockall::mock! {
    /// A runtime with test-defined behaviour.
    pub Runtime {}

    #[async_trait::async_trait]
    impl HealthMonitor for Runtime {
        async fn check(&self, check: &HealthCheck) -> Result<(), Unhealthy>;
    }

    #[async_trait::async_trait]
    impl MetricsSource for Runtime {
        async fn usage(&self) -> Vec<PodReading>;
    }

    #[async_trait::async_trait]
    impl Runtime for Runtime {
        fn handler(&self) -> &'static str;
        async fn conditions(&self) -> Vec<Condition>;
        async fn run_sandbox(&self, spec: &SandboxSpec) -> Result<Ipv4Addr, RuntimeError>;
        async fn sandboxes(&self) -> Result<Vec<SandboxRecord>, RuntimeError>;
        async fn prepare_volume(&self, pod: &Uid, name: &str, content: &VolumeContent) -> Result<(), RuntimeError>;
        async fn start_container(&self, spec: &ContainerSpec) -> Result<ContainerRecord, RuntimeError>;
        async fn stop_container(&self, pod: &Uid, name: &str, grace: Duration) -> Result<ExitRecord, RuntimeError>;
        async fn run_on(&self, pod: &Uid, within: Duration, grace: Duration) -> Result<(), RuntimeError>;
        async fn exec(
            &self,
            pod: &Uid,
            name: &str,
            command: &[String],
            timeout: Duration,
        ) -> Result<ExecOutput, RuntimeError>;
        async fn ports_open(&self, pod: &Uid, ports: &[u16]) -> Result<(), RuntimeError>;
        async fn logs(&self, query: LogQuery) -> Result<Box<dyn LogStream>, RuntimeError>;
        async fn release_sandbox(&self, pod: &Uid) -> Result<(), RuntimeError>;
        async fn remove_sandbox(&self, pod: &Uid) -> Result<(), RuntimeError>;
        async fn events(&self) -> Box<dyn RuntimeEvents>;
    }
}

mockall::mock! {
    /// An autoscaler with test-defined decisions.
    pub AutoScaler {}

    impl AutoScaler for AutoScaler {
        fn decide<'a>(&self, input: &ScaleInput<'a>) -> ScaleDecision;
    }
}

mockall::mock! {
    /// A healer with test-defined decisions.
    pub SelfHealer {}

    impl SelfHealer for SelfHealer {
        fn heal<'a>(&self, input: &HealInput<'a>) -> HealDecision;
        fn pace(&self, zone: &ZoneHealth) -> EvictionRate;
    }
}

mockall::mock! {
    /// A scheduler with test-defined decisions.
    pub Scheduler {}

    impl Scheduler for Scheduler {
        fn place(&self, pod: &Pod, nodes: &dyn NodeView) -> Placement;
    }
}

mockall::mock! {
    /// A pod repository with test-defined behaviour. Its locks are always free.
    pub PodRepository {}

    #[async_trait::async_trait]
    impl PodRepository for PodRepository {
        async fn find(&self, namespace: &str, name: &str) -> Result<Option<Arc<Pod>>, RepositoryError>;
        async fn list(&self, namespace: Option<Str>) -> Result<Vec<Arc<Pod>>, RepositoryError>;
        async fn save(&self, object: Pod) -> Result<Arc<Pod>, RepositoryError>;
        async fn remove(&self, namespace: &str, name: &str) -> Result<(), RepositoryError>;
    }
}

mockall::mock! {
    /// A node repository with test-defined behaviour.
    pub NodeRepository {}

    #[async_trait::async_trait]
    impl NodeRepository for NodeRepository {
        async fn find(&self, namespace: &str, name: &str) -> Result<Option<Arc<Node>>, RepositoryError>;
        async fn list(&self, namespace: Option<Str>) -> Result<Vec<Arc<Node>>, RepositoryError>;
        async fn save(&self, object: Node) -> Result<Arc<Node>, RepositoryError>;
        async fn remove(&self, namespace: &str, name: &str) -> Result<(), RepositoryError>;
    }
}

mockall::mock! {
    /// A store with test-defined behaviour.
    pub Store {}

    #[async_trait::async_trait]
    impl Store for Store {
        async fn commit(&self, txns: Vec<Txn>) -> Result<Vec<Result<Committed, Rejected>>, StoreError>;
        async fn get(&self, key: &Key, at: Option<Revision>) -> Result<Option<Arc<Stored>>, StoreError>;
        async fn list(&self, query: ListQuery) -> Result<ListPage, StoreError>;
        async fn watch(&self, scope: Scope, after: Revision) -> Result<Box<dyn WatchStream>, StoreError>;
        async fn fresh(&self) -> Result<bool, StoreError>;
        async fn head(&self) -> Result<Head, StoreError>;
        async fn compact(&self, before: Revision) -> Result<Revision, StoreError>;
        async fn revision_at(&self, time: Time) -> Result<Revision, StoreError>;
        async fn time_of(&self, revision: Revision) -> Result<Time, StoreError>;
        async fn set_term(&self, term: u64) -> Result<(), StoreError>;
    }
}
