use super::*;
use crate::log_format::{self, Stream};
use std::time::Duration;
use steersman_domain::{MicroTime, Time};

const KIB: usize = 1024;

struct Node {
    data: tempfile::TempDir,
    archive: LogArchive,
}

fn id(pod: &str, attempt: u32) -> RunId {
    RunId { uid: pod.into(), container: "app".into(), attempt }
}

fn query(pod: &str, attempt: u32) -> PageQuery {
    PageQuery { pod: pod.into(), run: id(pod, attempt), ..PageQuery::default() }
}

impl Node {
    fn new(retention: LogRetention) -> Self {
        Self::start(tempfile::tempdir().unwrap(), retention)
    }

    fn start(data: tempfile::TempDir, retention: LogRetention) -> Self {
        let archive = LogArchive::new(data.path(), retention);
        archive.add_runtime(&data.path().join("pods"));
        Node { data, archive }
    }

    fn pod(&self, name: &str) -> PathBuf {
        self.data.path().join("pods").join(name)
    }

    /// Writes a run whose line N has the time N seconds, in files of a hundred lines.
    fn run(&self, namespace: &str, id: &RunId, lines: &[&str]) {
        let pod = self.pod(id.uid.as_str());
        self.archive.prepare_start(&pod, id);
        let directory = layout::attempt_dir(&pod, &id.container, id.attempt);
        fs::create_dir_all(&directory).unwrap();
        fs::write(pod.join(layout::SANDBOX), "").unwrap();
        let origin = LogOrigin { namespace_uid: namespace.into(), pod: id.uid.0.clone(), ..LogOrigin::default() };
        files::set_origin(&pod, &origin).unwrap();
        let mut seconds = 0;
        for (sequence, chunk) in (0..).zip(lines.chunks(100)) {
            let mut bytes = Vec::new();
            for line in chunk {
                seconds += 1;
                let time = log_format::format_time(seconds * 1_000_000_000);
                log_format::push_entry(&mut bytes, &time, Stream::Out, true, line.as_bytes());
            }
            fs::write(log_format::file(&directory, sequence), bytes).unwrap();
        }
    }

    fn remove(&self, pod: &str) {
        self.archive.keep_pod(&self.pod(pod));
        fs::remove_dir_all(self.pod(pod)).unwrap();
    }

    fn ended(&self, namespace: &str, pod: &str, bytes: usize) {
        self.run(namespace, &id(pod, 0), &[&"x".repeat(bytes)]);
        self.remove(pod);
    }

    fn listed(&self, namespace: &str) -> Vec<String> {
        let runs = self.archive.list(&namespace.into(), &RunFilter::default());
        runs.iter().map(|run| format!("{}/{}", run.origin.pod, run.id.attempt)).collect()
    }

    fn text(&self, namespace: &str, query: &PageQuery) -> Option<String> {
        self.archive.read(&namespace.into(), query).ok().map(|page| String::from_utf8(page.text).unwrap())
    }
}

#[test]
fn runs_outlast_restarts_of_their_container_their_pod_and_the_node() {
    let node = Node::new(LogRetention::default());
    node.run("shop", &id("web", 0), &["first"]);
    node.run("shop", &id("web", 1), &["second"]);
    fs::remove_dir_all(layout::attempt_dir(&node.pod("web"), "app", 0)).unwrap();
    assert_eq!(node.listed("shop"), ["web/0", "web/1"]);
    node.remove("web");
    let half_written = node.data.path().join(DIRECTORY).join("crashed_app_0");
    fs::create_dir(&half_written).unwrap();

    let node = Node::start(node.data, LogRetention::default());
    assert_eq!(node.listed("shop"), ["web/0", "web/1"]);
    assert_eq!(node.text("shop", &query("web", 0)).unwrap(), "first\n");
    assert!(!half_written.exists());
    node.run("shop", &id("web", 1), &["the number is used again"]);
    assert_eq!(node.text("shop", &query("web", 1)).unwrap(), "the number is used again\n");
}

#[test]
fn a_run_is_read_only_by_its_namespace_and_the_name_of_its_pod() {
    let node = Node::new(LogRetention::default());
    node.run("shop", &id("live", 0), &["secret"]);
    node.ended("shop", "gone", 1);
    assert!(node.listed("other").is_empty());
    for pod in ["live", "gone"] {
        assert!(node.text("shop", &query(pod, 0)).is_some());
        assert_eq!(node.text("other", &query(pod, 0)), None);
        assert_eq!(node.text("shop", &PageQuery { pod: "another".into(), ..query(pod, 0) }), None);
    }
    let run = RunId { container: "../containers/app".into(), ..id("live", 0) };
    assert_eq!(node.text("shop", &PageQuery { run, ..query("live", 0) }), None);
}

#[test]
fn pages_continue_when_the_pod_is_removed_between_them() {
    let node = Node::new(LogRetention::default());
    let lines: Vec<String> = (0..900).map(|number| format!("{number} {}", "x".repeat(KIB))).collect();
    node.run("shop", &id("web", 0), &lines.iter().map(String::as_str).collect::<Vec<_>>());
    let mut page = node.archive.read(&"shop".into(), &query("web", 0)).unwrap();
    assert!(page.next.is_some());
    node.remove("web");
    let mut text = page.text;
    while let Some(position) = page.next {
        let position = position.to_string().parse().ok();
        page = node.archive.read(&"shop".into(), &PageQuery { position, ..query("web", 0) }).unwrap();
        text.extend(page.text);
    }
    assert!(text == (lines.join("\n") + "\n").into_bytes());
}

#[test]
fn the_tail_counts_from_the_time_that_is_asked_for() {
    let node = Node::new(LogRetention::default());
    node.run("shop", &id("web", 0), &["a", "b", "c", "d", "e"]);
    let until = Some(MicroTime(Time::from_secs(3)));
    assert_eq!(node.text("shop", &PageQuery { until, tail: Some(2), ..query("web", 0) }).unwrap(), "b\nc\n");
}

#[test]
fn a_noisy_namespace_pushes_out_its_own_oldest_runs() {
    let node = Node::new(LogRetention::new(Duration::MAX, 400 * 1024));
    node.ended("quiet", "old", KIB);
    for pod in ["a", "b", "c", "d", "e"] {
        node.ended("noisy", pod, 100 * KIB);
    }
    node.ended("noisy", "too-large", 500 * KIB);
    assert_eq!(node.listed("quiet"), ["old/0"]);
    assert_eq!(node.listed("noisy"), ["c/0", "d/0", "e/0"]);
    assert_eq!(files::entries(&node.data.path().join(DIRECTORY)).count(), 4);

    assert!(node.archive.delete_portion());
    assert_eq!(node.listed("noisy"), ["d/0", "e/0"]);
    while node.archive.delete_portion() {}
    assert_eq!(files::entries(&node.data.path().join(DIRECTORY)).count(), 0);
}

#[test]
fn runs_expire_by_their_age() {
    let retention = LogRetention::default();
    let node = Node::new(retention);
    node.ended("shop", "web", 1);
    let now = files::time_of(SystemTime::now()).0;
    assert_eq!(node.archive.delete(|runs| retention.take_surplus(runs, now.after(retention.age / 2))), 0);
    assert_eq!(node.archive.delete(|runs| retention.take_surplus(runs, now.after(retention.age))), 1);
    assert!(node.listed("shop").is_empty());

    let node = Node::new(LogRetention::new(Duration::ZERO, 1 << 30));
    node.ended("shop", "web", 1);
    assert!(node.listed("shop").is_empty());
}
