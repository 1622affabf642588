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

/// Namespace and name of an object.
pub type Name = (Str, Str);

/// Parsed objects by namespace and name.
pub type Objects<T> = BTreeMap<Name, Arc<T>>;

/// A collection of parsed objects that is updated one object at a time.
pub trait Index<T>: Clone + Default {
    /// Replaces or removes the object with a namespace and name.
    fn set(&mut self, name: Name, object: Option<Arc<T>>);
}

impl<T> Index<T> for Objects<T> {
    fn set(&mut self, name: Name, object: Option<Arc<T>>) {
        match object {
            Some(object) => self.insert(name, object),
            None => self.remove(&name),
        };
    }
}

/// The parsed objects of one dynamic kind. Each revision of an object is parsed once.
pub struct Informer<T, I = Objects<T>> {
    kind: &'static DynamicKind,
    /// Returns `None` for objects that have no effect.
    parse: fn(&Stored) -> Option<T>,
    state: Mutex<Option<State<I>>>,
}

struct State<I> {
    objects: Arc<I>,
    changes: Box<dyn WatchStream>,
    /// Revision up to which `objects` is complete.
    revision: Revision,
}

impl<T, I: Index<T>> Informer<T, I> {
    pub fn new(kind: &'static DynamicKind, parse: fn(&Stored) -> Option<T>) -> Self {
        Informer { kind, parse, state: Mutex::new(None) }
    }

    /// Returns the objects as this server knows them. The pointer stays the same until one changes.
    pub async fn get(&self, api: &Api) -> Result<Arc<I>, ApiError> {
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

    async fn load(&self, api: &Api) -> Result<State<I>, ApiError> {
        let selection = Selection { scope: self.kind.scope(), ..Selection::default() };
        let page = api.list_page(&selection, &PageQuery { cached: true, ..PageQuery::default() }).await?;
        let changes = api.watch(&selection, page.revision).await?;
        let mut objects = I::default();
        page.items.iter().for_each(|stored| objects.set(name_of(stored), (self.parse)(stored).map(Arc::new)));
        Ok(State { objects: Arc::new(objects), changes, revision: page.revision })
    }

    /// Applies the changes up to a revision. Returns false if the watch does not have them.
    fn catch_up(&self, state: &mut State<I>, newest: Revision) -> bool {
        while state.revision < newest && state.changes.progress() < newest {
            let Some(Ok(changes)) = state.changes.next().now_or_never() else { return false };
            let objects = Arc::make_mut(&mut state.objects);
            for change in changes {
                let (stored, parsed) = match &change {
                    Change::Put { after, .. } => (after, (self.parse)(after)),
                    Change::Delete { last, .. } => (last, None),
                };
                objects.set(name_of(stored), parsed.map(Arc::new));
            }
        }
        // A store that has lost writes goes back to an earlier revision.
        std::mem::replace(&mut state.revision, newest) <= newest
    }
}

fn name_of(stored: &Stored) -> Name {
    let meta = stored.object.meta();
    (meta.namespace.clone(), meta.name.clone())
}
