//! The choice between the image on a node, those of other nodes, and the registry.
//!
//! Digests prove content, but not that a name stands for it. So only the load of a trusted node comes before the
//! registry. Other nodes name an image only for a node that has none and gets none from the registry.

use super::Offer;
use crate::pod::{Block, ImageStep, PullFailures, image_step};
use std::time::Duration;
use steersman_domain::ports::{Image, ImageOrigin};
use steersman_domain::{ImageReference, PullPolicy};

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
    /// Returns whether the node asks for offers. A restart does so only to avoid a pull, since it must not wait for a
    /// server.
    pub fn needs_offers(&self, is_restart: bool) -> bool {
        if self.present.is_none() {
            return true;
        }
        let would_pull_over_copy = self.policy == PullPolicy::Always && self.is_copy();
        self.accepts_loaded() && (!is_restart || would_pull_over_copy)
    }

    /// Returns whether only the offers of trusted nodes can have an effect.
    pub fn needs_only_trusted(&self) -> bool {
        self.present.is_some() && !self.is_copy()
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
        let is_own = self.origin.loaded_at.is_some() && !self.is_copy();
        let mut trusted = self.offers.iter().filter(|offer| offer.is_trusted && offer.held.origin.loaded_at.is_some());
        self.accepts_loaded() && (is_own || trusted.any(|offer| self.is_present(offer)))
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
