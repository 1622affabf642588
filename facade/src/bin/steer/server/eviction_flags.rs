//! The settings with which a node protects its host, under the kubelet's names.

use crate::server::settings::seconds;
use clap::Args;
use std::ffi::OsString;
use std::time::Duration;
use steersman::domain::{Quantity, Resources, Str};
use steersman::{EvictionSettings, EvictionThreshold};

/// The flags.
#[derive(Debug, Args)]
pub(crate) struct EvictionFlags {
    /// Comma-separated thresholds below which a node evicts pods. Default: `memory.available<100Mi`,
    /// `nodefs.available<10%` (capped at 2Gi), `nodefs.inodesFree<5%`, `pid.available<5%`
    #[arg(long, value_name = "THRESHOLDS", value_delimiter = ',')]
    eviction_hard: Vec<EvictionThreshold>,
    /// Seconds that a node keeps reporting pressure after a shortage ends
    #[arg(long, value_name = "SECONDS", default_value_t = 300, value_parser = seconds::<0, 86_400>)]
    eviction_pressure_transition_period: u64,
    /// Host resources that are reserved for the system and unavailable to pods, such as
    /// `cpu=500m,memory=1Gi,ephemeral-storage=10Gi`
    #[arg(long, value_name = "RESOURCES", value_delimiter = ',', value_parser = reservation)]
    system_reserved: Vec<(Str, Quantity)>,
}

fn reservation(text: &str) -> Result<(Str, Quantity), String> {
    let (name, amount) = text.split_once('=').ok_or("write RESOURCE=AMOUNT, such as memory=1Gi")?;
    let name = name.trim();
    if !matches!(name, "cpu" | "memory" | "ephemeral-storage") {
        return Err(format!("unknown resource {name:?}: use cpu, memory or ephemeral-storage"));
    }
    let quantity = Quantity::parse(amount.trim()).ok().filter(|quantity| !quantity.is_negative());
    Ok((name.into(), quantity.ok_or_else(|| format!("invalid amount {amount:?}: use a quantity such as 1Gi"))?))
}

impl EvictionFlags {
    /// Returns the settings.
    pub(crate) fn settings(&self) -> EvictionSettings {
        let mut settings = EvictionSettings::default();
        settings.thresholds.clone_from(&self.eviction_hard);
        settings.transition_period = Duration::from_secs(self.eviction_pressure_transition_period);
        settings.system_reserved = Resources::of_list(&self.system_reserved.iter().cloned().collect());
        settings
    }
}

/// Returns the flags that give another process these settings.
pub(crate) fn to_flags(settings: &EvictionSettings) -> Vec<OsString> {
    let Resources { cpu_milli, memory_bytes, storage_bytes, .. } = settings.system_reserved;
    let mut flags = vec![
        format!("--system-reserved=cpu={cpu_milli}m,memory={memory_bytes},ephemeral-storage={storage_bytes}"),
        format!("--eviction-pressure-transition-period={}", settings.transition_period.as_secs()),
    ];
    flags.extend(settings.thresholds.iter().map(|threshold| format!("--eviction-hard={threshold}")));
    flags.into_iter().map(OsString::from).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::FromArgMatches as _;

    fn parse(flags: impl IntoIterator<Item = impl Into<OsString> + Clone>) -> Result<EvictionSettings, clap::Error> {
        let command = EvictionFlags::augment_args(clap::Command::new("steer").no_binary_name(true));
        Ok(EvictionFlags::from_arg_matches(&command.try_get_matches_from(flags)?)?.settings())
    }

    #[test]
    fn settings_reach_another_process_unchanged() {
        assert_eq!(parse([""; 0]).unwrap(), EvictionSettings::default());
        let settings = parse([
            "--eviction-hard=memory.available<1Gi, nodefs.available<2.5%",
            "--eviction-pressure-transition-period=1m",
            "--system-reserved=cpu=0.5, memory=1Ki",
        ])
        .unwrap();
        assert_eq!(settings.system_reserved, Resources { cpu_milli: 500, memory_bytes: 1024, ..Resources::default() });
        assert_eq!(parse(to_flags(&settings)).unwrap(), settings);
    }

    #[test]
    fn invalid_reservations_name_the_cause() {
        for (text, cause) in
            [("memory", "RESOURCE=AMOUNT"), ("pid=1", "unknown resource"), ("cpu=-1", "invalid amount")]
        {
            assert!(reservation(text).unwrap_err().contains(cause), "{text}");
        }
    }
}
