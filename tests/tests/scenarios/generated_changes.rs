//! Generated applies that change several fields, only one of which is harmful. The log gives no hint about that field,
//! or even points to a harmless one, so the diagnosis has to show them all.

use crate::failures::{play, simulation};
use serde_json::{Value, json};

const SEEDS: u64 = 48;

/// The objects of an application, as steps of the failure catalogue. `web` calls `cache`, but never calls `worker`.
fn application() -> Value {
    let variables = json!([{"name": "RELEASE", "value": "41"}, {"name": "CACHE_HOST", "value": "cache"}, {"name": "THREADS", "value": "8"}]);
    let container = json!({"image": "shop/web:1", "env": variables, "args": ["serve"], "workingDir": "/app",
        "resources": {"limits": {"memory": "256Mi"}}, "volumeMounts": [{"name": "settings", "mountPath": "/settings"}]});
    json!({
        "settings": {"apply": "ConfigMap/settings", "data": {"pool": "10", "banner": "hello"}},
        "service": {"apply": "Service/cache", "spec": {"selector": {"app": "cache"}, "ports": [{"port": 6379}]}},
        "cache": {"workload": "Deployment/cache", "container": {"args": ["cache"]}},
        "worker": {"workload": "Deployment/worker", "container": {"args": ["orders"]}},
        "web": {"workload": "Deployment/web", "spec": {"replicas": 1}, "container": container,
            "pod": {"volumes": [{"name": "settings", "configMap": {"name": "settings"}}]}},
    })
}

/// A change of one field.
struct FieldChange {
    /// The place in [`application`]. A pointer that ends in `/-` appends to a list.
    pointer: &'static str,
    value: Value,
    /// The words by which a finding names the field.
    shown: &'static str,
}

impl FieldChange {
    fn make(&self, objects: &mut Value) {
        match self.pointer.strip_suffix("/-") {
            Some(list) => {
                objects.pointer_mut(list).and_then(Value::as_array_mut).expect("a list").push(self.value.clone())
            }
            None => *objects.pointer_mut(self.pointer).expect("a field") = self.value.clone(),
        }
    }
}

fn field_changes() -> Vec<FieldChange> {
    let changes = [
        ("/web/container/env/0/value", json!("42"), "env[RELEASE].value of deployment/web"),
        ("/web/container/env/2/value", json!("1"), "env[THREADS].value of deployment/web"),
        ("/web/container/env/-", json!({"name": "HTTP_PROXY", "value": "off"}), "env[HTTP_PROXY]"),
        ("/web/container/image", json!("shop/web:2"), "image of deployment/web"),
        ("/web/container/args/-", json!("--strict"), "args of deployment/web"),
        ("/web/container/workingDir", json!("/srv"), "workingDir of deployment/web"),
        ("/web/container/resources/limits/memory", json!("128Mi"), "limits.memory of deployment/web"),
        ("/web/spec/replicas", json!(3), "spec.replicas of deployment/web"),
        ("/settings/data/pool", json!("0"), "data.pool of configmap/settings"),
        ("/settings/data/banner", json!("hi"), "data.banner of configmap/settings"),
        ("/cache/container/args/-", json!("--tiny"), "args of deployment/cache"),
        ("/worker/container/args/0", json!("mail"), "args of deployment/worker"),
    ];
    changes.into_iter().map(|(pointer, value, shown)| FieldChange { pointer, value, shown }).collect()
}

/// Returns the next number of a linear congruential generator.
pub(crate) fn random(state: &mut u64, below: usize) -> usize {
    *state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
    (*state >> 33) as usize % below
}

fn apply_steps(objects: &Value) -> String {
    ["settings", "service", "cache", "worker", "web"].map(|name| format!("- {}\n", objects[name])).concat()
}

#[test]
fn the_harmful_field_of_a_change_is_always_shown() {
    for seed in 0..SEEDS {
        let mut state = seed;
        let mut others = field_changes();
        // Each field gets its turn as the harmful one.
        let harmful = others.remove(seed as usize % others.len());
        let mut changed = application();
        harmful.make(&mut changed);
        let mut log = "ERROR the order was not stored".to_owned();
        for _ in 0..1 + random(&mut state, 5) {
            let harmless = others.remove(random(&mut state, others.len()));
            harmless.make(&mut changed);
            if random(&mut state, 3) == 0 {
                log = format!("ERROR the order was not stored, see {}", harmless.shown);
            }
        }
        let [before, after] = [application(), changed].map(|objects| apply_steps(&objects));
        let case =
            format!("{before}- run: 2m\n{after}- run: 40s\n- {{log: '35..0 {log}', of: web}}\n- why: Deployment/web");
        let text = simulation().run(async |cluster| play(cluster, &case).await).expect("it runs");
        let mut change_lines = text.lines().filter(|line| line.starts_with("  Change:") || line.starts_with("    "));
        assert!(
            change_lines.any(|line| line.contains(harmful.shown)),
            "seed {seed}: no {}\n{case}\n{text}",
            harmful.shown
        );
    }
}
