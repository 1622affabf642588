//! Workers addressed by name: seven parts, and a step-by-step example.

use super::cluster::DemoCluster;
use serde_json::{Value, json};
use std::pin::Pin;
use steersman_cli::out;
use steersman_core::domain::{Pod, Service, StatefulSet};

type Part = for<'a> fn(&'a DemoCluster) -> Pin<Box<dyn Future<Output = anyhow::Result<()>> + 'a>>;

const PARTS: [(&str, Part); 7] = [
    ("Basic Container Deployment", |demo| Box::pin(basic(demo))),
    ("ReplicaSet with Load Balancing", |demo| Box::pin(balancing(demo))),
    ("Dynamic Scaling", |demo| Box::pin(scaling(demo))),
    ("Inter-Container Communication", |demo| Box::pin(communication(demo))),
    ("Generator -> Service Pipeline", |demo| Box::pin(pipeline(demo))),
    ("Calculator Request-Response Service", |demo| Box::pin(calculator(demo))),
    ("Resource CRUD Operations", |demo| Box::pin(crud(demo))),
];

fn container(name: &str, function: &str, parameters: &Value) -> String {
    let spec = json!({"module": "workers", "function": function, "parameters": parameters});
    json!({"kind": "Container", "metadata": {"name": name}, "spec": spec}).to_string()
}

fn replica_set(name: &str, container: &str, replicas: usize) -> String {
    let spec = json!({"container": container, "replicas": replicas});
    json!({"kind": "ReplicaSet", "metadata": {"name": name}, "spec": spec}).to_string()
}

fn service(name: &str, selector: &str) -> String {
    json!({"kind": "Service", "metadata": {"name": name}, "spec": {"selector": selector}}).to_string()
}

fn stream(documents: &[String]) -> String {
    documents.join("\n---\n")
}

fn heading(text: &str) -> anyhow::Result<()> {
    let line = "=".repeat(60);
    out::println(format!("\n{line}\n{text}\n{line}"))
}

/// Shows the numbered parts, or all if none is given. A failed part does not stop the next one.
pub(super) async fn parts(chosen: &[u8]) -> anyhow::Result<()> {
    let numbered = || (1_u8..).zip(PARTS).filter(|(number, _)| chosen.is_empty() || chosen.contains(number));
    for (number, (title, _)) in numbered() {
        out::println(format!("{number}. {title}"))?;
    }
    let mut failures = Vec::new();
    for (number, (title, part)) in numbered() {
        heading(&format!("DEMO {number}: {title}"))?;
        let demo = DemoCluster::start().await?;
        let result = part(&demo).await;
        demo.stop().await?;
        failures.extend(result.err().map(|error| error.context(format!("demo {number}"))));
    }
    if failures.is_empty() {
        heading("ALL DEMOS COMPLETED")?;
    }
    steersman_cli::errors::combine_errors(failures)
}

async fn basic(demo: &DemoCluster) -> anyhow::Result<()> {
    demo.apply(&container("echo-1", "echo_worker", &json!({"prefix": "HELLO"}))).await?;
    demo.send("echo-1", "Hello World").await?;
    let response = demo.ask("echo-1", json!("test message")).await?;
    out::println(format!("Response: {}", response.as_str().unwrap_or_default()))
}

async fn balancing(demo: &DemoCluster) -> anyhow::Result<()> {
    let documents = [
        container("echo-template", "echo_worker", &json!({"prefix": "REPLICA"})),
        replica_set("echo-rs", "echo-template", 3),
        service("echo-service", "echo-rs-*"),
    ];
    demo.apply(&stream(&documents)).await?;
    demo.wait_for_replicas("echo-rs", 3).await?;
    out::println(format!("Containers: {}", demo.names::<Pod>().await?.join(", ")))?;
    for number in 1..=6 {
        demo.send("service/echo-service", &format!("message {number}")).await?;
    }
    demo.wait_for_output("REPLICA: message", 6).await
}

async fn scaling(demo: &DemoCluster) -> anyhow::Result<()> {
    demo.apply(&container("template", "echo_worker", &json!({}))).await?;
    for replicas in [2, 5, 2] {
        demo.apply(&replica_set("scalable", "template", replicas)).await?;
        let names = demo.wait_for_replicas("scalable", replicas).await?;
        out::println(format!("Replicas: {} ({})", names.len(), names.join(", ")))?;
    }
    Ok(())
}

async fn communication(demo: &DemoCluster) -> anyhow::Result<()> {
    let documents = [
        container("aggregator", "aggregator_worker", &json!({"window_size": 3})),
        container("processor", "processor_worker", &json!({"operation": "uppercase", "forward_to": "aggregator"})),
    ];
    demo.apply(&stream(&documents)).await?;
    demo.cluster.reach("aggregator", "default")?.ready(std::time::Duration::from_secs(30)).await?;
    for word in ["one", "two", "three", "four", "five"] {
        demo.send("processor", word).await?;
    }
    demo.wait_for_output("received FIVE", 1).await?;
    demo.wait_for_output("\"count\":3", 1).await
}

async fn pipeline(demo: &DemoCluster) -> anyhow::Result<()> {
    let documents = [
        container("reverse-template", "processor_worker", &json!({"operation": "reverse"})),
        replica_set("reverse-rs", "reverse-template", 2),
        service("reverser", "reverse-rs-*"),
        container("generator", "generator_worker", &json!({"target": "reverser", "interval": 0.5, "count": 5})),
    ];
    demo.apply(&stream(&documents)).await?;
    demo.wait_for_output("-egassem", 5).await
}

const CALCULATIONS: [(&str, &[i64]); 3] =
    [("sum", &[1, 2, 3, 4, 5]), ("product", &[2, 3, 4]), ("average", &[10, 20, 30, 40])];

async fn calculator(demo: &DemoCluster) -> anyhow::Result<()> {
    let documents = [
        container("calc-template", "calculator_worker", &json!({})),
        replica_set("calc-rs", "calc-template", 2),
        service("calculator", "calc-rs-*"),
    ];
    demo.apply(&stream(&documents)).await?;
    for (operation, operands) in CALCULATIONS {
        let result = demo.ask("service/calculator", json!({"operation": operation, "operands": operands})).await?;
        out::println(format!("{operation} of {operands:?}: {result}"))?;
    }
    Ok(())
}

async fn crud(demo: &DemoCluster) -> anyhow::Result<()> {
    out::println("1. Create")?;
    demo.apply(&container("crud", "echo_worker", &json!({"prefix": "V1"}))).await?;
    out::println(format!("2. Read: {}", demo.parameters("crud").await?))?;
    out::println("3. Update")?;
    demo.apply(&container("crud", "echo_worker", &json!({"prefix": "V2"}))).await?;
    out::println(format!("   {}", demo.parameters("crud").await?))?;
    out::println(format!("4. List: {}", demo.names::<Pod>().await?.join(", ")))?;
    out::println("5. Delete")?;
    demo.delete("crud").await?;
    let exists = demo.names::<Pod>().await?.iter().any(|name| name == "crud");
    out::println(format!("   Resource exists: {}", if exists { "True" } else { "False" }))
}

/// Shows one cluster, step by step.
pub(super) async fn example() -> anyhow::Result<()> {
    let demo = DemoCluster::start().await?;
    let result = steps(&demo).await;
    demo.stop().await?;
    result
}

async fn steps(demo: &DemoCluster) -> anyhow::Result<()> {
    out::println("\nExample 1: an echo worker")?;
    demo.apply(&container("echo", "echo_worker", &json!({}))).await?;
    out::println(format!("Answer: {}", demo.ask("echo", json!("Hello World")).await?))?;

    out::println("\nExample 2: a calculator with 3 replicas")?;
    let documents = [
        container("calc-template", "calculator_worker", &json!({})),
        replica_set("calc-rs", "calc-template", 3),
        service("calculator", "calc-rs-*"),
    ];
    demo.apply(&stream(&documents)).await?;
    let sum = json!({"operation": "sum", "operands": [1, 2, 3, 4, 5]});
    out::println(format!("Sum result: {}", demo.ask("service/calculator", sum).await?))?;

    out::println("\nExample 3: scaling to 5 replicas")?;
    demo.apply(&replica_set("calc-rs", "calc-template", 5)).await?;
    out::println(format!("Replicas: {}", demo.wait_for_replicas("calc-rs", 5).await?.join(", ")))?;

    out::println("\nExample 4: a pipeline")?;
    let documents = [
        container("aggregator", "aggregator_worker", &json!({"window_size": 3})),
        container("processor", "processor_worker", &json!({"forward_to": "aggregator"})),
    ];
    demo.apply(&stream(&documents)).await?;
    demo.cluster.reach("aggregator", "default")?.ready(std::time::Duration::from_secs(30)).await?;
    for word in ["one", "two", "three"] {
        demo.send("processor", word).await?;
    }
    demo.wait_for_output("\"count\":3", 1).await?;

    out::println("\nDemo Summary")?;
    let containers = demo.names::<Pod>().await?;
    let sets = demo.names::<StatefulSet>().await?;
    for (kind, names) in
        [("Containers", containers), ("ReplicaSets", sets), ("Services", demo.names::<Service>().await?)]
    {
        out::println(format!("{kind}: {} ({})", names.len(), names.join(", ")))?;
    }
    out::println("Shown: containers, replica sets, services, scaling, requests, pipelines")
}
