//! The choice between the image on a node, those of other nodes, and the registry.
//!
//! Digests prove content, but not that a name stands for it. So only the load of a trusted node comes before the
//! registry. Other nodes name an image only for a node that has none and gets none from the registry.

use super::{Offer, Search};
use crate::pod::{Block, ImageStep, PullFailures, image_step};
use std::time::Duration;
use steersman_domain::compose::IMAGE_ID;
use steersman_domain::ports::{Image, ImageOrigin};
use steersman_domain::{ImageReference, Pod, PullPolicy};

/// The annotation that `rollout restart` gives a pod template.
const RESTARTED_AT: &str = "kubectl.kubernetes.io/restartedAt";

/// The occasion on which a container needs its image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// The container has run before.
    Restart,
    /// The first start in its pod.
    First,
    /// The same, in a pod of `rollout restart` or of a build. Its user expects the latest load.
    Rollout,
}

impl Start {
    /// Returns the occasion for a container of a pod.
    pub fn of(pod: &Pod, is_restart: bool) -> Self {
        let annotations = &pod.metadata.annotations;
        if is_restart {
            Start::Restart
        } else if annotations.contains_key(RESTARTED_AT) || annotations.contains_key(IMAGE_ID) {
            Start::Rollout
        } else {
            Start::First
        }
    }
}

/// The next action for an image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Provision<'a> {
    /// Start the container with the node's image.
    Use(Image),
    /// Copy the image of another node.
    Copy(&'a Offer),
    /// Ask the registry.
    Pull,
    /// Try again later.
    Wait(Block),
}

/// All that is known of an image that a container needs.
#[derive(Clone, Debug)]
pub struct Sources {
    /// The name.
    pub reference: ImageReference,
    /// The pull policy of the container or volume.
    pub policy: PullPolicy,
    /// True for a pod that is not trusted with its host.
    pub is_confined: bool,
    /// The image on the node.
    pub present: Option<Image>,
    /// The origin of that image; the default if there is none.
    pub origin: ImageOrigin,
    /// The images of other nodes.
    pub offers: Vec<Offer>,
}

impl Sources {
    /// Returns the nodes to ask for offers, if any. The usual start, with an image that the node has pulled or loaded
    /// itself, costs no request and waits for no other machine. A restart asks only to avoid a pull.
    pub fn search(&self, start: Start, failures: &PullFailures, now: Duration) -> Option<Search> {
        if self.present.is_none() {
            let step = image_step(&self.reference, self.policy, None, failures, now);
            return (step == ImageStep::Pull || failures.is_search_due()).then_some(Search::All);
        }
        let would_pull = self.policy == PullPolicy::Always && !self.is_own_load();
        let looks_for_load = match start {
            Start::Restart => self.is_copy() && would_pull,
            Start::First => self.is_copy() || would_pull,
            Start::Rollout => true,
        };
        if !looks_for_load || !self.accepts_loaded() {
            return None;
        }
        Some(self.origin.copied_from.clone().map_or(Search::Trusted, Search::TrustedAnd))
    }

    /// Returns the next action. `now` is the monotonic time.
    pub fn next(&self, failures: &PullFailures, now: Duration) -> Provision<'_> {
        let policy = if self.has_decisive_load() { PullPolicy::IfNotPresent } else { self.policy };
        let step = image_step(&self.reference, policy, self.present.clone(), failures, now);
        let offer = if matches!(step, ImageStep::Wait(_)) { self.best_copy() } else { self.newer_load() };
        if let Some(offer) = offer {
            return match failures.back_off_of_copy(&self.reference, &offer.held.image.id, now) {
                Some(block) => Provision::Wait(block),
                None => Provision::Copy(offer),
            };
        }
        match step {
            ImageStep::Use(image) => Provision::Use(image),
            ImageStep::Pull => Provision::Pull,
            ImageStep::Wait(block) => Provision::Wait(block),
        }
    }

    /// Returns the offer whose layers spare a pull its downloads. The registry still says which layers count.
    pub fn layer_source(&self) -> Option<&Offer> {
        if self.present.is_some() { None } else { best(self.offers.iter()) }
    }

    /// Returns the offer to copy if the registry does not provide the image.
    pub fn best_copy(&self) -> Option<&Offer> {
        if self.present.is_some() {
            return self.newer_load();
        }
        self.newer_load().or_else(|| best(self.offers.iter().filter(|offer| self.may_stand_in(offer))))
    }

    /// Returns the node's image, if it may run although its pull has failed.
    pub fn loaded_fallback(&self) -> Option<&Image> {
        self.present.as_ref().filter(|image| image.is_loaded && self.accepts_loaded())
    }

    /// Returns the load that comes before the registry and before the node's image: a later one on a trusted node, or
    /// one on the node that the present copy is from.
    fn newer_load(&self) -> Option<&Offer> {
        let mut loads = Vec::new();
        for offer in &self.offers {
            let is_later = offer.is_trusted && offer.held.origin.loaded_at > self.origin.loaded_at;
            let is_of_source = offer.held.image.is_loaded && self.origin.copied_from.as_ref() == Some(&offer.node);
            if self.accepts_loaded() && (is_later || is_of_source) {
                loads.push(offer);
            }
        }
        best(loads.into_iter()).filter(|offer| !self.is_present(offer))
    }

    /// Returns whether the node's image is a load that needs no word of the registry.
    fn has_decisive_load(&self) -> bool {
        let mut trusted = self.offers.iter().filter(|offer| offer.is_trusted && offer.held.origin.loaded_at.is_some());
        self.accepts_loaded() && (self.is_own_load() || trusted.any(|offer| self.is_present(offer)))
    }

    fn may_stand_in(&self, offer: &Offer) -> bool {
        // Stores keep no manifests, by which a receiver could verify the digest in a name.
        if self.reference.digest().is_some() && !offer.is_trusted {
            return false;
        }
        if offer.held.image.is_loaded {
            return self.accepts_loaded();
        }
        // The registry may be one on a host, which is closed to a confined pod.
        self.policy == PullPolicy::IfNotPresent && !self.is_confined
    }

    fn accepts_loaded(&self) -> bool {
        self.policy.accepts_loaded(&self.reference)
    }

    fn is_own_load(&self) -> bool {
        self.origin.loaded_at.is_some() && !self.is_copy()
    }

    fn is_copy(&self) -> bool {
        self.origin.copied_from.is_some()
    }

    fn is_present(&self, offer: &Offer) -> bool {
        self.present.as_ref().is_some_and(|image| image.id == offer.held.image.id)
    }
}

/// Prefers a trusted offer, then the latest load, then an original to its copies.
fn best<'a>(offers: impl Iterator<Item = &'a Offer>) -> Option<&'a Offer> {
    offers.max_by_key(|offer| (offer.is_trusted, offer.held.origin.loaded_at, offer.held.origin.copied_from.is_none()))
}
