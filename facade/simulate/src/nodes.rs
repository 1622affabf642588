//! Simulated nodes: Kubernetes nodes from `kubectl get nodes -o yaml`, a short form, or a table.

use super::csv::{self, Row};
use super::gpus;
use super::import::is_exported;
use anyhow::{Context as _, anyhow, bail, ensure};
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use steersman_application::scheduling::GPU;
use steersman_cli::dump;
use steersman_core::domain::{Kind, Node, Object, Resource as _, Resources};
use steersman_core::simulation::SimulatedNode;
use steersman_domain::validate::validate_create;
use steersman_kubernetes::{Gvk, check_fields, flatten_lists, yaml_documents};

/// Default pod capacity of a node, as in Kubernetes.
const DEFAULT_MAX_PODS: i64 = 110;
/// Maximum number of nodes; more indicate a mistake in the input.
const MAX_NODES: usize = 100_000;
/// The label with the GPU model of a node.
pub(crate) const GPU_MODEL: &str = "nvidia.com/gpu.product";
/// Fields of the short form.
const FIELDS: [&str; 9] =
    ["name", "count", "cpu", "memory", "pods", "ephemeralStorage", "resources", "labels", "taints"];
/// Labels that every node sets itself.
const BUILTIN_LABELS: [&str; 3] = ["kubernetes.io/hostname", "kubernetes.io/os", "kubernetes.io/arch"];

/// A node to simulate.
#[derive(Debug, Clone)]
pub(crate) struct Spec {
    pub(crate) node: SimulatedNode,
    pub(crate) cordoned: bool,
    pub(crate) labels: steersman_core::domain::Map<steersman_core::domain::Str>,
}

/// Reads nodes from a YAML or JSON file, from a dump, or from a table if the name ends with `.csv` or `.tsv`.
///
/// # Errors
/// When the input is invalid; the error says what is wrong and where.
pub(crate) fn read(path: &Path) -> anyhow::Result<Vec<Spec>> {
    if path.is_dir() {
        let objects = dump::documents(&[path.to_owned()], true)?.into_iter().map(|document| document.object);
        let nodes = objects.filter(|object| object["kind"] == "Node").collect();
        return to_specs(nodes).with_context(|| format!("in {}", path.display()));
    }
    let text = csv::read_text(path)?;
    let specs = if csv::is_table(path) { table(&text) } else { documents(&text) };
    specs.with_context(|| format!("in {}", path.display()))
}

fn documents(text: &str) -> anyhow::Result<Vec<Spec>> {
    let mut nodes = Vec::new();
    // The short form has no kind, so it is no dump.
    let documents = dump::objects("--nodes", text).or_else(|_| yaml_documents(text).map(flatten_lists))?;
    for document in documents {
        match &document["nodes"] {
            Value::Array(items) => {
                for (at, item) in items.iter().enumerate() {
                    nodes.extend(expand_short_form(item).with_context(|| format!("nodes[{at}]"))?);
                }
            }
            Value::Null if document["kind"] == "Node" => nodes.push(document),
            // The rest of a dump.
            _ if is_exported(&document) => {}
            _ => bail!(
                "each document must be a Node or a `nodes:` list, such as\nnodes:\n- {{name: small, count: 3, cpu: 4, \
                 memory: 16Gi, labels: {{topology.kubernetes.io/zone: a}}}}"
            ),
        }
        ensure!(nodes.len() <= MAX_NODES, "more than {MAX_NODES} nodes");
    }
    to_specs(nodes)
}

/// Expands an entry of the short form into Kubernetes nodes.
fn expand_short_form(item: &Value) -> anyhow::Result<Vec<Value>> {
    let fields = item.as_object().ok_or_else(|| anyhow!("must be an object with {}", FIELDS.join(", ")))?;
    if let Some(unknown) = fields.keys().find(|field| !FIELDS.contains(&field.as_str())) {
        bail!("unknown field {unknown:?}: the fields are {}", FIELDS.join(", "));
    }
    if !(item["name"].is_null() || item["name"].is_string()) {
        bail!("name must be a string, not {}: put it in quotes", item["name"]);
    }
    let name = item["name"].as_str().filter(|name| !name.is_empty()).context("name is missing")?;
    for needed in ["cpu", "memory"] {
        ensure!(!item[needed].is_null(), "{name} needs {needed}");
    }
    let count = match &item["count"] {
        Value::Null => None,
        count => {
            Some(count.as_u64().filter(|count| (1..=MAX_NODES as u64).contains(count)).with_context(|| {
                format!("the count of {name} is {count}: expected an integer from 1 to {MAX_NODES}")
            })?)
        }
    };
    let mut amounts = match &item["resources"] {
        Value::Null => Map::new(),
        Value::Object(amounts) => amounts.clone(),
        _ => bail!("the resources of {name} must be an object, such as {{nvidia.com/gpu: 8}}"),
    };
    for (field, resource) in
        [("cpu", "cpu"), ("memory", "memory"), ("pods", "pods"), ("ephemeralStorage", "ephemeral-storage")]
    {
        if !item[field].is_null() {
            amounts.insert(resource.to_owned(), item[field].clone());
        }
    }
    let node = |name: String| {
        json!({
            "apiVersion": "v1", "kind": "Node", "metadata": {"name": name, "labels": item["labels"]},
            "spec": {"taints": item["taints"]}, "status": {"allocatable": amounts},
        })
    };
    Ok(match count {
        None => vec![node(name.to_owned())],
        Some(count) => (1..=count).map(|number| node(format!("{name}-{number}"))).collect(),
    })
}

/// Reads a table of nodes; see `docs/reference/simulate.md` for its columns.
fn table(text: &str) -> anyhow::Result<Vec<Spec>> {
    let node = |row: &Row<'_>| -> anyhow::Result<Value> {
        let name = row
            .text("name")
            .or_else(|| row.text("sn"))
            .context("every row needs a value in the `name` (or `sn`) column")?;
        let mut amounts = row.amounts()?;
        if let Some(count) = row.number("gpu")?.filter(|count| *count > 0.0) {
            amounts.insert(GPU.into(), csv::round_up(count).into());
        }
        let mut labels = Map::new();
        if let Some(model) = row.text("model") {
            labels.insert(GPU_MODEL.into(), model.into());
        }
        Ok(json!({
            "apiVersion": "v1", "kind": "Node", "metadata": {"name": name, "labels": labels},
            "status": {"allocatable": amounts},
        }))
    };
    let (nodes, notes) = csv::read(text, node)?;
    csv::print_notes(&notes);
    csv::print_notes(&missing_sizes(&nodes));
    to_specs(nodes)
}

/// Returns a warning for each of the two columns of a node's size that is empty in some row.
fn missing_sizes(nodes: &[Value]) -> Vec<String> {
    let mut warnings = Vec::new();
    for (column, resource) in [("cpu_milli", "cpu"), ("memory_mib", "memory")] {
        if let Some(node) = nodes.iter().find(|node| node["status"]["allocatable"][resource].is_null()) {
            let name = &node["metadata"]["name"];
            warnings
                .push(format!("warning: the node {name} has no value in the column {column}, so it has no {resource}"));
        }
    }
    warnings
}

pub(crate) fn to_specs(nodes: Vec<Value>) -> anyhow::Result<Vec<Spec>> {
    ensure!(!nodes.is_empty(), "no nodes found");
    let mut names = BTreeSet::new();
    let mut specs = Vec::with_capacity(nodes.len());
    for value in nodes {
        let name = value["metadata"]["name"].as_str().unwrap_or_default().to_owned();
        specs.push(spec(value).with_context(|| format!("node {name:?}"))?);
        ensure!(names.insert(name.clone()), "duplicate node name {name:?}");
    }
    Ok(specs)
}

fn spec(value: Value) -> anyhow::Result<Spec> {
    let problems = check_fields(Gvk { group: "", version: "v1", kind: "Node" }, &value);
    // Another cluster may have newer fields.
    let is_exported = is_exported(&value);
    ensure!(
        problems.is_empty() || is_exported,
        "{}",
        problems.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
    );
    let object = Object::from_value(Kind::Node, value)?;
    let node: &Arc<Node> = Node::from_object(&object).context("not a node")?;
    let invalid = if is_exported { Vec::new() } else { validate_create(&object) };
    let invalid: Vec<String> = invalid.iter().map(ToString::to_string).filter(|it| !it.starts_with("status")).collect();
    ensure!(invalid.is_empty(), "{}", invalid.join(", "));
    let status = &node.status;
    let is_down = status.conditions.iter().any(|condition| condition.kind == "Ready" && !condition.is_true());
    let amounts = if status.allocatable.is_empty() { &status.capacity } else { &status.allocatable };
    ensure!(!amounts.is_empty(), "the node has neither status.allocatable nor status.capacity");
    let mut size = Resources::of_list(amounts);
    ensure!(
        size.cpu_milli >= 0 && size.memory_bytes >= 0 && size.pods >= 0,
        "the node has a negative resource quantity"
    );
    if !amounts.contains_key("pods") {
        size.pods = DEFAULT_MAX_PODS;
    }
    let mut simulated = SimulatedNode::new(&node.metadata.name, gpus::with_fractions(size));
    for (key, text) in node.metadata.labels.iter().filter(|(key, _)| !BUILTIN_LABELS.contains(&key.as_str())) {
        simulated = simulated.label(key, text);
    }
    // These taints describe the node's state at export, not its simulated state.
    for taint in node.spec.taints.iter().filter(|taint| !taint.key.starts_with("node.kubernetes.io/")) {
        simulated = simulated.taint(taint.clone());
    }
    Ok(Spec { node: simulated, cordoned: node.spec.unschedulable || is_down, labels: node.metadata.labels.clone() })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(text: &str) -> Result<Vec<String>, String> {
        let specs = documents(text).map_err(|error| format!("{error:#}"))?;
        Ok(specs.iter().map(|spec| format!("{:?}", spec.node)).collect())
    }

    #[test]
    fn all_forms_are_read() {
        let short = "nodes:\n- {name: a, count: 2, cpu: 4, memory: 8Gi, labels: {zone: x}, resources: {nvidia.com/gpu: 2},\n   \
                     taints: [{key: gpu, effect: NoSchedule}]}\n- {name: b, cpu: 500m, memory: 1Gi, pods: 5}";
        let read = names(short).expect("well-formed");
        assert_eq!(read.len(), 3);
        for expected in ["\"a-1\"", "cpu_milli: 4000", "pods: 110", "nvidia.com/gpu", "zone", "NoSchedule"] {
            assert!(read[0].contains(expected), "{expected}: {}", read[0]);
        }
        assert!(read[2].contains("\"b\"") && read[2].contains("pods: 5") && read[2].contains("cpu_milli: 500"));
        let list = "apiVersion: v1\nkind: List\nitems:\n- apiVersion: v1\n  kind: Node\n  metadata: {name: old, labels: \
                    {kubernetes.io/hostname: old, zone: east}}\n  spec: {unschedulable: true, taints: [{key: \
                    node.kubernetes.io/unschedulable, effect: NoSchedule}]}\n  status: {capacity: {cpu: 8, memory: 1Gi}, \
                    allocatable: {cpu: 7, memory: 1Gi, pods: 20}}";
        let specs = documents(list).expect("well-formed");
        let shown = format!("{:?}", specs[0].node);
        assert!(specs[0].cordoned && shown.contains("cpu_milli: 7000"), "{shown}");
        assert!(!shown.contains("kubernetes.io/hostname") && !shown.contains("NoSchedule"), "{shown}");
        let rows = table("sn,cpu_milli,memory_mib,gpu,model\nx,64000,1024,2,P100\ny,1000,1,0,\n").expect("well-formed");
        let shown = format!("{rows:?}");
        assert!(shown.contains("P100") && shown.contains("memory_bytes: 1073741824"), "{shown}");
    }

    #[test]
    fn a_row_without_a_size_gets_a_warning() {
        let node = |name, size| json!({"metadata": {"name": name}, "status": {"allocatable": size}});
        let nodes = [node("a", json!({"cpu": "1m", "memory": "1Mi"})), node("b", json!({"memory": "1Mi"}))];
        assert_eq!(missing_sizes(&nodes[..1]), Vec::<String>::new());
        let expected = "warning: the node \"b\" has no value in the column cpu_milli, so it has no cpu";
        assert_eq!(missing_sizes(&nodes), [expected]);
    }

    #[test]
    fn invalid_nodes_are_rejected_with_their_location() {
        for (text, expected) in [
            ("nodes: [{name: Big Box, cpu: 4, memory: 8Gi}]", "node \"Big Box\": metadata.name"),
            ("nodes: [{name: a, cpu: 4, memory: 8Gi, labels: {zone: Zürich West}}]", "Zürich West"),
            ("kind: Pod", "must be a Node or a `nodes:` list"),
            ("nodes: []", "no nodes found"),
            ("nodes: [{cpu: 1, memory: 1Gi}]", "nodes[0]: name is missing"),
            ("nodes: [{name: n, cpu: 1, memory: 1Gi}]", "nodes[0]: name must be a string, not false: put it in quotes"),
            ("nodes: [{name: a, memory: 1Gi}]", "a needs cpu"),
            ("nodes: [{name: a, cpu: 1, memory: 1Gi, colour: red}]", "unknown field \"colour\": the fields are name"),
            ("nodes: [{name: a, count: 0, cpu: 1, memory: 1Gi}]", "from 1 to"),
            ("nodes: [{name: a, cpu: much, memory: 1Gi}]", "status.allocatable.cpu"),
            ("nodes: [{name: a, cpu: -1, memory: 1Gi}]", "negative resource quantity"),
            ("nodes: [{name: a, cpu: 1, memory: 1}, {name: a, cpu: 1, memory: 1}]", "duplicate node name \"a\""),
            ("{apiVersion: v1, kind: Node, metadata: {name: a}}", "neither status.allocatable nor"),
        ] {
            let error = names(text).expect_err(expected);
            assert!(error.contains(expected), "{text}: {error}");
        }
    }
}
