//! The one rule by which every page hides confidential values. It is the rule of `steer deploy` and `steer mcp`: the API
//! masks the Secret values that the user cannot know, and [`KnownSecrets`] masks the rest.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use steersman_http::User;
use steersman_projects::ApiClient;
use steersman_projects::hiding::{Filter, KnownSecrets};

/// A namespace that can be read faster than this is read for each request, so that a new password is hidden immediately.
const MIN_CACHED_READ: Duration = Duration::from_millis(100);
/// The values of a larger namespace are kept for this multiple of the time that it took to read them.
const LIFETIME_PER_READ: u32 = 20;

/// The confidential values in a namespace.
#[derive(Default)]
pub(crate) struct Mask {
    pub(crate) known: KnownSecrets,
    pub(crate) filter: Arc<Filter>,
}

/// Users with different rights know different values.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct CacheKey {
    user: String,
    groups: Vec<String>,
    namespace: String,
}

struct Cached {
    mask: Arc<Mask>,
    expires: Instant,
}

/// It stays locked while the namespace is read, so that the requests of one page share that work.
type Slot = Arc<tokio::sync::Mutex<Option<Cached>>>;

/// The masks of large namespaces.
#[derive(Default)]
pub(crate) struct MaskCache(Mutex<BTreeMap<CacheKey, Slot>>);

impl std::fmt::Debug for MaskCache {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MaskCache").finish_non_exhaustive()
    }
}

impl MaskCache {
    /// Returns a user's mask for a namespace. Without a namespace, values are recognised only by their names.
    pub(crate) async fn get(&self, api: &ApiClient, user: &User, namespace: &str) -> Arc<Mask> {
        if namespace.is_empty() {
            return Arc::default();
        }
        let key = CacheKey { user: user.name.to_string(), groups: user.groups.to_vec(), namespace: namespace.into() };
        let slot = self.slot(key);
        let asked = Instant::now();
        let mut cached = slot.lock().await;
        if let Some(cached) = cached.as_ref().filter(|cached| cached.expires >= asked) {
            return cached.mask.clone();
        }
        let started = Instant::now();
        let mut known = KnownSecrets::default();
        if known.read(api, Some(namespace), "").await.is_err() {
            known.note_unread_secrets();
        }
        let mask = Arc::new(Mask { filter: Arc::new(known.filter()), known });
        let duration = started.elapsed();
        let lifetime = if duration > MIN_CACHED_READ { duration * LIFETIME_PER_READ } else { Duration::ZERO };
        *cached = Some(Cached { mask: mask.clone(), expires: started + lifetime });
        mask
    }

    /// Returns the slot for a key, and drops the expired ones that nobody is using.
    fn slot(&self, key: CacheKey) -> Slot {
        let now = Instant::now();
        let is_fresh = |slot: &Slot| slot.try_lock().is_ok_and(|it| it.as_ref().is_some_and(|it| it.expires > now));
        let mut slots = self.0.lock();
        slots.retain(|_, slot| Arc::strong_count(slot) > 1 || is_fresh(slot));
        slots.entry(key).or_default().clone()
    }
}
