//! Indexes that find the objects of a namespace by a pair of words, such as the key and the value of a label.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use steersman_domain::Str;

/// The objects of one namespace, by a first and a second word.
pub(super) struct Index<'a, T>(BTreeMap<&'a str, BTreeMap<&'a str, Vec<&'a T>>>);

impl<'a, T> Index<'a, T> {
    pub(super) fn new() -> Self {
        Index(BTreeMap::new())
    }

    pub(super) fn insert(&mut self, first: &'a str, second: &'a str, object: &'a T) {
        self.0.entry(first).or_default().entry(second).or_default().push(object);
    }

    pub(super) fn get(&self, first: &str, second: &str) -> &[&'a T] {
        match self.0.get(first).and_then(|by_second| by_second.get(second)) {
            Some(objects) => objects,
            None => &[],
        }
    }
}

/// An index for each namespace, which is built when a check first needs it.
pub(super) struct Indexes<'a, T>(RefCell<BTreeMap<Str, Rc<Index<'a, T>>>>);

impl<'a, T> Indexes<'a, T> {
    pub(super) fn new() -> Self {
        Indexes(RefCell::default())
    }

    pub(super) fn get_or_build(&self, namespace: &str, build: impl FnOnce() -> Index<'a, T>) -> Rc<Index<'a, T>> {
        self.0.borrow_mut().entry(namespace.into()).or_insert_with(|| Rc::new(build())).clone()
    }
}
