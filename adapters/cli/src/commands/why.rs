//! `steer why`: names the causes of failures, of one object or of all. It works on Kubernetes and on dumps too.

mod connection;
mod details;
mod outage;
mod published;
mod route;
mod servers;
mod verdict;
mod watch;

use crate::client::{Api, ApiRequest, Discovery, Resource, TargetFlags, has_status};
use crate::dump::Dump;
use crate::errors::AlreadyPrinted;
use crate::lookup::{self, Located};
use crate::out;
use crate::point_in_time::PointInTime;
use anyhow::{Context as _, ensure};
use clap::Args;
use connection::ConnectionFlags;
use details::ReadPoint;
use serde::Deserialize;
use serde_json::Value;
use std::path::PathBuf;
use steersman_compose::PROJECT_LABEL;
use steersman_diagnosis::{Diagnosis, Subject, examine};
use steersman_domain::views::decode;
use steersman_domain::{Key, Kind};
use steersman_projects::api::path_of;
use steersman_projects::diagnosis::ApiReader;
use steersman_projects::typed;
use steersman_projects::workloads::selector_of;

/// The arguments of `why`.
#[derive(Debug, Args)]
pub struct Why {
    /// The NAME of a service or workload, TYPE/NAME, TYPE NAME, or a URL served by an Ingress or route. Default: the
    /// whole cluster, or the namespace given with --namespace
    #[arg(value_name = "RESOURCE", num_args = 1..=2)]
    what: Vec<String>,
    /// Examine the workloads, Services and pods that match this label selector, or the matching objects of TYPE
    #[arg(short = 'l', long, conflicts_with_all = ["files", "to", "scores"])]
    selector: Option<String>,
    /// Show the state as of a revision, a timestamp (2006-01-02T15:04:05Z) or a duration ago (10m)
    #[arg(long, value_name = "WHEN")]
    at: Option<PointInTime>,
    /// Read the output of `kubectl get -o yaml` or `kubectl cluster-info dump` instead of a cluster; can be repeated
    #[arg(short, long = "filename", value_name = "FILE|DIR|-", conflicts_with_all = ["at", "to", "scores", "kubeconfig", "context", "environment"])]
    files: Vec<PathBuf>,
    /// Show the scheduler's scores for the pod, or for one of a workload's pods
    #[arg(long, requires = "what", conflicts_with_all = ["output", "to"])]
    scores: bool,
    /// Exit with 1 if the object has an error. This is the default if you do not specify an object
    #[arg(long)]
    exit_code: bool,
    /// Keep running, and print findings as they appear and as they are resolved
    #[arg(short, long, conflicts_with_all = ["at", "files", "to", "scores", "exit_code"])]
    watch: bool,
    /// Output format
    #[arg(short, long, value_name = "FORMAT", value_parser = ["json"])]
    output: Option<String>,
    #[command(flatten)]
    connection: ConnectionFlags,
    #[command(flatten)]
    target: TargetFlags,
    /// Use all namespaces. This is the default if you do not specify an object or a selector
    #[arg(short = 'A', long, conflicts_with_all = ["namespace", "environment"], help_heading = "Cluster")]
    all_namespaces: bool,
}

/// Runs `why`.
///
/// # Errors
/// When the server rejects the request, or with [`AlreadyPrinted`] when the findings decide the exit code.
pub async fn run(args: Why) -> anyhow::Result<()> {
    ensure!(
        !args.all_namespaces || !args.is_named(),
        "a name cannot be combined with --all-namespaces: specify the namespace, or use a selector"
    );
    if !args.files.is_empty() {
        return args.of_dump().await;
    }
    if args.watch {
        return Box::pin(watch::run(&args)).await;
    }
    let flags = &args.target.client;
    let mirror = Api::mirror(flags).await;
    let is_wide = args.what.is_empty() && args.selector.is_none() && !args.connection.is_set();
    if let Some(mirror) = mirror.as_ref().filter(|_| is_wide && (args.at.is_some() || args.target.namespace.is_none()))
    {
        return args.of_mirror(mirror).await;
    }
    let api = if args.at.is_some() { Api::with_history(flags).await? } else { Api::new(flags)? };
    if let Some(url) = args.url() {
        ensure!(
            args.at.is_none() && !args.connection.is_set() && !args.scores,
            "a URL cannot be combined with --at, --to or --scores"
        );
        return args.exit_status(&route::explain_url(&api, url, args.output.is_some()).await?);
    }
    if let Some(mirror) = &mirror
        && args.at.is_none()
        && outage::is_away(&api).await
    {
        return args.of_cluster(mirror, &outage::last_state(mirror).await?).await;
    }
    let recorder = mirror.as_ref().unwrap_or(&api);
    let reader = match &args.at {
        Some(at) => at.reader(&api, recorder).await?,
        None => ApiReader::new(&api, recorder),
    };
    args.of_cluster(&api, &reader).await
}

fn scope(namespace: Option<&str>) -> Subject {
    namespace.map_or(Subject::Cluster, |namespace| Subject::Namespaces(vec![namespace.into()]))
}

/// Returns the namespace of a user who may not list all. That of the project in this folder replaces the kubeconfig's if
/// the user may list only the former.
async fn own_namespace(api: &Api, target: &TargetFlags) -> String {
    let may_list = async |namespace: &str| {
        api.json(ApiRequest::get(path_of(Kind::Pod, Some(namespace))).query("limit", "1")).await.is_ok()
    };
    match lookup::project_namespace(target) {
        Some(project) if !may_list(&api.namespace).await && may_list(&project).await => project,
        _ => api.namespace.clone(),
    }
}

impl Why {
    /// Returns whether the arguments name one object or one URL.
    fn is_named(&self) -> bool {
        !self.what.is_empty() && self.selector.is_none()
    }

    fn url(&self) -> Option<&str> {
        match &self.what[..] {
            [url] if url.contains("://") => Some(url),
            _ => None,
        }
    }

    fn report(&self, diagnosis: &Diagnosis, details: &str) -> anyhow::Result<()> {
        match () {
            () if self.output.is_some() => out::println(serde_json::to_string_pretty(diagnosis)?)?,
            () if diagnosis.findings.is_empty() => {
                out::print_escaped(&format!("{}\n{diagnosis}{details}", verdict::without_findings(diagnosis)))?;
            }
            () if self.is_named() => out::print_escaped(&format!("{diagnosis:#}{details}"))?,
            () => out::print_escaped(&diagnosis.to_string())?,
        }
        self.exit_status(diagnosis)
    }

    fn exit_status(&self, diagnosis: &Diagnosis) -> anyhow::Result<()> {
        match diagnosis.has_errors() && (self.exit_code || !self.is_named()) {
            true => Err(AlreadyPrinted(diagnosis.findings.len()).into()),
            false => Ok(()),
        }
    }

    /// Returns the namespace of the flags if it exists. Without one, returns as much as the user may list.
    async fn readable_scope(&self, api: &Api, revision: &str) -> anyhow::Result<Subject> {
        let mut namespace = self.target.namespace.clone();
        match api.json(ApiRequest::get(path_of(Kind::Pod, namespace.as_deref())).query("limit", "1")).await {
            Err(error) if !has_status(&error, 403) => return Err(error.into()),
            Err(error) if self.all_namespaces => return Err(error.into()),
            Err(_) if namespace.is_none() => {
                let own = own_namespace(api, &self.target).await;
                out::eprintln(format!("note: you may not list all pods, so only the namespace {own} is shown"));
                namespace = Some(own);
            }
            _ => {}
        }
        if let Some(name) = &namespace {
            let found = api.json(ApiRequest::get(format!("/api/v1/namespaces/{name}")).at(revision)).await;
            found.err().filter(|error| has_status(error, 404)).map_or(Ok(()), Err)?;
        }
        Ok(scope(namespace.as_deref()))
    }

    async fn of_cluster(&self, api: &Api, reader: &ApiReader<'_>) -> anyhow::Result<()> {
        if let Some(selector) = &self.selector {
            return match self.selection(api, reader, selector).await? {
                Subject::Selection(objects) if objects.is_empty() && self.output.is_none() => {
                    out::eprintln("No resources found");
                    Ok(())
                }
                subject => self.report(&examine(reader, &subject, reader.now).await, ""),
            };
        }
        if self.is_named() {
            return self.of_object(api, reader).await;
        }
        ensure!(!self.connection.is_set(), "a connection starts at a pod: write `steer why pod/NAME --to …`");
        let subject = match self.readable_scope(api, &reader.revision).await {
            Ok(subject) => subject,
            Err(error) if has_status(&error, 404) => return Err(error),
            Err(error) => {
                // A server that returns no objects may still tell why.
                let mut diagnosis = Diagnosis::default();
                diagnosis.findings = servers::findings(api).await;
                if diagnosis.findings.is_empty() {
                    return Err(error);
                }
                out::eprintln(format!("note: no object was examined: {error:#}"));
                return self.report(&diagnosis, "");
            }
        };
        let mut diagnosis = examine(reader, &subject, reader.now).await;
        if subject == Subject::Cluster && self.at.is_none() {
            diagnosis.findings.splice(0..0, servers::findings(api).await);
        }
        self.report(&diagnosis, "")
    }

    /// Returns the objects that match a selector. The namespace of the project counts if the usual one has none.
    async fn selection(&self, api: &Api, reader: &ApiReader<'_>, selector: &str) -> anyhow::Result<Subject> {
        let select = async |namespace: Option<&str>| {
            lookup::selected(api, &self.what, selector, namespace, &reader.revision).await
        };
        let usual = self.target.namespace(&api.namespace);
        let mut found = select(if self.all_namespaces { None } else { Some(usual.as_str()) }).await?;
        if found.is_empty()
            && let Some(namespace) = lookup::project_namespace(&self.target)
        {
            found = select(Some(namespace.as_str())).await.unwrap_or_default();
        }
        let mut objects = Vec::new();
        for (resource, object) in &found {
            if let Subject::Object(object) = reader.subject(resource, object).await? {
                objects.push(object);
            }
        }
        Ok(Subject::Selection(objects))
    }

    /// A mirror has all objects in memory, which saves the lists.
    async fn of_mirror(&self, mirror: &Api) -> anyhow::Result<()> {
        let request = ApiRequest::get("/apis/steersman.io/v1/diagnosis");
        let request = request.query("at", self.at.as_ref().map(PointInTime::to_query).unwrap_or_default());
        let request = request.query("namespace", self.target.namespace.clone().unwrap_or_default());
        self.report(&serde_json::from_value(mirror.json(request).await?)?, "")
    }

    async fn of_dump(&self) -> anyhow::Result<()> {
        let dump = Dump::read(&self.files)?;
        let namespace = self.target.namespace.as_deref();
        let subject = match self.what.join("/").split_once('/') {
            Some((kind, name)) => Subject::Object(dump.find(kind, namespace, name)?),
            None if self.what.is_empty() => scope(namespace),
            None => {
                let mut kinds = lookup::NAMED_KINDS.iter();
                let found = kinds.find_map(|kind| dump.find(kind.info().plural, namespace, &self.what[0]).ok());
                Subject::Object(
                    found.context("the dump has no workload with that name: specify the object as TYPE/NAME")?,
                )
            }
        };
        self.report(&examine(&dump, &subject, dump.time).await, "")
    }

    async fn of_object(&self, api: &Api, reader: &ApiReader<'_>) -> anyhow::Result<()> {
        let discovery = Discovery::load(api).await?;
        let Located { resource, namespace, name } =
            lookup::one(api, &discovery, &self.target, &self.what, &reader.revision).await?;
        let pod = resource.is("", "Pod").then(|| Key::new(Kind::Pod, &namespace, &name));
        if let Some(connection) = self.connection.connection(pod.clone(), &discovery)? {
            return self.connection.explain(api, &connection, &reader.revision, self.output.is_some()).await;
        }
        let point = ReadPoint { now: reader.now.secs(), revision: &reader.revision, recorder: reader.recorder };
        let object = match api.json(point.get(&resource.path(Some(&namespace), Some(&name)))).await {
            Err(error) if has_status(&error, 404) && pod.is_some() && self.output.is_none() && !self.exit_code => {
                return out::print_escaped(
                    &details::explain_missing_pod(api, &namespace, &name, point).await?.ok_or(error)?,
                );
            }
            object => object?,
        };
        let subject = reader.subject(&resource, &object).await.context("the server's response is malformed")?;
        let diagnosis = examine(reader, &subject, reader.now).await;
        // The conditions and the Events of a Compose service are about objects that its author has not written.
        let is_service = lookup::is_bare(&self.what) && typed::metadata(&object).labels.contains_key(PROJECT_LABEL);
        let details = match pod {
            _ if self.output.is_some() => String::new(),
            None if is_service && !self.scores => return self.report(&diagnosis, ""),
            Some(_) => details::explain_pod(api, &object, self.scores, point).await,
            None => {
                details::explain_object(api, &resource, &object, point).await?
                    + &self.pods(api, &resource, &object, point).await
            }
        };
        self.report(&diagnosis, &format!("\n{details}"))
    }

    /// Counts the pods of an object, and explains the placement of one if that is the problem or was asked for.
    async fn pods(&self, api: &Api, resource: &Resource, object: &Value, point: ReadPoint<'_>) -> String {
        let metadata = typed::metadata(object);
        // A service that also selects by names has already reported its number of endpoints.
        let is_counted = metadata.annotations.contains_key(steersman_kubernetes::k4s::POD_NAMES);
        let Some(selector) = selector_of(resource, object).ok().filter(|_| !is_counted) else {
            return String::new();
        };
        let path = format!("/api/v1/namespaces/{}/pods", metadata.namespace);
        let Ok(pods) = api.list(&point.get(&path).query("labelSelector", selector)).await else { return String::new() };
        let ready = pods.iter().filter(|pod| decode::<ListedPod>(pod).is_ready()).count();
        let mut text = if pods.is_empty() {
            "It has no pods.\n".to_owned()
        } else {
            format!("Ready pods: {ready} of {}\n", pods.len())
        };
        let unplaced = pods.iter().find(|pod| decode::<ListedPod>(pod).spec.node_name.is_none());
        if let Some(pod) = unplaced.or(pods.first().filter(|_| self.scores)) {
            text += &format!("\n{}", details::explain_pod(api, pod, true, point).await);
        }
        text
    }
}

/// The few fields of a pod that are needed to count it. A workload can have too many pods to decode them whole.
#[derive(Default, Deserialize)]
#[serde(default)]
struct ListedPod {
    spec: ListedSpec,
    status: ListedStatus,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ListedSpec {
    node_name: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ListedStatus {
    phase: String,
    conditions: Vec<ListedCondition>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ListedCondition {
    #[serde(rename = "type")]
    kind: String,
    status: String,
}

impl ListedPod {
    /// Returns true if the pod is ready or has succeeded.
    fn is_ready(&self) -> bool {
        self.status.phase == "Succeeded"
            || self.status.conditions.iter().any(|it| it.kind == "Ready" && it.status == "True")
    }
}
