//! The Releases of one project in the API, and their records.

use crate::api::{ApiClient, ApiRequest, encode, path_of};
use crate::errors::{Error, Result, WithContext as _};
use crate::typed;
use crate::variables::secrets_of_record;
use serde_json::{Value, json};
use std::collections::BTreeMap;
pub use steersman_application::releases::ACCESS_NAMESPACE;
use steersman_application::releases::{
    API_VERSION, DROP_HOSTS, Entry, NO_SITE_CHECKS, RELEASE, Record, RecordName, Reference, Release, Spec, WRITTEN_BY,
    content, name_of,
};
use steersman_domain::dynamic::DynamicKind;
use steersman_domain::object::from_value;
use steersman_domain::{Kind, Secret};

/// The releases of a project.
#[derive(Clone, Copy)]
pub struct History<'a> {
    pub api: &'a ApiClient,
    pub namespace: &'a str,
    pub project: &'a str,
}

/// The checks that a release skips. By default it skips none.
#[derive(Clone, Debug, Default)]
pub struct Waivers {
    /// The hostnames that the release may stop serving although they have visitors.
    pub dropped_hosts: Vec<String>,
    /// Judge the release by its pods alone.
    pub no_site_checks: bool,
}

impl Waivers {
    pub(crate) fn may_drop(&self, host: &str) -> bool {
        self.dropped_hosts.iter().any(|dropped| dropped.eq_ignore_ascii_case(host))
    }

    fn annotations(&self) -> BTreeMap<&'static str, String> {
        let mut annotations = BTreeMap::new();
        if !self.dropped_hosts.is_empty() {
            annotations.insert(DROP_HOSTS, self.dropped_hosts.join(",").to_ascii_lowercase());
        }
        if self.no_site_checks {
            annotations.insert(NO_SITE_CHECKS, "true".to_owned());
        }
        annotations
    }
}

/// Returns the path of the Releases or the Previews of a namespace.
pub fn collection(kind: &DynamicKind, namespace: &str) -> String {
    let mut path = format!("/apis/{API_VERSION}/namespaces/");
    encode(namespace, &mut path);
    format!("{path}/{}", kind.plural)
}

/// Has the server define the kinds Release and Preview, unless it has them.
pub(crate) async fn define_kinds(api: &ApiClient, namespace: &str) -> Result<()> {
    let call = ApiRequest::post(format!("/apis/{API_VERSION}/releasekinds"), &json!({})).query("namespace", namespace);
    if api.find(call).await?.is_none() {
        return Err(Error::Unsupported(
            "the server is Kubernetes or an earlier release of steer, and has no releases: use `steer apply --wait`"
                .to_owned(),
        ));
    }
    Ok(())
}

/// Returns the Releases of a namespace as the server has them. A cluster that has never had one lacks the kind.
pub async fn list_json(api: &ApiClient, namespace: &str) -> Result<Vec<Value>> {
    match api.list(&ApiRequest::get(collection(&RELEASE, namespace))).await {
        Err(error) if error.has_status(404) => Ok(Vec::new()),
        listed => listed,
    }
}

pub fn decode(release: &Value) -> Result<Release> {
    from_value(release).with_context(|| "cannot read a release")
}

/// Returns the author of a release. A grant has the name that it was given, without that of its service account.
pub fn author(release: &Release) -> &str {
    let account = release.spec.author.strip_prefix("system:serviceaccount:").and_then(|rest| rest.split_once(':'));
    match account {
        Some((namespace, name)) if namespace == ACCESS_NAMESPACE => name,
        Some(_) | None => &release.spec.author,
    }
}

/// Returns the number of the next release. Its name is unique, so only one client gets it.
pub fn next_number(releases: &[Release]) -> u64 {
    releases.iter().map(|release| release.spec.number).max().unwrap_or(0) + 1
}

impl History<'_> {
    pub(super) fn path(&self, release: &Release) -> String {
        format!("{}/{}", collection(&RELEASE, self.namespace), release.metadata.name)
    }

    /// Returns the releases, the oldest first.
    pub async fn list(&self) -> Result<Vec<Release>> {
        let all: Result<Vec<Release>> = list_json(self.api, self.namespace).await?.iter().map(decode).collect();
        let mut own: Vec<Release> = all?.into_iter().filter(|release| release.spec.project == self.project).collect();
        own.sort_by_key(|release| release.spec.number);
        Ok(own)
    }

    /// Returns whether another client has created a release after these were listed.
    pub(crate) async fn has_grown_since(&self, earlier: &[Release]) -> bool {
        self.list().await.is_ok_and(|all| next_number(&all) > next_number(earlier))
    }

    /// Creates a release. Returns `None` if another client has taken its number.
    pub async fn create(&self, spec: &Spec, waivers: &Waivers) -> Result<Option<Release>> {
        self.create_annotated(spec, waivers, BTreeMap::new()).await
    }

    /// Like [`Self::create`], with further annotations.
    pub(crate) async fn create_annotated(
        &self,
        spec: &Spec,
        waivers: &Waivers,
        mut annotations: BTreeMap<String, String>,
    ) -> Result<Option<Release>> {
        annotations.extend(waivers.annotations().into_iter().map(|(key, value)| (key.to_owned(), value)));
        match self.api.json(self.creation(spec, &annotations)).await {
            Ok(created) => decode(&created).map(Some),
            Err(error) if error.has_status(409) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Fails if the user may not create a release. There is nothing to check before the kind and the namespace exist.
    pub(crate) async fn check_creation(&self, spec: &Spec, annotations: BTreeMap<String, String>) -> Result<()> {
        self.api.find(self.creation(spec, &annotations).query("dryRun", "All")).await.map(drop)
    }

    fn creation(&self, spec: &Spec, annotations: &BTreeMap<String, String>) -> ApiRequest {
        let metadata = json!({"name": name_of(self.project, spec.number), "annotations": annotations});
        let body =
            json!({"apiVersion": API_VERSION, "kind": RELEASE.kind.as_str(), "metadata": metadata, "spec": spec});
        ApiRequest::post(collection(&RELEASE, self.namespace), &body).idempotent().query("fieldManager", "steer")
    }

    /// Sends the objects of a new release, which starts it. If that fails, the release is deleted again.
    pub async fn send(&self, release: &Release, record: &Record) -> Result<()> {
        let sending = async {
            self.remove_stale_record(release).await?;
            for secret in record.to_secrets(release, RecordName::Manifests)? {
                let call = ApiRequest::post(path_of(Kind::Secret, Some(self.namespace)), &json!(secret));
                self.api.json(call.idempotent().query("fieldManager", "steer")).await?;
            }
            Ok::<_, Error>(())
        };
        let Err(error) = sending.await else { return Ok(()) };
        if self.withdraw(release).await {
            return Err(error.context("cannot store the objects of the release, so nothing was changed"));
        }
        Err(error.context("cannot store the objects of the release: `steer releases` shows whether it started"))
    }

    /// Deletes the record that an earlier release with the same name left behind, as after an incomplete restore.
    async fn remove_stale_record(&self, release: &Release) -> Result<()> {
        let mut stale = Vec::new();
        for name in RecordName::Manifests.secret_names(&release.metadata.name) {
            let path = format!("{}/{name}", path_of(Kind::Secret, Some(self.namespace)));
            let found = self.api.find(ApiRequest::get(path.clone())).await?;
            if !found.is_some_and(|secret| typed::metadata(&secret).annotations.contains_key(WRITTEN_BY)) {
                break;
            }
            stale.push(path);
        }
        // The first part goes last, so that an interrupted cleanup is noticed the next time.
        for path in stale.into_iter().rev() {
            self.api.find(ApiRequest::delete(path, &json!({})).idempotent()).await?;
        }
        Ok(())
    }

    /// Returns the content of an object in the namespace, unless it does not exist.
    pub(crate) async fn live(&self, reference: &Reference) -> Result<Option<Value>> {
        let Some(kind) = reference.released_kind() else { return Ok(None) };
        let root = if kind.group.is_empty() { "api" } else { "apis" };
        let mut path = format!("/{root}/{}/namespaces/", kind.api_version);
        encode(self.namespace, &mut path);
        path.push_str(&format!("/{}/", kind.plural));
        encode(&reference.name, &mut path);
        Ok(self.api.find(ApiRequest::get(path)).await?.map(content))
    }

    /// Returns the live version of each object in a record, leaving out those that no longer exist. It also includes the
    /// Secrets from which the live workloads read their variables.
    pub(super) async fn live_objects(&self, record: &Record) -> Result<Record> {
        let mut live = Record::default();
        self.add_live(record.objects.iter().map(|entry| entry.reference.clone()).collect(), &mut live).await?;
        let mut secrets = secrets_of_record(&live);
        live.objects.iter().for_each(|entry| _ = secrets.remove(&entry.reference));
        self.add_live(secrets.into_iter().collect(), &mut live).await?;
        Ok(live)
    }

    async fn add_live(&self, references: Vec<Reference>, live: &mut Record) -> Result<()> {
        for reference in references {
            let manifest = self.live(&reference).await?;
            live.objects.extend(manifest.map(|manifest| Entry { reference, stage: 0, manifest }));
        }
        Ok(())
    }

    /// Deletes a release that the controller has not started. Returns whether it has.
    pub(super) async fn withdraw(&self, release: &Release) -> bool {
        let Ok(Ok(latest)) = self.api.json(ApiRequest::get(self.path(release))).await.map(|json| decode(&json)) else {
            return false;
        };
        if latest.phase() != Default::default() {
            return false;
        }
        let preconditions = json!({"resourceVersion": latest.metadata.resource_version});
        let options = json!({"kind": "DeleteOptions", "apiVersion": "v1", "preconditions": preconditions});
        self.api.json(ApiRequest::delete(self.path(release), &options)).await.is_ok()
    }

    /// Returns the objects of a release, unless they never arrived, were deleted, or have forged routes.
    pub async fn record(&self, release: &Release) -> Result<Option<Record>> {
        let mut secrets: Vec<Secret> = Vec::new();
        for name in RecordName::Manifests.secret_names(&release.metadata.name) {
            let path = format!("{}/{name}", path_of(Kind::Secret, Some(self.namespace)));
            let secret = match self.api.find(ApiRequest::get(path)).await {
                Err(error) if error.has_status(403) => {
                    return Err(
                        error.context("a release's objects are stored in Secrets, which require the `edit` role")
                    );
                }
                found => found?,
            };
            let Some(secret) = secret else { break };
            secrets.push(from_value(&secret)?);
        }
        Ok(Record::from_secrets(&secrets).filter(|record| release.authorizes_routes(record, RecordName::Manifests)))
    }
}
