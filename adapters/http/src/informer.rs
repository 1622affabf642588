//! Parsed copies of the objects that configure the API itself, such as definitions and roles. They
//! are updated when a request reads them, so no task runs, and a request sees every write that this
//! server has acknowledged.

use futures_util::FutureExt as _;
use std::collections::BTreeMap;
use std::sync::Arc;
use steersman_application::client::{ApiError, Client as _, Selection};
use steersman_domain::dynamic::DynamicKind;
use steersman_domain::ports::{Change, WatchStream};
use steersman_domain::{Revision, Stored, Str};
use steersman_driver::api::{Api, PageQuery};
use tokio::sync::Mutex;

/// Parsed objects by namespace and name.
pub(crate) type Objects<T> = BTreeMap<(Str, Str), Arc<T>>;

/// The parsed objects of one dynamic kind. Each revision of an object is parsed once.
pub(crate) struct Informer<T> {
    kind: &'static DynamicKind,
    /// Returns `None` for objects that have no effect.
    parse: fn(&Stored) -> Option<T>,
    state: Mutex<Option<State<T>>>,
}

struct State<T> {
    objects: Arc<Objects<T>>,
    changes: Box<dyn WatchStream>,
    /// Revision up to which `objects` is complete.
    revision: Revision,
}

impl<T> Informer<T> {
    pub(crate) fn new(kind: &'static DynamicKind, parse: fn(&Stored) -> Option<T>) -> Self {
        Informer { kind, parse, state: Mutex::new(None) }
    }

    /// Returns the objects as this server knows them. The pointer stays the same until one changes.
    pub(crate) async fn get(&self, api: &Api) -> Result<Arc<Objects<T>>, ApiError> {
        let mut state = self.state.lock().await;
        let newest = api.local_revision().await?;
        if let Some(state) = state.as_mut()
            && self.catch_up(state, newest)
        {
            return Ok(state.objects.clone());
        }
        *state = None;
        Ok(state.insert(Box::pin(self.load(api)).await?).objects.clone())
    }

    async fn load(&self, api: &Api) -> Result<State<T>, ApiError> {
        let selection = Selection { scope: self.kind.scope(), ..Selection::default() };
        let page = api.list_page(&selection, &PageQuery { cached: true, ..PageQuery::default() }).await?;
        let parsed = page.items.iter().filter_map(|stored| Some((name_of(stored), Arc::new((self.parse)(stored)?))));
        let objects = Arc::new(parsed.collect());
        Ok(State { objects, changes: api.watch(&selection, page.revision).await?, revision: page.revision })
    }

    /// Applies the changes up to a revision. Returns false if the watch does not have them.
    fn catch_up(&self, state: &mut State<T>, newest: Revision) -> bool {
        while state.revision < newest && state.changes.progress() < newest {
            let Some(Ok(changes)) = state.changes.next().now_or_never() else { return false };
            let objects = Arc::make_mut(&mut state.objects);
            for change in changes {
                let (stored, parsed) = match &change {
                    Change::Put { after, .. } => (after, (self.parse)(after)),
                    Change::Delete { last, .. } => (last, None),
                };
                match parsed {
                    Some(parsed) => objects.insert(name_of(stored), Arc::new(parsed)),
                    None => objects.remove(&name_of(stored)),
                };
            }
        }
        // A store that has lost writes goes back to an earlier revision.
        std::mem::replace(&mut state.revision, newest) <= newest
    }
}

fn name_of(stored: &Stored) -> (Str, Str) {
    let meta = stored.object.meta();
    (meta.namespace.clone(), meta.name.clone())
}
