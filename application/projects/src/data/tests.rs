//! The rule and its messages, on translated Compose files and on manifests.

use super::layout::Workload;
use super::{Command, refusal, rule};
use crate::sources::{Compose, ComposeOptions, Sources};
use crate::testing::{DIRECTORY, host_with};
use serde_json::{Value, json};

fn load(services: &str) -> (Compose, Vec<Workload>) {
    let file = format!("services: {{{services}}}\nvolumes: {{data: , other: }}");
    let host = host_with(&[("compose.yaml", &file)]);
    let sources = Sources::read(&host, &[DIRECTORY.into()], false, &ComposeOptions::default(), None).expect(services);
    let compose = sources.compose.expect("a project");
    let objects = compose.translation.objects.iter();
    let workloads = objects.filter_map(|object| Workload::wanted(&object.manifest, None)).collect();
    (compose, workloads)
}

fn messages(before: &[Workload], after: &[Workload], file: Option<&Compose>) -> String {
    let describe = |risk| refusal::describe(risk, Command::Deploy, file.map(|compose| &compose.project));
    let risks = rule::risks(before, after);
    Vec::from_iter(risks.iter().map(describe).map(|it| format!("{}. {}", it.problem, it.remedy))).join("\n")
}

fn of_edit(before: &str, after: &str) -> String {
    let (compose, workloads) = load(after);
    messages(&load(before).1, &workloads, Some(&compose))
}

const DB: &str = "db: {image: db, volumes: ['data:/d']}";

#[test]
fn an_edit_that_detaches_data_names_both_places_and_the_key_that_keeps_it() {
    let part = "db: {image: db, volumes: [{type: volume, source: data, target: /d, volume: {subpath: a}}]}";
    let bind = "db: {image: db, volumes: ['/srv/d:/d']}";
    for (before, after, expected) in [
        (DB, "db: {image: db, volumes: ['other:/d']}", "the volume data, but it would get the volume other there"),
        (DB, "db: {image: db, volumes: ['other:/d']}", "write `other: {name: data}` in the top-level `volumes`"),
        (DB, "db: {image: db}", "write `data:/d` in the `volumes` of db, and `data: {}` in the top-level"),
        (DB, "db: {image: db, volumes: ['data:/e']}", "keeps /d in the volume data, but it would get no volume"),
        (DB, "db: {image: db, tmpfs: [/d]}", "would get a temporary volume"),
        (DB, bind, "would get the host path /srv/d"),
        (DB, part, "would get the subpath a of the volume data"),
        (DB, "db: {image: db, volumes: ['data:/d', 'other:/d/x']}", "keeps /d/x in the subpath x of the volume data"),
        (DB, "store: {image: new, volumes: ['other:/d']}", "db keeps /d in the volume data, but store would get"),
        (DB, "store: {image: 'db:2', volumes: ['data:/e']}", "but store would get no volume"),
        (part, DB, "{type: volume, source: data, target: /d, volume: {subpath: a}}"),
        (bind, DB, "write `/srv/d:/d` in the `volumes` of db"),
        ("db: {image: db, volumes: [/d]}", "store: {image: db, volumes: [/d]}", "write `db-d:/d` in the `volumes`"),
        ("db: {image: db, volumes: [/d]}", "db: {image: db, volumes: [/d], scale: 2}", "a temporary volume"),
        ("db: {image: redis}", "cache: {image: redis}", "write `db-image-data:/data` in the `volumes` of cache"),
        ("db: {image: redis}", "db: {image: mysql}", "keeps /data in the volume db-image-data"),
        ("db: {build: ., volumes: [/d]}", "db: {build: ., volumes: [/d], user: a}", "has files in /d"),
    ] {
        let message = of_edit(before, after);
        assert!(message.contains(expected) && !message.contains("delete "), "{before} -> {after}: {message}");
    }
}

#[test]
fn ordinary_edits_are_not_refused() {
    let with = |other: &str| format!("{DB}, {other}");
    let job = "{image: db, deploy: {mode: replicated-job}";
    for (before, after) in [
        (DB, "db: {image: 'db:2', volumes: ['data:/d', 'other:/e']}"),
        (DB, "store: {image: db, volumes: ['data:/d/']}"),
        (DB, "db: {image: db, volumes: ['data:/d', '/srv/db.conf:/d/db.conf:ro']}"),
        (DB, "web: {image: web}"),
        (DB, "db: {image: db, volumes: ['data:/d'], scale: 0}"),
        ("db: {image: db, tmpfs: [/d]}", DB),
        ("a: {build: ., volumes: [/d]}", "a: {build: ., tmpfs: [/d]}"),
        ("db: {image: db, volumes: ['/srv/conf:/d:ro']}", "db: {image: db}"),
        ("db: {image: redis}", "db: {image: 'redis:8'}"),
        ("a: {build: ., volumes: [/a/node_modules]}", "a: {build: ., volumes: [/a/node_modules], user: a}"),
        ("a: {image: a, volumes: ['/srv:/a']}", "a: {image: a, volumes: ['/srv:/a', 'data:/a/node_modules']}"),
        (&with("web: {image: web, volumes: ['data:/d:ro']}"), &with("web: {image: web}")),
        (&with(&format!("job: {job}, volumes: ['data:/d']}}")), &with(&format!("job: {job}}}"))),
    ] {
        assert_eq!(of_edit(before, after), "", "{before} -> {after}");
    }
}

fn stateful_set(name: &str, claim_template: &str, volumes: Value) -> Value {
    let container = json!({"name": "db", "image": "db", "volumeMounts": [{"name": "data", "mountPath": "/d"}]});
    let spec = json!({
        "template": {"spec": {"containers": [container], "volumes": volumes}},
        "volumeClaimTemplates": [{"metadata": {"name": claim_template}}],
    });
    json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": name}, "spec": spec})
}

#[test]
fn a_renamed_stateful_set_needs_its_earlier_claim() {
    let layout = |manifest: Value| Vec::from_iter(Workload::wanted(&manifest, None));
    let before = layout(stateful_set("db", "data", json!([])));
    let message = messages(&before, &layout(stateful_set("store", "data", json!([]))), None);
    assert!(message.contains("data-store-0") && message.contains("{claimName: data-db-0}"), "{message}");
    let kept = json!([{"name": "data", "persistentVolumeClaim": {"claimName": "data-db-0"}}]);
    assert_eq!(messages(&before, &layout(stateful_set("store", "logs", kept)), None), "");

    let scratch = layout(stateful_set("db", "logs", json!([{"name": "data", "emptyDir": {}}])));
    assert_eq!(messages(&scratch, &before, None), "", "an emptyDir ends with its pod, as in Kubernetes");
}
