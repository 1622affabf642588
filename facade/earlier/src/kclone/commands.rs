//! The commands: each changes or shows the state, and prints the output of kclone.

use super::database::{self, Database};
use super::labels::Labels;
use super::state::{Deployment, Node, Phase, Pod, Size, State, Template};
use super::table::{self, Cell};
use super::{Command, decisions, files};
use anyhow::{Context as _, bail};
use std::path::Path;
use std::process::ExitCode;
use steersman_cli::out;

/// A usage error that only the state reveals. The process exits with 2, as for other usage errors.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct UsageError(String);

/// Runs a command.
///
/// # Errors
/// See [`super::run`].
pub(super) async fn run(command: Command, db: &Path) -> anyhow::Result<ExitCode> {
    match execute(command, db).await {
        Err(error) if error.is::<UsageError>() => {
            out::eprintln(format!("error: {error}"));
            Ok(ExitCode::from(2))
        }
        result => result.map(|()| ExitCode::SUCCESS),
    }
}

/// Changes the state in the database, or keeps the old state if the change fails.
async fn change<T>(db: &Path, change: impl FnOnce(&mut State) -> anyhow::Result<T>) -> anyhow::Result<T> {
    let (database, mut state) = Database::open(db).await?;
    match change(&mut state) {
        Ok(result) => database.save(&state).await.map(|()| result),
        Err(error) => {
            database.close().await;
            Err(error)
        }
    }
}

async fn read(db: &Path) -> anyhow::Result<State> {
    Ok(database::read(db).await?.unwrap_or_default())
}

pub(super) async fn execute(command: Command, db: &Path) -> anyhow::Result<()> {
    match command {
        Command::NodeAdd { name, cpu, mem, labels } => {
            let message = format!("Added node {name}");
            let add = |state: &mut State| {
                state.add_node(name, Size { cpu, mem }, labels).and_then(|()| decisions::schedule(state))
            };
            change(db, add).await?;
            out::println(message)
        }
        Command::RemoveNode { name } => {
            change(db, |state| state.remove_node(&name)).await?;
            out::println(format!("Removed node {name}"))
        }
        Command::PodCreate { name, image, cpu, mem, labels, command } => {
            let template = Template { image, command, labels, request: Size { cpu, mem } };
            create_pod(db, name, template).await
        }
        Command::PodDelete { uid } => {
            change(db, |state| state.delete_pod(&uid)).await?;
            out::println(format!("Deleted pod {uid}"))
        }
        Command::DeployCreate { name, image, replicas, selector, labels, cpu, mem, command } => {
            let template = Template { image, command, labels: Labels::default(), request: Size { cpu, mem } };
            create_deployment(db, deployment(name, replicas, template, selector, labels)?).await
        }
        Command::DeployScale { name, replicas } => {
            let scale = |state: &mut State| {
                let deployment = state.deployments.iter_mut().find(|deployment| deployment.name == name);
                deployment.ok_or_else(|| UsageError(format!("deployment {name} not found")))?.replicas = replicas;
                decisions::reconcile(state).and_then(|()| decisions::schedule(state))
            };
            change(db, scale).await?;
            out::println(format!("Scaled {name} to {replicas} replicas"))
        }
        Command::ServiceCreate { name, selector, port, target_port } => {
            let selector = selector.unwrap_or_else(|| Labels::app(&name));
            let vip = change(db, |state| state.add_service(name.clone(), selector, port, target_port)).await?;
            out::println(format!("Created service {name} with VIP {vip}"))
        }
        Command::ServiceRoute { name } => {
            let uid = change(db, |state| route(state, &name)).await?;
            out::println(format!("Service {name} routed to pod pod-{uid}"))
        }
        Command::Nodes => out::print(nodes(&read(db).await?)),
        Command::Pods { wide } => out::print(pods(&read(db).await?, wide)),
        Command::Services => out::print(services(&read(db).await?)?),
        Command::Status => out::print(status(&read(db).await?)),
        Command::StateSave { path } => {
            files::save(&path, &read(db).await?).await?;
            out::println(format!("Saved state to {}", path.display()))
        }
        Command::StateLoad { path } => {
            let loaded = files::load(&path).await?;
            change(db, |state| {
                *state = loaded;
                Ok(())
            })
            .await?;
            out::println(format!("Loaded state from {}", path.display()))
        }
        Command::ControlLoop { .. } | Command::Up => unreachable!("the command does not change the state"),
    }
}

async fn create_pod(db: &Path, name: String, template: Template) -> anyhow::Result<()> {
    let pod = change(db, |state| {
        let uid = state.add_pod(name, template);
        decisions::schedule(state)?;
        state.pods.iter().find(|pod| pod.uid == uid).cloned().context("the pod no longer exists")
    });
    let pod = pod.await?;
    out::println(format!("Created pod {} -> {}", pod.id(), pod.phase))?;
    if pod.phase == Phase::Pending {
        out::eprintln(format!("{} waits: {}", pod.id(), pod.message));
    }
    out::eprintln(format!("{} {}", pod.id(), runtime_hint(&pod.template)));
    Ok(())
}

fn runtime_hint(template: &Template) -> &'static str {
    if template.command.is_empty() {
        "is simulated: add a program after `--` to run one"
    } else {
        "runs as a process while `control-loop` is running"
    }
}

/// Builds a deployment whose selector matches its pods.
fn deployment(
    name: String,
    replicas: u32,
    template: Template,
    selector: Option<Labels>,
    labels: Option<Labels>,
) -> anyhow::Result<Deployment> {
    let labels = labels.unwrap_or_else(|| match &selector {
        Some(selector) => Labels::app(&name).selected_by(selector),
        None => Labels::app(&name),
    });
    let selector = selector.unwrap_or_else(|| Labels::app(labels.get("app").unwrap_or(&name)));
    let differs = selector.iter().any(|(key, value)| labels.get(key).is_some_and(|actual| actual != value));
    if differs {
        let reason =
            format!("the selector {selector} does not match the pod labels {labels}: give both the same values");
        bail!(UsageError(reason));
    }
    let template = Template { labels: labels.selected_by(&selector), ..template };
    Ok(Deployment { name, replicas, selector, template })
}

async fn create_deployment(db: &Path, deployment: Deployment) -> anyhow::Result<()> {
    let name = deployment.name.clone();
    let replicas = deployment.replicas;
    let runs = runtime_hint(&deployment.template);
    let waiting = change(db, |state| {
        let selector = deployment.selector.clone();
        state.add_deployment(deployment)?;
        decisions::reconcile(state)?;
        decisions::schedule(state)?;
        let is_selected = |pod: &&Pod| selector.iter().all(|(key, value)| pod.template.labels.get(key) == Some(value));
        let waiting = state.pods.iter().filter(is_selected).filter(|pod| pod.phase == Phase::Pending);
        Ok(waiting.map(|pod| (pod.id(), pod.message.clone())).collect::<Vec<_>>())
    });
    let waiting = waiting.await?;
    out::println(format!("Created deployment {name} with {replicas} replicas"))?;
    if let Some((first, reason)) = waiting.first() {
        out::eprintln(format!("{} of its pods are pending, such as {first}: {reason}", waiting.len()));
    }
    out::eprintln(format!("each pod of {name} {runs}"));
    Ok(())
}

/// Returns the pod that receives the next request to a service.
fn route(state: &mut State, name: &str) -> anyhow::Result<u64> {
    let service = state.services.iter_mut().find(|service| service.name == name);
    let service = service.with_context(|| format!("service {name} not found"))?;
    let endpoints = decisions::endpoints(std::slice::from_ref(service), &state.pods)?.concat();
    if endpoints.is_empty() {
        bail!("service {name} has no ready pods with the labels {}", service.selector);
    }
    let at = service.rr_index % u64::try_from(endpoints.len())?;
    service.rr_index = at + 1;
    Ok(endpoints[usize::try_from(at)?])
}

fn nodes(state: &State) -> String {
    if state.nodes.is_empty() {
        return "No nodes present\n".to_owned();
    }
    let rows = state.nodes.iter().map(|node| -> [Cell; 5] {
        let used = state.used(&node.name);
        let capacity = node.capacity;
        [node.name.as_str().into(), used.cpu.into(), capacity.cpu.into(), used.mem.into(), capacity.mem.into()]
    });
    table::render(["name", "cpu_used", "cpu_capacity", "mem_used", "mem_capacity"], &rows.collect::<Vec<_>>())
}

fn pods(state: &State, wide: bool) -> String {
    if state.pods.is_empty() {
        return "No pods present\n".to_owned();
    }
    let row = |pod: &Pod| -> [Cell; 8] {
        let template = &pod.template;
        [
            pod.id().into(),
            pod.name.as_str().into(),
            template.image.as_str().into(),
            pod.phase.to_string().into(),
            pod.node.as_deref().unwrap_or_default().into(),
            template.request.cpu.into(),
            template.request.mem.into(),
            template.labels.to_string().into(),
        ]
    };
    if !wide {
        let headings = ["uid", "name", "image", "phase", "node", "cpu", "mem", "labels"];
        return table::render(headings, &state.pods.iter().map(row).collect::<Vec<_>>());
    }
    let wide = |pod: &Pod| {
        let [uid, name, image, phase, node, cpu, mem, labels] = row(pod);
        let runs = if pod.template.command.is_empty() { "simulated" } else { "process" };
        let more: [Cell; 3] = [runs.into(), pod.restarts.into(), pod.message.as_str().into()];
        let [runs, restarts, message] = more;
        [uid, name, image, phase, node, cpu, mem, labels, runs, restarts, message]
    };
    let headings = ["uid", "name", "image", "phase", "node", "cpu", "mem", "labels", "runtime", "restarts", "message"];
    table::render(headings, &state.pods.iter().map(wide).collect::<Vec<_>>())
}

fn services(state: &State) -> anyhow::Result<String> {
    if state.services.is_empty() {
        return Ok("No services present\n".to_owned());
    }
    let endpoints = decisions::endpoints(&state.services, &state.pods)?;
    let rows = state.services.iter().zip(endpoints).map(|(service, uids)| -> [Cell; 5] {
        let targets: Vec<String> = uids.iter().map(|uid| format!("pod-{uid}")).collect();
        let vip = service.vip.to_string();
        let selector = service.selector.to_string();
        [
            service.name.as_str().into(),
            vip.into(),
            u32::from(service.port).into(),
            targets.join(",").into(),
            selector.into(),
        ]
    });
    Ok(table::render(["name", "vip", "port", "targets", "selector"], &rows.collect::<Vec<_>>()))
}

fn status(state: &State) -> String {
    let sum = |of: fn(&State, &Node) -> u32| -> Cell {
        state.nodes.iter().map(|node| u64::from(of(state, node))).sum::<u64>().into()
    };
    let row = [
        sum(|state, node| state.used(&node.name).cpu),
        sum(|_, node| node.capacity.cpu),
        sum(|state, node| state.used(&node.name).mem),
        sum(|_, node| node.capacity.mem),
    ];
    table::render(["cpu_used", "cpu_total", "mem_used", "mem_total"], &[row])
}
