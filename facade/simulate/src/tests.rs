//! Tests that simulate the examples, and tests of invalid input.

use super::faults::Fault;
use super::import::Import;
use super::report::Report;
use super::runner::{Script, SimulationResult, run};
use super::{compare, jobs, nodes, svg, table};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::time::Duration;
use steersman_core::Scheduling;
use steersman_core::domain::{Kind, Pod};
use steersman_projects::files;

fn example(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/examples/simulate").join(name)
}

/// Builds a script from all examples, with a failure.
fn script() -> Script {
    Script {
        nodes: nodes::read(&example("nodes.yaml")).expect("nodes"),
        manifests: files::read(steersman_cli::host::local(), &[example("web.yaml")], false).expect("manifests"),
        jobs: jobs::read(&example("jobs.csv")).expect("jobs"),
        faults: vec!["large-1@30m+1h".parse().expect("a failure")],
        drains: Vec::new(),
        import: Import::default(),
        seed: 0,
        heartbeat: Duration::from_secs(10),
        span: None,
    }
}

fn run_and_report(script: &Script) -> (Report, SimulationResult) {
    let result = run(script, Scheduling::default()).expect("it can be played");
    (Report::of(script, &result), result)
}

#[test]
fn examples_give_the_expected_reports() {
    let (report, _) = run_and_report(&script());
    assert_eq!(report.simulated_seconds.round(), 5702.0, "the last job of four GPUs: 5400 + 300 s, and two starts");
    let pods = &report.pods;
    assert_eq!((pods.running, pods.waiting), (8, 1), "the service, and a job that is larger than any node");
    assert_eq!(pods.succeeded, 6 + 6, "all other jobs");
    let ready: Vec<_> = report.workloads.iter().map(|w| (w.name.as_str(), w.done, w.wanted)).collect();
    assert_eq!(ready, [("web", 8, 8), ("report", 6, 6)]);
    let [waiting] = &report.waiting[..] else { panic!("one reason: {:?}", report.waiting) };
    assert!(waiting.example.starts_with("default/huge-"), "{waiting:?}");
    assert!(waiting.reason.ends_with("6 Insufficient cpu. The pod requests 20 cpu and 8Gi memory."), "{waiting:?}");
    let [failure] = &report.failures[..] else { panic!("one failure") };
    assert_eq!((failure.at, failure.ready_before), (1800.0, 8));
    assert!(failure.noticed_after.is_some_and(|after| (40.0..=50.0).contains(&after)), "{failure:?}");
    assert!(failure.recovered_after.is_some_and(|after| (340.0..=410.0).contains(&after)), "{failure:?}");
    let gpu = &report.utilisation["nvidia.com/gpu"];
    // 2 GPUs for 5400, 3600 and 1800 s, out of 4 for 5702 s.
    assert!((gpu.mean - 21_600.0 / 22_808.0).abs() < 0.002 && gpu.peak == 1.0, "{gpu:?}");
    assert!((report.waits.max - (report.simulated_seconds - 1200.0)).abs() < 1.0, "{:?}", report.waits);
}

#[test]
fn pods_on_a_permanently_failed_node_do_not_block_the_end() {
    let lost = Script { faults: vec!["large-1@30s".parse().expect("a failure")], ..script() };
    let (report, result) = run_and_report(&lost);
    assert!(!result.unfinished && report.simulated_seconds < 3.0 * 3600.0, "{} s", report.simulated_seconds);
}

#[test]
fn heartbeats_are_rare_without_faults_or_autoscalers() {
    let autoscaler =
        files::Document { origin: String::new(), object: serde_json::json!({"kind": "HorizontalPodAutoscaler"}) };
    let fault: Fault = "a@1m".parse().expect("a failure");
    let secs = |manifests, faults| super::runner::default_heartbeat(manifests, faults).as_secs();
    assert_eq!((secs(&[], &[]), secs(&[], &[fault]), secs(&[autoscaler], &[])), (600, 10, 10));
}

#[test]
#[cfg_attr(not(optimised), ignore = "slow")]
fn a_run_is_a_function_of_its_seed() {
    let output = |script: &Script| {
        let (report, result) = run_and_report(script);
        let json = serde_json::to_string(&report).expect("a report is JSON");
        (json, svg::render(&report, &result), table::render(&report, false))
    };
    assert_eq!(output(&script()), output(&script()));
    let other = Script { seed: 1, ..script() };
    assert_ne!(run_and_report(&other).0.placement_checksum, run_and_report(&script()).0.placement_checksum);
}

#[test]
fn svg_is_complete() {
    let (report, result) = run_and_report(&script());
    let picture = svg::render(&report, &result);
    assert!(picture.starts_with("<svg xmlns") && picture.ends_with("</svg>\n"));
    for name in ["large-1", "small-2", "gpu", "90 m", "node down"] {
        let name = if name == "90 m" { ">90m<" } else { name };
        assert!(picture.contains(name), "{name} is missing");
    }
    assert!(picture.contains("fill=\"#c8372d\" fill-opacity=\"0.500\""), "the failure is marked");
    assert!(!picture.contains("NaN") && !picture.contains("inf\""));
}

/// Builds a script with only nodes and jobs.
fn jobs_on(nodes: &str, jobs: &str, faults: Vec<Fault>) -> Script {
    let dir = tempfile::tempdir().expect("a temporary folder");
    let write = |name: &str, text: &str| {
        let path = dir.path().join(name);
        std::fs::write(&path, text).expect("written");
        path
    };
    Script {
        nodes: nodes::read(&write("nodes.csv", nodes)).expect("nodes"),
        manifests: Vec::new(),
        jobs: jobs::read(&write("jobs.csv", jobs)).expect("jobs"),
        faults,
        drains: Vec::new(),
        import: Import::default(),
        seed: 0,
        heartbeat: Duration::from_secs(10),
        span: None,
    }
}

#[test]
fn profiles_are_compared_side_by_side() {
    // Spreading leaves no node with two idle GPUs.
    let jobs = "name,creation_time,cpu_milli,num_gpu\na,0,1000,1\nb,1,1000,1\nlarge,2,1000,2\n";
    let script = jobs_on("name,cpu_milli,memory_mib,gpu\nm,8000,8192,2\nn,8000,8192,2\n", jobs, Vec::new());
    let profiles = ["default-scheduler", "bin-packing"].map(|name| compare::profile(name).expect("built in"));
    let all = compare::run(&script, &profiles).expect("it can be played");
    let table = compare::table(&all, false);
    let lines: Vec<String> = table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
    assert_eq!(lines[..2], ["PROFILE default-scheduler bin-packing", "Fits no yes"]);
    assert!(lines.contains(&"nvidia.com/gpu, peak 50.0 % 100.0 %".to_owned()), "{table}");
    let picture = svg::render_comparison(&all);
    assert!(picture.contains(">bin-packing<") && picture.contains("GPUs requested") && !picture.contains("NaN"));
    assert_eq!(picture.matches("<path").count(), 2 * 3, "GPUs, cpu and pending pods: {picture}");
    assert!(compare::profile("best").expect_err("unknown").contains("default-scheduler, bin-packing, look-ahead"));
}

#[test]
fn a_gpu_fraction_never_spans_two_devices() {
    // Two devices of 1000 each: 600 + 300 and 600 leave 500 in total, but no device has 450 free.
    let jobs = "name,creation_time,duration,cpu_milli,num_gpu,gpu_milli\n\
                a,0,100,1,1,600\nb,1,200,1,1,600\nc,2,300,1,1,300\nlate,3,100,1,1,450\nwhole,4,100,1,1,1000\n";
    let (report, _) = run_and_report(&jobs_on("name,cpu_milli,memory_mib,gpu\nn,8000,8192,2\n", jobs, Vec::new()));
    assert_eq!((report.pods.succeeded, report.pods.waiting), (5, 0));
    // The late job waits 98 s for the end of the first. The request for a whole GPU waits until one
    // is idle, after the second job: 198 s.
    assert!((report.waits.mean - 296.0 / 5.0).abs() < 1.0, "{:?}", report.waits);
    assert!((report.waits.max - 198.0).abs() < 2.0, "{:?}", report.waits);
    assert!(report.utilisation["nvidia.com/gpu"].peak <= 1.0, "{:?}", report.utilisation);
}

#[test]
fn pods_of_a_failed_node_count_as_lost_immediately() {
    let mut script = jobs_on(
        "name,cpu_milli,memory_mib\nn,8000,8192\nsmall,1000,8192\nless,1000,8192\n",
        "name,cpu_milli\na,4000\n",
        vec!["n@60s".parse().expect("a failure")],
    );
    script.span = Some(Duration::from_secs(120));
    let (report, _) = run_and_report(&script);
    let at = |second: f64| report.timeline.iter().rfind(|point| point.at <= second).expect("a point");
    assert_eq!((at(59.0).placed, at(59.0).lost, at(59.0).cpu), (1, 0, 0.4));
    assert_eq!((at(61.0).placed, at(61.0).lost, at(61.0).cpu), (0, 1, 0.0), "before anybody knows");
    assert_eq!((report.pods.running, report.pods.lost), (0, 1));
    assert_eq!((report.failures[0].ready_least, report.failures[0].recovered_after), (0, None));
    // Evicted pods no longer count as lost.
    script.span = Some(Duration::from_secs(600));
    let (report, _) = run_and_report(&script);
    assert_eq!((report.pods.running, report.pods.lost, report.pods.waiting), (0, 0, 1));
    // The failure of a node without pods has no effect.
    script.faults = vec!["less@60s".parse().expect("a failure")];
    let (report, _) = run_and_report(&script);
    assert_eq!((report.failures[0].ready_least, report.failures[0].recovered_after), (1, Some(0.0)));
}

#[test]
#[cfg_attr(not(optimised), ignore = "slow")]
fn runs_stop_at_the_time_limit_or_when_not_converging() {
    let (report, _) = run_and_report(&Script { span: Some(Duration::from_secs(600)), ..script() });
    assert_eq!((report.simulated_seconds, report.unfinished), (600.0, false));
    assert!(report.failures.is_empty(), "it was to come later");
    let heartbeat = Duration::from_secs(600);
    let mut restless = Script { jobs: Vec::new(), faults: Vec::new(), heartbeat, ..script() };
    let cron = serde_json::json!({
        "apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "tick"},
        "spec": {"schedule": "*/5 * * * *", "jobTemplate": {"spec": {"template": {
            "metadata": {"annotations": {"steersman.io/simulated-run-for": "5s"}},
            "spec": {"restartPolicy": "Never", "containers": [{"name": "main", "image": "tick"}]},
        }}}},
    });
    restless.manifests = vec![files::Document { origin: "here".into(), object: cron }];
    let (report, _) = run_and_report(&restless);
    assert!(report.unfinished && report.simulated_seconds >= 24.0 * 3600.0, "{}", report.simulated_seconds);
    // One every five minutes of a day, and possibly one that has just started.
    assert!((287..=290).contains(&report.pods.succeeded), "{:?}", report.pods);
}

#[test]
fn invalid_scripts_are_rejected_with_their_location() {
    let refused =
        |script: Script| format!("{:#}", run(&script, Scheduling::default()).expect_err("it cannot be played"));
    let unknown = super::faults::resolve("--fail", vec!["absent@1m".parse().expect("a failure")], &script().nodes);
    let error = unknown.expect_err("no such node").to_string();
    assert!(error.contains("node not found; the nodes are gpu, large-1"), "{error}");
    let object = serde_json::json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a"},
        "spec": {"containers": [{"name": "main", "image": "a", "resources": {"requests": {"cpu": "2", "memory": "-1"}}}]},
    });
    let error = refused(Script { manifests: vec![files::Document { origin: "a.yaml".into(), object }], ..script() });
    assert!(error.starts_with("in a.yaml: ") && error.contains("requests"), "{error}");
}

/// Returns a script that starts from the state of `dumped`, with some manifests.
fn imported(dumped: &SimulationResult, manifests: &[Value]) -> Script {
    let kinds = [Kind::Node, Kind::Pod, Kind::ReplicaSet, Kind::Deployment, Kind::Lease];
    let objects = kinds.into_iter().flat_map(|kind| dumped.snapshot.objects(kind));
    let objects = objects.map(|object| serde_json::from_slice(&object.encode()).expect("JSON"));
    let monitor = json!({"apiVersion": "monitoring.coreos.com/v1", "kind": "ServiceMonitor",
        "metadata": {"name": "web", "namespace": "monitoring", "resourceVersion": "7"}});
    let all = objects.chain([monitor]).chain(manifests.iter().cloned());
    let mut manifests = all.map(|object| files::Document { origin: "dump.yaml".into(), object }).collect();
    let import = Import::take(&mut manifests);
    let nodes = nodes::to_specs(import.nodes.clone()).expect("nodes");
    Script { nodes, manifests, import, jobs: Vec::new(), faults: Vec::new(), ..script() }
}

#[test]
fn a_dump_starts_with_its_pods_where_they_are() {
    let (_, dumped) = run_and_report(&Script { jobs: Vec::new(), faults: Vec::new(), seed: 7, ..script() });
    let places = |result: &SimulationResult| -> Vec<_> {
        let running = result.snapshot.all::<Pod>().filter(|pod| pod.is_ready());
        running.map(|pod| (pod.metadata.name.clone(), pod.spec.node_name.clone())).collect()
    };
    let (report, result) = run_and_report(&imported(&dumped, &[]));
    assert_eq!((places(&result), report.pods.created, report.fits), (places(&dumped), 8, true));
    assert!(report.left_out.contains(&"objects of the kind ServiceMonitor (1)".to_owned()), "{:?}", report.left_out);

    let node = &places(&dumped)[0].1;
    let drain = |manifests: &[Value]| {
        let drains = vec![format!("{node}@1m").parse().expect("a drain")];
        run_and_report(&Script { drains, ..imported(&dumped, manifests) })
    };
    let (report, result) = drain(&[]);
    assert!(report.fits && places(&result).iter().all(|(_, own)| own != node), "{report:?}");
    let budget = json!({"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": "all"},
        "spec": {"maxUnavailable": 0, "selector": {}}});
    let (report, _) = drain(&[budget]);
    assert!(!report.fits && report.undrained > 0, "{report:?}");

    let zone = imported(&dumped, &[]);
    let faults = super::faults::resolve(
        "--fail",
        vec!["topology.kubernetes.io/zone=a@1m".parse().expect("a failure")],
        &zone.nodes,
    );
    let (report, _) = run_and_report(&Script { faults: faults.expect("the zone has nodes"), ..zone });
    assert!(report.failures.len() > 1, "{report:?}");

    let larger =
        json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": {"replicas": 200}});
    assert!(!run_and_report(&imported(&dumped, &[larger])).0.fits);
}

#[test]
fn tables_are_read_as_spreadsheets_write_them() {
    let script =
        jobs_on("Name;CPU_milli;Memory_MiB\na;1000;1024\n", "Name\tcpu_milli\tduration\nb\t500\t60\n", Vec::new());
    assert_eq!(run_and_report(&script).0.pods.succeeded, 1);
}
