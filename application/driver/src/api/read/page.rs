//! Lists with selectors and pagination.

use super::select;
use crate::api::{Api, fields};
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Selection};
use steersman_domain::ports::ListQuery;
use steersman_domain::{Key, Revision, Stored};

/// Default time for which a list can be continued, as in Kubernetes.
pub(crate) const CONTINUE_TOKEN_LIFETIME: Duration = Duration::from_secs(300);

/// Pagination options of a list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PageQuery {
    /// Start after this key.
    pub after: Option<Key>,
    /// Maximum number of objects; 0: unlimited.
    pub limit: usize,
    /// Revision to read; `None`: the latest.
    pub at: Option<Revision>,
    /// True to read from this server's local state, which may lag behind. Otherwise the server
    /// catches up first.
    pub cached: bool,
}

/// A page of selected objects, consistent at `revision`.
#[derive(Clone, Debug)]
pub struct Page {
    /// The objects, in key order.
    pub items: Vec<Arc<Stored>>,
    /// Revision of the list.
    pub revision: Revision,
    /// Key after which the next page starts; `None`: this is the last page.
    pub next: Option<Key>,
    /// Number of remaining objects; `None` if selectors make it unknown.
    pub remaining: Option<usize>,
}

impl Api {
    /// Returns the time for which a list can be continued after its first page.
    pub fn continue_token_lifetime(&self) -> Duration {
        self.continue_token_lifetime
    }

    /// Returns a page of selected objects.
    pub async fn list_page(&self, selection: &Selection, page: &PageQuery) -> Result<Page, ApiError> {
        fields::check(selection)?;
        let unfiltered = selection.labels.is_empty() && selection.fields.0.is_empty();
        let scope = select::store_scope(selection);
        let query = |after: Option<Key>, at| ListQuery { scope: scope.clone(), after, limit: page.limit, at };
        match page.at {
            Some(at) => drop(self.newest(at).await?),
            None if page.cached => {}
            None => drop(self.store.fresh().await?),
        }
        let mut found = match self.store.list(query(page.after.clone(), page.at)).await {
            Ok(found) => found,
            Err(error) => return Err(self.expired_error(error).await),
        };
        let revision = found.revision;
        if unfiltered {
            let next = (found.remaining > 0).then(|| found.items.last().map(|s| s.key.clone())).flatten();
            return Ok(Page { items: found.items, revision, next, remaining: Some(found.remaining) });
        }
        let mut items = Vec::new();
        loop {
            let last = found.items.last().map(|s| s.key.clone());
            // Each read counts the remaining objects, so there must be few reads.
            let limit = found.items.len() * 2;
            for stored in found.items {
                if select::matches(selection, &stored) {
                    items.push(stored);
                    if page.limit > 0 && items.len() == page.limit {
                        return Ok(self.full_page(items, revision, found.remaining, last));
                    }
                }
            }
            if found.remaining == 0 || last.is_none() {
                return Ok(Page { items, revision, next: None, remaining: None });
            }
            found = self.store.list(ListQuery { limit, ..query(last, Some(revision)) }).await?;
        }
    }

    /// Returns a full page. More objects may follow, matching or not.
    fn full_page(&self, items: Vec<Arc<Stored>>, revision: Revision, remaining: usize, last: Option<Key>) -> Page {
        let end = items.last().map(|s| s.key.clone());
        let more = remaining > 0 || end != last;
        Page { next: if more { end } else { None }, items, revision, remaining: None }
    }
}
