//! The ports of borrowed adapters.

// A method with a default must be forwarded too.
#![deny(clippy::missing_trait_methods)]

use super::loans::Lent;
use serde_json::Value;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::inspection::{Inspection, Query};
use steersman_domain::ports::*;
use steersman_domain::{Condition, Map, NfsVolumeSource, Node, Pod, Str, Uid};

/// Implements a port for each borrowed adapter of it.
macro_rules! forward {
    (
        $port:ident;
        $(sync { $($call:ident($($input:ident: $input_type:ty),*) -> $output:ty;)* })?
        $(async { $($method:ident($($argument:ident: $argument_type:ty),*) $(-> $result:ty)?;)* })?
    ) => {
        #[async_trait::async_trait]
        impl<T: $port + ?Sized> $port for Lent<T> {
            $($(fn $call(&self, $($input: $input_type),*) -> $output {
                self.call(|| self.adapter().$call($($input),*))
            })*)?
            $($(async fn $method(&self, $($argument: $argument_type),*) $(-> $result)? {
                self.call_async(async { self.adapter().$method($($argument),*).await }).await
            })*)?
        }
    };
}

forward! {
    Scheduler;
    sync {
        place(pod: &Pod, nodes: &dyn NodeView) -> Placement;
        place_batch(pods: &[Arc<Pod>], nodes: &mut dyn BatchView) -> Vec<Decision>;
    }
}

forward! {
    AutoScaler;
    sync {
        decide(input: &ScaleInput<'_>) -> ScaleDecision;
    }
}

forward! {
    SelfHealer;
    sync {
        heal(input: &HealInput<'_>) -> HealDecision;
        pace(zone: &ZoneHealth) -> EvictionRate;
    }
}

forward! {
    HealthMonitor;
    async {
        check(check: &HealthCheck) -> Result<(), Unhealthy>;
    }
}

forward! {
    MetricsSource;
    async {
        usage() -> Vec<PodReading>;
        machine() -> Option<MachineReading>;
        statistics(pod: &Uid, container: &str) -> Statistics;
    }
}

forward! {
    Consensus;
    sync {
        leadership() -> Leadership;
    }
    async {
        state() -> ConsensusState;
        changed(known: &Leadership) -> Leadership;
        members() -> Vec<Member>;
        append(data: Value) -> Result<u64, ConsensusError>;
        entries(after: u64, limit: usize) -> Result<Vec<LogEntry>, ConsensusError>;
    }
}

forward! {
    PodRepository;
    sync {
        has_lost_lock(lock: RepositoryLock) -> bool;
    }
    async {
        find(namespace: &str, name: &str) -> Result<Option<Arc<Pod>>, RepositoryError>;
        list(namespace: Option<Str>) -> Result<Vec<Arc<Pod>>, RepositoryError>;
        save(object: Pod) -> Result<Arc<Pod>, RepositoryError>;
        remove(namespace: &str, name: &str) -> Result<(), RepositoryError>;
        acquire_lock(lock: RepositoryLock) -> Result<Box<dyn Send + Sync>, RepositoryError>;
    }
}

forward! {
    NodeRepository;
    async {
        find(namespace: &str, name: &str) -> Result<Option<Arc<Node>>, RepositoryError>;
        list(namespace: Option<Str>) -> Result<Vec<Arc<Node>>, RepositoryError>;
        save(object: Node) -> Result<Arc<Node>, RepositoryError>;
        remove(namespace: &str, name: &str) -> Result<(), RepositoryError>;
    }
}

forward! {
    NodeProvisioner;
    async {
        nodes() -> Result<Fleet, ProvisionError>;
        changed(turn: u64);
        provision(request: &NodeRequest) -> Result<(), ProvisionError>;
        restart(request: &NodeRequest) -> Result<(), ProvisionError>;
        remove(name: &str) -> Result<(), ProvisionError>;
    }
}

forward! {
    Runtime;
    sync {
        handler() -> &'static str;
        images() -> Option<Arc<dyn ImageStore>>;
        disks() -> Vec<Arc<dyn DiskCheck>>;
        accepts_credentials() -> bool;
        accepts_image_volumes() -> bool;
        accepts_binary_variables() -> bool;
        reads_variables() -> bool;
    }
    async {
        inspect(pod: &Uid, query: Query) -> Option<Inspection>;
        conditions() -> Vec<Condition>;
        run_sandbox(spec: &SandboxSpec) -> Result<Ipv4Addr, RuntimeError>;
        is_available() -> bool;
        devices() -> Map<i64>;
        sandboxes() -> Result<Vec<SandboxRecord>, RuntimeError>;
        prepare_volume(pod: &Uid, name: &str, content: &VolumeContent) -> Result<(), RuntimeError>;
        mount_nfs(pod: &Uid, name: &str, source: &NfsVolumeSource, options: &[Str]) -> Result<(), RuntimeError>;
        start_container(spec: &ContainerSpec) -> Result<ContainerRecord, RuntimeError>;
        full_volumes() -> Vec<FullVolume>;
        headroom() -> Option<Headroom>;
        disk_usage(pod: &Uid) -> Option<DiskUsage>;
        task_count(pod: &Uid) -> Option<u64>;
        memory_usage(pod: &Uid) -> Option<u64>;
        resize_container(spec: &ResizeSpec) -> Result<(), RuntimeError>;
        pause_pod(pod: &Uid, limit: Duration) -> Result<(), RuntimeError>;
        resume_pod(pod: &Uid) -> Result<bool, RuntimeError>;
        stop_container(pod: &Uid, name: &str, grace: Duration) -> Result<ExitRecord, RuntimeError>;
        run_on(pod: &Uid, within: Duration, grace: Duration) -> Result<(), RuntimeError>;
        exec(pod: &Uid, name: &str, command: &[String], timeout: Duration) -> Result<ExecOutput, RuntimeError>;
        open_stream(request: &StreamRequest) -> Result<PodStream, RuntimeError>;
        ports_open(pod: &Uid, ports: &[u16]) -> Result<(), RuntimeError>;
        logs(query: LogQuery) -> Result<Box<dyn LogStream>, RuntimeError>;
        release_sandbox(pod: &Uid) -> Result<(), RuntimeError>;
        remove_sandbox(pod: &Uid) -> Result<(), RuntimeError>;
        reset_sandbox(pod: &Uid) -> Result<(), RuntimeError>;
        suspend_sandbox(pod: &Uid) -> Result<(), RuntimeError>;
        pods_with_kept_files() -> Vec<Uid>;
        discard_kept_files(pod: &Uid) -> Result<(), RuntimeError>;
        events() -> Box<dyn RuntimeEvents>;
    }
}
