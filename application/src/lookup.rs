//! Hash tables without iteration, so that their order can never affect results. The hash is the
//! same in every run.

use std::hash::{BuildHasherDefault, Hash, Hasher};

/// A hasher by folded multiplication, as in wyhash: fast for short keys, and without a seed.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct FoldHasher(u64);

impl FoldHasher {
    fn mix(&mut self, word: u64) {
        // Fractional digits of pi ("nothing up my sleeve" numbers); both are odd.
        let product = u128::from(self.0 ^ word ^ 0x243f_6a88_85a3_08d3) * 0x1319_8a2e_0370_7345;
        let [low, high] = [product as u64, (product >> 64) as u64];
        self.0 = low ^ high;
    }

    /// Hashes a text with its length, in words of which the last two may overlap.
    pub(crate) fn text(&mut self, text: &str) {
        let bytes = text.as_bytes();
        let half = |half: Option<&[u8; 4]>| u64::from(half.map_or(0, |half| u32::from_le_bytes(*half)));
        match (bytes.last_chunk::<8>(), bytes) {
            (Some(last), _) => {
                bytes.as_chunks().0.iter().for_each(|word| self.mix(u64::from_le_bytes(*word)));
                self.mix(u64::from_le_bytes(*last));
            }
            (None, [_, _, _, _, ..]) => self.mix(half(bytes.first_chunk()) << 32 | half(bytes.last_chunk())),
            (None, few) => few.iter().for_each(|byte| self.mix(u64::from(*byte))),
        }
        self.mix(bytes.len() as u64);
    }
}

impl Hasher for FoldHasher {
    fn write(&mut self, bytes: &[u8]) {
        let mut words = bytes.chunks_exact(8);
        for word in &mut words {
            self.mix(u64::from_le_bytes(word.try_into().unwrap_or_default()));
        }
        let mut last = [0_u8; 8];
        last[..words.remainder().len()].copy_from_slice(words.remainder());
        self.mix(u64::from_le_bytes(last) ^ bytes.len() as u64);
    }

    fn write_u8(&mut self, byte: u8) {
        self.mix(byte.into());
    }

    fn write_u64(&mut self, word: u64) {
        self.mix(word);
    }

    fn write_usize(&mut self, word: usize) {
        self.mix(word as u64);
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

/// A hash map without iteration.
#[expect(clippy::disallowed_types, reason = "not iterable, so its order never matters")]
#[derive(Clone, Debug)]
pub(crate) struct Lookup<K, V>(std::collections::HashMap<K, V, BuildHasherDefault<FoldHasher>>);

#[expect(clippy::disallowed_types, reason = "as above")]
impl<K, V> Default for Lookup<K, V> {
    fn default() -> Self {
        Lookup(std::collections::HashMap::default())
    }
}

impl<K: Hash + Eq, V> FromIterator<(K, V)> for Lookup<K, V> {
    fn from_iter<T: IntoIterator<Item = (K, V)>>(entries: T) -> Self {
        Lookup(entries.into_iter().collect())
    }
}

impl<K: Hash + Eq, V> Lookup<K, V> {
    pub(crate) fn get(&self, key: &K) -> Option<&V> {
        self.0.get(key)
    }

    pub(crate) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.0.get_mut(key)
    }

    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        self.0.insert(key, value)
    }

    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }
}

/// Finds numbers by the hash of their keys, which are stored elsewhere. This takes a few bytes per
/// entry, where a map would store all keys again. Not iterable either.
#[derive(Clone, Debug, Default)]
pub(crate) struct HashIndex(hashbrown::HashTable<(u32, u32)>);

/// Half of the hash is stored with the number, so that the key is only compared if it matches.
fn table_hash((half, _): &(u32, u32)) -> u64 {
    // The table takes the bucket from the low bits and the tag from the high bits.
    u64::from(*half) << 32 | u64::from(*half)
}

impl HashIndex {
    fn half(hash: u64) -> u32 {
        (hash >> 32 ^ hash) as u32
    }

    pub(crate) fn get(&self, hash: u64, is_match: impl Fn(u32) -> bool) -> Option<u32> {
        let half = Self::half(hash);
        self.0.find(table_hash(&(half, 0)), |(h, number)| *h == half && is_match(*number)).map(|(_, number)| *number)
    }

    /// Inserts a number whose key is not present.
    pub(crate) fn insert(&mut self, hash: u64, number: u32) {
        let entry = (Self::half(hash), number);
        self.0.insert_unique(table_hash(&entry), entry, table_hash);
    }

    /// Inserts a number unless its key is present. Returns whether it was inserted.
    pub(crate) fn insert_new(&mut self, hash: u64, number: u32, is_match: impl Fn(u32) -> bool) -> bool {
        let entry = (Self::half(hash), number);
        match self.0.entry(table_hash(&entry), |(h, number)| *h == entry.0 && is_match(*number), table_hash) {
            hashbrown::hash_table::Entry::Occupied(_) => false,
            hashbrown::hash_table::Entry::Vacant(vacant) => {
                vacant.insert(entry);
                true
            }
        }
    }

    pub(crate) fn remove(&mut self, hash: u64, is_match: impl Fn(u32) -> bool) -> Option<u32> {
        let half = Self::half(hash);
        let found = self.0.find_entry(table_hash(&(half, 0)), |(h, number)| *h == half && is_match(*number));
        found.ok().map(|entry| entry.remove().0.1)
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }
}
