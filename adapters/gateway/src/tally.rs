//! Counts what each client or route has in use, so that none can take everything.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::hash::Hash;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;

/// Returns the address by which a client is counted. With IPv6 that is its network of 64 bits, in which one machine can
/// take any address.
pub(crate) fn counted_address(client: IpAddr) -> IpAddr {
    match client {
        IpAddr::V4(_) => client,
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() & (u128::MAX << 64)).into(),
    }
}

/// The number of places that each key holds, and a value that those places share. A key without places takes no memory.
#[derive(Debug)]
pub(crate) struct Tally<K, V = ()>(Arc<Mutex<HashMap<K, (usize, V)>>>);

/// A place in a tally, which is free again once this is dropped.
pub(crate) struct TallyGuard<K: Eq + Hash, V = ()> {
    tally: Tally<K, V>,
    key: K,
    pub(crate) shared: V,
}

impl<K, V> Default for Tally<K, V> {
    fn default() -> Self {
        Tally(Arc::default())
    }
}

impl<K: Clone + Eq + Hash, V: Clone + Default> Tally<K, V> {
    /// Takes a place, unless the key holds `limit` of them.
    pub(crate) fn enter(&self, key: K, limit: usize) -> Option<TallyGuard<K, V>> {
        let mut all = self.0.lock();
        if all.get(&key).is_some_and(|(count, _)| *count >= limit) {
            return None;
        }
        let (count, shared) = all.entry(key.clone()).or_default();
        *count += 1;
        Some(TallyGuard { tally: Tally(self.0.clone()), key, shared: shared.clone() })
    }
}

impl<K: Eq + Hash, V> Drop for TallyGuard<K, V> {
    fn drop(&mut self) {
        let mut all = self.tally.0.lock();
        let Some((count, _)) = all.get_mut(&self.key) else { return };
        *count -= 1;
        if *count == 0 {
            all.remove(&self.key);
        }
    }
}
