//! The webhooks and policies of the cluster, parsed and compiled.

use crate::informer::{Informer, Objects};
use serde_json::Value;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use steersman_application::client::ApiError;
use steersman_domain::dynamic::{Dynamic, DynamicKind, builtin};
use steersman_domain::{Stored, Str};
use steersman_driver::api::Api;
use steersman_kubernetes::admission::{Attributes, Binding, GROUP, Policy, Webhook};

/// A webhook, with what this server has learnt about it.
pub(crate) struct Endpoint {
    pub(crate) webhook: Webhook,
    /// The monotonic time up to which writes from inside the process do not wait for it again.
    pub(crate) silent_until_ms: AtomicU64,
}

/// A policy with one of its bindings.
pub(crate) struct BoundPolicy {
    pub(crate) policy: Arc<Policy>,
    pub(crate) binding: Arc<Binding>,
    pub(crate) binding_name: Str,
}

/// The policies and webhooks of one stage whose rules name a request, in the order of their names.
#[derive(Default)]
pub(crate) struct Stage {
    pub(crate) policies: Vec<BoundPolicy>,
    pub(crate) webhooks: Vec<Arc<Endpoint>>,
}

impl Stage {
    pub(crate) fn is_empty(&self) -> bool {
        self.policies.is_empty() && self.webhooks.is_empty()
    }
}

/// The configurations of the mutating and of the validating stage.
pub(crate) struct Configurations([Informers; 2]);

struct Informers {
    webhooks: Informer<Vec<Arc<Endpoint>>>,
    bindings: Informer<Binding>,
    policies: Informer<Policy>,
}

/// The configurations at one time.
pub(crate) struct Snapshot([StageSnapshot; 2]);

struct StageSnapshot {
    webhooks: Arc<Objects<Vec<Arc<Endpoint>>>>,
    bindings: Arc<Objects<Binding>>,
    /// `None` while no binding needs them.
    policies: Option<Arc<Objects<Policy>>>,
}

impl Default for Configurations {
    fn default() -> Self {
        Configurations([
            Informers::new(
                &builtin::MUTATING_WEBHOOK_CONFIGURATION,
                &builtin::MUTATING_ADMISSION_POLICY_BINDING,
                &builtin::MUTATING_ADMISSION_POLICY,
            ),
            Informers::new(
                &builtin::VALIDATING_WEBHOOK_CONFIGURATION,
                &builtin::VALIDATING_ADMISSION_POLICY_BINDING,
                &builtin::VALIDATING_ADMISSION_POLICY,
            ),
        ])
    }
}

impl Configurations {
    /// Returns the configurations that this server knows, or `None` if none has an effect.
    pub(crate) async fn get(&self, api: &Api) -> Result<Option<Snapshot>, ApiError> {
        let stages = [self.0[0].get(api).await?, self.0[1].get(api).await?];
        let has_effect = stages.iter().any(|stage| !stage.webhooks.is_empty() || stage.policies.is_some());
        Ok(has_effect.then_some(Snapshot(stages)))
    }
}

fn json(stored: &Stored) -> Value {
    Dynamic::of(&stored.object).map(Dynamic::value).unwrap_or_default()
}

fn endpoints(stored: &Stored) -> Option<Vec<Arc<Endpoint>>> {
    let webhooks = Webhook::list(&json(stored), &mut Vec::new()).into_iter();
    Some(webhooks.map(|webhook| Arc::new(Endpoint { webhook, silent_until_ms: AtomicU64::new(0) })).collect())
}

impl Informers {
    fn new(webhooks: &'static DynamicKind, bindings: &'static DynamicKind, policies: &'static DynamicKind) -> Self {
        Informers {
            webhooks: Informer::new(webhooks, endpoints),
            bindings: Informer::new(bindings, |stored| Some(Binding::new(&json(stored)))),
            policies: Informer::new(policies, |stored| Policy::new(&json(stored), &mut Vec::new())),
        }
    }

    async fn get(&self, api: &Api) -> Result<StageSnapshot, ApiError> {
        let webhooks = self.webhooks.get(api).await?;
        let bindings = self.bindings.get(api).await?;
        let policies = if bindings.is_empty() { None } else { Some(self.policies.get(api).await?) };
        Ok(StageSnapshot { webhooks, bindings, policies })
    }
}

impl Snapshot {
    /// Returns the mutating and the validating stage of a request.
    pub(crate) fn stages(&self, request: &Attributes) -> [Stage; 2] {
        self.0.each_ref().map(|stage| stage.select(request))
    }
}

impl StageSnapshot {
    fn select(&self, request: &Attributes) -> Stage {
        // Neither a webhook nor a policy can prevent its own removal.
        let is_configuration = request.resource.group == GROUP;
        let mut stage = Stage::default();
        if !is_configuration {
            let all = self.webhooks.values().flat_map(|endpoints| endpoints.iter());
            stage.webhooks =
                all.filter(|endpoint| endpoint.webhook.matcher.resource(request).is_some()).cloned().collect();
        }
        if is_configuration && request.resource.kind.contains("Policy") {
            return stage;
        }
        for ((_, binding_name), binding) in self.bindings.iter() {
            let policy = self.policies.as_ref().and_then(|all| all.get(&(Str::default(), binding.policy.clone())));
            if let Some(policy) = policy
                && policy.matcher.resource(request).is_some()
                && binding.matcher.resource(request).is_some()
            {
                let policy = policy.clone();
                let binding = binding.clone();
                let binding_name = binding_name.clone();
                stage.policies.push(BoundPolicy { policy, binding, binding_name });
            }
        }
        stage.policies.sort_by(|a, b| a.binding.policy.cmp(&b.binding.policy));
        stage
    }
}
