//! The diagnosis of failures that were recorded on real kubelets. `tests/recordings/README.md` describes the cases.

use async_trait::async_trait;
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::Path;
use steersman_diagnosis::{Collection, Finding, Log, Reader, Severity, Subject, examine};
use steersman_domain::{Kind, Object, Time};
use steersman_kubernetes::yaml_documents;

const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/recordings");

/// The objects and logs of one case at one time.
struct Recording {
    time: Time,
    items: Vec<Value>,
    logs: Vec<Value>,
}

impl Recording {
    fn read(case: &str, age: &str) -> Self {
        let bytes = std::fs::read(format!("{DIRECTORY}/{age}/{case}.json"))
            .unwrap_or_else(|error| panic!("{error}: run `cargo xtask suite failures --only {case}`"));
        let mut list: Value = serde_json::from_slice(&bytes).expect("JSON");
        Recording {
            time: serde_json::from_value(list["time"].take()).expect("a time"),
            items: serde_json::from_value(list["items"].take()).expect("objects"),
            logs: serde_json::from_value(list["logs"].take()).expect("logs"),
        }
    }

    /// Returns the recorded state of the object that a manifest names.
    fn object(&self, manifest: &Value) -> Object {
        let kind = Kind::ALL.iter().find(|kind| manifest["kind"] == kind.info().kind).expect("a built-in kind");
        let mut of_kind = self.items.iter().filter(|item| item["kind"] == manifest["kind"]);
        let item = of_kind.find(|item| item["metadata"]["name"] == manifest["metadata"]["name"]);
        Object::from_value(*kind, item.expect("the subject is recorded").clone()).expect("a valid object")
    }
}

#[async_trait]
impl Reader for Recording {
    async fn list(&self, collection: &Collection) -> Result<Vec<Object>, String> {
        let namespace = collection.namespace();
        let of_kind = self.items.iter().filter(|item| item["kind"] == collection.names().kind);
        let selected = of_kind.filter(|item| namespace.is_empty() || item["metadata"]["namespace"] == namespace);
        Ok(selected.map(|item| collection.decode(item.clone()).expect("a valid object")).collect())
    }

    /// The recorded lines have no times, so all of them count as recent.
    async fn log(&self, wanted: &Log) -> Option<String> {
        let log = self.logs.iter().find(|log| {
            log["pod"] == wanted.pod.name.as_str()
                && log["container"] == wanted.container.as_str()
                && log["previous"] == wanted.previous
        });
        log?["text"].as_str().map(str::to_owned)
    }
}

/// A failure with its true cause, or a healthy workload.
struct Case {
    name: String,
    annotations: BTreeMap<String, String>,
    /// The manifest of the object that a user would name.
    subject: Value,
}

impl Case {
    fn read_all(file: &Path) -> Vec<Case> {
        let mut cases = Vec::new();
        for manifest in yaml_documents(&std::fs::read_to_string(file).expect("a text")).expect("YAML") {
            if manifest["kind"] == "Namespace" {
                let name = manifest["metadata"]["name"].as_str().expect("a name").to_owned();
                let annotations = serde_json::from_value(manifest["metadata"]["annotations"].clone()).expect("texts");
                cases.push(Case { name, annotations, subject: manifest });
            } else {
                cases.last_mut().expect("a case begins with its namespace").subject = manifest;
            }
        }
        cases
    }

    fn annotation(&self, name: &str) -> Option<&str> {
        self.annotations.get(name).map(String::as_str)
    }

    fn has_words(&self, annotation: &str, text: &str) -> bool {
        self.annotation(annotation).is_none_or(|words| words.split(", ").all(|word| text.contains(word)))
    }

    fn is_explained_by(&self, finding: &Finding) -> bool {
        let severity = if self.annotation("severity") == Some("Warning") { Severity::Warning } else { Severity::Error };
        finding.reason == self.annotations["reason"]
            && finding.severity == severity
            && self.has_words("cause", &format!("{}: {}", finding.object, finding.cause))
            && self.has_words("remedy", &finding.remedy)
    }

    /// Returns whether the cause must be found. Otherwise the diagnosis may be silent, but not wrong.
    fn is_due(&self, age: &str, scope: &str) -> bool {
        self.annotation("due").is_none_or(|due| due == age) && self.annotation("scope").is_none_or(|only| only == scope)
    }

    /// Returns what is wrong with the findings.
    fn mistake(&self, findings: &[Finding], is_due: bool) -> Option<&'static str> {
        if self.annotations["reason"] == "none" {
            return if findings.is_empty() { None } else { Some("a finding for a healthy workload") };
        }
        let (right, others): (Vec<_>, Vec<_>) = findings.iter().partition(|finding| self.is_explained_by(finding));
        if right.is_empty() && is_due {
            Some("the cause is missing")
        } else if right.len() > 1 || others.iter().any(|finding| finding.severity == Severity::Error) {
            Some("a finding too many")
        } else {
            None
        }
    }
}

async fn check_recordings(age: &str) {
    let files = std::fs::read_dir(format!("{DIRECTORY}/cases")).expect("the cases");
    let cases: Vec<Case> = files.flat_map(|file| Case::read_all(&file.expect("a file").path())).collect();
    let recorded = std::fs::read_dir(format!("{DIRECTORY}/{age}")).expect("the recordings").count();
    assert!(recorded <= cases.len(), "a recording in {DIRECTORY}/{age} has no case");
    let mut mistakes = Vec::new();
    for case in cases {
        let Case { name, annotations, subject } = &case;
        let recording = Recording::read(name, age);
        let namespace = Subject::Namespaces(vec![name.as_str().into()]);
        for (scope, subject) in [("namespace", namespace), ("object", Subject::Object(recording.object(subject)))] {
            let findings = examine(&recording, &subject, recording.time).await.findings;
            if let Some(mistake) = case.mistake(&findings, case.is_due(age, scope)) {
                let found: String = findings.iter().map(|finding| format!("[{}] {finding}", finding.reason)).collect();
                mistakes.push(format!("{age}/{name}, by {scope}: {mistake}; expected {annotations:?}\n{found}"));
            }
        }
    }
    mistakes.sort();
    assert!(mistakes.is_empty(), "\n{}", mistakes.join("\n"));
}

#[tokio::test]
async fn each_cause_is_right_after_one_minute() {
    check_recordings("1m").await;
}

#[tokio::test]
async fn each_cause_is_right_after_fifteen_minutes() {
    check_recordings("15m").await;
}
