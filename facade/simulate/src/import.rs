//! A cluster as the start of a simulation, from its dump or its API. Only what decides on placement is kept, so that
//! pods need no configuration, images or drivers of that cluster.

use anyhow::Context as _;
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};
use steersman_cli::client::{Api, ApiRequest, ClientFlags, has_status};
use steersman_core::domain::{Key, Kind, Object, OwnerReference};
use steersman_core::simulation::SimulatedCluster;
use steersman_projects::files::Document;

/// The kinds that are imported, in the order of their creation. Limits come last, since they hold only for new pods.
const KINDS: [Kind; 12] = [
    Kind::Namespace,
    Kind::PriorityClass,
    Kind::PersistentVolume,
    Kind::PersistentVolumeClaim,
    Kind::Deployment,
    Kind::ReplicaSet,
    Kind::StatefulSet,
    Kind::DaemonSet,
    Kind::Pod,
    Kind::PodDisruptionBudget,
    Kind::LimitRange,
    Kind::ResourceQuota,
];
const POD_FIELDS: &str = "nodeName nodeSelector affinity tolerations topologySpreadConstraints priorityClassName \
    restartPolicy terminationGracePeriodSeconds hostNetwork hostname subdomain schedulingGates";
const CONTAINER_FIELDS: &str = "name image ports restartPolicy";

/// The objects of a cluster, ready to be created.
#[derive(Debug, Default)]
pub(crate) struct Import {
    objects: Vec<Value>,
    /// The exported nodes.
    pub(crate) nodes: Vec<Value>,
    /// The number of objects of each thing that is not simulated.
    left_out: BTreeMap<String, usize>,
    /// The bound claims, as `NAMESPACE/NAME`.
    claims: BTreeSet<String>,
    classes: BTreeSet<String>,
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// Returns some fields of an object, whose names are separated by spaces.
fn only(value: &Value, fields: &str) -> Value {
    let kept = fields.split_whitespace().filter_map(|field| Some((field.to_owned(), value.get(field)?.clone())));
    kept.collect::<Map<_, _>>().into()
}

fn kind_of(object: &Value) -> Option<Kind> {
    Kind::find_api(text(&object["apiVersion"]), text(&object["kind"]))
}

/// Returns whether an object comes from a cluster.
pub(crate) fn is_exported(object: &Value) -> bool {
    object["metadata"]["resourceVersion"].is_string()
}

/// Lists what a simulation needs from a cluster.
pub(crate) async fn fetch(flags: &ClientFlags) -> anyhow::Result<Vec<Document>> {
    let api = Api::new(flags)?;
    let mut documents = Vec::new();
    for info in [Kind::Node].iter().chain(&KINDS).map(|kind| kind.info()) {
        let path =
            format!("/{}/{}/{}", if info.group.is_empty() { "api" } else { "apis" }, info.api_version, info.plural);
        match api.list(&ApiRequest::get(path)).await {
            Ok(all) => documents.extend(all.into_iter().map(|object| Document { origin: api.server().into(), object })),
            Err(error) if has_status(&error, 403) => {
                return Err(error.context("a simulation requires access to all namespaces").into());
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(documents)
}

impl Import {
    /// Takes the exported objects out of some documents. If there are any, it reduces the other manifests too.
    pub(crate) fn take(documents: &mut Vec<Document>) -> Import {
        let mut import = Import::default();
        let exported: Vec<Value> = documents.extract_if(.., |it| is_exported(&it.object)).map(|it| it.object).collect();
        if exported.is_empty() {
            return import;
        }
        import.prepare(&exported, documents);
        for object in &exported {
            import.add(object);
        }
        import.objects.sort_by_key(|object| KINDS.iter().position(|kind| Some(*kind) == kind_of(object)));
        documents.retain_mut(|document| import.adapt(&mut document.object));
        import
    }

    /// Notes the claims and the classes that exist, and adds the namespaces and classes that objects imply.
    fn prepare(&mut self, exported: &[Value], manifests: &[Document]) {
        let of = |kind| exported.iter().filter(move |object| kind_of(object) == Some(kind));
        let names = |kind| of(kind).map(|object| text(&object["metadata"]["name"])).collect::<BTreeSet<_>>();
        let volumes = names(Kind::PersistentVolume);
        let bound =
            of(Kind::PersistentVolumeClaim).filter(|claim| volumes.contains(text(&claim["spec"]["volumeName"])));
        self.claims = bound
            .map(|it| format!("{}/{}", text(&it["metadata"]["namespace"]), text(&it["metadata"]["name"])))
            .collect();
        let all = exported.iter().chain(manifests.iter().map(|document| &document.object));
        let classes = all.clone().filter(|object| kind_of(object) == Some(Kind::PriorityClass));
        self.classes = classes.map(|class| text(&class["metadata"]["name"]).to_owned()).collect();
        for spec in of(Kind::Pod).map(|pod| &pod["spec"]) {
            let name = text(&spec["priorityClassName"]);
            if !name.is_empty() && !name.starts_with("system-") && self.classes.insert(name.into()) {
                let class = json!({"apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass", "metadata": {"name": name},
                    "value": spec["priority"]});
                self.objects.push(class);
            }
        }
        let namespaces: BTreeSet<&str> = all.filter_map(|object| object["metadata"]["namespace"].as_str()).collect();
        let namespace = |name| json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}});
        self.objects.extend(namespaces.into_iter().map(namespace));
    }

    fn leave_out(&mut self, what: impl Into<String>) {
        *self.left_out.entry(what.into()).or_default() += 1;
    }

    fn add(&mut self, object: &Value) {
        let meta = &object["metadata"];
        let spec = &object["spec"];
        let name = text(&meta["name"]);
        let mut new = only(object, "apiVersion kind spec value globalDefault preemptionPolicy");
        new["metadata"] = only(meta, "name namespace labels uid ownerReferences");
        match kind_of(object) {
            Some(Kind::Node) => return self.nodes.push(object.clone()),
            Some(Kind::Pod) if matches!(text(&object["status"]["phase"]), "Succeeded" | "Failed") => return,
            Some(Kind::ReplicaSet) if spec["replicas"] == 0 => return,
            Some(Kind::PriorityClass) if name.starts_with("system-") => return,
            Some(_) if meta["deletionTimestamp"].is_string() => {
                return self.leave_out("objects that are being deleted");
            }
            Some(Kind::Namespace) => {
                let labels = new["metadata"]["labels"].as_object_mut();
                labels.into_iter().for_each(|labels| labels.retain(|key, _| !key.starts_with("pod-security.")));
            }
            Some(Kind::PersistentVolume) => {
                new["spec"] = only(spec, "capacity accessModes nodeAffinity storageClassName volumeMode");
                new["spec"]["hostPath"] = json!({"path": format!("/{name}")});
                new["spec"]["claimRef"] = spec.get("claimRef").map(|claim| only(claim, "name namespace")).into();
            }
            Some(Kind::PersistentVolumeClaim)
                if self.claims.contains(&format!("{}/{name}", text(&meta["namespace"]))) =>
            {
                new["spec"] = only(spec, "accessModes resources volumeName storageClassName volumeMode");
            }
            Some(kind) if KINDS.contains(&kind) && kind != Kind::PersistentVolumeClaim => self.reduce(&mut new),
            _ => return self.leave_out(format!("objects of the kind {}", text(&object["kind"]))),
        }
        // The revisions of their pods have the hashes of another cluster.
        if matches!(kind_of(object), Some(Kind::StatefulSet | Kind::DaemonSet)) {
            new["spec"]["updateStrategy"] = json!({"type": "OnDelete"});
        }
        self.objects.push(new);
    }

    /// Reduces a manifest that is applied to the imported cluster. Returns whether it is simulated.
    fn adapt(&mut self, object: &mut Value) -> bool {
        let kind = kind_of(object);
        if matches!(kind, Some(Kind::StatefulSet | Kind::DaemonSet)) && object["spec"]["updateStrategy"].is_null() {
            object["spec"]["updateStrategy"] = json!({"type": "RollingUpdate"});
        }
        let is_simulated = kind.is_some_and(|kind| KINDS.contains(&kind) || kind == Kind::Job);
        match is_simulated {
            true => self.reduce(object),
            false => self.leave_out(format!("objects of the kind {}", text(&object["kind"]))),
        }
        is_simulated
    }

    /// Keeps only those fields of a pod or a template that decide on its placement.
    fn reduce(&mut self, object: &mut Value) {
        let namespace = object["metadata"]["namespace"].as_str().unwrap_or("default").to_owned();
        let name = text(&object["metadata"]["name"]).to_owned();
        if let Some(templates) = object.pointer_mut("/spec/volumeClaimTemplates").and_then(Value::as_array_mut) {
            let first = |template: &Value| format!("{namespace}/{}-{name}-0", text(&template["metadata"]["name"]));
            templates.retain(|template| self.claims.contains(&first(template)));
        }
        let is_pod = kind_of(object) == Some(Kind::Pod);
        let Some(spec) = object.pointer_mut(if is_pod { "/spec" } else { "/spec/template/spec" }) else { return };
        let mut new = only(spec, POD_FIELDS);
        for list in ["containers", "initContainers"].into_iter().filter(|list| spec[list].is_array()) {
            let reduce = |container: &Value| {
                let mut new = only(container, CONTAINER_FIELDS);
                new["resources"] = only(&container["resources"], "requests limits");
                new
            };
            new[list] = items(&spec[list]).iter().map(reduce).collect();
        }
        let claims = items(&spec["volumes"]).iter().filter(|volume| volume["persistentVolumeClaim"].is_object());
        let is_bound = |it: &&Value| {
            self.claims.contains(&format!("{namespace}/{}", text(&it["persistentVolumeClaim"]["claimName"])))
        };
        let (kept, lost): (Vec<&Value>, Vec<&Value>) = claims.partition(is_bound);
        new["volumes"] = json!(kept);
        let class = text(&spec["priorityClassName"]);
        let has_class = class.is_empty() || class.starts_with("system-") || self.classes.contains(class);
        let is_foreign = !matches!(text(&spec["schedulerName"]), "" | "default-scheduler");
        let gaps = [
            (!lost.is_empty(), "the volumes of pods and templates whose claims are not bound to a known volume"),
            (!has_class, "the priorities of pods and templates whose class is unknown"),
            (is_foreign, "custom schedulers in pods and templates"),
            (spec["runtimeClassName"].is_string(), "the RuntimeClasses of pods and templates"),
            (
                spec["resourceClaims"].is_array() || spec["resources"].is_object(),
                "pod-level resources in pods and templates",
            ),
        ];
        gaps.into_iter().filter(|(applies, _)| *applies).for_each(|(_, what)| self.leave_out(what));
        new.as_object_mut().filter(|_| !has_class).map(|fields| fields.remove("priorityClassName"));
        *spec = new;
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.objects.is_empty()
    }

    /// Creates the objects, with pods on their nodes. Returns all that the simulation leaves out.
    pub(crate) async fn create(&self, cluster: &SimulatedCluster) -> anyhow::Result<Vec<String>> {
        let mut left_out = self.left_out.clone();
        let mut owners: BTreeMap<&str, OwnerReference> = BTreeMap::new();
        let nodes = cluster.nodes();
        // They would replace the pods that are not there yet.
        cluster.kill_controllers();
        for object in &self.objects {
            let meta = &object["metadata"];
            let reference = items(&meta["ownerReferences"]).iter().find(|owner| owner["controller"] == true);
            let owner = reference.and_then(|owner| owners.get(text(&owner["uid"]))).cloned();
            let mut new = object.clone();
            new["metadata"] = only(meta, "name namespace labels");
            new["metadata"]["ownerReferences"] = json!(Vec::from_iter(&owner));
            let created = match object["spec"]["nodeName"].as_str() {
                Some(node) if !nodes.iter().any(|known| known == node) => Err("pods on unknown nodes".to_owned()),
                _ => cluster.apply(&new.to_string()).await.map_err(|error| format!("{}: {error}", text(&meta["name"]))),
            };
            let gap = match created {
                Ok(stored) => {
                    owners.insert(
                        text(&meta["uid"]),
                        reference_to(&stored.first().context("nothing was created")?.object),
                    );
                    let is_unmanaged = object["kind"] == "Pod" && owner.is_none();
                    reference
                        .filter(|_| is_unmanaged)
                        .map(|it| format!("replacement of pods owned by a {}", text(&it["kind"])))
                }
                Err(reason) => Some(reason),
            };
            gap.into_iter().for_each(|gap| *left_out.entry(gap).or_default() += 1);
        }
        cluster.start_controllers();
        let counted = left_out.into_iter().map(|(what, count)| format!("{what} ({count})"));
        Ok(counted.chain(["changes that admission webhooks make to new pods".to_owned()]).collect())
    }
}

fn reference_to(owner: &Object) -> OwnerReference {
    let Key { kind, name, .. } = owner.key();
    OwnerReference {
        api_version: kind.info().api_version.into(),
        kind: kind.info().kind.into(),
        name,
        uid: owner.meta().uid.clone(),
        controller: Some(true),
        ..OwnerReference::default()
    }
}
