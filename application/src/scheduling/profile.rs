//! Scheduler profiles: filters, scores and their weights, selected by scheduler name.

use super::demand::Demand;
use super::filters::{self, built_in};
use super::index::class::{ClassRules, StaticScore};
use super::index::demands::FilterSelection;
use super::index::node_info::NodeInfo;
use super::index::ranking::Preference;
use super::packing::Method;
use super::plugin::{Basis, Filter, Score};
use super::scores;
use std::sync::Arc;
use steersman_domain::ports::MAX_SCORES;
use steersman_domain::{Str, names};

/// A score with its index and its weight.
type Weighted = (usize, Arc<dyn Score>, i64);

/// A scheduler profile, selected by a pod's `schedulerName`.
#[derive(Clone, Debug)]
pub struct Profile {
    /// Name that pods use in `schedulerName`.
    pub name: Str,
    filters: Vec<Arc<dyn Filter>>,
    /// Scores with their weights.
    scores: Vec<(Arc<dyn Score>, i64)>,
    names: Arc<[&'static str]>,
    preference: Preference,
    reads_images: bool,
    /// Indexes of the filters that depend on free resources, except the one that the node order
    /// replaces.
    resource_filters: Vec<usize>,
    /// Index of the filter that the node order replaces; `None`: the profile does not check free
    /// resources.
    fit: Option<usize>,
    /// Filters that depend on `Pods`, with their index.
    pub(super) pods_filters: Vec<(usize, Arc<dyn Filter>)>,
    /// Scores that depend on `Room`, with their index and weight.
    pub(super) resource_scores: Vec<Weighted>,
    /// Highest possible sum of these scores.
    pub(super) max_resource_score: i64,
    /// Scores that depend on `Pods`, with their index and weight.
    pub(super) pods_scores: Vec<Weighted>,
    /// True if pods without topology spread constraints get the default ones.
    spreads: bool,
    /// Index and weight of the score for default topology spread constraints, if the profile has
    /// it.
    pub(super) default_spread: Option<(usize, i64)>,
    /// The method behind the first score, if that is a packer's.
    method: Option<Method>,
}

/// An invalid scheduler profile.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProfileError {
    /// The score does not exist.
    #[error("the profile {profile} has no score {score:?}: use one of {known}")]
    UnknownScore {
        /// The profile.
        profile: Str,
        /// The score.
        score: String,
        /// Existing scores.
        known: String,
    },
    /// The filter does not exist.
    #[error("the profile {profile} has no filter {filter:?}: use one of {known}")]
    UnknownFilter {
        /// The profile.
        profile: Str,
        /// The filter.
        filter: String,
        /// Existing filters.
        known: String,
    },
    /// A weight is out of range.
    #[error("the weight {weight} of {score} in the profile {profile} is invalid: use 0 to 100")]
    Weight {
        /// The profile.
        profile: Str,
        /// The score.
        score: String,
        /// The weight.
        weight: i64,
    },
    /// The profile has the maximum number of scores.
    #[error("the profile {profile} already has {MAX_SCORES} scores, which is the maximum")]
    TooManyScores {
        /// The profile.
        profile: Str,
    },
    /// The profile name is invalid.
    #[error("invalid profile name {0:?}: {1}")]
    Name(Str, String),
    /// Two plug-ins have the same name.
    #[error("the profile {profile} already has a plug-in named {name:?}")]
    Twice {
        /// The profile.
        profile: Str,
        /// The duplicate name.
        name: String,
    },
}

impl Profile {
    /// Creates a profile that spreads pods, like kube-scheduler's default: least allocated node
    /// first, then balanced allocation. Pods without topology spread constraints get its default
    /// ones.
    pub fn spreading(name: &str) -> Self {
        let mut profile = Profile::new(name, scores::spreading());
        profile.spreads = true;
        profile.prepare();
        profile
    }

    /// Creates a profile that fills one node after the other (bin packing).
    pub fn packing(name: &str) -> Self {
        Profile::new(name, scores::packing(Arc::new(scores::MostAllocated)))
    }

    /// Creates a profile that keeps the most room usable for pods like the recent ones: GPUs first, then cpu and memory.
    pub fn look_ahead(name: &str) -> Self {
        Profile::with_method(name, Method::LookAhead)
    }

    /// Creates a profile that packs GPUs by Fragmentation Gradient Descent (USENIX ATC 2023). It scores every node.
    pub fn fragmentation_gradient(name: &str) -> Self {
        Profile::with_method(name, Method::Gradient)
    }

    fn with_method(name: &str, method: Method) -> Self {
        Profile { method: Some(method), ..Profile::new(name, scores::packing(Arc::new(method))) }
    }

    /// Returns the method of packing with its weight, unless it is disabled.
    pub(super) fn method(&self) -> Option<(Method, i64)> {
        Some((self.method?, self.scores[0].1)).filter(|(_, weight)| *weight > 0)
    }

    fn new(name: &str, scores: Vec<(Arc<dyn Score>, i64)>) -> Self {
        let mut profile = Profile {
            name: name.into(),
            filters: built_in(),
            scores,
            names: Arc::from([]),
            preference: Preference::default(),
            reads_images: false,
            resource_filters: Vec::new(),
            fit: None,
            pods_filters: Vec::new(),
            resource_scores: Vec::new(),
            max_resource_score: 0,
            pods_scores: Vec::new(),
            spreads: false,
            default_spread: None,
            method: None,
        };
        profile.prepare();
        profile
    }

    fn prepare(&mut self) {
        self.names = self.scores.iter().map(|(s, _)| s.name()).collect();
        let active = || self.scores.iter().filter(|(_, weight)| *weight > 0);
        self.preference = active().find_map(|(s, _)| s.order()).unwrap_or_default();
        let indexed = self.filters.iter().cloned().enumerate();
        self.pods_filters = indexed.filter(|(_, f)| f.basis() == Basis::Pods).collect();
        let with_basis = |basis: Basis| {
            let scores = self.scores.iter().enumerate().filter(move |(_, (s, _))| s.basis() == basis);
            scores.map(|(n, (s, weight))| (n, s.clone(), *weight)).collect::<Vec<Weighted>>()
        };
        (self.resource_scores, self.pods_scores) = (with_basis(Basis::Room), with_basis(Basis::Pods));
        self.max_resource_score = self.resource_scores.iter().map(|(_, _, weight)| 100 * weight).sum();
        let spreads = |(_, score, weight): &&Weighted| score.name() == "PodTopologySpread" && *weight > 0;
        let spread = self.pods_scores.iter().filter(|_| self.spreads).find(spreads);
        self.default_spread = spread.map(|(index, _, weight)| (*index, *weight));
        let indexes = (0..self.filters.len()).filter(|at| self.filters[*at].basis() == Basis::Room);
        let (fit, indexes): (Vec<usize>, Vec<usize>) = indexes.partition(|at| self.filters[*at].name() == filters::FIT);
        (self.resource_filters, self.fit) = (indexes, fit.first().copied());
        // Custom scores that depend on the node object alone may read images too.
        self.reads_images =
            active().any(|(s, _)| s.basis() == Basis::Node && !matches!(s.name(), "NodeAffinity" | "TaintToleration"));
    }

    /// Changes the weight of a score; 0 disables it.
    ///
    /// # Errors
    /// If the profile has no such score, or the weight is not between 0 and 100.
    pub fn weight(mut self, score: &str, weight: i64) -> Result<Self, ProfileError> {
        if !(0..=100).contains(&weight) {
            return Err(ProfileError::Weight { profile: self.name, score: score.to_owned(), weight });
        }
        match self.scores.iter_mut().find(|(s, _)| s.name() == score) {
            Some(found) => found.1 = weight,
            None => {
                let known = self.names.join(", ");
                return Err(ProfileError::UnknownScore { profile: self.name, score: score.to_owned(), known });
            }
        }
        self.prepare();
        Ok(self)
    }

    /// Removes a filter. Without `NodeResourcesFit` the scheduler ignores free resources, but the
    /// ledger of a node still rejects pods that do not fit.
    ///
    /// # Errors
    /// If the profile has no such filter.
    pub fn without(mut self, filter: &str) -> Result<Self, ProfileError> {
        let before = self.filters.len();
        self.filters.retain(|f| f.name() != filter);
        if self.filters.len() == before {
            let known = self.filters.iter().map(|f| f.name()).collect::<Vec<_>>().join(", ");
            return Err(ProfileError::UnknownFilter { profile: self.name, filter: filter.to_owned(), known });
        }
        self.prepare();
        Ok(self)
    }

    /// Adds a custom filter, which runs after the others.
    ///
    /// # Errors
    /// If the profile already has a filter of this name.
    pub fn filter(mut self, filter: Arc<dyn Filter>) -> Result<Self, ProfileError> {
        if self.filters.iter().any(|f| f.name() == filter.name()) {
            return Err(ProfileError::Twice { profile: self.name, name: filter.name().to_owned() });
        }
        self.filters.push(filter);
        self.prepare();
        Ok(self)
    }

    /// Adds a custom score.
    ///
    /// # Errors
    /// If the profile already has a score of this name or the maximum number of scores, or the
    /// weight is not between 0 and 100.
    pub fn score(mut self, score: Arc<dyn Score>, weight: i64) -> Result<Self, ProfileError> {
        if self.scores.iter().any(|(s, _)| s.name() == score.name()) {
            return Err(ProfileError::Twice { profile: self.name, name: score.name().to_owned() });
        }
        if self.scores.len() >= MAX_SCORES {
            return Err(ProfileError::TooManyScores { profile: self.name });
        }
        let name = score.name();
        self.scores.push((score, 0));
        self.prepare();
        self.weight(name, weight)
    }

    /// Checks that pods can use the profile name.
    ///
    /// # Errors
    /// If the name is not a DNS subdomain.
    pub fn check_name(&self) -> Result<(), ProfileError> {
        names::subdomain(&self.name).map_err(|reason| ProfileError::Name(self.name.clone(), reason.to_string()))
    }

    /// Returns the filters in execution order.
    pub fn filters(&self) -> &[Arc<dyn Filter>] {
        &self.filters
    }

    /// Returns the scores with their weights.
    pub fn scores(&self) -> &[(Arc<dyn Score>, i64)] {
        &self.scores
    }

    /// Returns the names of the scores, in order.
    pub(super) fn score_names(&self) -> &Arc<[&'static str]> {
        &self.names
    }

    /// Returns the order in which nodes are evaluated.
    pub(super) fn order(&self) -> Preference {
        self.preference
    }

    pub(super) fn node_filters(&self) -> impl Iterator<Item = &Arc<dyn Filter>> {
        self.filters.iter().filter(|f| f.basis() == Basis::Node)
    }

    /// Returns what the profile has to check for pods of a demand. `index` is its position in the
    /// context.
    pub(super) fn select(&self, index: usize, demand: &Demand) -> FilterSelection {
        let fit = self.fit.iter().filter(|_| demand.needs_untracked);
        FilterSelection {
            profile: index,
            filters: self
                .resource_filters
                .iter()
                .filter(|at| self.filters[**at].concerns(demand))
                .chain(fit)
                .copied()
                .collect(),
            ignores_other_pods: !self.pods_filters.iter().any(|(_, f)| f.concerns(demand))
                && !self.pods_scores.iter().any(|(_, s, _)| s.concerns(demand)),
        }
    }

    /// Returns what distinguishes classes of pods under this profile.
    pub(super) fn class_rules(&self) -> ClassRules<'_> {
        ClassRules { profile: &self.name, reads_images: self.reads_images }
    }

    /// Returns the scores that depend on the node object alone, with their weighted sum. `None`: a
    /// filter of this kind rejects the node.
    pub(super) fn score_node(&self, demand: &Demand, info: &NodeInfo) -> Option<StaticScore> {
        if info.node.is_none() || !self.node_filters().all(|f| f.passes(demand, info)) {
            return None;
        }
        let mut total = 0;
        let mut values = [0; MAX_SCORES];
        for (value, (score, weight)) in values.iter_mut().zip(&self.scores) {
            if score.basis() == Basis::Node {
                let points = score.of(demand, info).clamp(0, 100);
                *value = u8::try_from(points).unwrap_or(100);
                total += points * weight;
            }
        }
        Some((i32::try_from(total).unwrap_or(i32::MAX), values))
    }

    /// Returns whether the profile rejects nodes without enough free resources.
    pub(super) fn checks_resources(&self) -> bool {
        self.fit.is_some()
    }
}

/// Returns the built-in profiles: `default-scheduler` spreads pods, `bin-packing` fills one node
/// after the other, and `look-ahead` and `fragmentation-gradient` keep room usable for the next pods.
pub fn default_profiles() -> Vec<Profile> {
    vec![
        Profile::spreading("default-scheduler"),
        Profile::packing("bin-packing"),
        Profile::look_ahead("look-ahead"),
        Profile::fragmentation_gradient("fragmentation-gradient"),
    ]
}
