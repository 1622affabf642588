//! Queries that select objects for lists and watches.

use steersman_application::client::{ApiError, Selection};
use steersman_domain::ports::Scope;
use steersman_domain::selector::{FieldSelector, Selector};
use steersman_domain::{Resource, Str};

/// Selects which objects of a kind to list or watch. The default query matches all of them.
///
/// ```
/// use steersman::Query;
///
/// let query = Query::namespace("shop").label("tier in (web,api)").field("status.phase=Running");
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Query {
    namespace: Option<Str>,
    labels: String,
    fields: String,
}

fn and(text: &mut String, more: &str) {
    if !text.is_empty() {
        text.push(',');
    }
    text.push_str(more);
}

impl Query {
    /// Selects objects in all namespaces.
    pub fn all() -> Self {
        Query::default()
    }

    /// Selects objects in one namespace. An empty string means `default`.
    pub fn namespace(namespace: &str) -> Self {
        let namespace = if namespace.is_empty() { "default" } else { namespace };
        Query { namespace: Some(namespace.into()), ..Query::default() }
    }

    /// Adds a label selector in `kubectl --selector` syntax, such as `app=web,tier!=db`. All selectors must match.
    #[must_use]
    pub fn label(mut self, selector: &str) -> Self {
        and(&mut self.labels, selector);
        self
    }

    /// Adds a field selector in `kubectl --field-selector` syntax, such as `spec.nodeName=node-1`. All selectors must
    /// match.
    #[must_use]
    pub fn field(mut self, selector: &str) -> Self {
        and(&mut self.fields, selector);
        self
    }

    pub(super) fn selection<T: Resource>(&self) -> Result<Selection, ApiError> {
        let invalid = |kind: &str, text: &str, reason: String| {
            ApiError::BadRequest(format!("invalid {kind} selector {text:?}: {reason}"))
        };
        // Cluster-scoped objects match whatever the namespace.
        let namespace = self.namespace.clone().filter(|_| T::KIND.info().namespaced);
        Ok(Selection {
            scope: Scope { namespace, ..Scope::kind(T::KIND) },
            labels: Selector::parse(&self.labels).map_err(|reason| invalid("label", &self.labels, reason))?,
            fields: FieldSelector::parse(&self.fields).map_err(|reason| invalid("field", &self.fields, reason))?,
        })
    }
}
