//! The description of a pod and its containers.

use super::trees::{ContainerTrees, Trees};
use crate::out;
use crate::page::{Page, joined, or_none, tree};
use steersman_domain::{Container, ContainerState, ContainerStatus, Pod, Shared};

pub(super) fn pod(page: &mut Page, pod: &Pod, trees: &Trees, now: i64) {
    let Pod { spec, status, .. } = pod;
    page.field_or_none("Node", &spec.node_name);
    let mut phase = format!("{:?}", status.phase);
    for detail in [&status.reason, &status.message] {
        if !detail.is_empty() {
            phase.push_str(&format!(", {detail}"));
        }
    }
    page.field("Status", phase);
    page.field_or_none("IP", &status.pod_ip);
    for (name, value) in [
        ("Runtime", spec.runtime_class_name.as_str()),
        ("Service Account", &spec.service_account_name),
        ("Restart Policy", &format!("{:?}", spec.restart_policy)),
        ("Priority", &spec.priority_class_name),
        ("Scheduler", &spec.scheduler_name),
    ] {
        if !value.is_empty() {
            page.field(name, value);
        }
    }
    if !spec.init_containers.is_empty() {
        page.line("Init Containers:");
        containers(page, &spec.init_containers, &status.init_container_statuses, &trees.spec.init_containers, now);
    }
    if !spec.containers.is_empty() {
        page.line("Containers:");
        containers(page, &spec.containers, &status.container_statuses, &trees.spec.containers, now);
    }
    page.tree("Volumes", &trees.spec.volumes);
    page.tree("Node Selector", &trees.spec.node_selector);
    page.tree("Tolerations", &trees.spec.tolerations);
}

fn containers(
    page: &mut Page,
    specs: &[Shared<Container>],
    statuses: &[ContainerStatus],
    trees: &[ContainerTrees],
    now: i64,
) {
    let not_started = ContainerStatus::default();
    for spec in specs {
        let status = statuses.iter().find(|status| status.name == spec.name).unwrap_or(&not_started);
        container(page, spec, status, now);
        if let Some(trees) = trees.iter().find(|trees| spec.name == trees.name) {
            container_trees(page, trees);
        }
    }
}

fn container(page: &mut Page, spec: &Container, status: &ContainerStatus, now: i64) {
    page.line(format!("  {}:", or_none(&spec.name)));
    if !spec.image.is_empty() {
        container_field(page, "Image", &spec.image);
    }
    for (name, words) in [("Command", &spec.command), ("Args", &spec.args)] {
        if !words.is_empty() {
            container_field(page, name, &joined(words, " "));
        }
    }
    for port in &spec.ports {
        let name = in_parentheses(&port.name);
        container_field(page, "Port", &format!("{}/{}{name}", port.container_port, port.protocol));
    }
    container_field(page, "State", &state(&status.state, now));
    if status.last_state != ContainerState::default() {
        container_field(page, "Last State", &state(&status.last_state, now));
    }
    container_field(page, "Ready", &status.ready.0.to_string());
    container_field(page, "Restarts", &status.restart_count.0.to_string());
    for (title, amounts) in [("Requests", &spec.resources.requests), ("Limits", &spec.resources.limits)] {
        if !amounts.is_empty() {
            let amounts = amounts.iter().map(|(name, amount)| format!("{name} {amount}"));
            container_field(page, title, &joined(amounts, ", "));
        }
    }
}

fn container_field(page: &mut Page, name: &str, value: &str) {
    page.line(format!("    {:<16}{value}", format!("{name}:")));
}

fn container_trees(page: &mut Page, trees: &ContainerTrees) {
    for (title, value) in trees.titled() {
        let inner = tree(value, 6);
        if !inner.is_empty() {
            page.line(format!("    {title}:"));
            page.text.push_str(&inner);
        }
    }
}

/// Describes the state of a container in one line.
fn state(state: &ContainerState, now: i64) -> String {
    if let Some(running) = &state.running {
        return format!("Running for {}", out::age_of(running.started_at, now));
    }
    if let Some(ended) = &state.terminated {
        let signal = if ended.signal == 0 { String::new() } else { format!(", signal {}", ended.signal) };
        let ago = out::age_of(ended.finished_at, now);
        let reason = if ended.reason.is_empty() { "Ended" } else { &ended.reason };
        let code = ended.exit_code.0;
        return format!("Terminated: {reason} (exit code {code}{signal}, {ago} ago){}", in_parentheses(&ended.message));
    }
    let Some(waiting) = &state.waiting else { return "Waiting: not started".to_owned() };
    let reason = if waiting.reason.is_empty() { "unknown" } else { &waiting.reason };
    format!("Waiting: {reason}{}", in_parentheses(&waiting.message))
}

/// Formats a detail that follows other text, or nothing if the detail is empty.
fn in_parentheses(detail: &str) -> String {
    if detail.is_empty() { String::new() } else { format!(" ({detail})") }
}
