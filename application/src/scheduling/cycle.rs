//! State of one scheduling cycle: the filters and scores prepared for a pod, and their results for
//! nodes.

use super::demand::Demand;
use super::free_resources::FreeResources;
use super::index::candidate::{Candidate, pack_scores};
use super::index::class::{Class, Group};
use super::index::demands::FilterSelection;
use super::index::node_info::NodeInfo;
use super::index::order::{Order, PackedResources, Rank};
use super::index::ranking::{Ranking, entry};
use super::index::siblings::Spread;
use super::packing::Packer;
use super::plugin::{Basis, CycleInput, Filter, PreparedFilter, PreparedScore, Reason};
use super::profile::Profile;

/// Clusters up to this number of nodes are evaluated completely.
pub(super) const MAX_FULL_SEARCH: usize = 64;
/// Number of nodes scored per group on larger clusters.
pub(super) const CANDIDATES: usize = 4;

/// The state of one scheduling cycle.
pub(super) struct CycleState<'a> {
    demand: &'a Demand,
    profile: &'a Profile,
    selection: &'a FilterSelection,
    /// Prepared filters with their index in the profile.
    filters: Vec<(usize, Box<dyn PreparedFilter + 'a>)>,
    /// Prepared scores with their index in the profile and their weight.
    scores: Vec<(usize, i64, Box<dyn PreparedScore + 'a>)>,
    /// Default topology spreading of the pod, with the index and weight of its score.
    spread: Option<(usize, i64, Spread<'a>)>,
    /// The packer behind the first score, with its weight.
    packer: Option<(i64, &'a dyn Packer)>,
    /// Varies the sample of nodes that the packer rates.
    seed: u64,
    /// Upper bound for the sum of all scores that do not depend on the node object alone.
    max_score: i64,
}

impl<'a> CycleState<'a> {
    pub(super) fn new(profile: &'a Profile, selection: &'a FilterSelection, input: &CycleInput<'a>) -> Self {
        let filters = Vec::new();
        let scores = Vec::new();
        let mut cycle = CycleState {
            demand: input.demand,
            profile,
            selection,
            filters,
            scores,
            spread: None,
            packer: None,
            seed: input.nodes.changed,
            max_score: profile.max_resource_score,
        };
        if selection.ignores_other_pods && input.nodes.topology.is_idle() {
            return cycle;
        }
        for (index, filter) in &profile.pods_filters {
            if let Some(prepared) = filter.begin(input) {
                cycle.filters.push((*index, prepared));
            }
        }
        for (index, score, weight) in profile.pods_scores.iter().filter(|(.., weight)| *weight > 0) {
            if let Some(prepared) = score.begin(input) {
                cycle.scores.push((*index, *weight, prepared));
                cycle.max_score += 100 * weight;
            }
        }
        cycle
    }

    /// Adds the score for default topology spreading.
    pub(super) fn with_spread(mut self, spread: Option<Spread<'a>>) -> Self {
        let score = self.profile.default_spread;
        self.spread = spread.zip(score).map(|(spread, (index, weight))| (index, weight, spread));
        self.max_score += self.spread.as_ref().map_or(0, |(_, weight, _)| 100 * weight);
        self
    }

    /// Adds the score of the profile's packer.
    pub(super) fn with_packer(mut self, packer: Option<&'a dyn Packer>) -> Self {
        self.packer = self.profile.method().map(|(_, weight)| weight).zip(packer);
        self.max_score += self.packer.map_or(0, |(weight, _)| 100 * weight);
        self
    }

    /// Returns whether a score depends on other pods.
    pub(super) fn has_pod_scores(&self) -> bool {
        !self.scores.is_empty()
    }

    /// Returns whether a filter depends on other pods.
    pub(super) fn has_pod_filters(&self) -> bool {
        !self.filters.is_empty()
    }

    /// Returns whether a node is feasible. The caller has checked the filters of the class and the
    /// resources that the node order tracks.
    fn passes(&self, info: &NodeInfo) -> bool {
        self.selection.filters.iter().all(|at| self.profile.filters()[*at].passes(self.demand, info))
            && self.filters.iter().all(|(_, prepared)| prepared.passes(info))
    }

    /// Returns whether the node stays infeasible even if all its pods terminate.
    pub(super) fn is_unresolvable(&self, info: &NodeInfo) -> bool {
        self.filters.iter().any(|(_, prepared)| prepared.is_final(info))
    }

    /// Returns why a node is infeasible: the first filter of the profile that rejects it.
    pub(super) fn rejection(&self, info: &NodeInfo) -> Option<(&'static str, Reason)> {
        self.reject(self.active_filters(|_| true), info)
    }

    /// Returns the filters to run on a node, in the order of the profile.
    pub(super) fn active_filters(
        &self,
        include: impl Fn(&dyn Filter) -> bool,
    ) -> impl Iterator<Item = ActiveFilter<'_>> {
        let mut filters = self.filters.iter().peekable();
        self.profile.filters().iter().enumerate().filter_map(move |(n, filter)| {
            let prepared = filters.next_if(|(at, _)| *at == n);
            match filter.basis() {
                Basis::Pods => prepared.map(|(_, prepared)| ActiveFilter::Prepared(filter.name(), &**prepared)),
                Basis::Node | Basis::Room => include(&**filter).then_some(ActiveFilter::Filter(&**filter)),
            }
        })
    }

    pub(super) fn reject<'b>(
        &self,
        active: impl IntoIterator<Item = ActiveFilter<'b>>,
        info: &NodeInfo,
    ) -> Option<(&'static str, Reason)> {
        active.into_iter().find_map(|active| match active {
            ActiveFilter::Filter(f) => (!f.passes(self.demand, info)).then(|| (f.name(), f.explain(self.demand, info))),
            ActiveFilter::Prepared(name, prepared) => (!prepared.passes(info)).then(|| (name, prepared.explain(info))),
        })
    }

    /// Adds the scores that depend on more than the node object.
    fn score(&self, candidate: &mut Candidate, info: &NodeInfo) {
        for (n, score, weight) in &self.profile.resource_scores {
            candidate.add(*n, score.of(self.demand, info), *weight);
        }
        for (n, weight, prepared) in &self.scores {
            candidate.add(*n, prepared.of(info), *weight);
        }
        if let Some((n, weight, spread)) = &self.spread {
            candidate.add(*n, spread.points(info.index), *weight);
        }
        if let Some((weight, packer)) = self.packer {
            let rating = packer.rate(self.demand, info);
            candidate.add(0, rating.points, weight);
            candidate.rank = Rank::of_cost(rating.cost, info.order);
        }
    }

    /// Evaluates a node that may be infeasible.
    pub(super) fn evaluate(&self, info: &NodeInfo) -> Result<Candidate, (&'static str, Reason)> {
        if let Some(rejection) = self.rejection(info) {
            return Err(rejection);
        }
        let rank = entry(info, self.profile.order()).rank;
        let mut candidate = Candidate::new(info.index, rank, 0, [0; 2]);
        for (n, (score, weight)) in self.profile.scores().iter().enumerate() {
            if score.basis() == Basis::Node {
                candidate.add(n, score.of(self.demand, info), *weight);
            }
        }
        self.score(&mut candidate, info);
        Ok(candidate)
    }

    /// Finds candidates among the nodes of a class. Returns whether they are all feasible nodes.
    pub(super) fn candidates(
        &self,
        infos: &[NodeInfo],
        class: &Class,
        ranking: &mut Ranking,
        found: &mut Vec<Candidate>,
    ) -> bool {
        let need = if self.profile.checks_resources() { self.demand.need } else { FreeResources::NOTHING };
        let all = class.len <= MAX_FULL_SEARCH || self.has_pod_scores();
        let limit = if all { usize::MAX } else { CANDIDATES };
        let mut best_total = i64::MIN;
        for group in class.groups() {
            // No node of this group or a later one can score higher.
            if i64::from(group.total) + self.max_score < best_total {
                break;
            }
            let first = found.len();
            let search = GroupSearch { infos, group, need, limit };
            match self.packer {
                Some((_, packer)) if !all => self.sample(&search, ranking, packer, found),
                _ => self.gather(&search, &mut ranking.order, |_| true, found),
            }
            // The first nodes of the order may have more siblings than others that score hardly
            // worse.
            if let Some((.., spread)) = self.spread.as_ref().filter(|_| !all)
                && let Some(lowest) =
                    spread.lowest(found[first..].iter().map(|c| c.node)).filter(|lowest| *lowest > spread.min_cost)
            {
                let before = found.len();
                self.gather(&search, &mut ranking.order, |node| spread.cost(node) <= spread.min_cost, found);
                if found.len() == before {
                    self.gather(&search, &mut ranking.order, |node| spread.cost(node) < lowest, found);
                }
            }
            for candidate in &mut found[first..] {
                self.score(candidate, &infos[candidate.node as usize]);
                best_total = best_total.max(candidate.total);
            }
        }
        all
    }

    /// Appends the feasible nodes of a group that a packer wants to rate.
    fn sample(&self, search: &GroupSearch<'_>, ranking: &mut Ranking, packer: &dyn Packer, found: &mut Vec<Candidate>) {
        let GroupSearch { infos, group, need, .. } = *search;
        let cost = |free: i64| packer.device_cost(free, self.demand.gpus.milli);
        if group.members.len() <= MAX_FULL_SEARCH || cost(0).is_none() {
            return self.gather(&GroupSearch { limit: usize::MAX, ..*search }, &mut ranking.order, |_| true, found);
        }
        ranking.buckets(infos).sample(self.demand.gpus, self.seed, cost, |node| {
            let info = &infos[node as usize];
            let is_feasible = need.fits(&info.free()) && group.contains(node) && self.passes(info);
            if is_feasible && found.iter().all(|other| other.node != node) {
                found.push(Candidate::new(node, Rank::of_cost(0, 0), group.total.into(), pack_scores(group.scores)));
            }
            is_feasible
        });
    }

    /// Appends the first nodes of a group, in order, that are wanted and feasible.
    fn gather(
        &self,
        search: &GroupSearch<'_>,
        order: &mut Order,
        wanted: impl Fn(u32) -> bool,
        found: &mut Vec<Candidate>,
    ) {
        let GroupSearch { infos, group, need, limit } = *search;
        let first = found.len();
        let scores = pack_scores(group.scores);
        let mut take = |node: u32, rank: Rank| {
            let info = &infos[node as usize];
            if need.fits(&info.free()) && self.passes(info) {
                found.push(Candidate::new(node, rank, group.total.into(), scores));
            }
            found.len() - first < limit
        };
        // If few of many nodes are wanted, checking each is faster than walking the order.
        let members = group.members.len();
        if members > MAX_FULL_SEARCH && members * members > infos.len() {
            order.search(PackedResources::need(&need), |node| group.contains(node) && wanted(node), take);
        } else {
            for node in group.members.iter().filter(|node| wanted(**node)) {
                take(*node, order.rank(*node));
            }
            if found.len() - first > limit {
                found[first..].select_nth_unstable_by_key(limit, |c| c.rank);
                found.truncate(first + limit);
            }
        }
    }
}

/// Scope and limit of a search for candidates.
#[derive(Clone, Copy)]
struct GroupSearch<'a> {
    infos: &'a [NodeInfo],
    group: &'a Group,
    need: FreeResources,
    limit: usize,
}

/// A filter to run on a node.
#[derive(Clone, Copy)]
pub(super) enum ActiveFilter<'a> {
    Filter(&'a dyn Filter),
    Prepared(&'static str, &'a dyn PreparedFilter),
}
