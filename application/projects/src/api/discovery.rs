//! Resource types of a server, with plurals, short names and categories, from its discovery
//! documents.

use super::{ApiClient, ApiRequest};
use crate::errors::{Error, Result};
use serde_json::Value;

/// A resource type that the server serves.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Resource {
    /// Empty for the core group.
    pub group: String,
    pub version: String,
    pub plural: String,
    pub singular: String,
    pub kind: String,
    pub short_names: Vec<String>,
    pub categories: Vec<String>,
    pub namespaced: bool,
    pub verbs: Vec<String>,
}

impl Resource {
    /// Returns the path of the collection, or of one object.
    pub fn path(&self, namespace: Option<&str>, name: Option<&str>) -> String {
        let mut path = if self.group.is_empty() {
            format!("/api/{}", self.version)
        } else {
            format!("/apis/{}/{}", self.group, self.version)
        };
        let mut push = |part: &str| {
            path.push('/');
            super::encode(part, &mut path);
        };
        if let Some(namespace) = namespace.filter(|_| self.namespaced) {
            push("namespaces");
            push(namespace);
        }
        push(&self.plural);
        if let Some(name) = name {
            push(name);
        }
        path
    }

    /// `deployments.apps`, or `pods`.
    pub fn qualified(&self) -> String {
        join(&self.plural, &self.group)
    }

    /// `deployment.apps/web`, or `pod/web`.
    pub fn object_ref(&self, name: &str) -> String {
        format!("{}/{name}", join(&self.singular, &self.group))
    }

    /// Returns whether this is the given kind of the given group.
    pub fn is(&self, group: &str, kind: &str) -> bool {
        self.group == group && self.kind == kind
    }

    fn supports(&self, verb: &str) -> bool {
        self.verbs.iter().any(|have| have == verb)
    }
}

fn join(name: &str, group: &str) -> String {
    if group.is_empty() { name.to_owned() } else { format!("{name}.{group}") }
}

/// All resource types of a server: the core group first, preferred versions before others.
#[derive(Debug, Default)]
pub struct Discovery {
    resources: Vec<Resource>,
}

impl Discovery {
    /// Reads the discovery documents of the server.
    ///
    /// # Errors
    /// When the server cannot be reached, or its response is not a discovery document.
    pub async fn load(api: &ApiClient) -> Result<Self> {
        let mut paths = Vec::new();
        let core = api.json(ApiRequest::get("/api")).await?;
        for version in core["versions"].as_array().into_iter().flatten().filter_map(Value::as_str) {
            paths.push((String::new(), version.to_owned(), format!("/api/{version}")));
        }
        let groups = api.json(ApiRequest::get("/apis")).await?;
        for group in groups["groups"].as_array().into_iter().flatten() {
            let name = group["name"]
                .as_str()
                .ok_or_else(|| Error::InvalidResponse("a group of /apis has no name".to_owned()))?;
            let preferred = group["preferredVersion"]["version"].as_str().unwrap_or_default();
            let versions = group["versions"].as_array().into_iter().flatten();
            let mut versions: Vec<_> = versions.filter_map(|version| version["version"].as_str()).collect();
            versions.sort_by_key(|version| *version != preferred);
            let all = versions.into_iter().map(|v| (name.to_owned(), v.to_owned(), format!("/apis/{name}/{v}")));
            paths.extend(all);
        }
        let mut discovery = Self::default();
        for (group, version, path) in paths {
            match api.find(ApiRequest::get(path)).await {
                Ok(Some(list)) => discovery.add(&group, &version, &list),
                // The group was removed meanwhile, or its aggregated server is down.
                Ok(None) => {}
                Err(error) if !group.is_empty() && error.has_status(503) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(discovery)
    }

    /// Reads only the group versions that a Compose project's objects use, which takes far fewer requests.
    ///
    /// # Errors
    /// As [`Discovery::load`].
    pub async fn load_for_projects(api: &ApiClient) -> Result<Self> {
        let mut discovery = Self::default();
        for group in ["", "apps", "batch", "networking.k8s.io"] {
            let path = if group.is_empty() { "/api/v1".to_owned() } else { format!("/apis/{group}/v1") };
            discovery.add(group, "v1", &api.json(ApiRequest::get(path)).await?);
        }
        Ok(discovery)
    }

    /// Adds the resource types from one group version's discovery document.
    pub fn add(&mut self, group: &str, version: &str, list: &Value) {
        for entry in list["resources"].as_array().into_iter().flatten() {
            let text = |field: &str| entry[field].as_str().unwrap_or_default().to_owned();
            let texts = |field: &str| {
                let list = entry[field].as_array().into_iter().flatten();
                list.filter_map(|value| value.as_str().map(str::to_owned)).collect()
            };
            let plural = text("name");
            let kind = text("kind");
            if plural.contains('/') || plural.is_empty() {
                continue;
            }
            let singular = Some(text("singularName")).filter(|name| !name.is_empty());
            self.resources.push(Resource {
                group: group.to_owned(),
                version: version.to_owned(),
                singular: singular.unwrap_or_else(|| kind.to_lowercase()),
                plural,
                kind,
                short_names: texts("shortNames"),
                categories: texts("categories"),
                namespaced: entry["namespaced"].as_bool().unwrap_or(false),
                verbs: texts("verbs"),
            });
        }
    }

    /// Finds a resource type by a word: `deploy`, `deployment`, `Deployments`, `deployments.apps`,
    /// `deployments.v1.apps`.
    ///
    /// # Errors
    /// When the server has no such type; the message suggests one with a similar name.
    pub fn find(&self, word: &str) -> Result<&Resource> {
        let lower = word.to_lowercase();
        let names = |resource: &Resource, name: &str| {
            resource.plural == name
                || resource.singular == name
                || resource.short_names.iter().any(|short| short == name)
        };
        if let Some(found) = self.resources.iter().find(|resource| names(resource, &lower)) {
            return Ok(found);
        }
        if let Some((name, rest)) = lower.split_once('.') {
            let is_match = |resource: &&Resource| {
                names(resource, name) && (resource.group == rest || join(&resource.version, &resource.group) == rest)
            };
            if let Some(found) = self.resources.iter().find(is_match) {
                return Ok(found);
            }
        }
        let similar = self.resources.iter().find(|resource| {
            let plural = resource.plural.as_str();
            let word = lower.as_str();
            word.len() > 2 && (plural.starts_with(word) || word.starts_with(plural.trim_end_matches('s')))
        });
        match similar {
            Some(similar) => Err(Error::NotFound(format!(
                "the server doesn't have a resource type {word:?}; available types: {}",
                similar.qualified()
            ))),
            None => Err(Error::NotFound(format!("the server doesn't have a resource type {word:?}"))),
        }
    }

    /// Returns the types that can be watched, once for each version.
    pub fn watchable(&self) -> impl Iterator<Item = &Resource> {
        self.resources.iter().filter(|resource| resource.supports("watch"))
    }

    /// Returns the listable resource types of a category such as `all`, each once.
    pub fn category(&self, category: &str) -> Vec<&Resource> {
        let mut found: Vec<&Resource> = Vec::new();
        for resource in &self.resources {
            let is_duplicate = found.iter().any(|have| have.group == resource.group && have.plural == resource.plural);
            if !is_duplicate && resource.supports("list") && resource.categories.iter().any(|have| have == category) {
                found.push(resource);
            }
        }
        found
    }

    /// Finds a resource type by the `apiVersion` and `kind` of an object.
    ///
    /// # Errors
    /// When the server does not serve the kind in this version; the message names the versions that
    /// it serves.
    pub fn of_kind(&self, api_version: &str, kind: &str) -> Result<&Resource> {
        let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
        let exact = |r: &&Resource| r.kind == kind && r.group == group && r.version == version && r.supports("get");
        if let Some(found) = self.resources.iter().find(exact) {
            return Ok(found);
        }
        let others = self.resources.iter().filter(|r| r.kind == kind && r.supports("get"));
        let others: Vec<_> = others
            .map(|r| if r.group.is_empty() { r.version.clone() } else { format!("{}/{}", r.group, r.version) })
            .collect();
        let similar = |r: &&Resource| r.kind.eq_ignore_ascii_case(kind.trim()) && r.supports("get");
        if others.is_empty()
            && let Some(suggestion) = self.resources.iter().find(similar)
        {
            return Err(Error::NotFound(format!(
                "no matches for kind {kind:?} in version {api_version:?}: did you mean {}?",
                suggestion.kind
            )));
        }
        if others.is_empty() {
            return Err(Error::NotFound(format!(
                "no matches for kind {kind:?} in version {api_version:?}: the server does not serve it"
            )));
        }
        Err(Error::NotFound(format!(
            "no matches for kind {kind:?} in version {api_version:?}: it is available in {}",
            others.join(", ")
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn sample() -> Discovery {
        let mut discovery = Discovery::default();
        let verbs = json!(["get", "list"]);
        let core = json!({"resources": [
            {"name": "pods", "singularName": "pod", "namespaced": true, "kind": "Pod", "shortNames": ["po"],
             "categories": ["all"], "verbs": verbs},
            {"name": "pods/log", "namespaced": true, "kind": "Pod", "verbs": ["get"]},
            {"name": "nodes", "singularName": "", "namespaced": false, "kind": "Node", "shortNames": ["no"],
             "verbs": verbs},
        ]});
        discovery.add("", "v1", &core);
        let apps = json!({"resources": [
            {"name": "deployments", "singularName": "deployment", "namespaced": true, "kind": "Deployment",
             "shortNames": ["deploy"], "categories": ["all"], "verbs": verbs},
        ]});
        discovery.add("apps", "v1", &apps);
        discovery
    }

    #[test]
    fn resources_are_found_by_any_of_their_names() {
        let discovery = sample();
        for word in ["deploy", "deployment", "deployments", "Deployment", "deployments.apps", "deploy.v1.apps"] {
            assert_eq!(discovery.find(word).expect(word).kind, "Deployment");
        }
        assert_eq!(discovery.find("node").expect("its singular is the kind").plural, "nodes");
        let unknown = discovery.find("deploymints").expect_err("unknown").to_string();
        assert_eq!(unknown, "the server doesn't have a resource type \"deploymints\"");
        let near = discovery.find("podes").expect_err("unknown").to_string();
        assert_eq!(near, "the server doesn't have a resource type \"podes\"; available types: pods");
        assert!(discovery.find("pods/log").is_err() && discovery.find("").is_err());
    }

    #[test]
    fn kinds_and_categories_are_found() {
        let discovery = sample();
        let all: Vec<_> = discovery.category("all").iter().map(|resource| resource.plural.clone()).collect();
        assert_eq!(all, ["pods", "deployments"]);
        assert!(discovery.of_kind("apps/v1", "Deployment").is_ok());
        let old = discovery.of_kind("apps/v1beta1", "Deployment").expect_err("old").to_string();
        assert!(old.ends_with("it is available in apps/v1"), "{old}");
        assert!(discovery.of_kind("v1", "Nope").is_err());
        let cased = discovery.of_kind("apps/v1", "deployment").expect_err("another word").to_string();
        assert!(cased.ends_with("did you mean Deployment?"), "{cased}");
    }

    #[test]
    fn paths_and_names_are_kubernetes() {
        let discovery = sample();
        let deploy = discovery.find("deploy").expect("known");
        assert_eq!(deploy.path(Some("shop"), Some("web")), "/apis/apps/v1/namespaces/shop/deployments/web");
        assert_eq!(deploy.path(None, None), "/apis/apps/v1/deployments");
        assert_eq!(deploy.object_ref("web"), "deployment.apps/web");
        let node = discovery.find("no").expect("known");
        assert_eq!(node.path(Some("shop"), Some("a/b")), "/api/v1/nodes/a%2Fb");
        assert_eq!(node.object_ref("n"), "node/n");
    }
}
