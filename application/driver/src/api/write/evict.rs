//! Eviction: deletes a pod if its disruption budget allows. The budget is charged in the same
//! transaction, so that two evictions never use one allowance. Source of the rules: Kubernetes
//! `pkg/registry/core/pod/storage/eviction.go`.

use super::atomic_write;
use super::batch::{Extras, WriteResult};
use crate::api::Api;
use std::sync::Arc;
use steersman_application::client::{ApiError, Client as _, DeleteOptions, Part, Selection, Write, WriteOptions, only};
use steersman_domain::ports::Scope;
use steersman_domain::{Key, Kind, Object, Pod, PodDisruptionBudget, PodPhase, Resource as _, Stored};

/// Maximum number of attempts when the budget or the pod changes concurrently.
const MAX_ATTEMPTS: usize = 20;
/// Maximum number of unconfirmed evictions per budget.
const MAX_DISRUPTED_PODS: usize = 2000;

/// `Retry-After` in seconds while the budget is being updated.
const BUDGET_RETRY_AFTER_SECS: u32 = 10;

impl Api {
    /// Evicts a pod: deletes it if its disruption budget allows.
    ///
    /// # Errors
    /// [`ApiError::EvictionRefused`] if the budget is exhausted, and
    /// [`ApiError::MultipleDisruptionBudgets`] if several budgets match the pod.
    pub async fn evict(&self, key: &Key, options: &DeleteOptions) -> Result<Arc<Stored>, ApiError> {
        self.evict_as(key, options, &WriteOptions::default()).await
    }

    /// Like [`Api::evict`], with write options.
    pub async fn evict_as(
        &self,
        key: &Key,
        options: &DeleteOptions,
        write_options: &WriteOptions,
    ) -> Result<Arc<Stored>, ApiError> {
        self.evict_with(key, options, write_options, Extras::default()).await
    }

    /// Like [`Api::evict_as`], but watchers see the pod with its deletion time before it is removed.
    #[doc(hidden)]
    pub async fn evict_visibly(&self, key: &Key, delete: &DeleteOptions, options: &WriteOptions) -> WriteResult {
        let only_marks = !options.dry_run && !delete.dry_run;
        let evicted = self.evict_with(key, delete, options, Extras { only_marks, ..Extras::default() }).await?;
        if only_marks { self.remove_marked(evicted, options).await } else { Ok(evicted) }
    }

    async fn evict_with(
        &self,
        key: &Key,
        options: &DeleteOptions,
        write_options: &WriteOptions,
        extras: Extras<'_>,
    ) -> WriteResult {
        let atomic =
            WriteOptions { atomic: true, dry_run: options.dry_run || write_options.dry_run, ..write_options.clone() };
        let commit = |writes| Box::pin(atomic_write::perform_with(self, writes, &atomic, extras));
        for _ in 0..MAX_ATTEMPTS {
            let stored = self.get(key).await?;
            let Some(pod) = stored.typed::<Pod>() else {
                return Err(ApiError::BadRequest(format!("{key} is not a pod: only pods can be evicted")));
            };
            let charged = match self.budget_of(pod).await? {
                BudgetCoverage::Uncovered => {
                    return only(commit(vec![Write::Evict(key.clone(), options.clone())]).await);
                }
                BudgetCoverage::PodPending => None,
                BudgetCoverage::Covered(budget) => {
                    charge(&budget, pod, self.now().truncated())?.map(|charged| (budget, charged))
                }
            };
            let Some((budget, charged)) = charged else {
                // An unready pod does not count against the budget. The precondition fails if it
                // becomes ready meanwhile.
                let at = options.resource_version.or(Some(stored.revision));
                let delete = DeleteOptions { resource_version: at, ..options.clone() };
                let uid_matches = options.uid.as_ref().is_none_or(|uid| *uid == pod.metadata.uid);
                match only(commit(vec![Write::Evict(key.clone(), delete)]).await) {
                    Err(ApiError::Conflict { .. }) if uid_matches && options.resource_version.is_none() => continue,
                    result => return result,
                }
            };
            let mut delete = options.clone();
            delete.uid.get_or_insert_with(|| pod.metadata.uid.clone());
            let writes = vec![
                Write::Update(Object::PodDisruptionBudget(Arc::new(charged)), Part::Status),
                Write::Evict(key.clone(), delete),
            ];
            let mut results = commit(writes).await.into_iter();
            match (results.next(), results.next()) {
                (Some(Ok(_)), Some(deleted)) => return deleted,
                // If the budget changed, retry with the new one. Otherwise the pod caused the
                // conflict.
                (Some(Err(ApiError::Conflict { .. })), Some(rejected)) => {
                    let current = self.get(&budget.key()).await;
                    if current.is_ok_and(|current| current.revision == budget.metadata.resource_version) {
                        return rejected;
                    }
                }
                (Some(Err(error)), _) => return Err(error),
                _ => return Err(ApiError::Unavailable("no response from the store".into())),
            }
        }
        Err(eviction_refused("The disruption budget keeps changing: retry later.", BUDGET_RETRY_AFTER_SECS))
    }

    /// Returns the budget that applies to a pod.
    async fn budget_of(&self, pod: &Pod) -> Result<BudgetCoverage, ApiError> {
        if pod.metadata.is_deleting() || pod.is_terminal() {
            return Ok(BudgetCoverage::Uncovered);
        }
        if pod.status.phase == PodPhase::Pending {
            return Ok(BudgetCoverage::PodPending);
        }
        let namespace = Some(pod.metadata.namespace.clone());
        let scope = Scope { namespace, ..Scope::kind(Kind::PodDisruptionBudget) };
        let page = self.list(&Selection { scope, ..Selection::default() }).await?;
        let budgets = page.items.iter().filter_map(|s| s.typed::<PodDisruptionBudget>());
        let mut covering = budgets.filter(|budget| budget.covers(pod)).cloned();
        let first = covering.next();
        if covering.next().is_some() {
            return Err(ApiError::MultipleDisruptionBudgets);
        }
        Ok(first.map_or(BudgetCoverage::Uncovered, BudgetCoverage::Covered))
    }
}

/// Coverage of a pod by a disruption budget.
enum BudgetCoverage {
    /// No budget applies.
    Uncovered,
    /// A budget applies once the pod has started.
    PodPending,
    /// This budget applies.
    Covered(Arc<PodDisruptionBudget>),
}

fn eviction_refused(cause: &str, retry_after_secs: u32) -> ApiError {
    ApiError::EvictionRefused { cause: cause.into(), retry_after_secs }
}

/// Returns the budget with one disruption less; `None`: the pod is not healthy and does not count.
fn charge(
    budget: &PodDisruptionBudget,
    pod: &Pod,
    now: steersman_domain::Time,
) -> Result<Option<PodDisruptionBudget>, ApiError> {
    if !budget.is_charged(pod) {
        return Ok(None);
    }
    if budget.status.disrupted_pods.iter().count() > MAX_DISRUPTED_PODS {
        let name = &budget.metadata.name;
        let message = format!("the disruption budget {name} has too many unconfirmed evictions");
        return Err(ApiError::Forbidden { key: pod.key(), message });
    }
    if let Some(cause) = budget.refusal() {
        let is_observed = budget.status.observed_generation >= budget.metadata.generation;
        // It is unknown when pods become healthy. A `Retry-After` would make clients retry
        // automatically.
        return Err(eviction_refused(&cause, if is_observed { 0 } else { BUDGET_RETRY_AFTER_SECS }));
    }
    let mut charged = budget.clone();
    charged.status.disruptions_allowed.0 -= 1;
    charged.status.disrupted_pods.insert(pod.metadata.name.clone(), now);
    Ok(Some(charged))
}
