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

/// The masks of large namespaces.
#[derive(Default)]
pub(crate) struct MaskCache(Mutex<BTreeMap<CacheKey, Cached>>);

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
        if let Some(mask) = self.find(&key) {
            return mask;
        }
        let started = Instant::now();
        let mut known = KnownSecrets::default();
        if known.read(api, Some(namespace), "").await.is_err() {
            known.note_unread_secrets();
        }
        let mask = Arc::new(Mask { filter: Arc::new(known.filter()), known });
        let duration = started.elapsed();
        if duration > MIN_CACHED_READ {
            let expires = Instant::now() + duration * LIFETIME_PER_READ;
            self.0.lock().insert(key, Cached { mask: mask.clone(), expires });
        }
        mask
    }

    fn find(&self, key: &CacheKey) -> Option<Arc<Mask>> {
        let mut entries = self.0.lock();
        let now = Instant::now();
        entries.retain(|_, cached| cached.expires > now);
        entries.get(key).map(|cached| cached.mask.clone())
    }
}
