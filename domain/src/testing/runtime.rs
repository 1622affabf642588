//! Conformance suite for runtimes, covering the guarantees that agents rely on.

use super::{metrics, wait_for, with_timeout};
use crate::ports::{
    Clock, ContainerRecord, ContainerSpec, ExitRecord, HealthAction, HealthCheck, LogQuery, Mount, Runtime,
    RuntimeError, RuntimeEvent, RuntimeEvents, SandboxRecord, SandboxSpec,
};
use crate::{NfsVolumeSource, Str, Uid};
use std::future::Future;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

/// Test programs for a runtime. The suite fills in the pod, name and attempt.
#[derive(Clone, Debug)]
pub struct Programs {
    /// Runs until it is stopped, and then exits within a second.
    pub stays: ContainerSpec,
    /// Exits on its own.
    pub ends: ContainerSpec,
    /// Exit code of `ends`.
    pub code: i32,
}

/// Grace period for stopped containers.
const GRACE: Duration = Duration::from_secs(10);

struct Suite<'a> {
    runtime: &'a dyn Runtime,
    clock: &'a dyn Clock,
    programs: &'a Programs,
}

/// Runs the whole suite; `open` creates an empty runtime for each part.
///
/// # Panics
/// Panics with an explanation if the runtime does not conform.
pub async fn conformance<F, Fut>(open: F, clock: &dyn Clock, programs: &Programs)
where
    F: Fn() -> Fut,
    Fut: Future<Output = Arc<dyn Runtime>>,
{
    Suite { runtime: &*open().await, clock, programs }.check_sandboxes().await;
    Suite { runtime: &*open().await, clock, programs }.check_start().await;
    Suite { runtime: &*open().await, clock, programs }.check_exit().await;
    Suite { runtime: &*open().await, clock, programs }.check_stop().await;
    Suite { runtime: &*open().await, clock, programs }.check_release().await;
    Suite { runtime: &*open().await, clock, programs }.check_reset().await;
    Suite { runtime: &*open().await, clock, programs }.check_deadline().await;
    Suite { runtime: &*open().await, clock, programs }.check_pause().await;
    Suite { runtime: &*open().await, clock, programs }.check_image_volume().await;
    Suite { runtime: &*open().await, clock, programs }.check_nfs().await;
    Suite { runtime: &*open().await, clock, programs }.check_devices().await;
}

fn is_not_found<T>(result: &Result<T, RuntimeError>) -> bool {
    matches!(result, Err(RuntimeError::NotFound(_)))
}

impl Suite<'_> {
    async fn run_sandbox(&self, pod: &str) -> Ipv4Addr {
        let spec = SandboxSpec { main_container: "main".into(), ..SandboxSpec::new(pod.into(), "default", pod) };
        self.runtime.run_sandbox(&spec).await.expect("the sandbox is created")
    }

    async fn list(&self) -> Vec<SandboxRecord> {
        self.runtime.sandboxes().await.expect("sandboxes can be listed")
    }

    async fn sandbox(&self, pod: &str) -> SandboxRecord {
        let found = self.list().await.into_iter().find(|sandbox| sandbox.spec.uid.as_str() == pod);
        found.unwrap_or_else(|| panic!("pod {pod} is not listed"))
    }

    async fn start(&self, program: &ContainerSpec, pod: &str, attempt: u32) -> Result<ContainerRecord, RuntimeError> {
        let spec = ContainerSpec { pod: pod.into(), name: "main".into(), attempt, ..program.clone() };
        wait_for(self.clock, "the result of a start", self.runtime.start_container(&spec)).await
    }

    /// Returns the next exit event.
    async fn next_exit(&self, events: &mut Box<dyn RuntimeEvents>) -> (Uid, ContainerRecord) {
        wait_for(self.clock, "an exit event", async {
            loop {
                match events.next().await.expect("the event stream stays open") {
                    RuntimeEvent::Exited { pod, container } => return (pod, container),
                    RuntimeEvent::SandboxLost { pod, message } => panic!("pod {pod} is lost: {message}"),
                    RuntimeEvent::Warned { .. } => {}
                }
            }
        })
        .await
    }

    async fn check_sandboxes(&self) {
        assert!(self.list().await.is_empty(), "a new runtime has no pods");
        assert!(!self.runtime.handler().is_empty(), "runtime classes name it by its handler");
        for disk in self.runtime.disks() {
            disk.check().await.expect("the disk of a new runtime works");
        }
        let a = self.run_sandbox("a").await;
        let b = self.run_sandbox("b").await;
        assert_ne!(a, b, "each pod has an address of its own");
        assert_eq!(self.run_sandbox("a").await, a, "a retry returns the same result");
        let found: Vec<(Str, Ipv4Addr)> = self.list().await.iter().map(|s| (s.spec.uid.0.clone(), s.ip)).collect();
        assert_eq!(found.len(), 2, "every pod is listed once: {found:?}");
        assert!(found.contains(&("a".into(), a)) && found.contains(&("b".into(), b)), "{found:?}");
        let sandbox = self.sandbox("a").await;
        assert!(!sandbox.released && sandbox.containers.is_empty(), "nothing has happened yet: {sandbox:?}");
        let missing = self.start(&self.programs.stays, "nobody", 0).await;
        assert!(is_not_found(&missing), "nothing starts in a pod that is not there: {missing:?}");
        let missing = self.runtime.stop_container(&"a".into(), "nobody", GRACE).await;
        assert!(is_not_found(&missing), "a container that is not there cannot be stopped: {missing:?}");
        for _ in 0..2 {
            self.runtime.remove_sandbox(&"a".into()).await.expect("removal is idempotent");
        }
        self.runtime.release_sandbox(&"nobody".into()).await.expect("unknown pods are fine");
        assert_eq!(self.list().await.len(), 1, "only the named sandbox is removed");
        assert_eq!(self.runtime.disk_usage(&"a".into()).await, None, "a removed pod has no files");
        assert_eq!(self.runtime.task_count(&"a".into()).await, None, "a removed pod has no processes");
    }

    async fn check_start(&self) {
        let pod = Uid::from("a");
        let ip = self.run_sandbox("a").await;
        let first = self.start(&self.programs.stays, "a", 0).await.expect("it starts");
        assert_eq!((first.name.as_str(), first.attempt, &first.exit), ("main", 0, &None));
        let again = self.start(&self.programs.stays, "a", 0).await.expect("a retried start succeeds");
        assert_eq!((&again.id, again.pid), (&first.id, first.pid), "a retry starts no second container");
        let listed = self.sandbox("a").await.containers;
        assert_eq!(listed.iter().map(|c| (&c.id, c.exit.is_none())).collect::<Vec<_>>(), [(&first.id, true)]);
        wait_for(self.clock, "an empty list of ports", self.runtime.ports_open(&pod, &[])).await.expect("it runs");
        metrics::conformance(self.runtime, self.clock, &[(pod.clone(), "main".into())]).await;
        let timeout = Duration::from_secs(5);
        let action = HealthAction::Exec(vec!["true".into()]);
        let missing = HealthCheck { pod: pod.clone(), container: "nobody".into(), ip, action, timeout };
        assert!(self.runtime.check(&missing).await.is_err(), "a missing container is unhealthy");
        self.runtime.remove_sandbox(&pod).await.expect("running containers are killed");
        assert!(self.list().await.is_empty(), "it is gone");
    }

    /// Checks image volumes by mounting the program's own image as a volume that was never prepared.
    async fn check_image_volume(&self) {
        if !self.runtime.accepts_image_volumes() {
            return;
        }
        self.run_sandbox("a").await;
        let mut spec = ContainerSpec { pod: "a".into(), name: "main".into(), ..self.programs.stays.clone() };
        spec.mounts.push(Mount { volume: "v".into(), path: "/v".into(), sub_path: "".into(), read_only: true });
        if let Some(store) = self.runtime.images() {
            let reference = spec.image.parse().expect("the program names an image");
            let image = store.find(&reference).await.expect("the store works").expect("the store has the image");
            spec.image_volumes.push(("v".into(), image));
        }
        let start = self.runtime.start_container(&spec);
        let started = wait_for(self.clock, "a start with an image volume", start).await.expect("it starts");
        assert_eq!(started.exit, None);
        self.runtime.remove_sandbox(&spec.pod).await.expect("the pod is removed");
    }

    /// Checks that an unknown pod cannot mount an NFS volume. The suite has no NFS server to test more, and a runtime
    /// may refuse NFS altogether.
    async fn check_nfs(&self) {
        let mounted = self.runtime.mount_nfs(&"unknown".into(), "v", &NfsVolumeSource::default(), &[]).await;
        let is_refused = matches!(mounted, Err(RuntimeError::Refused(_)));
        assert!(is_refused || is_not_found(&mounted), "an unknown pod gets no volume: {mounted:?}");
    }

    async fn check_devices(&self) {
        for (name, amount) in self.runtime.devices().await.iter() {
            assert!(name.contains('/') && *amount >= 0, "devices are extended resources: {amount} of {name}");
        }
        self.run_sandbox("a").await;
        let mut spec = ContainerSpec { pod: "a".into(), name: "main".into(), ..self.programs.stays.clone() };
        spec.devices.push(("conformance.example/licence".into(), 1));
        let start = self.runtime.start_container(&spec);
        let started = wait_for(self.clock, "a start with an extended resource", start).await;
        started.expect("a resource without devices is only counted");
        self.runtime.remove_sandbox(&spec.pod).await.expect("the pod is removed");
    }

    async fn check_exit(&self) {
        let mut events = [self.runtime.events().await, self.runtime.events().await];
        self.run_sandbox("a").await;
        for attempt in 0..2 {
            self.start(&self.programs.ends, "a", attempt).await.expect("it starts");
            for events in &mut events {
                let (pod, ended) = self.next_exit(events).await;
                let code = ended.exit.as_ref().map(|exit| exit.exit_code);
                let reported = (pod.as_str(), ended.name.as_str(), ended.attempt, code);
                assert_eq!(
                    reported,
                    ("a", "main", attempt, Some(self.programs.code)),
                    "every subscriber receives each exit once"
                );
            }
            let listed = self.sandbox("a").await.containers;
            let [last] = &listed[..] else { panic!("of a container the latest attempt is listed: {listed:?}") };
            let exit = last.exit.clone().expect("it has ended");
            assert_eq!((last.attempt, exit.exit_code), (attempt, self.programs.code));
            assert!(exit.finished_at_micros >= exit.started_at_micros, "it ended after it began: {exit:?}");
            let stopped = self.runtime.stop_container(&"a".into(), "main", GRACE).await;
            assert_eq!(stopped, Ok(exit), "stopping an exited container returns its exit");
            self.log("a").await;
        }
    }

    /// Follows a log to its end, which requires the container to have exited.
    async fn log(&self, pod: &str) {
        let query = LogQuery { pod: pod.into(), container: "main".into(), follow: true, ..LogQuery::default() };
        let mut log = self.runtime.logs(query).await.expect("a started container has a log");
        while wait_for(self.clock, "the end of a log", log.next()).await.expect("readable").is_some() {}
    }

    async fn check_stop(&self) {
        let mut events = self.runtime.events().await;
        self.run_sandbox("a").await;
        self.start(&self.programs.stays, "a", 0).await.expect("it starts");
        let pod = Uid::from("a");
        let stop = async || -> ExitRecord {
            let stopped = self.runtime.stop_container(&pod, "main", GRACE);
            wait_for(self.clock, "the exit of a stopped container", stopped).await.expect("it is there")
        };
        let exit = stop().await;
        assert_eq!(stop().await, exit, "a retry returns the same result");
        assert_eq!(self.next_exit(&mut events).await.1.exit, Some(exit), "a stop causes an exit event");
        assert!(self.sandbox("a").await.containers.iter().all(|c| c.exit.is_some()), "the exit is listed");
        let more = with_timeout(self.clock, Duration::from_millis(300), self.next_exit(&mut events)).await;
        assert_eq!(more, None, "an exit is reported once");
    }

    async fn check_release(&self) {
        self.run_sandbox("a").await;
        self.start(&self.programs.stays, "a", 0).await.expect("it starts");
        for _ in 0..2 {
            self.runtime.release_sandbox(&"a".into()).await.expect("release is idempotent");
        }
        let sandbox = self.sandbox("a").await;
        assert!(sandbox.released, "the sandbox is listed as released: {sandbox:?}");
        let [last] = &sandbox.containers[..] else { panic!("exited containers stay listed: {sandbox:?}") };
        assert!(last.exit.is_some(), "nothing of it runs any more: {last:?}");
        let late = self.start(&self.programs.stays, "a", 1).await;
        assert!(late.is_err(), "nothing starts in a released sandbox: {late:?}");
        self.log("a").await;
        self.runtime.remove_sandbox(&"a".into()).await.expect("it is removed");
        assert!(self.list().await.is_empty(), "it is gone");
    }

    async fn check_reset(&self) {
        self.run_sandbox("a").await;
        self.start(&self.programs.stays, "a", 0).await.expect("it starts");
        for _ in 0..2 {
            self.runtime.reset_sandbox(&"a".into()).await.expect("a reset is idempotent");
        }
        let early = self.start(&self.programs.stays, "a", 1).await;
        assert!(is_not_found(&early), "nothing starts before the sandbox is created again: {early:?}");
        self.run_sandbox("a").await;
        let sandbox = self.sandbox("a").await;
        assert!(sandbox.containers.is_empty(), "nothing has run in the new sandbox: {sandbox:?}");
        self.start(&self.programs.stays, "a", 1).await.expect("it starts in the new sandbox");
        self.runtime.remove_sandbox(&"a".into()).await.expect("it is removed");
    }

    /// Checks pausing and resuming. A runtime may refuse to pause at all.
    async fn check_pause(&self) {
        let pod = Uid::from("a");
        let long = Duration::from_secs(600);
        self.run_sandbox("a").await;
        let early = self.runtime.pause_pod(&pod, long).await;
        assert!(early.is_err(), "a pod without a running container is not paused");
        self.start(&self.programs.stays, "a", 0).await.expect("it starts");
        match wait_for(self.clock, "the start of a pause", self.runtime.pause_pod(&pod, long)).await {
            Err(RuntimeError::Refused(_)) => {}
            paused => {
                paused.expect("the pod is paused");
                assert_eq!(self.runtime.resume_pod(&pod).await, Ok(true), "the pause has lasted");
                let short = Duration::from_millis(10);
                // On a busy machine, the time limit may expire before the container is frozen.
                let _may_fail = self.runtime.pause_pod(&pod, short).await;
                self.clock.sleep(short * 2).await;
            }
        }
        assert_eq!(self.runtime.resume_pod(&pod).await, Ok(false), "a pause ends at its limit");
        self.runtime.remove_sandbox(&pod).await.expect("it is removed");
    }

    async fn check_deadline(&self) {
        let short = Duration::from_secs(1);
        let mut events = self.runtime.events().await;
        for pod in ["leased", "free"] {
            self.run_sandbox(pod).await;
            self.start(&self.programs.stays, pod, 0).await.expect("it starts");
        }
        let pod = Uid::from("leased");
        self.runtime.run_on(&pod, short * 1000, short).await.expect("it is there");
        self.runtime.run_on(&pod, short, short / 4).await.expect("the latest deadline applies");
        let (ended, _) = self.next_exit(&mut events).await;
        assert_eq!(ended, pod, "only the pod with an expired deadline is stopped");
        assert!(self.sandbox("free").await.containers.iter().all(|c| c.exit.is_none()), "others keep running");
        self.runtime.remove_sandbox(&"free".into()).await.expect("it is removed");
    }
}
