//! Limit ranges: defaults and bounds for the requests of pods and claims.

use super::batch::WriteBatch;
use super::keys::key_of;
use std::sync::Arc;
use steersman_application::client::ApiError;
use steersman_domain::ports::{ListQuery, Scope};
use steersman_domain::{Kind, LimitRange, Object, PersistentVolumeClaim, Pod, Resource as _, Str};

impl WriteBatch<'_> {
    /// Returns the limit ranges of a namespace.
    async fn limit_ranges(&mut self, namespace: &Str) -> Result<Vec<Arc<LimitRange>>, ApiError> {
        if let Some(cached) = self.limit_ranges.get(namespace) {
            return Ok(cached.clone());
        }
        let query = ListQuery { scope: Scope::namespaced(Kind::LimitRange, namespace), ..ListQuery::default() };
        let page = self.api.store.list(query).await?;
        let found: Vec<_> = page.items.iter().filter_map(|stored| stored.typed::<LimitRange>().cloned()).collect();
        self.limit_ranges.insert(namespace.clone(), found.clone());
        Ok(found)
    }

    /// Sets requests and limits that a pod omits, from the limit ranges of its namespace.
    pub(crate) async fn apply_default_limits(&mut self, pod: &mut Arc<Pod>) -> Result<(), ApiError> {
        for range in self.limit_ranges(&pod.metadata.namespace.clone()).await? {
            range.complete(Arc::make_mut(pod));
        }
        Ok(())
    }

    /// Rejects a pod or claim that violates a limit range of its namespace.
    pub(crate) async fn check_limits(&mut self, old: Option<&Object>, new: &Object) -> Result<(), ApiError> {
        // The requests of a pod change only by a resize, which is checked as a new pod.
        if !matches!((old, new), (None, Object::Pod(_)) | (_, Object::PersistentVolumeClaim(_))) {
            return Ok(());
        }
        for range in self.limit_ranges(&new.meta().namespace).await? {
            let violations = match (new, old) {
                (Object::Pod(pod), _) => range.breaches(pod),
                (Object::PersistentVolumeClaim(new), old) => {
                    range.claim_breaches(new, old.and_then(PersistentVolumeClaim::from_object).map(|old| &**old))
                }
                _ => continue,
            };
            let message = match violations.as_slice() {
                [] => continue,
                [one] => one.clone(),
                several => format!("[{}]", several.join(", ")),
            };
            return Err(ApiError::Forbidden { key: key_of(new), message });
        }
        Ok(())
    }
}
