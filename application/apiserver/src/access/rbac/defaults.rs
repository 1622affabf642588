//! The roles and bindings that manifests expect in every cluster, under the names that Kubernetes
//! gives them. `defaults.txt` lists the rules.

use serde_json::{Value, json};
use steersman_application::client::{ApiError, Client as _, Part, Write, WriteOptions};
use steersman_domain::dynamic::builtin::{CLUSTER_ROLE, CLUSTER_ROLE_BINDING, ROLE};
use steersman_domain::dynamic::{Dynamic, DynamicKind};
use steersman_domain::views::rbac::Rule;
use steersman_domain::{KubernetesVersion, Str};
use steersman_driver::api::Api;

const GROUP: &str = "rbac.authorization.k8s.io";
/// Annotation whose value `false` protects a changed default object.
const AUTOUPDATE: &str = "rbac.authorization.kubernetes.io/autoupdate";
/// The aggregated roles. Each includes the one before it.
const AGGREGATED: [&str; 3] = ["view", "edit", "admin"];

/// Creates the missing objects, and adds missing rules and subjects to the others.
pub(super) async fn reconcile(api: &Api) -> Result<(), ApiError> {
    let mut writes = Vec::new();
    for (kind, wanted) in objects(api.kubernetes_version()) {
        let name = |field: &str| wanted["metadata"][field].as_str().unwrap_or_default();
        let key = kind.key(name("namespace"), name("name"));
        let object = |value| kind.object(value).map_err(|error| ApiError::BadRequest(error.to_string()));
        match api.get_local(&key).await {
            Ok(stored) => {
                let stored = Dynamic::of(&stored.object).map(Dynamic::value).unwrap_or_default();
                if let Some(completed) = completed(stored, &wanted) {
                    writes.push(Write::Update(object(completed)?, Part::Main));
                }
            }
            Err(ApiError::NotFound(_)) => writes.push(Write::Create(object(wanted)?)),
            Err(error) => return Err(error),
        }
    }
    if writes.is_empty() {
        return Ok(());
    }
    let options = WriteOptions { field_manager: "default-roles".into(), ..WriteOptions::default() };
    for result in api.write(writes, &options).await {
        match result {
            Err(error @ (ApiError::Unavailable(_) | ApiError::Late(_))) => return Err(error),
            // Another request or server was faster.
            Ok(_) | Err(ApiError::AlreadyExists(_) | ApiError::Conflict { .. }) => {}
            Err(error) => tracing::warn!(%error, "a default role was rejected"),
        }
    }
    Ok(())
}

/// Returns a stored object with the rules or subjects that it lacks, or `None` if it stays as it is.
fn completed(mut stored: Value, wanted: &Value) -> Option<Value> {
    let is_protected = stored["metadata"]["annotations"][AUTOUPDATE] == "false";
    if is_protected || !stored["aggregationRule"].is_null() || stored["roleRef"] != wanted["roleRef"] {
        return None;
    }
    let field = if wanted["roleRef"].is_null() { "rules" } else { "subjects" };
    let mut items = stored[field].as_array().cloned().unwrap_or_default();
    let missing: Vec<Value> = wanted[field].as_array()?.iter().filter(|item| !items.contains(item)).cloned().collect();
    (!missing.is_empty()).then(|| {
        items.extend(missing);
        stored[field] = items.into();
        stored
    })
}

fn object(kind: &'static DynamicKind, name: &str, mut content: Value) -> (&'static DynamicKind, Value) {
    content["apiVersion"] = json!(format!("{GROUP}/v1"));
    content["metadata"]["name"] = json!(name);
    content["metadata"]["labels"]["kubernetes.io/bootstrapping"] = json!("rbac-defaults");
    content["metadata"]["annotations"] = json!({AUTOUPDATE: "true"});
    (kind, content)
}

fn objects(version: KubernetesVersion) -> Vec<(&'static DynamicKind, Value)> {
    let label = |role: &str| json!({format!("{GROUP}/aggregate-to-{role}"): "true"});
    let roles = listed_roles(version);
    let mut all = Vec::new();
    for ListedRole { name, groups, rules } in &roles {
        let labels = name.strip_prefix("system:aggregate-to-").map(label);
        all.push(object(&CLUSTER_ROLE, name, json!({"metadata": {"labels": labels}, "rules": rules})));
        let subject = |name: &&str| json!({"apiGroup": GROUP, "kind": "Group", "name": name});
        if !groups.is_empty() {
            let binding = json!({"roleRef": {"apiGroup": GROUP, "kind": "ClusterRole", "name": name},
                "subjects": groups.iter().map(subject).collect::<Vec<_>>()});
            all.push(object(&CLUSTER_ROLE_BINDING, name, binding));
        }
    }
    // They start with their rules, so that they work before and without the controller.
    let mut rules = Vec::new();
    for (at, name) in AGGREGATED.into_iter().enumerate() {
        let parts = roles.iter().filter(|role| role.name.strip_prefix("system:aggregate-to-") == Some(name));
        rules.extend(parts.flat_map(|role| &role.rules));
        let role = json!({"metadata": {"labels": AGGREGATED.get(at + 1).map(|next| label(next))}, "rules": rules,
            "aggregationRule": {"clusterRoleSelectors": [{"matchLabels": label(name)}]}});
        all.push(object(&CLUSTER_ROLE, name, role));
    }
    let reader = json!({"metadata": {"namespace": "kube-system"},
        "rules": [rule("read core configmaps name=extension-apiserver-authentication")]});
    all.push(object(&ROLE, "extension-apiserver-authentication-reader", reader));
    all
}

/// A ClusterRole of `defaults.txt`.
struct ListedRole {
    name: &'static str,
    /// Groups of the ClusterRoleBinding with the same name.
    groups: Vec<&'static str>,
    rules: Vec<Rule>,
}

fn listed_roles(version: KubernetesVersion) -> Vec<ListedRole> {
    let mut roles: Vec<ListedRole> = Vec::new();
    for line in include_str!("defaults.txt").lines().filter(|line| !line.starts_with('#')) {
        let (line, since) = line.split_once(" since=").unwrap_or((line, "0"));
        if version.minor() < since.parse::<u16>().expect("`since` is a minor version at the end of its line") {
            continue;
        }
        let mut words = line.split(' ');
        match (words.next().unwrap_or_default(), roles.last_mut()) {
            ("", Some(role)) => role.rules.push(rule(line)),
            (name, _) => roles.push(ListedRole { name, groups: words.collect(), rules: Vec::new() }),
        }
    }
    roles
}

fn rule(line: &str) -> Rule {
    let mut words = line.split_whitespace();
    let verbs = words.next().unwrap_or_default();
    let groups = words.next().unwrap_or_default();
    let verbs = verbs.replace("read", "get,list,watch").replace("write", "create,delete,deletecollection,patch,update");
    let mut verbs: Vec<Str> = verbs.split(',').map(Str::from).collect();
    verbs.sort();
    let resource_names = words.clone().filter_map(|word| word.strip_prefix("name=")).map(Str::from).collect();
    let targets = words.filter(|word| !word.starts_with("name=")).map(Str::from).collect();
    if groups == "path" {
        return Rule { verbs, paths: targets, ..Rule::default() };
    }
    let api_groups = groups.split(',').map(|group| if group == "core" { "" } else { group }.into()).collect();
    Rule { verbs, api_groups, resources: targets, resource_names, ..Rule::default() }
}
