//! The nftables table of a router. Its content is a set of items with owners, and a change of one
//! owner sends only the items that come or go.

use super::expression::{Rule, value};
use super::request::Request;
use crate::netlink::{Body, CREATE, DUMP, Failure, Netlink, attribute, refused};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, RandomState};
use std::io;
use steersman_domain::network_policy::AddressSet;

/// Size of one transaction. An unprivileged socket takes no more than about 200 kB.
const MAX_BATCH_BYTES: usize = 128 * 1024;
const NFTABLES: u16 = 10 << 8;
const APPEND: u16 = 0x800;

/// The type of a chain that packets enter, its hook and its priority.
pub(super) type Hook = (&'static str, u32, i32);

/// A part of the table. Items refer only to earlier variants.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Item {
    /// Types are the numbers by which `nft` prints them, one per register. No `values`: verdicts.
    Map {
        name: &'static str,
        keys: &'static [u32],
        values: &'static [u32],
    },
    Addresses {
        name: String,
        addresses: AddressSet,
    },
    Chain {
        name: String,
        rules: Vec<Rule>,
    },
    Element {
        map: &'static str,
        key: Vec<u8>,
        data: Body,
    },
    Hooked {
        name: &'static str,
        hook: Hook,
        rules: Vec<Rule>,
    },
}

#[derive(Debug)]
pub(super) struct Table {
    netlink: Netlink,
    owners: BTreeMap<String, BTreeSet<Item>>,
    counts: BTreeMap<Item, usize>,
    /// The name in the kernel, once it is loaded.
    name: Option<String>,
}

/// Requests that are sent as few transactions.
struct Batch<'a> {
    netlink: &'a Netlink,
    table: &'a str,
    requests: Vec<u8>,
    /// The meaning of each request. Their sequence numbers count from 1.
    meanings: Vec<Request<'a>>,
}

impl Table {
    pub(super) fn new(netlink: Netlink) -> Self {
        Table { netlink, owners: BTreeMap::new(), counts: BTreeMap::new(), name: None }
    }

    pub(super) fn netlink(&self) -> &Netlink {
        &self.netlink
    }

    /// Replaces the items of an owner. Before [`load`](Self::load), the kernel keeps the table that it has.
    pub(super) fn replace(&mut self, owner: &str, items: BTreeSet<Item>) -> io::Result<()> {
        let before = self.owners.remove(owner).unwrap_or_default();
        let mut added = Vec::new();
        for item in items.difference(&before) {
            let count = self.counts.entry(item.clone()).or_default();
            *count += 1;
            added.extend((*count == 1).then(|| item.clone()));
        }
        let mut removed = Vec::new();
        for item in before.difference(&items) {
            match self.counts.get_mut(item) {
                Some(count) if *count > 1 => *count -= 1,
                _ => removed.extend(self.counts.remove_entry(item).map(|(item, _)| item)),
            }
        }
        if !items.is_empty() {
            self.owners.insert(owner.to_owned(), items);
        }
        let Some(table) = &self.name else { return Ok(()) };
        Batch::new(&self.netlink, table).update(&added, &removed).or_else(|error| {
            tracing::debug!(%error, owner, "failed to update the rules incrementally; reloading all rules");
            self.load()
        })
    }

    /// Leaves the kernel's table to another process.
    pub(super) fn release(&mut self) {
        self.name = None;
    }

    /// Returns whether the rules in the kernel are those of this process.
    pub(super) fn is_loaded(&self) -> bool {
        self.name.is_some()
    }

    pub(super) fn is_missing(&self) -> io::Result<bool> {
        Ok(self.in_kernel()?.is_empty())
    }

    fn in_kernel(&self) -> io::Result<Vec<Vec<u8>>> {
        self.netlink.call(&header().request(NFTABLES | 1, DUMP)).map_err(|error| {
            // That is the answer for an unknown part of netfilter.
            let modules: &[&str] = if error.kind() == io::ErrorKind::InvalidInput { &["nf_tables"] } else { &[] };
            refused("list the nftables tables", error, modules)
        })
    }

    /// Builds a new table beside the kernel's, and swaps them in one transaction.
    pub(super) fn load(&mut self) -> io::Result<()> {
        let old = self.in_kernel()?;
        let name = format!("steersman-{:08x}", RandomState::new().hash_one(()) as u32);
        if let Err(error) = self.build(&name, &old) {
            // The next process would take a partial table for one that works.
            let mut batch = Batch::new(&self.netlink, &name);
            let _not_created = batch.remove_table(name.as_bytes()).and_then(|()| batch.commit());
            return Err(error);
        }
        self.name = Some(name);
        Ok(())
    }

    fn build(&self, name: &str, old: &[Vec<u8>]) -> io::Result<()> {
        let mut batch = Batch::new(&self.netlink, name);
        batch.push(Request::AddTable, 0, CREATE, &header().text(1, name))?;
        let (hooked, others): (Vec<_>, Vec<_>) =
            self.counts.keys().partition(|item| matches!(item, Item::Hooked { .. }));
        others.into_iter().try_for_each(|item| batch.add(item))?;
        batch.commit()?;
        hooked.into_iter().try_for_each(|item| batch.add(item))?;
        for table in old.iter().filter_map(|table| attribute(table.get(4..)?, &[1])) {
            batch.remove_table(table)?;
        }
        batch.commit()
    }
}

/// Returns a `struct nfgenmsg` for IPv4.
pub(super) fn header() -> Body {
    Body(vec![2, 0, 0, 0])
}

impl<'a> Batch<'a> {
    fn new(netlink: &'a Netlink, table: &'a str) -> Self {
        Batch { netlink, table, requests: Vec::new(), meanings: Vec::new() }
    }

    fn update(mut self, added: &'a [Item], removed: &'a [Item]) -> io::Result<()> {
        let is_element = |item: &&Item| matches!(item, Item::Element { .. });
        added.iter().filter(|item| !is_element(item)).try_for_each(|item| self.add(item))?;
        // The elements of a pod must change in one transaction.
        if self.requests.len() > MAX_BATCH_BYTES / 2 {
            self.commit()?;
        }
        removed.iter().filter(is_element).try_for_each(|item| self.remove(item))?;
        added.iter().filter(is_element).try_for_each(|item| self.add(item))?;
        removed.iter().rev().filter(|item| !is_element(item)).try_for_each(|item| self.remove(item))?;
        self.commit()
    }

    fn push(&mut self, meaning: Request<'a>, operation: u16, flags: u16, body: &Body) -> io::Result<()> {
        self.meanings.push(meaning);
        self.requests.extend(body.numbered_request(NFTABLES | operation, flags, self.meanings.len() as u32));
        if self.requests.len() > MAX_BATCH_BYTES { self.commit() } else { Ok(()) }
    }

    fn commit(&mut self) -> io::Result<()> {
        if self.requests.is_empty() {
            return Ok(());
        }
        let meanings = std::mem::take(&mut self.meanings);
        let [begin, end] = [16, 17].map(|kind| Body(vec![0, 0, 0, 10]).request(kind, 0));
        let outcome = self.netlink.call_numbered(&[begin, std::mem::take(&mut self.requests), end].concat());
        let Err(Failure { error, sequence }) = outcome else { return Ok(()) };
        let meaning = sequence.checked_sub(1).and_then(|index| meanings.get(index as usize));
        Err(meaning.copied().unwrap_or(Request::Transaction).refused(error))
    }

    fn named(&self, attribute: u16, name: &str) -> Body {
        header().text(1, self.table).text(attribute, name)
    }

    fn element(&self, set: &str, key: &[u8], rest: Body) -> Body {
        self.named(2, set).nested(3, &Body::default().nested(1, &rest.nested(1, &value(key))))
    }

    fn add_rules(&mut self, chain: &'a str, rules: &'a [Rule]) -> io::Result<()> {
        for (number, rule) in (1..).zip(rules) {
            let body = self.named(2, chain).nested(4, &rule.expressions);
            self.push(Request::AddRule { chain, number, rule }, 6, CREATE | APPEND, &body)?;
        }
        Ok(())
    }

    fn add(&mut self, item: &'a Item) -> io::Result<()> {
        let meaning = Request::Add(item);
        let concatenated = |types: &[u32]| types.iter().fold(0, |all, one| all << 6 | one);
        let length = |types: &[u32]| 4 * types.len() as u32;
        match item {
            Item::Map { name, keys, values } => {
                let map = self.named(2, name).big(3, 8).big(4, concatenated(keys)).big(5, length(keys)).big(10, 1);
                let map = match values {
                    [] => map.big(6, 0xffff_ff00),
                    _ => map.big(6, concatenated(values)).big(7, length(values)),
                };
                self.push(meaning, 9, CREATE, &map)
            }
            Item::Addresses { name, addresses } => {
                self.push(meaning, 9, CREATE, &self.named(2, name).big(3, 4).big(4, 7).big(5, 4).big(10, 1))?;
                for range in addresses.ranges() {
                    self.push(meaning, 12, CREATE, &self.element(name, &range.start().octets(), Body::default()))?;
                    // An interval ends before an element with flag 1.
                    if let Some(after) = range.end().to_bits().checked_add(1) {
                        let end = self.element(name, &after.to_be_bytes(), Body::default().big(3, 1));
                        self.push(meaning, 12, CREATE, &end)?;
                    }
                }
                Ok(())
            }
            Item::Chain { name, rules } => {
                self.push(meaning, 3, CREATE, &self.named(3, name))?;
                self.add_rules(name, rules)
            }
            Item::Element { map, key, data } => {
                self.push(meaning, 12, CREATE, &self.element(map, key, Body::default().nested(2, data)))
            }
            Item::Hooked { name, hook: (kind, hook, priority), rules } => {
                let hook = Body::default().big(1, *hook).big(2, priority.cast_unsigned());
                self.push(meaning, 3, CREATE, &self.named(3, name).text(7, kind).nested(4, &hook))?;
                self.add_rules(name, rules)
            }
        }
    }

    fn remove(&mut self, item: &'a Item) -> io::Result<()> {
        let (operation, body) = match item {
            Item::Map { name, .. } => (11, self.named(2, name)),
            Item::Addresses { name, .. } => (11, self.named(2, name)),
            Item::Chain { name, .. } => (5, self.named(3, name)),
            Item::Element { map, key, .. } => (14, self.element(map, key, Body::default())),
            Item::Hooked { name, .. } => (5, self.named(3, name)),
        };
        self.push(Request::Remove(item), operation, 0, &body)
    }

    fn remove_table(&mut self, name: &[u8]) -> io::Result<()> {
        self.push(Request::RemoveTable, 2, 0, &header().bytes(1, name))
    }
}
