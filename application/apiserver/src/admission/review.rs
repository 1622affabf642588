//! One request on its way through admission, and what webhooks and policies both need of it.

use super::versions::{decode, describe, equivalents};
use crate::access::attributes::{Attributes as Wanted, Decision};
use crate::access::rbac::Permission;
use crate::access::user::{Identity, User};
use crate::address::Address;
use crate::admission_config::{Snapshot, Stage};
use crate::resource::Resource;
use crate::server::ApiServer;
use crate::status::Failure;
use crate::versions::wire_json;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::borrow::Cow;
use std::sync::Arc;
use steersman_application::client::{ApiError, Client as _, DeleteOptions, WriteOptions};
use steersman_cel::Access;
use steersman_domain::{Key, Kind, Object};
use steersman_kubernetes::Gvk;
use steersman_kubernetes::admission::{self, Attributes, Matcher, Operation};
use tokio::sync::OnceCell;

/// The request that a review is about.
#[derive(Clone, Copy)]
pub(crate) struct Request<'a> {
    pub(crate) address: &'a Address,
    pub(crate) operation: Operation,
    /// The name of the object, which the address of a create lacks.
    pub(crate) name: &'a str,
    pub(crate) identity: &'a Identity,
    pub(crate) options: &'a WriteOptions,
    pub(crate) implied: &'a [&'static str],
    pub(crate) delete_options: Option<&'a DeleteOptions>,
}

/// The objects of a request, in the version that a webhook or policy has registered for.
pub(super) struct Subject<'a> {
    pub(super) address: Address,
    pub(super) object: Cow<'a, Value>,
    pub(super) old: Cow<'a, Value>,
    /// The `AdmissionRequest` without the objects.
    pub(super) request: Value,
}

/// The admission of one request that some webhook or policy has a rule for.
pub(crate) struct Review {
    pub(super) server: ApiServer,
    pub(super) address: Address,
    pub(super) attributes: Attributes,
    pub(super) mutating: Stage,
    pub(super) validating: Stage,
    /// True for a write of the controllers or the scheduler, whose other work waits meanwhile.
    pub(super) is_local: bool,
    user: User,
    equivalents: Vec<Arc<Resource>>,
    namespace: OnceCell<Value>,
    warnings: Mutex<Vec<String>>,
}

/// Returns the kind that a subresource takes, if it is not that of its resource.
fn payload(address: &Address, subresource: &str) -> Option<Gvk<'static>> {
    let core = |kind| Some(Gvk::new("", "v1", kind));
    match (subresource, address.kind) {
        ("scale", _) => Some(Gvk::new("autoscaling", "v1", "Scale")),
        ("eviction", _) => Some(Gvk::new("policy", "v1", "Eviction")),
        ("binding", _) => core("Binding"),
        ("exec", _) => core("PodExecOptions"),
        ("attach", _) => core("PodAttachOptions"),
        ("portforward", _) => core("PodPortForwardOptions"),
        ("proxy", Kind::Pod) => core("PodProxyOptions"),
        ("proxy", Kind::Node) => core("NodeProxyOptions"),
        ("proxy", _) => core("ServiceProxyOptions"),
        _ => None,
    }
}

/// Returns an object without its fields that are null or empty, as Go writes it.
pub(crate) fn without_empty(mut value: Value) -> Value {
    if let Value::Object(fields) = &mut value {
        fields.retain(|_, field| !(field.is_null() || *field == "" || *field == json!([]) || *field == json!({})));
    }
    value
}

impl Request<'_> {
    fn is_dry_run(&self) -> bool {
        self.options.dry_run || self.delete_options.is_some_and(|options| options.dry_run)
    }

    fn options_json(&self) -> Value {
        let mut options = match (self.operation, self.delete_options) {
            (Operation::Connect, _) => return Value::Null,
            (_, Some(delete)) => json!({"kind": "DeleteOptions", "gracePeriodSeconds": delete.grace_period_seconds,
                "propagationPolicy": delete.propagation.map(|policy| format!("{policy:?}")),
                "preconditions": without_empty(json!({"uid": delete.uid, "resourceVersion": delete.resource_version}))}),
            (Operation::Create, _) => json!({"kind": "CreateOptions", "fieldManager": self.options.field_manager}),
            _ => json!({"kind": "UpdateOptions", "fieldManager": self.options.field_manager}),
        };
        options["apiVersion"] = "meta.k8s.io/v1".into();
        options["dryRun"] = json!(self.is_dry_run().then_some(["All"]));
        self.implied.iter().for_each(|name| options[name] = Value::Null);
        without_empty(options)
    }
}

impl Review {
    /// Starts a review, unless no rule names the request.
    pub(crate) fn start(server: &ApiServer, configurations: &Snapshot, request: Request<'_>) -> Option<Box<Review>> {
        let Request { address, identity, .. } = request;
        let equivalents = equivalents(&address.wire);
        let subresource = address.subresource.split('/').next()?;
        let mut attributes = Attributes {
            operation: request.operation,
            resource: describe(&address.wire),
            equivalents: equivalents.iter().map(|resource| describe(resource)).collect(),
            subresource: subresource.into(),
            payload: payload(address, subresource),
            namespace: address.namespace.clone().unwrap_or_default(),
            name: request.name.into(),
            dry_run: request.is_dry_run(),
            user: Value::Null,
            options: Value::Null,
        };
        let [mutating, validating] = configurations.stages(&attributes);
        if mutating.is_empty() && validating.is_empty() {
            return None;
        }
        let user = identity.user.clone();
        attributes.options = request.options_json();
        attributes.user = identity.info();
        Some(Box::new(Review {
            server: server.clone(),
            address: address.clone(),
            attributes,
            mutating,
            validating,
            is_local: request.options.user.is_empty(),
            user,
            equivalents,
            namespace: OnceCell::new(),
            warnings: Mutex::default(),
        }))
    }

    /// Returns whether a validating webhook or policy has a rule for the request.
    pub(crate) fn validates(&self) -> bool {
        !self.validating.is_empty()
    }

    /// Gives a new object the defaults that its mutations may rely on, as in Kubernetes.
    pub(crate) async fn add_defaults(&self, object: &mut Object) -> Result<(), Failure> {
        if !self.mutating.is_empty() {
            self.server.api().add_pod_defaults(object).await?;
        }
        Ok(())
    }

    /// Returns the kind that the subresource takes, if it is not that of its resource.
    pub(crate) fn payload(&self) -> Option<Gvk<'static>> {
        self.attributes.payload
    }

    /// Sets the name once it is generated.
    pub(crate) fn set_name(&mut self, name: &str) {
        self.attributes.name = name.into();
    }

    /// Returns the warnings for the client.
    pub(crate) fn take_warnings(&self) -> Vec<String> {
        std::mem::take(&mut self.warnings.lock())
    }

    pub(super) fn warn(&self, warnings: impl IntoIterator<Item = String>) {
        self.warnings.lock().extend(warnings);
    }

    pub(super) fn key(&self) -> Key {
        self.address.wire.key(&self.attributes.namespace, &self.attributes.name)
    }

    pub(super) fn forbidden(&self, message: String) -> Failure {
        ApiError::Forbidden { key: self.key(), message }.into()
    }

    /// Returns the Namespace of the object; null for cluster scope.
    pub(super) async fn namespace(&self) -> Result<&Value, Failure> {
        let load = || async {
            let api = self.server.api();
            let key = Key::cluster(Kind::Namespace, &self.attributes.namespace);
            let stored = match api.get_local(&key).await {
                _ if key.name.is_empty() => return Ok(Value::Null),
                Ok(stored) => stored,
                Err(_) => api.get(&key).await?,
            };
            Ok::<Value, Failure>(serde_json::from_slice(&wire_json(&stored)).unwrap_or_default())
        };
        self.namespace.get_or_try_init(load).await
    }

    /// Returns whether the selectors match. A Namespace is selected by its own labels.
    pub(super) async fn selects(&self, matcher: &Matcher, object: &Value, old: &Value) -> Result<bool, Failure> {
        let selects_object = matcher.selects_object(object, old);
        if !selects_object || !matcher.has_namespace_selector() {
            return Ok(selects_object);
        }
        let own = if object.is_null() { old } else { object };
        Ok(matcher.selects_namespace(if self.attributes.is_namespace() { own } else { self.namespace().await? }))
    }

    /// Returns the objects in the version that the rules of a matcher name.
    pub(super) async fn subject<'a>(
        &self,
        matcher: &Matcher,
        object: &'a Value,
        old: &'a Value,
    ) -> Result<Subject<'a>, Failure> {
        let resource: &admission::Resource = matcher.resource(&self.attributes).unwrap_or(&self.attributes.resource);
        let address = self.address.clone();
        let request = self.attributes.request(resource);
        let mut subject = Subject { address, object: Cow::Borrowed(object), old: Cow::Borrowed(old), request };
        let other = self.equivalents.iter().find(|other| other.gvk() == resource.gvk());
        if let Some(other) = other.filter(|_| self.attributes.payload.is_none()) {
            subject.address.wire = other.clone();
            subject.object = Cow::Owned(self.convert(&self.address, &subject.address, object.clone()).await?);
            subject.old = Cow::Owned(self.convert(&self.address, &subject.address, old.clone()).await?);
        }
        Ok(subject)
    }

    /// Returns an object with its defaults in another version, or in the same.
    pub(super) async fn convert(&self, from: &Address, to: &Address, value: Value) -> Result<Value, Failure> {
        if value.is_null() || self.attributes.payload.is_some() {
            return Ok(value);
        }
        self.server.view(to, decode(from, value)?).await
    }

    /// Repeats an evaluation until it has the answers to all its checks of the `authorizer`.
    pub(super) async fn with_authorizer<T>(&self, evaluate: impl Fn(&mut Access) -> T) -> Result<T, Failure> {
        let mut access = Access::default();
        loop {
            let result = evaluate(&mut access);
            let questions = access.take_questions();
            if questions.is_empty() {
                return Ok(result);
            }
            for question in questions {
                let allowed = self.is_allowed(&question).await?;
                access.answer(&question, allowed, String::new());
            }
        }
    }

    async fn is_allowed(&self, question: &Value) -> Result<bool, Failure> {
        let text = |field: &str| question[field].as_str().unwrap_or_default();
        let user = match question["user"]["username"].as_str() {
            Some(name) => {
                let groups = question["user"]["groups"].as_array().into_iter().flatten().filter_map(Value::as_str);
                User::new(name, &groups.collect::<Vec<_>>())
            }
            // The control plane may do everything.
            None if self.is_local => return Ok(true),
            None => self.user.clone(),
        };
        let verb = text("verb");
        let path = text("path");
        if !path.is_empty() {
            return Ok(user.is_master() || self.server.is_granted(&user, Permission::Path { verb, path }).await?);
        }
        let [group, resource, subresource, namespace, name] =
            ["group", "resource", "subresource", "namespace", "name"].map(text);
        let wanted = Wanted { verb, group, resource, subresource, namespace, name, ..Wanted::default() };
        Ok(matches!(self.server.decide(&user, &wanted).await?, Decision::Allowed(_)))
    }
}
