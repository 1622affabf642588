//! API discovery: groups, versions, and resources with their short names and subresources.

mod catalog;

use crate::call::Call;
use crate::wire::body::Body;
use crate::wire::error::bytes_response;
use crate::wire::negotiate::{self, Format};
use catalog::{Catalog, Group, Listed};
use http::{Response, StatusCode};
use serde_json::{Value, json};
use steersman_apiserver::status::Failure;
use steersman_domain::KubernetesVersion;
use steersman_kubernetes::Gvk;

impl Call<'_> {
    pub(super) fn accepted_format(&self) -> Result<Format, Failure> {
        negotiate::format(self.headers).ok_or_else(Failure::not_acceptable)
    }

    /// Returns the groups with the `wanted` names, if the client accepts JSON.
    async fn groups(&self, wanted: &(dyn Fn(&str) -> bool + Sync)) -> Result<Vec<Group>, Failure> {
        self.accepted_format()?;
        let definitions = self.server().definitions().await?;
        let mut catalog = Catalog::new(self.api().kubernetes_version(), &definitions, wanted);
        for api in self.service.remote_apis().await?.values() {
            if wanted(&api.group) && !catalog.contains(&api.group, &api.version) {
                catalog.add_remote(&api.group, &api.version, self.service.remote_resources(api).await.as_deref());
            }
        }
        Ok(catalog.into_groups())
    }

    /// `GET /` lists the paths.
    pub(crate) async fn api_paths(&self) -> Result<Response<Body>, Failure> {
        let mut paths: Vec<String> = ["/api", "/api/v1", "/apis"].map(str::to_owned).into();
        for group in self.groups(&|name| !name.is_empty()).await? {
            paths.push(format!("/apis/{}", group.name));
            paths.extend(group.versions.iter().map(|(version, _)| format!("/apis/{}/{version}", group.name)));
        }
        paths.extend(["/healthz", "/livez", "/openapi/v2", "/openapi/v3", "/readyz", "/version"].map(str::to_owned));
        Ok(self.json(StatusCode::OK, &json!({"paths": paths})))
    }

    /// `GET /api` lists the versions of the core group.
    pub(crate) async fn core_versions(&self) -> Result<Response<Body>, Failure> {
        if let Format::Aggregated(version) = self.accepted_format()? {
            return Ok(aggregated(&self.groups(&str::is_empty).await?, version));
        }
        let versions = json!({"kind": "APIVersions", "versions": ["v1"],
            "serverAddressByClientCIDRs": [{"clientCIDR": "0.0.0.0/0", "serverAddress": ""}]});
        Ok(self.json(StatusCode::OK, &versions))
    }

    /// `GET /apis` lists all other groups.
    pub(crate) async fn api_groups(&self) -> Result<Response<Body>, Failure> {
        let groups = self.groups(&|name| !name.is_empty()).await?;
        if let Format::Aggregated(version) = self.format {
            return Ok(aggregated(&groups, version));
        }
        let groups: Value = groups.iter().map(Group::summary).collect();
        Ok(self.json(StatusCode::OK, &json!({"kind": "APIGroupList", "apiVersion": "v1", "groups": groups})))
    }

    /// Returns a group and its versions.
    pub(crate) async fn api_group(&self, name: &str) -> Result<Response<Body>, Failure> {
        let groups = self.groups(&|other| other == name).await?;
        let mut group = groups.first().ok_or_else(Failure::no_such_path)?.summary();
        (group["kind"], group["apiVersion"]) = (json!("APIGroup"), json!("v1"));
        Ok(self.json(StatusCode::OK, &group))
    }

    /// Returns the resources of a version of a group.
    pub(crate) async fn api_resources(&self, group: &str, version: &str) -> Result<Response<Body>, Failure> {
        self.accepted_format()?;
        let definitions = self.server().definitions().await?;
        let groups = Catalog::new(self.api().kubernetes_version(), &definitions, &|other| other == group).into_groups();
        let mut versions = groups.iter().flat_map(|group| &group.versions);
        let Some((_, resources)) = versions.find(|(name, _)| name == version) else {
            return Box::pin(self.aggregate(Body::empty())).await;
        };
        let list = json!({"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": Gvk::new(group, version, "").api_version(),
            "resources": resources.iter().flat_map(Listed::entries).collect::<Value>()});
        Ok(self.json(StatusCode::OK, &list))
    }

    /// Returns the version of the server.
    pub(crate) fn version(&self) -> Result<Response<Body>, Failure> {
        self.accepted_format()?;
        Ok(self.json(StatusCode::OK, &version(self.api().kubernetes_version())))
    }
}

fn version(served: KubernetesVersion) -> Value {
    json!({"major": "1", "minor": served.minor().to_string(), "gitVersion": format!("v{served}.0+steersman-{}", env!("CARGO_PKG_VERSION")),
    "gitCommit": "", "gitTreeState": "clean", "buildDate": "1970-01-01T00:00:00Z", "goVersion": "none", "compiler": "rustc",
    "platform": format!("{}/{}", std::env::consts::OS, match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    })})
}

fn aggregated(groups: &[Group], version: &'static str) -> Response<Body> {
    let value = json!({"kind": "APIGroupDiscoveryList", "apiVersion": format!("apidiscovery.k8s.io/{version}"),
        "metadata": {}, "items": groups.iter().map(Group::aggregated).collect::<Value>()});
    let media_type = match version {
        "v2" => "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList",
        _ => "application/json;g=apidiscovery.k8s.io;v=v2beta1;as=APIGroupDiscoveryList",
    };
    bytes_response(StatusCode::OK, media_type, value.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_kubernetes::schema::KINDS;

    fn entries(group: &str, version: &str) -> Vec<Value> {
        let groups = Catalog::new(KubernetesVersion::LATEST, &Default::default(), &|name| name == group).into_groups();
        let versions = groups.iter().flat_map(|group| &group.versions).filter(|(name, _)| name == version);
        versions.flat_map(|(_, resources)| resources).flat_map(Listed::entries).collect()
    }

    #[test]
    fn every_served_kind_is_in_a_group() {
        for kind in KINDS.iter().filter(|k| !k.plural.is_empty()) {
            assert!(entries(kind.group, kind.version).iter().any(|r| r["name"] == kind.plural), "{}", kind.plural);
        }
        assert!(entries("nothing.example", "v1").is_empty());
    }

    #[test]
    fn subresources_name_the_group_of_their_body() {
        let core = entries("", "v1");
        let find = |name: &str| core.iter().find(|r| r["name"] == name).expect(name);
        let eviction = find("pods/eviction");
        assert_eq!(
            (&eviction["group"], &eviction["version"], &eviction["kind"]),
            (&json!("policy"), &json!("v1"), &json!("Eviction"))
        );
        assert_eq!(find("pods")["shortNames"], json!(["po"]));
        assert_eq!(entries("apps", "v1")[1]["group"], "autoscaling");
    }
}
