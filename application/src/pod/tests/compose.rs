//! The annotations for Docker's behaviour in the state machine.

use super::machine::{Machine, record};
use super::recovery::restart_agent;
use crate::pod::{Observation, PodRuntimeState};
use steersman_domain::compose::{
    DEPENDENCIES_MET, DEPENDS_ON, HEALTH_CHECK, KEEP_CONTAINERS, RESTART, RUN, STOPPED, STOPS_WITH_NODE,
    WAITING_FOR_DEPENDENCY, is_stopped,
};
use steersman_domain::meta::condition;
use steersman_domain::ports::ExitCause;
use steersman_domain::{Condition, PodPhase, ProbeKind};

fn machine(annotation: &str, value: &str) -> Machine {
    let mut machine = Machine::new(r#"{"containers":[{"name":"a"}]}"#);
    machine.pod.metadata.annotations.insert(annotation, value.into());
    machine
}

fn is_ready(machine: &mut Machine) -> bool {
    condition(&machine.status().conditions, "Ready").is_some_and(Condition::is_true)
}

fn set_dependencies(machine: &mut Machine, are_met: bool) {
    let met = Condition::new(DEPENDENCIES_MET, are_met, WAITING_FOR_DEPENDENCY, "job/x is not complete", machine.now);
    machine.pod.status.conditions = vec![met];
}

#[test]
fn dependencies_delay_the_start_but_no_restart() {
    let mut machine = machine(DEPENDS_ON, "job/x=completed");
    assert!(machine.sandbox_ready().is_empty());
    set_dependencies(&mut machine, false);
    assert!(machine.steps().is_empty());
    let waiting = machine.status().container_statuses[0].state.waiting.clone().unwrap();
    assert_eq!((waiting.reason.as_str(), waiting.message.as_str()), (WAITING_FOR_DEPENDENCY, "job/x is not complete"));
    set_dependencies(&mut machine, true);
    assert_eq!(machine.steps(), ["start a 0"]);
    machine.started("a", 0);
    set_dependencies(&mut machine, false);
    assert_eq!(machine.exited("a", 0, 1), ["start a 1"]);
}

#[test]
fn a_container_past_its_limit_stays_in_a_running_pod() {
    for (limit, code, restarts, counts_as_ready) in
        [("no", 1, 0, false), ("no", 0, 0, true), ("on-failure", 0, 0, true), ("on-failure:1", 1, 1, false)]
    {
        let mut machine = machine(RESTART, limit);
        machine.sandbox_ready();
        for attempt in 0..restarts {
            machine.started("a", attempt);
            assert_eq!(machine.exited("a", attempt, code), [format!("start a {}", attempt + 1)], "{limit}");
        }
        machine.started("a", restarts);
        assert!(machine.exited("a", restarts, code).is_empty(), "{limit}");
        assert_eq!(is_ready(&mut machine), counts_as_ready, "{limit} {code}");
        let status = machine.status();
        assert_eq!(status.phase, PodPhase::Running);
        assert!(status.container_statuses[0].state.terminated.is_some() && !status.container_statuses[0].ready.0);
    }
}

#[test]
fn an_ended_container_runs_again_when_its_pod_starts_over() {
    let mut machine = machine(RESTART, "no");
    machine.sandbox_ready();
    machine.started("a", 0);
    machine.exited("a", 0, 1);
    machine.pod.status = machine.status().clone();
    machine.state = PodRuntimeState::restore(&machine.pod, None, machine.now);
    assert_eq!(machine.sandbox_ready(), ["start a 1"]);
}

#[test]
fn the_check_of_the_image_decides_readiness() {
    let mut machine = machine(HEALTH_CHECK, "{}");
    machine.sandbox_ready();
    assert_eq!(machine.started("a", 0), ["watch a Readiness"]);
    assert!(!is_ready(&mut machine));
    machine.observe(Observation::Health { container: "a".into(), attempt: 0, probe: ProbeKind::Readiness, well: true });
    assert!(is_ready(&mut machine));
}

#[test]
fn a_kept_container_stays_ended_when_its_pod_starts_over() {
    let mut machine = machine(RESTART, "no");
    machine.pod.metadata.annotations.insert(KEEP_CONTAINERS, "true".into());
    machine.sandbox_ready();
    machine.started("a", 0);
    machine.exited("a", 0, 1);
    machine.pod.status = machine.status().clone();
    machine.state = PodRuntimeState::restore(&machine.pod, None, machine.now);
    assert!(machine.sandbox_ready().is_empty());
}

#[test]
fn a_stopped_container_stays_in_its_pod_until_a_start_is_requested() {
    let mut machine = machine(RESTART, "on-failure:1");
    machine.sandbox_ready();
    machine.started("a", 0);
    machine.pod.metadata.annotations.insert(RUN, "stop".into());
    assert_eq!(machine.steps(), ["stop a 30"]);
    assert!(machine.exited("a", 0, 143).is_empty());
    assert_eq!(machine.status().container_statuses[0].state.terminated.as_ref().unwrap().reason, STOPPED);

    machine.pod.status = machine.status().clone();
    machine.state = PodRuntimeState::restore(&machine.pod, None, machine.now);
    assert!(machine.sandbox_ready().is_empty(), "a restart of the node starts nothing");

    machine.pod.metadata.annotations.insert(RUN, "start:1".into());
    assert_eq!(machine.steps(), ["start a 1"]);
    machine.started("a", 1);
    assert_eq!(machine.exited("a", 1, 1), ["start a 2"], "the limit counts from the start by hand");
    machine.started("a", 2);
    assert!(machine.exited("a", 2, 1).is_empty());
}

#[test]
fn a_requested_start_waits_for_no_dependency() {
    let mut machine = machine(DEPENDS_ON, "job/x=completed");
    assert!(machine.sandbox_ready().is_empty());
    machine.pod.metadata.annotations.insert(RUN, "start:0".into());
    assert_eq!(machine.steps(), ["start a 0"]);
}

#[test]
fn a_container_that_stops_with_its_node_waits_for_a_start_after_a_reboot() {
    let mut machine = machine(RESTART, "no");
    for annotation in [KEEP_CONTAINERS, STOPS_WITH_NODE] {
        machine.pod.metadata.annotations.insert(annotation, "true".into());
    }
    machine.sandbox_ready();
    machine.started("a", 0);
    for _reboot in 0..2 {
        machine.pod.status = machine.status().clone();
        machine.state = PodRuntimeState::restore(&machine.pod, None, machine.now);
        assert!(machine.sandbox_ready().is_empty());
        machine.pod.status = machine.status().clone();
        assert!(is_stopped(&machine.pod));
    }
    machine.pod.metadata.annotations.insert(RUN, "start:1".into());
    assert!(!is_stopped(&machine.pod));
    assert_eq!(machine.steps(), ["start a 1"]);
}

#[test]
fn only_a_container_that_ended_by_itself_stays_ended_under_the_next_agent() {
    let cases = [
        (ExitCause::Lost, 137, false, true),
        (ExitCause::Stopped, 0, false, true),
        (ExitCause::Stopped, 143, false, true),
        (ExitCause::Program, 137, false, false),
        (ExitCause::Program, 0, false, false),
        (ExitCause::Lost, 137, true, false),
        (ExitCause::Stopped, 0, true, false),
    ];
    for (cause, code, stops_with_node, starts_again) in cases {
        let mut machine = machine(RESTART, "no");
        machine.pod.metadata.annotations.insert(KEEP_CONTAINERS, "true".into());
        if stops_with_node {
            machine.pod.metadata.annotations.insert(STOPS_WITH_NODE, "true".into());
        }
        machine.sandbox_ready();
        machine.started("a", 0);
        let mut ended = record("a", 0, machine.now, Some(code));
        ended.exit.as_mut().unwrap().cause = cause;
        let steps = restart_agent(&mut machine, Some(vec![ended]));
        assert_eq!(
            steps.contains(&"start a 1".to_owned()),
            starts_again,
            "{cause:?} {code} {stops_with_node}: {steps:?}"
        );
    }
}
