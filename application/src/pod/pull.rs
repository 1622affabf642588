//! Decisions about the images of a container and its volumes: when to pull one, and what the status says while it is
//! missing. Reasons, messages and delays are the kubelet's.

use super::observation::Block;
use std::time::Duration;
use steersman_domain::ports::{Image, ImageError, RegistryCredential};
use steersman_domain::sent_images::owner;
use steersman_domain::{Backoff, Container, ImageReference, ImageVolumeSource, PullPolicy, Str};

const BACKOFF: Backoff = Backoff::new(Duration::from_secs(10), Duration::from_secs(300));
/// Maximum effect of a registry's `Retry-After`, so that a wrong value does not block a pod for good.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(6 * 3600);
/// Interval at which a waiting container looks for an image that was loaded in the meantime.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(5);
/// The number of those lookups that all search other nodes too: a minute of them.
const EAGER_LOOKUPS: u32 = 12;
/// After that, one lookup in this many does. A wrong image name can keep thousands of pods waiting for days.
const LOOKUPS_PER_SEARCH: u32 = 6;

/// The start of the waiting message of a container whose image is being pulled.
pub const PULL_PROGRESS: &str = "pulling image";

const PULL_FAILED: &str = "ErrImagePull";
const BACK_OFF: &str = "ImagePullBackOff";
const NEVER_PULL: &str = "ErrImageNeverPull";
const INVALID_NAME: &str = "InvalidImageName";

/// The next action for the image of a container that is due to start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ImageStep {
    /// Start the container with this image.
    Use(Image),
    /// Pull the image.
    Pull,
    /// Try again later.
    Wait(Block),
}

/// The consecutive failed pulls of one image for one pod.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PullFailures {
    count: u32,
    /// Time of the next pull, by the monotonic clock.
    retry_at: Duration,
    message: String,
    /// The ID of the image that another node offered at the last failure.
    failed_copy: Option<Str>,
    /// The number of lookups after which the container had to wait on.
    lookups: u32,
    /// The credentials from the pod's pull secrets at the last failure.
    credentials: Vec<RegistryCredential>,
}

impl PullFailures {
    /// Records a failure, and returns the state of the container. `is_present`: the node has the
    /// image, which the pull policy does not accept.
    pub fn record(&mut self, image: &ImageReference, error: &ImageError, is_present: bool, now: Duration) -> Block {
        self.record_for("imagePullPolicy", image, error, is_present, now)
    }

    /// Like [`record`](Self::record), for an image whose pull policy is in the field `policy_field`.
    pub fn record_for(
        &mut self,
        policy_field: &str,
        image: &ImageReference,
        error: &ImageError,
        is_present: bool,
        now: Duration,
    ) -> Block {
        let demanded = match error {
            ImageError::Throttled { retry_after, .. } => MAX_RETRY_AFTER.min(*retry_after),
            _ => Duration::ZERO,
        };
        let delay = BACKOFF.delay(self.count).max(demanded);
        (self.count, self.retry_at) = (self.count.saturating_add(1), now + delay);
        self.message = format!("failed to pull image \"{image}\": {error}");
        if is_present {
            self.message.push_str(&format!(
                ". The node has this image, but {policy_field} is Always, the default for the tag latest: set \
                    {policy_field}: IfNotPresent, or use another tag"
            ));
        }
        Block::new(PULL_FAILED, self.message.as_str(), LOOKUP_INTERVAL)
    }

    /// Records the ID of the image that another node offered at the last failure.
    pub fn set_failed_copy(&mut self, id: Option<Str>) {
        self.failed_copy = id;
    }

    /// Records the credentials that the failed pull has tried.
    pub fn set_credentials(&mut self, credentials: Vec<RegistryCredential>) {
        self.credentials = credentials;
    }

    /// Returns whether a waiting container should read its pull secrets again.
    pub fn is_credential_check_due(&self, now: Duration) -> bool {
        now < self.retry_at && self.is_search_due()
    }

    /// Ends the wait if some credentials are new. Both a refusal and a rate limit apply only to the ones that were tried.
    pub fn offer_credentials(&mut self, credentials: &[RegistryCredential]) {
        if credentials.iter().any(|credential| !self.credentials.contains(credential)) {
            self.retry_at = Duration::ZERO;
        }
    }

    /// Records a lookup after which the container waits on.
    pub fn record_lookup(&mut self) {
        self.lookups = self.lookups.wrapping_add(1);
    }

    /// Returns whether the next lookup of a waiting container searches other nodes too.
    pub(crate) fn is_search_due(&self) -> bool {
        self.lookups < EAGER_LOOKUPS || self.lookups.is_multiple_of(LOOKUPS_PER_SEARCH)
    }

    /// Returns the state of a container that must wait before it copies an image again. Other content need not wait.
    pub(crate) fn back_off_of_copy(&self, image: &ImageReference, id: &Str, now: Duration) -> Option<Block> {
        if self.failed_copy.as_ref() == Some(id) { self.back_off(image, now) } else { None }
    }

    fn back_off(&self, image: &ImageReference, now: Duration) -> Option<Block> {
        if now >= self.retry_at {
            return None;
        }
        let message = format!("Back-off pulling image \"{image}\": {PULL_FAILED}: {}", self.message);
        Some(Block::new(BACK_OFF, message, LOOKUP_INTERVAL.min(self.retry_at - now)))
    }
}

/// Returns the name of a container's image, or the state of a container without a valid one.
pub fn image_reference(container: &Container) -> Result<ImageReference, Block> {
    let parsed = match container.has_image() {
        true => parse_name(&container.image),
        false => Err("the container has no image, but its pod runs in containers: specify an image".to_owned()),
    };
    // A change of the image may come at any time.
    parsed.map_err(|message| Block::new(INVALID_NAME, message, LOOKUP_INTERVAL))
}

/// Returns the name of a volume's image, or the state of a container that mounts a volume without a valid one.
pub fn volume_image_reference(volume: &str, source: &ImageVolumeSource) -> Result<ImageReference, Block> {
    let parsed = parse_name(&source.reference);
    parsed.map_err(|error| Block::new(INVALID_NAME, format!("volume {volume:?}: {error}"), LOOKUP_INTERVAL))
}

/// Refuses the names under which nodes store the images of namespaces, since a pod could name those of another one.
fn parse_name(text: &str) -> Result<ImageReference, String> {
    let name = text.parse::<ImageReference>().map_err(|error| error.to_string())?;
    if owner(&name).is_some() {
        return Err(format!("the registry in {text:?} is reserved: use the name that the image was uploaded with"));
    }
    Ok(name)
}

/// Returns the next action. `present` is the image on the node, and `now` the monotonic time.
pub fn image_step(
    image: &ImageReference,
    policy: PullPolicy,
    present: Option<Image>,
    failures: &PullFailures,
    now: Duration,
) -> ImageStep {
    match (policy, present) {
        (PullPolicy::IfNotPresent | PullPolicy::Never, Some(present)) => ImageStep::Use(present),
        (PullPolicy::Never, None) => {
            let message = format!(
                "Container image \"{image}\" is not present with pull policy of Never: load it with `steer image load`"
            );
            ImageStep::Wait(Block::new(NEVER_PULL, message, LOOKUP_INTERVAL))
        }
        (PullPolicy::Always | PullPolicy::IfNotPresent, _) => {
            failures.back_off(image, now).map_or(ImageStep::Pull, ImageStep::Wait)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn image() -> ImageReference {
        "app".parse().unwrap()
    }

    /// Returns the seconds until the next pull.
    fn delay(failures: &PullFailures) -> Option<u64> {
        let is_due = |seconds: &u64| {
            image_step(&image(), PullPolicy::Always, None, failures, Duration::from_secs(*seconds)) == ImageStep::Pull
        };
        (0..1000).find(is_due)
    }

    #[test]
    fn the_delay_doubles_up_to_five_minutes() {
        let mut failures = PullFailures::default();
        let mut next = || {
            let before = delay(&failures);
            failures.record(&image(), &ImageError::NotFound("unknown".into()), false, Duration::ZERO);
            before
        };
        assert_eq!([(); 8].map(|()| next().unwrap()), [0, 10, 20, 40, 80, 160, 300, 300]);
    }

    #[test]
    fn the_registry_can_demand_a_longer_delay() {
        let mut failures = PullFailures::default();
        let error = ImageError::Throttled { message: "slow down".into(), retry_after: Duration::from_secs(700) };
        failures.record(&image(), &error, false, Duration::ZERO);
        assert_eq!(delay(&failures), Some(700));
    }

    #[test]
    fn only_new_credentials_end_the_wait() {
        let credential = |password: &str| RegistryCredential { username: "a".into(), password: password.into() };
        let mut failures = PullFailures::default();
        failures.set_credentials(vec![credential("old")]);
        let error = ImageError::Throttled { message: "slow down".into(), retry_after: Duration::from_secs(700) };
        failures.record(&image(), &error, false, Duration::ZERO);
        for (offered, expected) in [(vec![], 700), (vec![credential("old")], 700), (vec![credential("new")], 0)] {
            failures.offer_credentials(&offered);
            assert_eq!(delay(&failures), Some(expected));
        }
    }

    #[test]
    fn a_present_image_that_the_policy_rejects_is_explained() {
        let error = ImageError::Denied("denied".into());
        let message = |is_present| PullFailures::default().record(&image(), &error, is_present, Duration::ZERO).message;
        assert!(message(true).contains("imagePullPolicy: IfNotPresent") && !message(false).contains("imagePullPolicy"));
    }
}
