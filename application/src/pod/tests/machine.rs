//! Table tests of the state machine, without runtime or clock.

use super::pod;
use crate::pod::{Block, Observation, PodRuntimeState, StartFailure, Step, TerminationCause, next, status};
use std::net::Ipv4Addr;
use std::time::Duration;
use steersman_domain::ports::{ContainerRecord, ExitCause, ExitRecord};
use steersman_domain::{Condition, Pod, PodPhase, PodStatus, ProbeKind, Str, Time, meta};

/// A pod and its state, driven manually.
pub(super) struct Machine {
    pub(super) pod: Pod,
    pub(super) state: PodRuntimeState,
    status: PodStatus,
    pub(super) now: Time,
}

const ONE: &str = r#"{"containers":[{"name":"a","ports":[{"containerPort":80}]}]}"#;

impl Machine {
    pub(super) fn new(spec: &str) -> Self {
        let pod = pod("p", spec);
        let now = Time::from_secs(1000);
        let state = PodRuntimeState::new(&pod, now);
        Machine { pod, state, status: PodStatus::default(), now }
    }

    /// Starts steps until only waiting is left. Returns them as text.
    pub(super) fn steps(&mut self) -> Vec<String> {
        let mut list = Vec::new();
        for _ in 0..50 {
            match next(&self.pod, &self.state, self.now) {
                Step::Wait { until } => {
                    list.extend(until.map(|t| format!("wait {}", t.since(self.now).as_secs())));
                    return list;
                }
                Step::Done => {
                    list.push("done".into());
                    return list;
                }
                step => {
                    list.push(text(&step, self.now));
                    self.state.begin(&step);
                }
            }
        }
        panic!("the machine never rests: {list:?}");
    }

    pub(super) fn observe(&mut self, observation: Observation) -> Vec<String> {
        self.state.observe(&self.pod, observation, self.now);
        self.steps()
    }

    pub(super) fn started(&mut self, name: &str, attempt: u32) -> Vec<String> {
        let record = record(name, attempt, self.now, None);
        self.observe(Observation::Started { record, image: Str::default(), hook: false })
    }

    pub(super) fn exited(&mut self, name: &str, attempt: u32, code: i32) -> Vec<String> {
        let record = record(name, attempt, self.now, Some(code));
        self.observe(Observation::Exited { record })
    }

    pub(super) fn sandbox_ready(&mut self) -> Vec<String> {
        self.steps();
        self.observe(Observation::Sandbox(Ok(("process", Ipv4Addr::LOCALHOST))))
    }

    pub(super) fn status(&mut self) -> &PodStatus {
        self.status = status(&self.pod, &self.status, &self.state, &[], self.now);
        &self.status
    }

    pub(super) fn delete(&mut self, grace: i64) -> Vec<String> {
        self.pod.metadata.deletion_timestamp = Some(self.now);
        self.pod.metadata.deletion_grace_period_seconds = Some(grace);
        self.steps()
    }
}

pub(super) fn record(name: &str, attempt: u32, now: Time, code: Option<i32>) -> ContainerRecord {
    let exit = code.map(|exit_code| ExitRecord {
        exit_code,
        signal: 0,
        oom_killed: false,
        started_at_micros: now.micros(),
        finished_at_micros: now.micros(),
        message: Str::default(),
        cause: ExitCause::Program,
    });
    ContainerRecord { name: name.into(), attempt, id: "id".into(), pid: None, started_at: now, exit }
}

fn text(step: &Step, now: Time) -> String {
    match step {
        Step::RunSandbox => "sandbox".into(),
        Step::PrepareVolumes => "volumes".into(),
        Step::Start { container, attempt } => format!("start {container} {attempt}"),
        Step::ProbePorts { container, .. } => format!("probe {container}"),
        Step::Watch { container, probe, .. } => format!("watch {container} {}", probe.name()),
        Step::Begin { cause, deadline } => format!("begin {cause:?} {}", deadline.since(now).as_secs()),
        Step::Drain { until } => format!("drain {}", until.since(now).as_secs()),
        Step::Stop { container, deadline, .. } => format!("stop {container} {}", deadline.since(now).as_secs()),
        Step::RemoveSandbox { .. } => "remove".into(),
        Step::Release { .. } => "release".into(),
        Step::Report { delete } => format!("report {delete}"),
        Step::Wait { .. } | Step::Done => "rest".into(),
    }
}

#[test]
fn pod_gets_a_sandbox_starts_and_becomes_ready() {
    let mut machine = Machine::new(ONE);
    assert_eq!(machine.steps(), ["sandbox"]);
    assert_eq!(machine.observe(Observation::Sandbox(Ok(("process", Ipv4Addr::LOCALHOST)))), ["start a 0"]);
    assert_eq!(machine.status().phase, PodPhase::Pending);
    assert_eq!(machine.started("a", 0), ["probe a"]);
    let status = machine.status();
    assert_eq!((status.phase, status.container_statuses[0].ready.0), (PodPhase::Running, false));
    let ready = meta::condition(&status.conditions, "Ready").unwrap();
    assert_eq!(
        (ready.reason.as_str(), ready.message.as_str()),
        ("ContainersNotReady", "containers with unready status: [a]")
    );
    assert!(machine.observe(Observation::PortsOpen { container: "a".into(), attempt: 0 }).is_empty());
    assert!(meta::condition(&machine.status().conditions, "Ready").unwrap().is_true());
    assert_eq!(machine.status().container_statuses[0].container_id, "process://id");
}

#[test]
fn a_port_that_stays_closed_is_named_by_the_conditions() {
    let mut machine = Machine::new(ONE);
    machine.sandbox_ready();
    machine.started("a", 0);
    machine.observe(Observation::PortClosed { container: "a".into(), attempt: 0, port: 80 });
    for kind in ["ContainersReady", "Ready"] {
        let message = meta::condition(&machine.status().conditions, kind).unwrap().message.clone();
        assert_eq!(message, "containers with unready status: [a]; container a: port 80 does not accept connections");
    }
    machine.observe(Observation::PortsOpen { container: "a".into(), attempt: 0 });
    assert!(meta::condition(&machine.status().conditions, "Ready").unwrap().is_true());
}

#[test]
fn a_pod_is_ready_only_while_its_gates_are_true() {
    let mut machine = Machine::new(r#"{"readinessGates":[{"conditionType":"a.io/ok"}],"containers":[{"name":"a"}]}"#);
    machine.sandbox_ready();
    machine.started("a", 0);
    for gate in [None, Some(true), Some(false)] {
        if let Some(value) = gate {
            meta::set_condition(&mut machine.status.conditions, Condition::new("a.io/ok", value, "", "", machine.now));
        }
        let conditions = &machine.status().conditions;
        assert!(meta::condition(conditions, "ContainersReady").unwrap().is_true());
        let ready = meta::condition(conditions, "Ready").unwrap();
        assert_eq!(ready.is_true(), gate == Some(true));
        assert!(ready.is_true() || ready.reason == "ReadinessGatesNotReady" && ready.message.contains("\"a.io/ok\""));
    }
}

#[test]
fn evicted_pod_fails_and_keeps_its_object() {
    let mut machine = Machine::new(ONE);
    machine.sandbox_ready();
    machine.started("a", 0);
    assert_eq!(machine.observe(Observation::Evicted { message: "too much".into() })[0], "begin DeadlineExceeded 1");
    let steps = machine.exited("a", 0, 143);
    assert!(steps.iter().any(|step| step.starts_with("release")), "it waits for no write: {steps:?}");
    let status = machine.status();
    assert_eq!(
        (status.phase, status.reason.as_str(), status.message.as_str()),
        (PodPhase::Failed, "Evicted", "too much")
    );
}

#[test]
fn eviction_that_was_not_reported_survives_a_restart() {
    let pod = Machine::new(ONE).pod;
    let ip = std::net::Ipv4Addr::LOCALHOST;
    let record =
        steersman_domain::ports::SandboxRecord { spec: Default::default(), ip, released: true, containers: vec![] };
    let now = Time::from_secs(1);
    let state = PodRuntimeState::restore(&pod, Some(("process", &record)), now);
    assert_eq!(next(&pod, &state, now), Step::Wait { until: None });
    let status = status(&pod, &pod.status, &state, &[], now);
    assert_eq!((status.phase, status.reason.as_str()), (PodPhase::Failed, "Evicted"));
}

const PROBED: &str = r#"{"terminationGracePeriodSeconds": 30, "containers":[{"name":"a","ports":[{"containerPort":80}],
    "startupProbe": {"tcpSocket": {"port": 80}, "terminationGracePeriodSeconds": 3},
    "livenessProbe": {"tcpSocket": {"port": 80}}, "readinessProbe": {"tcpSocket": {"port": 80}}}]}"#;

fn health(probe: ProbeKind, attempt: u32, healthy: bool) -> Observation {
    Observation::Health { container: "a".into(), attempt, probe, well: healthy }
}

#[test]
fn probes_decide_startup_readiness_and_restarts() {
    let mut machine = Machine::new(PROBED);
    machine.sandbox_ready();
    assert_eq!(machine.started("a", 0), ["watch a Startup"], "the startup probe runs first");
    let shown = |machine: &mut Machine| {
        let status = &machine.status().container_statuses[0];
        (status.started, status.ready.0)
    };
    assert_eq!(shown(&mut machine), (Some(false), false));
    assert_eq!(machine.observe(health(ProbeKind::Startup, 0, true)), ["watch a Liveness", "watch a Readiness"]);
    assert_eq!(shown(&mut machine), (Some(true), false));
    assert!(machine.observe(health(ProbeKind::Readiness, 0, true)).is_empty());
    assert_eq!(shown(&mut machine), (Some(true), true));
    assert!(machine.observe(health(ProbeKind::Readiness, 0, false)).is_empty(), "it is not started again for that");
    assert_eq!(shown(&mut machine), (Some(true), false));
    machine.observe(health(ProbeKind::Readiness, 0, true));
    assert_eq!(machine.observe(health(ProbeKind::Liveness, 0, false)), ["stop a 30"]);
    assert_eq!(shown(&mut machine), (Some(true), false), "it takes no traffic while it ends");
    assert_eq!(machine.exited("a", 0, 143), ["start a 1"]);
    assert!(machine.observe(health(ProbeKind::Liveness, 0, false)).is_empty(), "late");
    assert_eq!(machine.started("a", 1), ["watch a Startup"], "probes start over");
    assert_eq!(machine.observe(health(ProbeKind::Startup, 1, false)), ["stop a 3"], "the probe has a grace of its own");
}

#[test]
fn sidecar_blocks_others_until_its_startup_probe_succeeds() {
    let mut machine = Machine::new(
        r#"{"initContainers":[{"name":"a","restartPolicy":"Always","startupProbe":{"tcpSocket":{"port":1}}}],
            "containers":[{"name":"b"}]}"#,
    );
    machine.sandbox_ready();
    assert_eq!(machine.started("a", 0), ["watch a Startup"]);
    assert_eq!(machine.observe(health(ProbeKind::Startup, 0, true)), ["start b 0"]);
}

#[test]
fn terminated_pod_releases_its_address_last() {
    let mut machine = Machine::new(ONE);
    machine.pod.spec.restart_policy = steersman_domain::RestartPolicy::Never;
    machine.sandbox_ready();
    machine.started("a", 0);
    assert!(machine.exited("a", 0, 0).is_empty(), "not before the object says so");
    let ip = machine.status().pod_ip.clone();
    machine.pod.status = machine.status().clone();
    assert_eq!(machine.steps(), ["release"]);
    assert_eq!(machine.observe(Observation::Released(Err("busy".into()))), ["wait 2"]);
    machine.now = machine.now.after(Duration::from_secs(2));
    assert_eq!(machine.steps(), ["release"]);
    assert!(machine.observe(Observation::Released(Ok(()))).is_empty());
    assert_eq!(
        (machine.status().phase, machine.status().pod_ip.clone()),
        (PodPhase::Succeeded, ip),
        "it stays as history"
    );
    assert_eq!(machine.delete(0), ["begin Deleted 0", "remove"]);
}

#[test]
fn restarts_back_off_and_late_observations_change_nothing() {
    let mut machine = Machine::new(ONE);
    machine.sandbox_ready();
    machine.started("a", 0);
    assert_eq!(machine.exited("a", 0, 1), ["start a 1"], "the first restart is at once");
    assert!(machine.exited("a", 0, 1).is_empty(), "an exit that is reported twice counts once");
    assert_eq!(machine.started("a", 1), ["probe a"]);
    assert_eq!(machine.exited("a", 1, 1), ["wait 10"]);
    let status = &machine.status().container_statuses[0];
    let waiting = status.state.waiting.as_ref().unwrap();
    assert_eq!(waiting.reason, "CrashLoopBackOff");
    assert_eq!(waiting.message, "back-off 10s restarting failed container=a pod=p_default(uid-p)");
    assert_eq!((status.restart_count.0, status.last_state.terminated.is_some()), (1, true));
    machine.now = machine.now.after(Duration::from_secs(10));
    assert_eq!(machine.steps(), ["start a 2"]);
    machine.started("a", 2);
    assert_eq!(machine.exited("a", 2, 1), ["wait 20"]);
}

#[test]
fn restart_policies_decide_the_outcome() {
    for (policy, code, phase) in [
        ("Never", 0, PodPhase::Succeeded),
        ("Never", 3, PodPhase::Failed),
        ("OnFailure", 0, PodPhase::Succeeded),
        ("OnFailure", 3, PodPhase::Running),
        ("Always", 0, PodPhase::Running),
    ] {
        let spec = format!(r#"{{"restartPolicy":"{policy}","containers":[{{"name":"a"}}]}}"#);
        let mut machine = Machine::new(&spec);
        machine.sandbox_ready();
        machine.started("a", 0);
        machine.exited("a", 0, code);
        assert_eq!(machine.status().phase, phase, "{policy} {code}");
    }
}

#[test]
fn init_containers_run_in_order_and_sidecars_stay() {
    let spec = r#"{"restartPolicy":"Never","initContainers":[{"name":"i1"},{"name":"s","restartPolicy":"Always"},{"name":"i2"}],
        "containers":[{"name":"a"},{"name":"b"}]}"#;
    let mut machine = Machine::new(spec);
    assert_eq!(machine.sandbox_ready(), ["start i1 0"]);
    assert_eq!(machine.status().container_statuses[0].state.waiting.as_ref().unwrap().reason, "PodInitializing");
    assert!(machine.started("i1", 0).is_empty());
    assert_eq!(machine.exited("i1", 0, 0), ["start s 0"]);
    assert_eq!(machine.started("s", 0), ["start i2 0"]);
    machine.started("i2", 0);
    assert!(machine.status().conditions.iter().any(|c| c.message == "containers with incomplete status: [i2]"));
    assert_eq!(machine.exited("i2", 0, 0), ["start a 0", "start b 0"]);
    let waiting = machine.status().container_statuses[0].state.waiting.clone().unwrap();
    assert_eq!(waiting.reason, "PodInitializing", "up to the start itself");
    machine.started("a", 0);
    machine.started("b", 0);
    assert_eq!(machine.exited("s", 0, 1), ["start s 1"], "a sidecar always starts again");
    machine.started("s", 1);
    machine.exited("a", 0, 0);
    assert_eq!(machine.exited("b", 0, 0), ["stop s 30"]);
    assert_eq!(machine.status().phase, PodPhase::Running, "not over while the sidecar runs");
    assert!(machine.exited("s", 1, 143).is_empty());
    assert_eq!(machine.status().phase, PodPhase::Succeeded);
}

#[test]
fn a_failed_init_container_fails_a_pod_that_never_restarts() {
    let spec = r#"{"restartPolicy":"Never","initContainers":[{"name":"i"}],"containers":[{"name":"a"}]}"#;
    let mut machine = Machine::new(spec);
    machine.sandbox_ready();
    machine.started("i", 0);
    assert!(machine.exited("i", 0, 1).is_empty());
    assert_eq!(machine.status().phase, PodPhase::Failed);
    let mut machine = Machine::new(&spec.replace("Never", "Always"));
    machine.sandbox_ready();
    machine.started("i", 0);
    assert_eq!(machine.exited("i", 0, 1), ["start i 1"]);
}

#[test]
fn a_rule_restarts_a_container_only_for_its_exit_codes() {
    let mut machine = Machine::new(
        r#"{"restartPolicy":"Never","containers":[{"name":"a","restartPolicy":"Never",
            "restartPolicyRules":[{"action":"Restart","exitCodes":{"operator":"In","values":[42]}}]}]}"#,
    );
    machine.sandbox_ready();
    machine.started("a", 0);
    assert_eq!(machine.exited("a", 0, 42), ["start a 1"]);
    machine.started("a", 1);
    machine.exited("a", 1, 1);
    assert_eq!(machine.status().phase, PodPhase::Failed);
}

#[test]
fn the_policy_of_an_init_container_precedes_that_of_its_pod() {
    let spec = r#"{"initContainers":[{"name":"i","restartPolicy":"Never"}],"containers":[{"name":"a"}]}"#;
    let mut machine = Machine::new(spec);
    machine.sandbox_ready();
    machine.started("i", 0);
    machine.exited("i", 0, 1);
    assert_eq!(machine.status().phase, PodPhase::Failed);
}

#[test]
fn termination_drains_then_stops_containers_then_sidecars() {
    let spec = r#"{"initContainers":[{"name":"s1","restartPolicy":"Always"},{"name":"s2","restartPolicy":"Always"}],
        "containers":[{"name":"a"},{"name":"b"}]}"#;
    let mut machine = Machine::new(spec);
    machine.sandbox_ready();
    for name in ["s1", "s2", "a", "b"] {
        machine.started(name, 0);
    }
    assert_eq!(machine.delete(20), ["begin Deleted 20", "drain 10", "wait 10"]);
    let ready = meta::condition(&machine.status().conditions, "Ready").is_some_and(|ready| ready.is_true());
    assert!(ready, "its services leave it out since it is deleted, and it still serves");
    assert_eq!(machine.observe(Observation::Drained), ["stop a 20", "stop b 20", "wait 30"]);
    machine.exited("a", 0, 143);
    assert_eq!(machine.exited("b", 0, 0), ["stop s2 20", "wait 30"]);
    assert_eq!(machine.exited("s2", 0, 143), ["stop s1 20", "wait 30"]);
    assert_eq!(machine.exited("s1", 0, 143), ["remove"]);
    assert_eq!(machine.observe(Observation::Removed(Err("busy".into()))), ["wait 2"]);
    machine.now = machine.now.after(Duration::from_secs(2));
    assert_eq!(machine.steps(), ["remove"]);
    assert_eq!(machine.observe(Observation::Removed(Ok(()))), ["report true"]);
    assert_eq!(machine.status().phase, PodPhase::Failed);
    assert_eq!(machine.observe(Observation::Reported), ["done"]);
}

#[test]
fn unresponsive_runtime_cannot_block_termination() {
    let mut machine = Machine::new(ONE);
    machine.sandbox_ready();
    machine.started("a", 0);
    machine.delete(0);
    machine.observe(Observation::Drained);
    machine.now = machine.now.after(Duration::from_secs(11));
    assert_eq!(machine.steps(), ["remove"]);
    assert_eq!(machine.observe(Observation::Removed(Ok(()))), ["report true"]);
    assert_eq!(machine.status().container_statuses[0].state.terminated.as_ref().unwrap().exit_code.0, 137);
}

#[test]
fn terminates_for_other_causes() {
    let mut gone = Machine::new(ONE);
    gone.sandbox_ready();
    gone.started("a", 0);
    assert_eq!(gone.observe(Observation::Gone), ["stop a 0", "wait 10"], "nothing drains for an object that is gone");
    assert_eq!(gone.exited("a", 0, 137), ["remove"]);
    assert_eq!(gone.observe(Observation::Removed(Ok(()))), ["done"]);

    let mut deadline = Machine::new(&ONE.replacen('{', r#"{"activeDeadlineSeconds":60,"#, 1));
    deadline.sandbox_ready();
    assert_eq!(deadline.started("a", 0), ["probe a", "wait 60"]);
    deadline.now = deadline.now.after(Duration::from_secs(60));
    assert_eq!(deadline.steps(), ["begin DeadlineExceeded 30", "drain 15", "wait 15"]);
    deadline.observe(Observation::Drained);
    assert!(deadline.exited("a", 0, 143).is_empty());
    let status = deadline.status();
    assert_eq!((status.phase, status.reason.as_str()), (PodPhase::Failed, "DeadlineExceeded"));
    assert_eq!(deadline.delete(30), ["begin Deleted 30", "remove"]);

    let mut never = Machine::new(ONE);
    assert_eq!(never.delete(30), ["begin Deleted 30", "report true"], "nothing was ever made");
    assert_eq!(never.state.termination.as_ref().unwrap().cause, TerminationCause::Deleted);
}

#[test]
fn less_grace_brings_the_deadline_forward_and_never_back() {
    let mut machine = Machine::new(ONE);
    machine.sandbox_ready();
    machine.started("a", 0);
    machine.delete(30);
    for (seconds, expected) in [(5, 5), (50, 5), (0, 0)] {
        machine.state.shorten(machine.now.after(Duration::from_secs(seconds)), machine.now);
        assert_eq!(machine.state.kill_at().unwrap().since(machine.now).as_secs(), expected);
    }
}

#[test]
fn shorter_grace_period_ends_a_running_drain() {
    let mut machine = Machine::new(ONE);
    machine.sandbox_ready();
    machine.started("a", 0);
    assert_eq!(machine.delete(30), ["begin Deleted 30", "drain 15", "wait 15"]);
    machine.state.shorten(machine.now.after(Duration::from_secs(1)), machine.now);
    assert_eq!(machine.steps(), ["wait 0"], "half a second");
    assert_eq!(machine.observe(Observation::StopRequested { grace: Duration::ZERO }), ["stop a 0", "wait 10"]);
    assert!(machine.observe(Observation::Drained).iter().all(|step| step == "wait 10"), "late, and no news");
}

#[test]
fn blocked_steps_retry_after_a_delay_or_a_source_change() {
    let mut machine = Machine::new(ONE);
    machine.sandbox_ready();
    let block = Block::new("CreateContainerConfigError", "configmap \"x\" not found", Duration::from_secs(20));
    let failure = StartFailure::Blocked(block);
    let failed = Observation::StartFailed { container: "a".into(), attempt: 0, failure };
    assert_eq!(machine.observe(failed.clone()), ["wait 20"]);
    let shown = machine.status().container_statuses[0].clone();
    let waiting = shown.state.waiting.unwrap();
    assert_eq!((waiting.reason.as_str(), shown.restart_count.0), ("CreateContainerConfigError", 0));
    assert_eq!(machine.observe(Observation::SourcesChanged), ["start a 0"], "not an attempt: the same number");
    let retrying = machine.status().container_statuses[0].clone().state.waiting.unwrap();
    assert_eq!(retrying.reason, "CreateContainerConfigError", "the reason stays during a retry");
    let cannot = StartFailure::CannotRun { reason: "StartError", message: "no such file".into(), exit_code: 127 };
    assert_eq!(
        machine.observe(Observation::StartFailed { container: "a".into(), attempt: 0, failure: cannot }),
        ["start a 1"]
    );
}

#[test]
fn image_change_restarts_the_container_regardless_of_policy() {
    let mut machine = Machine::new(r#"{"restartPolicy":"Never","containers":[{"name":"a"}]}"#);
    machine.sandbox_ready();
    machine.started("a", 0);
    let mut spec = (*machine.pod.spec.containers[0]).clone();
    spec.image = "new".into();
    machine.pod.spec.containers[0] = steersman_domain::Shared::new(spec);
    assert_eq!(machine.steps(), ["stop a 30"]);
    let is_ready = |machine: &mut Machine| meta::condition(&machine.status().conditions, "Ready").unwrap().is_true();
    assert!(is_ready(&mut machine), "the old container still runs");
    assert_eq!(machine.exited("a", 0, 143), ["start a 1"]);
    assert!(!is_ready(&mut machine));
    assert_eq!(machine.status().container_statuses[0].image.0, "new");
}
