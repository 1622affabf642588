//! Equivalence classes of pods: all pods with the same selector, affinity, tolerations and runtime.
//! Feasible nodes and their static scores are computed once per class and cached. A class
//! reevaluates changed nodes when it is next used.

use super::mix::Excluded;
use super::node_info::NodeInfo;
use super::siblings::{FeasibleNodes, Siblings};
use super::topology::Eligible;
use crate::scheduling::demand::Demand;
use std::cmp::Reverse;
use std::sync::Arc;
use steersman_domain::NodeAffinity;
use steersman_domain::ports::MAX_SCORES;
use steersman_domain::selector::Selector;
use steersman_domain::{Shared, Str, Toleration};

/// Maximum number of node entries in all classes together; limits memory to about 64 MB.
const MAX_ENTRIES: usize = 4 << 20;
/// Minimum number of classes in the cache.
const MIN_CLASSES: usize = 8;
const MAX_CLASSES: usize = 256;

/// The parts of a scheduler profile that distinguish classes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClassRules<'a> {
    /// Name of the profile.
    pub(crate) profile: &'a Str,
    /// True if its scores read the images of pods.
    pub(crate) reads_images: bool,
}

/// Properties that all pods of a class share.
#[derive(Clone, Debug)]
struct ClassKey {
    profile: Str,
    handler: Str,
    is_isolated: bool,
    selector: Selector,
    affinity: Option<Shared<NodeAffinity>>,
    tolerations: Vec<Shared<Toleration>>,
    extended: Vec<Str>,
    images: Vec<Str>,
}

impl ClassKey {
    fn of(demand: &Demand, rules: &ClassRules<'_>) -> Self {
        let spec = &demand.pod.spec;
        ClassKey {
            profile: rules.profile.clone(),
            handler: demand.handler.clone(),
            is_isolated: demand.is_isolated,
            selector: demand.selector.clone(),
            affinity: spec.affinity.as_ref().and_then(|a| a.node_affinity.clone()),
            tolerations: demand.tolerations.clone(),
            extended: demand.request().extended.keys().cloned().collect(),
            images: spec.containers.iter().map(|c| c.image.clone()).collect(),
        }
    }

    fn matches(&self, demand: &Demand, rules: &ClassRules<'_>) -> bool {
        let spec = &demand.pod.spec;
        let affinity = spec.affinity.as_ref().and_then(|a| a.node_affinity.as_ref());
        let same_affinity = match (&self.affinity, affinity) {
            (None, None) => true,
            (Some(a), Some(b)) => Shared::ptr_eq(a, b) || a == b,
            _ => false,
        };
        same_affinity
            && self.profile == *rules.profile
            && self.handler == demand.handler
            && self.is_isolated == demand.is_isolated
            && self.selector == demand.selector
            && self.tolerations.len() == demand.tolerations.len()
            && self.tolerations.iter().zip(&demand.tolerations).all(|(a, b)| Shared::ptr_eq(a, b) || a == b)
            && self.extended.iter().eq(demand.request().extended.keys())
            && (!rules.reads_images || self.images.iter().eq(spec.containers.iter().map(|c| &c.image)))
    }
}

/// Result of a class for one node: the weighted sum of the scores that depend on the node object
/// alone, and these scores.
pub(crate) type StaticScore = (i32, [u8; MAX_SCORES]);

/// Nodes with equal static scores.
#[derive(Clone, Debug)]
pub(crate) struct Group {
    pub(crate) total: i32,
    /// Scores that depend on the node object alone, in the order of the profile; the others are 0.
    pub(crate) scores: [u8; MAX_SCORES],
    /// Sorted node indexes.
    pub(crate) members: Vec<u32>,
    /// The same as a bit set, for fast membership tests.
    bits: Vec<u64>,
}

impl Group {
    fn new(total: i32, scores: [u8; MAX_SCORES], nodes: usize) -> Self {
        Group { total, scores, members: Vec::new(), bits: vec![0; nodes.div_ceil(64)] }
    }

    /// Returns whether the group contains a node.
    pub(crate) fn contains(&self, node: u32) -> bool {
        self.bits.get(node as usize / 64).copied().unwrap_or(0) >> (node % 64) & 1 == 1
    }

    fn add(&mut self, node: u32) {
        if let Err(at) = self.members.binary_search(&node) {
            self.members.insert(at, node);
        }
        let word = node as usize / 64;
        if self.bits.len() <= word {
            self.bits.resize(word + 1, 0);
        }
        self.bits[word] |= 1 << (node % 64);
    }

    fn remove(&mut self, node: u32) {
        if let Ok(at) = self.members.binary_search(&node) {
            self.members.remove(at);
            self.bits[node as usize / 64] &= !(1 << (node % 64));
        }
    }

    /// Returns the sort key: the best group first.
    fn sort_key(&self) -> (Reverse<i32>, [u8; MAX_SCORES]) {
        (Reverse(self.total), self.scores)
    }
}

/// Group index of infeasible nodes.
const INFEASIBLE: u32 = u32::MAX;

/// An equivalence class of pods.
#[derive(Clone, Debug)]
pub(crate) struct Class {
    key: ClassKey,
    demand: Arc<Demand>,
    /// Group index by node, or [`INFEASIBLE`].
    group_of: Vec<u32>,
    /// Groups by index. Empty groups are free for reuse.
    groups: Vec<Group>,
    /// Indexes of the groups that have members, best first.
    best_first: Vec<u32>,
    pub(crate) len: usize,
    eligible: Option<Arc<Eligible>>,
    feasible: Option<Arc<FeasibleNodes>>,
    excluded: Option<Excluded>,
    /// Nodes to reevaluate.
    dirty: Vec<u32>,
    /// Unique identifier of the class.
    id: u64,
    last_used: u64,
}

impl Class {
    /// Creates a class without any evaluated node.
    fn new(demand: &Arc<Demand>, rules: &ClassRules<'_>, infos: &[NodeInfo], id: u64) -> Self {
        Class {
            key: ClassKey::of(demand, rules),
            demand: demand.clone(),
            group_of: Vec::new(),
            groups: Vec::new(),
            best_first: Vec::new(),
            len: 0,
            eligible: None,
            feasible: None,
            excluded: None,
            dirty: infos.iter().map(|i| i.index).collect(),
            id,
            last_used: id,
        }
    }

    /// Reevaluates the nodes that changed.
    fn catch_up(&mut self, infos: &[NodeInfo], score: impl Fn(&Demand, &NodeInfo) -> Option<StaticScore>) {
        if self.dirty.is_empty() {
            return;
        }
        (self.eligible, self.feasible, self.excluded) = (None, None, None);
        self.group_of.resize(infos.len(), INFEASIBLE);
        for node in std::mem::take(&mut self.dirty) {
            let new = score(&self.demand, &infos[node as usize]);
            self.put(node, new);
        }
    }

    fn put(&mut self, node: u32, score: Option<StaticScore>) {
        let old = self.group_of[node as usize];
        if old != INFEASIBLE {
            let group = &mut self.groups[old as usize];
            if score == Some((group.total, group.scores)) {
                return;
            }
            group.remove(node);
            if group.members.is_empty() {
                self.best_first.retain(|index| *index != old);
            }
            self.len -= 1;
            self.group_of[node as usize] = INFEASIBLE;
        }
        let Some((total, scores)) = score else { return };
        let sort_key = (Reverse(total), scores);
        let found = self.best_first.binary_search_by_key(&sort_key, |index| self.groups[*index as usize].sort_key());
        let index = match found {
            Ok(at) => self.best_first[at],
            Err(at) => {
                let index = self.vacant();
                self.groups[index as usize] = Group::new(total, scores, self.group_of.len());
                self.best_first.insert(at, index);
                index
            }
        };
        self.groups[index as usize].add(node);
        self.len += 1;
        self.group_of[node as usize] = index;
    }

    fn vacant(&mut self) -> u32 {
        let at = self.groups.iter().position(|group| group.members.is_empty()).unwrap_or_else(|| {
            self.groups.push(Group::new(0, [0; MAX_SCORES], 0));
            self.groups.len() - 1
        });
        u32::try_from(at).unwrap_or(INFEASIBLE)
    }

    /// Returns the groups of feasible nodes, best first.
    pub(crate) fn groups(&self) -> impl Iterator<Item = &Group> {
        self.best_first.iter().map(|index| &self.groups[*index as usize])
    }

    /// Returns whether a node is feasible for the class.
    pub(crate) fn is_feasible(&self, node: u32) -> bool {
        self.group_of.get(node as usize).is_some_and(|index| *index != INFEASIBLE)
    }

    /// Returns the nodes that count for topology spread of the class.
    pub(crate) fn eligible(&mut self, find: impl FnOnce(&Demand) -> Eligible) -> Arc<Eligible> {
        self.eligible.get_or_insert_with(|| Arc::new(find(&self.demand))).clone()
    }

    /// Returns the nodes that exist and are infeasible for the class.
    pub(crate) fn excluded(&mut self, infos: &[NodeInfo]) -> Excluded {
        let find = || {
            let mut bits = Vec::new();
            let infeasible =
                infos.iter().zip(&self.group_of).filter(|(it, group)| it.node.is_some() && **group == INFEASIBLE);
            for (info, _) in infeasible {
                let word = info.index as usize / 64;
                bits.resize(word + 1, 0);
                bits[word] |= 1 << (info.index % 64);
            }
            bits.into()
        };
        self.excluded.get_or_insert_with(find).clone()
    }

    /// Returns the feasible nodes as default spreading needs them.
    pub(crate) fn feasible_nodes(&mut self, siblings: &Siblings) -> Arc<FeasibleNodes> {
        let feasible = (0..).zip(&self.group_of).filter(|(_, index)| **index != INFEASIBLE).map(|(node, _)| node);
        self.feasible.get_or_insert_with(|| Arc::new(siblings.summarize(feasible))).clone()
    }
}

/// Index and identifier under which the class of a demand was last found.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Hint {
    at: usize,
    id: u64,
}

/// Cache of all equivalence classes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Classes {
    list: Vec<Option<Box<Class>>>,
    /// Usage counter: orders classes by their last use, and gives identifiers.
    uses: u64,
}

impl Classes {
    /// Removes the class of a demand from the cache, up to date: `score` evaluates the nodes that
    /// changed. The caller must put the class back at the index in the hint.
    pub(crate) fn take(
        &mut self,
        hint: &mut Hint,
        demand: &Arc<Demand>,
        rules: &ClassRules<'_>,
        infos: &[NodeInfo],
        score: impl Fn(&Demand, &NodeInfo) -> Option<StaticScore>,
    ) -> Box<Class> {
        self.uses += 1;
        let is_known = self.list.get(hint.at).is_some_and(|c| c.as_ref().is_some_and(|c| c.id == hint.id));
        if !is_known {
            let matches = |class: &Option<Box<Class>>| class.as_ref().is_some_and(|c| c.key.matches(demand, rules));
            hint.at = self.list.iter().position(matches).unwrap_or_else(|| self.add(demand, rules, infos));
        }
        let mut class =
            self.list[hint.at].take().unwrap_or_else(|| Box::new(Class::new(demand, rules, infos, self.uses)));
        if !is_known {
            hint.id = class.id;
        }
        class.last_used = self.uses;
        class.catch_up(infos, score);
        class
    }

    fn add(&mut self, demand: &Arc<Demand>, rules: &ClassRules<'_>, infos: &[NodeInfo]) -> usize {
        let capacity = (MAX_ENTRIES / infos.len().max(1)).clamp(MIN_CLASSES, MAX_CLASSES);
        let class = Some(Box::new(Class::new(demand, rules, infos, self.uses)));
        if self.list.len() < capacity {
            self.list.push(class);
            return self.list.len() - 1;
        }
        let oldest = self.list.iter().enumerate().min_by_key(|(_, c)| c.as_ref().map(|c| c.last_used));
        let at = oldest.map_or(0, |(at, _)| at);
        self.list[at] = class;
        at
    }

    pub(crate) fn put_back(&mut self, hint: Hint, class: Box<Class>) {
        if let Some(slot) = self.list.get_mut(hint.at) {
            *slot = Some(class);
        }
    }

    /// Marks a node as changed: added, updated or removed.
    pub(crate) fn node_changed(&mut self, node: u32) {
        for class in self.list.iter_mut().flatten() {
            class.dirty.push(node);
            // A class that was not used for long records each node only once.
            if class.dirty.len() > class.group_of.len().max(64) * 2 {
                class.dirty.sort_unstable();
                class.dirty.dedup();
            }
        }
    }

    /// Clears the cache.
    pub(crate) fn clear(&mut self) {
        self.list.clear();
    }
}
