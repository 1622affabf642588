//! Tests that the core decides like kclone, and that databases of other programs can be read.

use super::database::{self, Database};
use super::decisions;
use super::labels::Labels;
use super::state::{Deployment, Phase, Size, State, Template};
use sqlx::{AssertSqlSafe, ConnectOptions as _, Connection as _, Executor as _};
use std::path::{Path, PathBuf};

fn template(cpu: u32, mem: u32, labels: &str) -> Template {
    let labels = labels.parse().expect("labels");
    Template { image: "nginx".into(), labels, request: Size { cpu, mem }, ..Template::default() }
}

fn state(nodes: &[(&str, u32, u32)]) -> State {
    let mut state = State::default();
    for (name, cpu, mem) in nodes {
        state.add_node((*name).into(), Size { cpu: *cpu, mem: *mem }, Labels::default()).expect("new");
    }
    state
}

fn assigned_nodes(state: &State) -> Vec<&str> {
    state.pods.iter().map(|pod| pod.node.as_deref().unwrap_or("-")).collect()
}

#[test]
fn the_node_with_the_most_free_cores_and_memory_gets_the_pod() {
    // 2 cores × 1000 + 3000 MB is less than 4 × 1000 + 1100, and equal to 1 × 1000 + 4000.
    let mut state = state(&[("Big_Memory", 1, 4000), ("z", 2, 3000), ("a", 4, 1100)]);
    for _ in 0..4 {
        state.add_pod("x".into(), template(1, 100, ""));
    }
    decisions::schedule(&mut state).expect("placed");
    assert_eq!(assigned_nodes(&state), ["a", "Big_Memory", "z", "a"]);
}

#[test]
fn pending_pods_are_scheduled_in_order_if_they_fit() {
    let mut state = state(&[("a", 2, 1000)]);
    for cpu in [4, 1, 1, 1] {
        state.add_pod("x".into(), template(cpu, 100, ""));
    }
    decisions::schedule(&mut state).expect("placed");
    assert_eq!(assigned_nodes(&state), ["-", "a", "a", "-"]);
    assert!(state.pods[0].message.contains("Insufficient cpu"), "{}", state.pods[0].message);
    let before = state.clone();
    decisions::schedule(&mut state).expect("placed");
    assert_eq!(state, before, "no room has come");
    state.add_node("b".into(), Size { cpu: 5, mem: 1000 }, Labels::default()).expect("new");
    decisions::schedule(&mut state).expect("placed");
    assert_eq!(assigned_nodes(&state), ["b", "a", "a", "b"]);
}

#[test]
fn nodes_that_are_not_ready_or_have_taints_get_none() {
    let mut state = state(&[("a", 9, 9000), ("b", 8, 8000), ("c", 1, 100)]);
    (state.nodes[0].ready, state.nodes[1].taints) = (false, vec!["no".into()]);
    state.add_pod("x".into(), template(1, 10, ""));
    decisions::schedule(&mut state).expect("placed");
    assert_eq!(assigned_nodes(&state), ["c"]);
}

#[test]
fn a_node_that_has_shrunk_keeps_its_pods_and_gets_no_more() {
    let mut state = state(&[("a", 4, 1000)]);
    state.add_pod("x".into(), template(3, 900, ""));
    decisions::schedule(&mut state).expect("placed");
    state.nodes[0].capacity = Size { cpu: 2, mem: 100 };
    state.add_pod("y".into(), template(1, 1, ""));
    decisions::schedule(&mut state).expect("placed");
    assert_eq!(assigned_nodes(&state), ["a", "-"]);
}

#[test]
fn deployments_count_selected_pods_and_delete_the_newest() {
    let mut state = state(&[("a", 9, 9000)]);
    state.add_pod("own".into(), template(1, 10, "app=web,x=Any text!"));
    state.add_pod("other".into(), template(1, 10, "app=db"));
    let selector: Labels = "app=web".parse().expect("labels");
    let name = "web".to_owned();
    let template = template(1, 10, "app=web");
    state.add_deployment(Deployment { name, replicas: 4, selector, template }).expect("new");
    decisions::reconcile(&mut state).expect("reconciled");
    let names = |state: &State| state.pods.iter().map(|pod| pod.name.clone()).collect::<Vec<_>>();
    assert_eq!(names(&state), ["own", "other", "web-2", "web-3", "web-4"]);
    decisions::schedule(&mut state).expect("placed");
    // A running pod is newer than this pending one.
    state.pods[2].unassign();
    state.deployments[0].replicas = 2;
    decisions::reconcile(&mut state).expect("reconciled");
    assert_eq!(names(&state), ["own", "other", "web-2"]);
    assert_eq!(state.pods[2].phase, Phase::Pending);
    state.deployments[0].replicas = 0;
    decisions::reconcile(&mut state).expect("reconciled");
    assert_eq!(names(&state), ["other"]);
}

#[test]
fn services_reach_running_pods_in_order() {
    let mut state = state(&[("a", 2, 9000)]);
    for labels in ["app=web", "app=db", "app=web,tier=x", "app=web"] {
        state.add_pod("x".into(), template(1, 10, labels));
    }
    state.nodes[0].capacity.cpu = 3;
    decisions::schedule(&mut state).expect("placed");
    for (name, selector) in [("web", "app=web"), ("all", ""), ("none", "app=x")] {
        state.add_service(name.into(), selector.parse().expect("labels"), 80, 8080).expect("new");
    }
    let endpoints = decisions::endpoints(&state.services, &state.pods).expect("settled");
    assert_eq!(endpoints, [vec![1, 3], vec![1, 2, 3], vec![]]);
}

/// Tables of a program that numbers its pods.
const PYTHON: &str = r#"
CREATE TABLE nodes (id VARCHAR PRIMARY KEY, ip_address VARCHAR NOT NULL, total_cpu INTEGER, total_ram INTEGER, status VARCHAR, labels TEXT);
CREATE TABLE pods (id INTEGER PRIMARY KEY AUTOINCREMENT, uid VARCHAR UNIQUE, name VARCHAR, namespace VARCHAR, node_id VARCHAR, image VARCHAR,
    desired_status VARCHAR, current_status VARCHAR, cpu_request INTEGER, mem_request INTEGER, labels TEXT);
CREATE TABLE services (name VARCHAR PRIMARY KEY, cluster_ip VARCHAR, selector TEXT, port INTEGER, target_port INTEGER);
CREATE TABLE replica_sets (name VARCHAR PRIMARY KEY, selector TEXT, replicas_count INTEGER, pod_template TEXT);
INSERT INTO nodes VALUES ('a', '10.0.0.7', 4, 4096, 'Ready', '{"zone": "b"}'), ('b', '', 4, 4096, 'NotReady', '{}');
INSERT INTO pods VALUES (1, 'pod-3', 'web-1', 'default', 'a', 'nginx', 'Running', 'Running', 1, 128, '{"app": "web"}'),
    (2, 'pod-4', 'old', 'default', 'a', 'nginx', 'Terminated', 'Running', 1, 128, '{}');
INSERT INTO services VALUES ('web', '10.96.0.2', '{"app": "web"}', 80, 8080);
INSERT INTO replica_sets VALUES ('web', '{"app": "web"}', 1,
    '{"image": "nginx", "labels": {"app": "web"}, "cpu_request": 1, "mem_request": 128}');
"#;

/// Creates a database with these statements.
async fn database(dir: &tempfile::TempDir, statements: &str) -> PathBuf {
    let path = dir.path().join("a.db");
    execute(&path, statements).await;
    path
}

async fn execute(path: &Path, statements: &str) {
    let options = sqlx::sqlite::SqliteConnectOptions::new().filename(path).create_if_missing(true);
    let mut connection = options.connect().await.expect("a database");
    connection.execute(sqlx::raw_sql(AssertSqlSafe(statements))).await.expect("good SQL");
    connection.close().await.expect("closed");
}

#[tokio::test]
async fn a_database_of_the_python_program_is_read_and_written() {
    let dir = tempfile::tempdir().expect("a folder");
    let path = database(&dir, PYTHON).await;
    let (database, mut state) = Database::open(&path).await.expect("readable");
    assert_eq!((state.uid_counter, state.vip_counter, state.pods.len()), (3, 2, 1));
    assert_eq!((state.nodes[0].address.as_str(), state.nodes[1].ready), ("10.0.0.7", false));
    assert_eq!((state.deployments[0].replicas, state.services[0].target_port), (1, 8080));
    state.services[0].rr_index = 5;
    let command = vec!["sleep".to_owned(), "1".to_owned()];
    state.add_pod("job".into(), Template { command, ..template(1, 1, "") });
    state.delete_pod("pod-3").expect("there");
    database.save(&state).await.expect("written");
    assert_eq!(database::read(&path).await.expect("readable"), Some(state));
}

#[tokio::test]
async fn a_newer_state_of_the_go_program_wins() {
    let dir = tempfile::tempdir().expect("a folder");
    let go = r#"{"uidCounter": 7, "vipCounter": 0, "Nodes": {}, "Pods": null, "Services": {}, "Deployments": {}}"#;
    let store = "CREATE TABLE state_store (id TEXT PRIMARY KEY, data TEXT);";
    let path = database(&dir, &format!("{PYTHON} {store} INSERT INTO state_store VALUES ('cluster', '{go}')")).await;
    let (database, state) = Database::open(&path).await.expect("readable");
    assert_eq!((state.uid_counter, state.pods.len()), (7, 0));
    database.save(&state).await.expect("written");
    assert_eq!(database::read(&path).await.expect("readable"), Some(state), "it is in the tables now");
}

#[tokio::test]
async fn a_bad_row_is_named_and_stops_everything() {
    let changes = [
        ("UPDATE pods SET cpu_request = 'much' WHERE id = 1", &["row 1 of table pods", "cpu_request", "much"][..]),
        ("UPDATE nodes SET labels = '{' WHERE id = 'b'", &["row 2 of table nodes", "labels"]),
        ("UPDATE services SET cluster_ip = '127.0.0.1'", &["row 1 of table services", "127.0.0.1"]),
        ("UPDATE replica_sets SET pod_template = 'x'", &["row 1 of table replica_sets", "pod_template"]),
        ("UPDATE pods SET uid = NULL", &["row 1 of table pods", "uid is missing"]),
        ("ALTER TABLE nodes RENAME COLUMN total_cpu TO cores", &["the table nodes", "total_cpu"]),
        ("DROP TABLE pods", &["belongs to another program", "replica_sets"]),
    ];
    for (change, words) in changes {
        let dir = tempfile::tempdir().expect("a folder");
        let path = database(&dir, PYTHON).await;
        execute(&path, change).await;
        let error = steersman_cli::errors::format_causes(&Database::open(&path).await.map(drop).expect_err(change));
        assert!(words.iter().chain(&["a.db"]).all(|word| error.contains(word)), "{change}: {error}");
    }
}
