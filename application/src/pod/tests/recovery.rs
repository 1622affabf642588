//! Pods that need a new sandbox: after a shutdown, a reboot or the loss of the shim.

use super::machine::{Machine, record};
use crate::pod::{Block, Observation, PodRuntimeState};
use std::net::Ipv4Addr;
use std::time::Duration;
use steersman_domain::ports::{ContainerRecord, ExitCause, SandboxRecord, SandboxSpec};
use steersman_domain::{PodPhase, meta};

/// Returns a pod whose init container `i` has completed and whose sidecar `s` runs.
fn initialized(policy: &str) -> Machine {
    let mut machine = Machine::new(&format!(
        r#"{{"restartPolicy":"{policy}","initContainers":[{{"name":"i"}},{{"name":"s","restartPolicy":"Always"}}],
            "containers":[{{"name":"a"}}]}}"#
    ));
    machine.sandbox_ready();
    machine.started("i", 0);
    machine.exited("i", 0, 0);
    assert_eq!(machine.started("s", 0), ["start a 0"]);
    machine
}

fn running(policy: &str) -> Machine {
    let mut machine = initialized(policy);
    machine.started("a", 0);
    machine
}

fn lost() -> Observation {
    Observation::SandboxLost { message: "no shim".into() }
}

/// Replaces the agent. `records` are those of the sandbox, if the runtime has one.
pub(super) fn restart_agent(machine: &mut Machine, records: Option<Vec<ContainerRecord>>) -> Vec<String> {
    machine.pod.status = machine.status().clone();
    let sandbox = records.map(|containers| SandboxRecord {
        spec: SandboxSpec::default(),
        ip: Ipv4Addr::LOCALHOST,
        released: false,
        containers,
    });
    machine.state = PodRuntimeState::restore(&machine.pod, sandbox.as_ref().map(|s| ("process", s)), machine.now);
    machine.steps()
}

/// Checks that all containers run again, one after the other.
fn starts_over(machine: &mut Machine, first_steps: &[String]) {
    assert_eq!(first_steps, ["start i 1"]);
    assert!(machine.started("i", 1).is_empty());
    assert_eq!(machine.exited("i", 1, 0), ["start s 1"]);
    assert_eq!(machine.started("s", 1), ["start a 1"]);
}

#[test]
fn a_lost_sandbox_is_replaced_and_the_pod_starts_over() {
    let mut machine = running("Always");
    assert_eq!(machine.observe(lost()), ["sandbox"]);
    let state = &machine.status().container_statuses[0].state;
    assert_eq!(state.terminated.as_ref().unwrap().reason, "ContainerStatusUnknown");
    let steps = machine.sandbox_ready();
    starts_over(&mut machine, &steps);
}

#[test]
fn the_pod_starts_over_whatever_a_reboot_has_left() {
    let mut machine = running("OnFailure");
    assert_eq!(restart_agent(&mut machine, None), ["sandbox"]);
    let steps = machine.sandbox_ready();
    starts_over(&mut machine, &steps);

    let mut machine = running("OnFailure");
    let records = [("i", 0), ("s", 137), ("a", 137)].map(|(name, code)| record(name, 0, machine.now, Some(code)));
    restart_agent(&mut machine, Some(records.into()));
    assert_eq!(machine.observe(lost()), ["sandbox"]);
    let steps = machine.sandbox_ready();
    starts_over(&mut machine, &steps);

    // The new sandbox exists, but nothing has run in it.
    let mut machine = running("OnFailure");
    let steps = restart_agent(&mut machine, Some(Vec::new()));
    starts_over(&mut machine, &steps);
}

#[test]
fn a_pod_that_never_restarts_fails_with_its_sandbox() {
    for prepare in [initialized, running] {
        let mut machine = prepare("Never");
        assert!(machine.observe(lost()).is_empty());
        assert_eq!(machine.status().phase, PodPhase::Failed);
        let mut machine = prepare("Never");
        assert!(restart_agent(&mut machine, None).is_empty());
        assert_eq!(machine.status().phase, PodPhase::Failed);
    }
    let mut unstarted = Machine::new(r#"{"restartPolicy":"Never","containers":[{"name":"a"}]}"#);
    unstarted.sandbox_ready();
    assert_eq!(unstarted.observe(lost()), ["sandbox"]);
    assert_eq!(unstarted.sandbox_ready(), ["start a 0"]);
}

#[test]
fn a_shutdown_fails_a_pod_that_never_restarts_even_if_it_exits_cleanly() {
    let mut machine = running("Never");
    machine.observe(Observation::StopRequested { grace: Duration::from_secs(5) });
    machine.observe(Observation::Drained);
    machine.exited("a", 0, 0);
    assert_eq!(machine.exited("s", 0, 0), ["report false"]);
    let status = machine.status().clone();
    assert_eq!((status.phase, status.reason.as_str()), (PodPhase::Failed, "Terminated"));
    assert_eq!(meta::condition(&status.conditions, "DisruptionTarget").unwrap().reason, "TerminationByKubelet");
    machine.pod.status = status;
    assert_eq!(machine.observe(Observation::Reported), ["release"], "its logs stay");
    assert_eq!(machine.observe(Observation::Released(Ok(()))), ["done"]);
}

#[test]
fn the_files_of_a_lost_sandbox_are_removed_with_the_pod() {
    let mut machine = running("Always");
    machine.observe(lost());
    machine.observe(Observation::Sandbox(Err(Block::new("ContainerCreating", "", Duration::from_secs(9)))));
    assert_eq!(machine.delete(0), ["begin Deleted 0", "remove"]);
    assert_eq!(machine.observe(Observation::Removed(Ok(()))), ["report true"]);
}

#[test]
fn a_job_that_was_stopped_without_an_agent_fails_even_if_it_exits_with_0() {
    for (cause, phase) in [(ExitCause::Stopped, PodPhase::Failed), (ExitCause::Program, PodPhase::Succeeded)] {
        let mut machine = Machine::new(r#"{"restartPolicy":"Never","containers":[{"name":"a"}]}"#);
        machine.sandbox_ready();
        machine.started("a", 0);
        let mut ended = record("a", 0, machine.now, Some(0));
        ended.exit.as_mut().unwrap().cause = cause;
        restart_agent(&mut machine, Some(vec![ended]));
        assert_eq!(machine.status().phase, phase, "{cause:?}");
    }
}
