//! States as JSON: written in the format of the Python program, read in the formats of both
//! programs.

use super::json::Json;
use super::row::Row;
use super::state::{Deployment, Node, Phase, Pod, Service, Size, State, Template, uid_number, vip_number};
use anyhow::ensure;

/// Reads a state.
///
/// # Errors
/// When it is not a state, or a record is invalid; the error names it.
pub(super) fn read(json: &Json) -> anyhow::Result<State> {
    let root = Row::new("the state", json)?;
    if let Some(version) = root.find("version").or_else(|| root.find("apiVersion")) {
        return Err(root.error(format!(
            "the state has version {version}, but kclone state files do not have a version: save the state with kclone"
        )));
    }
    let each = |name: &str| root.rows(name);
    let state = State {
        uid_counter: root.integer("uid_counter")?,
        vip_counter: root.integer("vip_counter")?,
        nodes: each("nodes")?.iter().map(node).collect::<Result<_, _>>()?,
        pods: each("pods")?.iter().map(nested_pod).collect::<Result<_, _>>()?,
        services: each("services")?.iter().map(service).collect::<Result<_, _>>()?,
        deployments: each("deployments")?.iter().map(|row| deployment(row, row)).collect::<Result<_, _>>()?,
    };
    state.normalize()
}

fn size(row: &Row<'_>, cpu: &str, mem: &str) -> anyhow::Result<Size> {
    Ok(Size { cpu: row.integer(cpu)?, mem: row.integer(mem)? })
}

pub(super) fn node(row: &Row<'_>) -> anyhow::Result<Node> {
    let taints = match row.find("taints") {
        None => Vec::new(),
        Some(Json::List(taints)) => taints.clone(),
        Some(Json::Object(taints)) => taints.iter().map(|taint| Json::Object(vec![taint.clone()])).collect(),
        Some(other) => return Err(row.error(format!("taints must be a list, not {other}"))),
    };
    Ok(Node {
        name: row.name("name")?,
        capacity: size(row, "cpu_capacity", "mem_capacity")?,
        labels: row.labels("labels")?,
        ready: row.flag("ready")?,
        taints,
        address: row.find("ip_address").map_or(Ok(String::new()), |_| row.text("ip_address"))?,
    })
}

pub(super) fn template(row: &Row<'_>) -> anyhow::Result<Template> {
    Ok(Template {
        image: row.text("image")?,
        command: row.texts("command")?,
        labels: row.labels("labels")?,
        request: size(row, "cpu_request", "mem_request")?,
    })
}

fn nested_pod(row: &Row<'_>) -> anyhow::Result<Pod> {
    let spec = row.row("spec")?;
    let status = row.row("status")?;
    let pod = pod(row, &spec, &status)?;
    let restarts = status.find("restart_count").map_or(Ok(0), |_| status.integer("restart_count"))?;
    // The message of a running simulated pod is meaningless.
    let has_message = pod.phase != Phase::Running || !pod.template.command.is_empty();
    let message =
        status.find("message").filter(|_| has_message).map_or(Ok(String::new()), |_| status.text("message"))?;
    Ok(Pod { restarts, message, start_time: status.find("start_time").cloned().unwrap_or_default(), ..pod })
}

/// Reads a pod whose template and status may be separate records.
pub(super) fn pod(row: &Row<'_>, spec: &Row<'_>, status: &Row<'_>) -> anyhow::Result<Pod> {
    let uid = row.text("uid")?;
    let phase = status.text("phase")?;
    let node = status.find("node_name").map(|_| status.text("node_name")).transpose()?;
    Ok(Pod {
        uid: uid_number(&uid).ok_or_else(|| row.error(format!("uid must be pod-NUMBER, not {uid:?}")))?,
        name: row.name("name")?,
        template: template(spec)?,
        phase: Phase::parse(&phase).ok_or_else(|| status.error(format!("unknown phase {phase:?}")))?,
        node: node.filter(|node| !node.is_empty()),
        message: String::new(),
        restarts: 0,
        start_time: Json::Null,
    })
}

pub(super) fn service(row: &Row<'_>) -> anyhow::Result<Service> {
    let vip = row.text("virtual_ip")?;
    let address = vip.trim().parse::<std::net::Ipv4Addr>().ok().filter(|address| vip_number(*address).is_some());
    let port: u16 = row.integer("port")?;
    let target_port: u16 = row.integer("target_port")?;
    ensure!(port > 0 && target_port > 0, row.error("ports start at 1"));
    Ok(Service {
        name: row.name("name")?,
        selector: row.labels("selector")?,
        port,
        target_port,
        vip: address.ok_or_else(|| row.error(format!("virtual_ip must be in 10.96.0.0/12, not {vip:?}")))?,
        rr_index: row.find("rr_index").map_or(Ok(0), |_| row.integer("rr_index"))?,
    })
}

/// Reads a deployment whose template may be a separate record.
pub(super) fn deployment(row: &Row<'_>, template_row: &Row<'_>) -> anyhow::Result<Deployment> {
    let replicas: u32 = row.integer("replicas")?;
    let selector = row.labels("selector")?;
    ensure!(
        replicas <= super::MAX_REPLICAS,
        row.error(format!("a deployment has at most {} replicas, not {replicas}", super::MAX_REPLICAS))
    );
    let mut template = template(template_row)?;
    // Otherwise its pods would not match, and each pass would create more.
    template.labels = template.labels.selected_by(&selector);
    Ok(Deployment { name: row.name("name")?, replicas, selector, template })
}

/// Adds the command to a record if there is one, since the Python program has none.
fn with_command(json: Json, command: &[String]) -> Json {
    if command.is_empty() { json } else { json.with("command", Json::texts(command)) }
}

/// Converts the template of a deployment to the form in databases.
pub(super) fn template_json(template: &Template) -> Json {
    let json = Json::object([
        ("image", template.image.as_str().into()),
        ("labels", template.labels.json()),
        ("cpu_request", template.request.cpu.into()),
        ("mem_request", template.request.mem.into()),
    ]);
    with_command(json, &template.command)
}

/// Converts a state to JSON; `endpoints` has the UIDs of the pods behind each service.
pub(super) fn write(state: &State, endpoints: &[Vec<u64>]) -> Json {
    let ids = |uids: &Vec<u64>| Json::List(uids.iter().map(|uid| Json::Text(format!("pod-{uid}"))).collect());
    let endpoints = endpoints.iter().map(ids).chain(std::iter::repeat(Json::List(Vec::new())));
    let services = state.services.iter().zip(endpoints).map(|(service, endpoints)| service_json(service, endpoints));
    Json::object([
        ("uid_counter", state.uid_counter.into()),
        ("vip_counter", state.vip_counter.into()),
        ("nodes", Json::List(state.nodes.iter().map(|node| node_json(node, state.used(&node.name))).collect())),
        ("pods", Json::List(state.pods.iter().map(pod_json).collect())),
        ("services", Json::List(services.collect())),
        ("deployments", Json::List(state.deployments.iter().map(deployment_json).collect())),
    ])
}

fn node_json(node: &Node, used: Size) -> Json {
    Json::object([
        ("name", node.name.as_str().into()),
        ("cpu_capacity", node.capacity.cpu.into()),
        ("mem_capacity", node.capacity.mem.into()),
        ("labels", node.labels.json()),
        ("cpu_allocated", used.cpu.into()),
        ("mem_allocated", used.mem.into()),
        ("ready", node.ready.into()),
        ("taints", Json::List(node.taints.clone())),
    ])
}

fn pod_json(pod: &Pod) -> Json {
    let health_check = Json::object([
        ("enabled", false.into()),
        ("initial_delay_sec", 0_u32.into()),
        ("period_sec", 10_u32.into()),
        ("timeout_sec", 1_u32.into()),
        ("failure_threshold", 3_u32.into()),
    ]);
    let template = &pod.template;
    let spec = Json::object([
        ("name", pod.name.as_str().into()),
        ("image", template.image.as_str().into()),
        ("cpu_request", template.request.cpu.into()),
        ("mem_request", template.request.mem.into()),
        ("labels", template.labels.json()),
        ("restart_policy", "Always".into()),
        ("health_check", health_check),
    ]);
    let status = Json::object([
        ("phase", pod.phase.to_string().as_str().into()),
        ("node_name", pod.node.as_deref().map_or(Json::Null, Json::from)),
        ("message", pod.message.as_str().into()),
        ("healthy", (pod.phase != Phase::Running || pod.message.is_empty()).into()),
        ("restart_count", pod.restarts.into()),
        ("start_time", pod.start_time.clone()),
    ]);
    Json::object([
        ("uid", pod.id().as_str().into()),
        ("name", pod.name.as_str().into()),
        ("spec", with_command(spec, &template.command)),
        ("status", status),
    ])
}

fn service_json(service: &Service, endpoints: Json) -> Json {
    Json::object([
        ("name", service.name.as_str().into()),
        ("selector", service.selector.json()),
        ("port", u32::from(service.port).into()),
        ("target_port", u32::from(service.target_port).into()),
        ("virtual_ip", service.vip.to_string().as_str().into()),
        ("endpoints", endpoints),
        ("rr_index", service.rr_index.into()),
    ])
}

fn deployment_json(deployment: &Deployment) -> Json {
    let template = &deployment.template;
    let json = Json::object([
        ("name", deployment.name.as_str().into()),
        ("image", template.image.as_str().into()),
        ("replicas", deployment.replicas.into()),
        ("selector", deployment.selector.json()),
        ("labels", template.labels.json()),
        ("cpu_request", template.request.cpu.into()),
        ("mem_request", template.request.mem.into()),
    ]);
    with_command(json, &template.command)
}
