//! What `survey.sh` finds out about a machine.

use crate::settings::Role;
use std::collections::BTreeSet;
use std::net::IpAddr;
use steersman_domain::Time;

pub(crate) const SURVEY: &str = include_str!("survey.sh");

/// Something that is either true or false of a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum State {
    Systemd,
    /// Its `steer` belongs to the Debian package.
    Packaged,
    /// Its cluster was restored from a repository.
    Restored,
    Enabled,
    Active,
    /// The service's pods keep running through a restart.
    LeavesPods,
    /// The service's program or settings have changed since it started.
    Outdated,
    Ufw,
}

const STATES: [(&str, State); 8] = [
    ("systemd", State::Systemd),
    ("packaged", State::Packaged),
    ("restored", State::Restored),
    ("enabled", State::Enabled),
    ("active", State::Active),
    ("leaves-pods", State::LeavesPods),
    ("outdated", State::Outdated),
    ("ufw", State::Ufw),
];

#[derive(Clone, Debug, Default)]
pub(crate) struct Facts {
    pub(crate) system: String,
    pub(crate) architecture: String,
    pub(crate) hostname: String,
    pub(crate) now: Time,
    /// The version of its `steer`, if it has one that runs.
    pub(crate) version: Option<String>,
    /// The part that it plays in a cluster, if it belongs to one.
    pub(crate) role: Option<Role>,
    pub(crate) addresses: Vec<IpAddr>,
    /// The programs that listen on the cluster's ports, each as `PORT NAME`.
    pub(crate) listeners: Vec<String>,
    /// The text of `steersman.toml`.
    pub(crate) settings: String,
    /// That cluster's CA certificates, without line breaks.
    authority: String,
    programs: BTreeSet<String>,
    states: BTreeSet<State>,
}

impl Facts {
    pub(crate) fn parse(output: &str) -> Self {
        let (lines, settings) = output.split_once("\n---\n").unwrap_or((output, ""));
        let mut facts = Facts { settings: settings.to_owned(), ..Facts::default() };
        for (name, value) in lines.lines().filter_map(|line| line.split_once('=')) {
            let text = value.to_owned();
            match name {
                "system" => facts.system = text,
                "architecture" => facts.architecture = text,
                "hostname" => facts.hostname = text,
                "now" => facts.now = Time::from_secs(value.parse().unwrap_or_default()),
                "version" if !value.is_empty() => facts.version = Some(text),
                "role" => facts.role = Some(if value == "server" { Role::Server } else { Role::Node }),
                "address" => facts.addresses.extend(value.parse::<IpAddr>()),
                "listener" => facts.listeners.push(text),
                "authority" => facts.authority = text,
                "program" => _ = facts.programs.insert(text),
                "state" => {
                    facts.states.extend(STATES.iter().filter(|(name, _)| *name == value).map(|(_, state)| state))
                }
                _ => {}
            }
        }
        facts
    }

    pub(crate) fn is(&self, state: State) -> bool {
        self.states.contains(&state)
    }

    pub(crate) fn has_program(&self, name: &str) -> bool {
        self.programs.contains(name)
    }

    /// Returns whether two machines share a CA certificate. There are two while the CA is being replaced.
    pub(crate) fn is_in_cluster_of(&self, other: &Facts) -> bool {
        let mut certificates = self.authority.split("-----END CERTIFICATE-----");
        certificates.any(|certificate| !certificate.is_empty() && other.authority.contains(certificate))
    }

    /// Returns why the machine cannot run the service.
    pub(crate) fn obstacle(&self) -> Option<String> {
        if self.system != "Linux" {
            return Some(format!("it runs {}, but Steersman needs Linux", self.system));
        }
        if !self.is(State::Systemd) {
            return Some("it does not run systemd: set it up by hand, and use `steer environment add`".to_owned());
        }
        let packages = [("ip", "iproute2"), ("ss", "iproute2"), ("gzip", "gzip"), ("bash", "bash")];
        if let Some((program, package)) = packages.into_iter().find(|(program, _)| !self.has_program(program)) {
            return Some(format!("it has no `{program}`: install the package {package}"));
        }
        if self.role.is_some() {
            return None;
        }
        let (port, program) = self.listeners.first()?.split_once(' ')?;
        Some(format!(
            "{program} is listening on port {port}, which the cluster needs: stop it, and disable its service"
        ))
    }
}
