//! The built-in or custom scheduler, and the profiles that pods select with `schedulerName`.

use std::collections::BTreeMap;
use std::sync::Arc;
use steersman_application::scheduling::{DefaultScheduler, Profile, ProfileError, Scheduler, default_profiles};
use steersman_domain::Str;

/// A cluster's scheduler and its profiles.
///
/// ```
/// use steersman::Scheduling;
/// use steersman::application::scheduling::Profile;
///
/// // `schedulerName: compact` fills nodes, and doubles the weight of images that a node already has.
/// let compact = Profile::packing("compact").weight("ImageLocality", 2)?;
/// let scheduling = Scheduling::default().profile(compact)?;
/// # Ok::<(), steersman::application::scheduling::ProfileError>(())
/// ```
#[derive(Clone)]
pub struct Scheduling {
    pub(crate) scheduler: Arc<dyn Scheduler>,
    pub(crate) profiles: Vec<Profile>,
    /// True if the scheduler or a profile comes from the host program.
    pub(crate) is_custom: bool,
}

impl std::fmt::Debug for Scheduling {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Scheduling").field("profiles", &self.profiles).finish_non_exhaustive()
    }
}

impl Default for Scheduling {
    /// Returns the built-in scheduler with the [`default_profiles`].
    fn default() -> Self {
        Scheduling { scheduler: Arc::new(DefaultScheduler), profiles: default_profiles(), is_custom: false }
    }
}

impl Scheduling {
    /// Replaces the built-in scheduler with your own [`Scheduler`]. It receives the pods of every profile, and no filters
    /// run before it. If it rejects a pod, it is asked again whenever the pod, a node or the pods on a node change.
    #[must_use]
    pub fn placed_by(mut self, scheduler: Arc<dyn Scheduler>) -> Self {
        self.scheduler = scheduler;
        self.is_custom = true;
        self
    }

    /// Adds a profile, replacing any existing profile with the same name.
    ///
    /// # Errors
    /// Fails if the profile's name is not a valid `schedulerName`.
    pub fn profile(mut self, profile: Profile) -> Result<Self, ProfileError> {
        profile.check_name()?;
        self.is_custom = true;
        match self.profiles.iter_mut().find(|p| p.name == profile.name) {
            Some(same) => *same = profile,
            None => self.profiles.push(profile),
        }
        Ok(self)
    }

    /// Returns the description of each score, by name.
    pub(crate) fn legend(&self) -> BTreeMap<Str, Str> {
        let scores = self.profiles.iter().flat_map(|p| p.scores());
        scores.map(|(score, _)| (Str::new_static(score.name()), Str::new_static(score.explain()))).collect()
    }
}
