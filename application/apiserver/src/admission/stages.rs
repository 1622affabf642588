//! The order of the mutating and of the validating stage.

use super::review::Review;
use crate::status::Failure;
use futures_util::future::join_all;
use serde_json::Value;

impl Review {
    /// Runs the mutating policies, then the mutating webhooks. Returns the object if it has changed.
    ///
    /// A policy or a webhook that asks for reinvocation runs a second time if the object has changed after its call.
    pub(crate) async fn mutate(&self, object: &Value, old: &Value) -> Result<Option<Value>, Failure> {
        let policies = &self.mutating.policies;
        let webhooks = &self.mutating.webhooks;
        let mut changed = None;
        let mut changes = 0;
        // For each step that may run again, the number of changes that it has seen.
        let mut seen = vec![None; policies.len() + webhooks.len()];
        for is_repeat in [false, true] {
            for (index, seen) in seen.iter_mut().enumerate() {
                if is_repeat && seen.is_none_or(|seen| seen == changes) {
                    continue;
                }
                let current = changed.as_ref().unwrap_or(object);
                let (result, is_reinvoked) = match policies.get(index) {
                    Some(bound) => (self.apply_policy(bound, current, old).await?, bound.policy.is_reinvoked),
                    None => {
                        let endpoint = &webhooks[index - policies.len()];
                        (self.call_webhook(endpoint, current, old).await?, endpoint.webhook.is_reinvoked)
                    }
                };
                if let Some(result) = result.filter(|result| result != current) {
                    (changed, changes) = (Some(result), changes + 1);
                }
                *seen = is_reinvoked.then_some(changes);
            }
        }
        Ok(changed)
    }

    /// Runs the validating policies, then all validating webhooks at once.
    pub(crate) async fn validate(&self, object: &Value, old: &Value) -> Result<(), Failure> {
        let mut verdict = Ok(());
        for bound in &self.validating.policies {
            // Later policies still add their warnings.
            verdict = verdict.and(self.check_policy(bound, object, old).await);
        }
        verdict?;
        let mut calls = Vec::new();
        for endpoint in &self.validating.webhooks {
            calls.push(self.call_webhook(endpoint, object, old));
        }
        join_all(calls).await.into_iter().try_for_each(|result| result.map(drop))
    }

    /// Runs both stages for a request that stores no object of its own. Returns the changed one.
    pub(crate) async fn admit(&self, object: Value, old: &Value) -> Result<Value, Failure> {
        let object = self.mutate(&object, old).await?.unwrap_or(object);
        self.validate(&object, old).await?;
        Ok(object)
    }
}
