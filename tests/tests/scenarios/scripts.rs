//! Script-based scenarios: the files in `tests/scenarios` contain commands and the expected trace.
//!
//! A script consists of blocks: a directive, its input, `----`, and the new lines of the trace.
//! Generated names are replaced by numbers (`web-6d4cf56db6-1`), and concurrent events appear in
//! the order of their requests, so a trace changes only with the behaviour of the cluster. After an
//! intended change,
//!
//! ```text
//! REWRITE=1 cargo test -p steersman-tests --test scenarios scripts -- --include-ignored
//! ```
//!
//! updates the traces, for review in the diff. `RUN=rollout.txt` runs one script. The directives:
//!
//! | directive | effect |
//! |---|---|
//! | `cluster nodes=3 cpu=8 memory=16 seed=0` | starts a cluster, with cores and GiB per node; must come first; `rebalance=yes` enables load balancing of pods, `founding=yes` uses the compatibility nodes, `provisioned=yes` restarts failed nodes |
//! | `node NAME cpu=8 memory=16 zone=a` | adds a node, in a zone |
//! | `apply` | applies the YAML below it; existing objects only change in the given fields |
//! | `schedule`, `autoscale` | schedules a pod or configures autoscaling with the compatibility interface: the JSON below is a `Pod` or an `AutoScalingConfig` of `steersman::compat` |
//! | `delete KIND=NAME` | deletes an object, without waiting |
//! | `run for=10m` | advances the time |
//! | `rest` | advances the time until there are no writes for two minutes |
//! | `crash POD code=1` | ends the containers of a pod; `...` matches any template hash, as in `web-...-1` |
//! | `lose NODE`, `return NODE` | powers a machine off and on |
//! | `cut NODE`, `join NODE` | disconnects a node from the API and reconnects it |
//! | `slow NODE by=5s` | delays every message of an agent |
//! | `kill-agent NODE`, `start-agent NODE` | ends an agent without its pods; restarts it |
//! | `fail-starts NODE times=5` | makes the provisioner's next starts of an agent fail |
//! | `kill controllers`, `start scheduler` | ends and starts a part of the control plane |
//! | `pods` | shows all pods instead of the trace |
//!
//! For objects outside the namespace `default`, add `in=NAMESPACE`.

use datadriven::TestCase;
use std::time::Duration;
use steersman::Rebalancing;
use steersman::compat::{AsyncOrchestrator, default_nodes};
use steersman::simulation::{Names, Order, SimulatedCluster, SimulatedNode, Simulation, SimulationBuilder, size};
use steersman_application::client::DeleteOptions;
use steersman_domain::{Key, Kind, Pod, Str, spans};

/// Result of a directive. Errors, including those of the cluster, are part of the trace, so that
/// scripts can test invalid input.
type Outcome = Result<(), String>;

/// A running script.
#[derive(Default)]
struct ScriptRunner {
    simulation: Option<Simulation>,
    /// Number of trace lines already shown.
    shown: usize,
}

/// Arguments of a directive; unused ones are an error.
struct Args<'a>(&'a mut TestCase);

impl Args<'_> {
    /// Returns the argument without a key: a name.
    fn name(&mut self) -> Result<String, String> {
        let alone = self.0.args.iter().find(|(_, values)| values.is_empty()).map(|(name, _)| name.clone());
        let name = alone.ok_or_else(|| format!("{} of what? Name it: `{0} NAME`", self.0.directive))?;
        self.0.args.remove(&name);
        Ok(name)
    }

    fn text(&mut self, name: &str) -> Result<Option<String>, String> {
        self.0.try_take_arg(name).map_err(|error| error.to_string())
    }

    fn number<T: std::str::FromStr>(&mut self, name: &str, default: T) -> Result<T, String> {
        let Some(text) = self.text(name)? else { return Ok(default) };
        text.parse().map_err(|_| format!("{name}={text}: this is no number that {name} can be"))
    }

    fn duration(&mut self, name: &str) -> Result<Duration, String> {
        let text = self.text(name)?.ok_or_else(|| format!("how long? Say it: `{} {name}=30s`", self.0.directive))?;
        spans::read(&text)
    }

    fn namespace(&mut self) -> Result<String, String> {
        Ok(self.text("in")?.unwrap_or_else(|| "default".into()))
    }

    /// Parses `KIND=NAME`.
    fn object(&mut self) -> Result<Key, String> {
        let namespace = self.namespace()?;
        let named = self.0.args.iter().find(|(_, values)| values.len() == 1);
        let (kind, name) = named.map(|(kind, names)| (kind.clone(), names[0].clone())).ok_or("which? KIND=NAME")?;
        self.0.args.remove(&kind);
        let found = Kind::ALL.iter().copied().find(|known| known.info().singular == kind);
        let found = found.ok_or_else(|| format!("there is no kind {kind:?}"))?;
        Ok(Key::new(found, if found.info().namespaced { &namespace } else { "" }, &name))
    }

    fn size(&mut self) -> Result<steersman::domain::Resources, String> {
        Ok(size(self.number("cpu", 8)?, self.number("memory", 16)?))
    }

    fn end(&self) -> Outcome {
        self.0.expect_empty().map_err(|error| format!("{}: {error}", self.0.directive))
    }
}

impl ScriptRunner {
    fn run_directive(&mut self, case: &mut TestCase) -> String {
        let result = match case.directive.as_str() {
            "cluster" => self.start(case),
            "pods" => return self.pods(),
            _ => self.act(case),
        };
        let mut lines = self.new_trace_lines();
        lines.extend(result.err().map(|error| format!("error: {error}")));
        lines.iter().map(|line| format!("{line}\n")).collect()
    }

    fn start(&mut self, case: &mut TestCase) -> Outcome {
        let mut args = Args(case);
        let nodes = args.number("nodes", 3)?;
        let size = args.size()?;
        let seed = args.number("seed", 0)?;
        let mut says_yes = |what| args.text(what).map(|response| response.is_some_and(|response| response == "yes"));
        let rebalance = says_yes("rebalance")?;
        let founding = says_yes("founding")?;
        let provisioned = says_yes("provisioned")?;
        args.end()?;
        let builder = Simulation::builder().seed(seed).order(Order::Arrival);
        let builder = match founding {
            true => default_nodes().into_iter().fold(builder, SimulationBuilder::machine),
            false => builder.nodes(nodes, size),
        };
        let builder = if rebalance { builder.rebalancing(Rebalancing::default()) } else { builder };
        let builder = if provisioned { builder.provisioned() } else { builder };
        let simulation = builder.start().map_err(|error| error.to_string())?;
        self.shown = simulation.trace().lines(Names::Counted).len();
        self.simulation = Some(simulation);
        Ok(())
    }

    fn act(&mut self, case: &mut TestCase) -> Outcome {
        let simulation = self.simulation.as_mut().ok_or("a script begins with `cluster`")?;
        let done = simulation.run(async |cluster| act(cluster, case).await);
        done.unwrap_or_else(|stalled| Err(stalled.to_string()))
    }

    /// Returns the trace lines since the last call.
    fn new_trace_lines(&mut self) -> Vec<String> {
        let Some(simulation) = &self.simulation else { return Vec::new() };
        let lines = simulation.trace().lines(Names::Counted);
        let news = lines[self.shown..].to_vec();
        self.shown = lines.len();
        news
    }

    fn pods(&self) -> String {
        let Some(simulation) = &self.simulation else { return "error: a script begins with `cluster`\n".into() };
        let snapshot = simulation.cluster().snapshot();
        let trace = simulation.trace();
        let mut lines: Vec<String> = snapshot.all::<Pod>().map(|pod| trace.counted(&pod_line(pod))).collect();
        lines.sort();
        lines.concat()
    }
}

fn pod_line(pod: &Pod) -> String {
    let restarts: i32 = pod.status.container_statuses.iter().map(|status| status.restart_count.0).sum();
    let meta = &pod.metadata;
    let node = if pod.spec.node_name.is_empty() { "no node" } else { pod.spec.node_name.as_str() };
    let ready = if pod.is_ready() { ", ready" } else { "" };
    let again = if restarts > 0 { format!(", restarts: {restarts}") } else { String::new() };
    format!("{}/{} on {node}: {:?}{ready}{again}\n", meta.namespace, meta.name, pod.status.phase)
}

async fn act(cluster: &SimulatedCluster, case: &mut TestCase) -> Outcome {
    let directive = case.directive.clone();
    let manifest = case.input.clone();
    let mut args = Args(case);
    match directive.as_str() {
        "apply" => cluster.apply(&manifest).await.map(drop).map_err(|error| error.to_string())?,
        "node" => {
            let zone = args.text("zone")?;
            let size = args.size()?;
            let name = args.name()?;
            let node = SimulatedNode::new(&name, size);
            cluster.add_machine(match zone {
                Some(zone) => node.label("topology.kubernetes.io/zone", &zone),
                None => node,
            });
        }
        "schedule" => {
            let pod = serde_json::from_str(&manifest).map_err(|error| error.to_string())?;
            AsyncOrchestrator::from(cluster).try_schedule_pod(pod).await.map_err(|error| error.to_string())?;
        }
        "autoscale" => {
            let config = serde_json::from_str(&manifest).map_err(|error| error.to_string())?;
            AsyncOrchestrator::from(cluster).configure_autoscaling(config).await.map_err(|error| error.to_string())?;
        }
        "delete" => delete(cluster, args.object()?).await?,
        "run" => cluster.sleep(args.duration("for")?).await,
        "rest" => {
            let rest = cluster.wait_until_idle(Duration::from_secs(120), Duration::from_secs(24 * 3600)).await;
            rest.map_err(|error| error.to_string())?;
        }
        "crash" => {
            let code = args.number("code", 1)?;
            let namespace = args.namespace()?;
            let counted = args.name()?;
            let name = real_pod(cluster, &counted);
            cluster.crash_pod(&namespace, &name, code).await.map_err(|error| error.to_string())?;
        }
        "kill" | "start" => part(cluster, directive == "kill", &args.name()?)?,
        _ => fault(cluster, &directive, &mut args)?,
    }
    args.end()
}

/// Returns the pod for a numbered name in a trace, in which `...` matches anything.
fn real_pod(cluster: &SimulatedCluster, counted: &str) -> Str {
    let trace = cluster.trace();
    if let Some((begin, end)) = counted.split_once("...") {
        let fits = |name: &Str| {
            let shown = trace.counted(name);
            shown.len() >= begin.len() + end.len() && shown.starts_with(begin) && shown.ends_with(end)
        };
        if let Some(found) = cluster.snapshot().all::<Pod>().map(|pod| pod.metadata.name.clone()).find(fits) {
            return found;
        }
    }
    trace.real_name(Kind::Pod, counted).unwrap_or_else(|| counted.into())
}

async fn delete(cluster: &SimulatedCluster, mut key: Key) -> Outcome {
    if let Some(real) = cluster.trace().real_name(key.kind, &key.name) {
        key.name = real;
    }
    let deleted = cluster.client().delete(&key, &DeleteOptions::default()).await;
    deleted.map(drop).map_err(|error| error.to_string())
}

fn part(cluster: &SimulatedCluster, kill: bool, part: &str) -> Outcome {
    match (kill, part) {
        (true, "controllers") => cluster.kill_controllers(),
        (false, "controllers") => cluster.start_controllers(),
        (true, "scheduler") => cluster.kill_scheduler(),
        (false, "scheduler") => cluster.start_scheduler(),
        _ => return Err(format!("there is no part {part:?}: there are controllers and scheduler")),
    }
    Ok(())
}

fn fault(cluster: &SimulatedCluster, directive: &str, args: &mut Args<'_>) -> Outcome {
    let delay = if directive == "slow" { args.duration("by")? } else { Duration::ZERO };
    let times = args.number("times", 0)?;
    let node = args.name()?;
    let done = match directive {
        "lose" => cluster.lose_node(&node),
        "return" => cluster.return_node(&node),
        "cut" => cluster.cut_node(&node),
        "join" => cluster.join_node(&node),
        "slow" => cluster.slow_agent(&node, delay),
        "kill-agent" => cluster.kill_agent(&node),
        "fail-starts" => cluster.fail_starts(&node, times),
        "start-agent" => cluster.start_agent(&node),
        _ => return Err(format!("there is no directive {directive:?}")),
    };
    done.map_err(|error| error.to_string())
}

#[test]
#[cfg_attr(not(optimised), ignore = "slow")]
fn scripts_match_their_golden_traces() {
    let mut scripts = 0;
    datadriven::walk(concat!(env!("CARGO_MANIFEST_DIR"), "/scenarios"), |file| {
        scripts += 1;
        let mut runner = ScriptRunner::default();
        file.run(|case| runner.run_directive(case));
    });
    assert!(scripts > 0, "no script was found");
}
