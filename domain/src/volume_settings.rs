//! A local volume's settings. They come from its StorageClass parameters, and annotations on its claim can override
//! them.

use crate::{LOCAL_PROVISIONER, Map, PersistentVolumeClaim, StorageClass, Str, spans};
use std::time::Duration;

/// The shortest interval between rounds. Each round pauses the pod and writes to the store.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// The highest allowed value for `maxPause`. No pod expects to be frozen for longer.
const MAX_PAUSE: Duration = Duration::from_secs(600);

/// The class parameter that allows a standby on a node that the volume's pods exclude with their selectors.
pub const ANY_NODE_PARAMETER: &str = "standbyOnAnyNode";
/// On a claim, with the value `true`: its standby may be on a node that its pods' selectors exclude. Overrides the
/// StorageClass parameter [`ANY_NODE_PARAMETER`].
pub const ANY_NODE_ANNOTATION: &str = "steersman.io/standby-on-any-node";
/// On a local volume's claim: how often its files are copied to a standby on another node, such as `5m`, or `off`.
/// Overrides the StorageClass parameter `standby`.
const STANDBY_ANNOTATION: &str = "steersman.io/standby";
/// On a local volume's claim: how long its pods may be paused while its files are copied. Overrides the StorageClass
/// parameter `maxPause`. Defaults to `2s`.
const MAX_PAUSE_ANNOTATION: &str = "steersman.io/max-pause";
/// On a claim with a standby: what happens if its node is lost. `wait` (the default) waits for the node, and `promote`
/// promotes the standby automatically. Overrides the StorageClass parameter `onNodeLoss`.
const ON_NODE_LOSS_ANNOTATION: &str = "steersman.io/on-node-loss";
/// On a claim with a standby: the maximum age of a standby that is promoted automatically, such as `10m`. Overrides the
/// StorageClass parameter `maxLoss`. Defaults to `any`.
const MAX_LOSS_ANNOTATION: &str = "steersman.io/max-loss";

/// What to do when a volume with a standby loses its node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum OnNodeLoss {
    /// The pods wait for the node, or for `steer volume promote`.
    #[default]
    Wait,
    /// The standby becomes the volume, and any writes since its last round are lost.
    Promote,
}

/// The settings of one volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct VolumeSettings {
    /// The interval between rounds to a standby on another node, or `None` if the volume has no standby.
    pub standby: Option<Duration>,
    /// The longest that a round may pause the containers.
    pub max_pause: Duration,
    /// What to do when the volume's node is lost.
    pub on_node_loss: OnNodeLoss,
    /// The most data loss that an automatic promotion accepts, or `None` for no limit.
    pub max_loss: Option<Duration>,
}

impl Default for VolumeSettings {
    fn default() -> Self {
        let max_pause = Duration::from_secs(2);
        VolumeSettings { standby: None, max_pause, on_node_loss: OnNodeLoss::Wait, max_loss: None }
    }
}

/// One of the settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Setting {
    /// [`VolumeSettings::standby`].
    Standby,
    /// [`VolumeSettings::max_pause`].
    MaxPause,
    /// [`VolumeSettings::on_node_loss`].
    OnNodeLoss,
    /// [`VolumeSettings::max_loss`].
    MaxLoss,
}

/// An error returned when a setting does not accept a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidSetting {
    /// `standby` is invalid.
    #[error("must be `off`, or an interval of at least 1s, such as 5m")]
    Interval,
    /// `maxPause` is invalid.
    #[error("must be a duration above 0 and up to 10m, such as 2s")]
    Pause,
    /// `onNodeLoss` is invalid.
    #[error("must be `wait` or `promote`")]
    Reaction,
    /// `maxLoss` is invalid.
    #[error("must be `any`, or a duration such as 10m")]
    Loss,
}

impl Setting {
    /// All settings.
    pub const ALL: [Setting; 4] = [Setting::Standby, Setting::MaxPause, Setting::OnNodeLoss, Setting::MaxLoss];

    /// Returns the setting's name as a class parameter.
    pub fn parameter(self) -> &'static str {
        match self {
            Setting::Standby => "standby",
            Setting::MaxPause => "maxPause",
            Setting::OnNodeLoss => "onNodeLoss",
            Setting::MaxLoss => "maxLoss",
        }
    }

    /// Returns the setting's name as a claim annotation.
    pub fn annotation(self) -> &'static str {
        match self {
            Setting::Standby => STANDBY_ANNOTATION,
            Setting::MaxPause => MAX_PAUSE_ANNOTATION,
            Setting::OnNodeLoss => ON_NODE_LOSS_ANNOTATION,
            Setting::MaxLoss => MAX_LOSS_ANNOTATION,
        }
    }
}

/// Returns the parameters of a class whose volumes are node-local directories. Other classes' parameters belong to
/// their provisioners.
pub fn local_parameters(class: &StorageClass) -> Map<Str> {
    if class.provisioner == LOCAL_PROVISIONER { class.extra.parse("parameters") } else { Map::new() }
}

/// Returns whether a claim's standby may be on a node that its pods' selectors exclude.
pub fn allows_any_node(claim: &PersistentVolumeClaim, class: Option<&StorageClass>) -> bool {
    let parameters = class.map(local_parameters).unwrap_or_default();
    let value = claim.metadata.annotations.get(ANY_NODE_ANNOTATION).or(parameters.get(ANY_NODE_PARAMETER));
    value.is_some_and(|value| value == "true")
}

impl VolumeSettings {
    /// Returns the settings for a claim with this class. Stored objects may contain invalid values, which are ignored.
    pub fn of(claim: &PersistentVolumeClaim, class: Option<&StorageClass>) -> Self {
        let parameters = class.map(local_parameters).unwrap_or_default();
        let mut settings = VolumeSettings::default();
        for setting in Setting::ALL {
            let values = [parameters.get(setting.parameter()), claim.metadata.annotations.get(setting.annotation())];
            for value in values.into_iter().flatten() {
                settings = settings.with(setting, value).unwrap_or(settings);
            }
        }
        settings
    }

    /// Returns the settings with one value changed.
    ///
    /// # Errors
    /// Fails if the setting does not accept the value.
    pub fn with(mut self, setting: Setting, value: &str) -> Result<Self, InvalidSetting> {
        let duration = spans::read(value).ok();
        match (setting, value) {
            (Setting::Standby, "off") => self.standby = None,
            (Setting::Standby, _) => {
                let interval = duration.filter(|interval| *interval >= MIN_INTERVAL);
                self.standby = Some(interval.ok_or(InvalidSetting::Interval)?);
            }
            (Setting::MaxPause, _) => {
                let pause = duration.filter(|pause| !pause.is_zero() && *pause <= MAX_PAUSE);
                self.max_pause = pause.ok_or(InvalidSetting::Pause)?;
            }
            (Setting::OnNodeLoss, "wait") => self.on_node_loss = OnNodeLoss::Wait,
            (Setting::OnNodeLoss, "promote") => self.on_node_loss = OnNodeLoss::Promote,
            (Setting::OnNodeLoss, _) => return Err(InvalidSetting::Reaction),
            (Setting::MaxLoss, "any") => self.max_loss = None,
            (Setting::MaxLoss, _) => self.max_loss = Some(duration.ok_or(InvalidSetting::Loss)?),
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn settings(provisioner: &str, annotations: Value) -> VolumeSettings {
        let parameters = json!({"standby": "5m", "maxPause": "1s", "onNodeLoss": "promote", "maxLoss": "10m"});
        let class: StorageClass =
            serde_json::from_value(json!({"provisioner": provisioner, "parameters": parameters})).expect("a class");
        let claim: PersistentVolumeClaim =
            serde_json::from_value(json!({"metadata": {"annotations": annotations}})).expect("a claim");
        VolumeSettings::of(&claim, Some(&class))
    }

    #[test]
    fn annotations_override_parameters() {
        let of_class = VolumeSettings {
            standby: Some(Duration::from_secs(300)),
            max_pause: Duration::from_secs(1),
            on_node_loss: OnNodeLoss::Promote,
            max_loss: Some(Duration::from_secs(600)),
        };
        assert_eq!(settings(LOCAL_PROVISIONER, json!({})), of_class);
        let defaults = json!({"steersman.io/standby": "off", "steersman.io/max-pause": "2s",
            "steersman.io/on-node-loss": "wait", "steersman.io/max-loss": "any"});
        assert_eq!(settings(LOCAL_PROVISIONER, defaults), VolumeSettings::default());
        assert_eq!(settings(LOCAL_PROVISIONER, json!({"steersman.io/standby": "soon"})), of_class);
    }

    #[test]
    fn parameters_of_other_provisioners_do_not_count() {
        assert_eq!(settings("example.com/disk", json!({})), VolumeSettings::default());
    }

    #[test]
    fn invalid_values_are_rejected() {
        for (setting, value, expected) in [
            (Setting::Standby, "true", InvalidSetting::Interval),
            (Setting::Standby, "500ms", InvalidSetting::Interval),
            (Setting::MaxPause, "0", InvalidSetting::Pause),
            (Setting::MaxPause, "1h", InvalidSetting::Pause),
            (Setting::OnNodeLoss, "Promote", InvalidSetting::Reaction),
            (Setting::MaxLoss, "", InvalidSetting::Loss),
        ] {
            assert_eq!(VolumeSettings::default().with(setting, value), Err(expected), "{value}");
        }
    }
}
