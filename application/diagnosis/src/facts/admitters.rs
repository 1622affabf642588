//! The webhooks and admission policies through which the pods of a workload pass.

use crate::view::View;
use serde::Deserialize;
use serde_json::{Value, json};
use steersman_domain::dynamic::builtin::{
    MUTATING_ADMISSION_POLICY, MUTATING_ADMISSION_POLICY_BINDING, MUTATING_WEBHOOK_CONFIGURATION,
};
use steersman_domain::views::extensions::WebhookSpec;
use steersman_domain::views::{WithJson, content_of, spec_of};
use steersman_domain::{Key, Kind, Map, Object, Str};
use steersman_kubernetes::admission::{Attributes, Matcher, Operation, Resource};

/// A configuration of webhooks. A [`Matcher`] reads the rules and the selectors from the JSON of each.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Webhooks {
    pub(crate) webhooks: Vec<WithJson<WebhookSpec>>,
}

/// The spec of an admission policy, or that of its binding.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct PolicySpec {
    policy_name: Str,
    match_constraints: Value,
    match_resources: Value,
}

/// The creation of a pod, as far as rules and selectors look at it.
pub(crate) struct Creation {
    request: Attributes,
    pod: Value,
    /// This is null if the user may not read the Namespace. Every selector then counts as matching.
    namespace: Value,
}

fn labelled(labels: &Map<Str>) -> Value {
    json!({"metadata": {"labels": labels}})
}

impl Creation {
    pub(crate) fn of_pod(view: &View<'_>, namespace: &Str, labels: &Map<Str>) -> Self {
        let request = Attributes {
            operation: Operation::Create,
            resource: Resource { group: "".into(), version: "v1".into(), kind: "Pod".into(), plural: "pods".into() },
            equivalents: Vec::new(),
            subresource: Str::default(),
            payload: None,
            namespace: namespace.clone(),
            name: Str::default(),
            dry_run: false,
            user: Value::Null,
            options: Value::Null,
        };
        let namespace = view.peek(&Key::cluster(Kind::Namespace, namespace));
        let namespace = namespace.map(|object| labelled(&object.meta().labels)).unwrap_or_default();
        Creation { request, pod: labelled(labels), namespace }
    }

    /// Match conditions are not evaluated, since they may depend on the user who has created the pod.
    fn matches(&self, matcher: &Matcher) -> bool {
        matcher.resource(&self.request).is_some()
            && matcher.selects_namespace(&self.namespace)
            && matcher.selects_object(&self.pod, &Value::Null)
    }

    pub(crate) fn reaches(&self, webhook: &WithJson<WebhookSpec>) -> bool {
        self.matches(&Matcher::of_webhook(&webhook.json))
    }

    /// Returns the configurations of webhooks and the policies that may change the pod.
    pub(crate) fn mutators(&self, view: &View<'_>) -> Vec<Key> {
        let mut configurations = view.peek_all(&MUTATING_WEBHOOK_CONFIGURATION.key("", ""));
        configurations.retain(|object| content_of::<Webhooks>(object).webhooks.iter().any(|it| self.reaches(it)));
        let mut mutators: Vec<Key> = configurations.into_iter().map(Object::key).collect();
        for binding in view.peek_all(&MUTATING_ADMISSION_POLICY_BINDING.key("", "")) {
            let binding: PolicySpec = spec_of(binding);
            let key = MUTATING_ADMISSION_POLICY.key("", &binding.policy_name);
            if let Some(policy) = view.peek(&key).map(spec_of::<PolicySpec>)
                && self.matches(&Matcher::of_resources(&binding.match_resources))
                && self.matches(&Matcher::of_resources(&policy.match_constraints))
                && !mutators.contains(&key)
            {
                mutators.push(key);
            }
        }
        mutators
    }
}
