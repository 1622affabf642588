//! Gets `steer` onto a machine.

use crate::facts::State;
use crate::machine::Machine;
use crate::plan::{Action, Plan, Script};
use crate::ports::{Input, Program};
use crate::settings::Role;
use std::path::Path;
use steersman_projects::{Error, Host, Result, files, shell_quote};

const SERVER_UNIT: &str = include_str!("units/steersman.service");
const AGENT_UNIT: &str = include_str!("units/steersman-agent.service");
const DOWNLOADS: &str = "/var/cache/steersman-install";
const FROM_REMEDY: &str = "add --from with a folder or URL that has the packages";

/// The new program replaces the old one only after it has run, and gzip detects a truncated upload.
const COPY: &str = r#"mkdir -p /usr/local/bin; new=/usr/local/bin/.steer.new; trap 'rm -f $new' EXIT
gzip -dc >$new
chmod 755 $new
$new --version >/dev/null || { echo "this steer does not run there: REMEDY" >&2; exit 1; }
sync $new; mv -f $new /usr/local/bin/steer"#;

/// Where the program comes from.
#[derive(Clone, Debug)]
pub(crate) enum Source {
    Own(Program),
    /// A local folder or a URL with the output of `cargo xtask dist`.
    Packages {
        location: String,
        version: String,
    },
}

fn is_url(location: &str) -> bool {
    location.starts_with("https://") || location.starts_with("http://")
}

fn download(location: &str, name: &str) -> String {
    let url = shell_quote(&format!("{}/{name}", location.trim_end_matches('/')));
    format!("curl --fail --silent --show-error --location --proto-redir =https {url}")
}

impl Source {
    /// Finds out which version the packages have. `machine` downloads their install script.
    pub(crate) async fn packages(location: &str, host: &Host, machine: &Machine) -> Result<Self> {
        let script = match is_url(location) {
            true => machine.run(&download(location, "install.sh"), &Input::None).await,
            false => files::read_file(host, &Path::new(location).join("install.sh")),
        };
        let script = script.map_err(|error| {
            error.context(format!("--from {location} must have the packages that `cargo xtask dist` builds"))
        })?;
        let version = script.lines().find_map(|line| line.strip_prefix("VERSION="));
        let version = version.filter(|version| semver::Version::parse(version).is_ok()).ok_or_else(|| {
            Error::Invalid(format!("the install.sh in {location} is not that of a Steersman release"))
        })?;
        Ok(Source::Packages { location: location.to_owned(), version: version.to_owned() })
    }

    pub(crate) fn version(&self) -> &str {
        match self {
            Source::Own(program) => &program.version,
            Source::Packages { version, .. } => version,
        }
    }

    /// Adds the steps for a machine that is not in a cluster yet.
    pub(crate) fn prepare<'a>(&self, plan: &mut Plan<'a>, machine: &'a Machine) -> Result<()> {
        let is_installed =
            machine.facts.is(State::Packaged) && machine.facts.version.as_deref() == Some(self.version());
        if !is_installed {
            self.install(plan, machine)?;
        }
        let check = "report=$(steer check --data-dir /var/lib/steersman) || { echo \"$report\" >&2; exit 1; }\n\
            echo \"$report\" | grep -v '^ok' || true";
        plan.script(machine, "check that it can run containers", Script::new(check));
        Ok(())
    }

    pub(crate) fn install<'a>(&self, plan: &mut Plan<'a>, machine: &'a Machine) -> Result<()> {
        let (origin, mut scripts) = match self {
            Source::Own(program) => ("by copying this program".to_owned(), copy(program, machine)?),
            Source::Packages { location, version } => (format!("from {location}"), unpack(location, version, machine)?),
        };
        scripts.push(Script::new("systemctl daemon-reload"));
        plan.add(machine, format!("install steer {} {origin}", self.version()), Action::Scripts(scripts));
        Ok(())
    }
}

fn copy(program: &Program, machine: &Machine) -> Result<Vec<Script>> {
    let Machine { destination, facts, .. } = machine;
    if facts.architecture != program.architecture {
        return Err(Error::Refused(format!(
            "{destination} is {}, but this steer is for {}: {FROM_REMEDY}",
            facts.architecture, program.architecture
        )));
    }
    if facts.is(State::Packaged) {
        return Err(Error::Refused(format!("steer on {destination} belongs to the Debian package: {FROM_REMEDY}")));
    }
    let mut scripts =
        vec![Script { text: COPY.replace("REMEDY", FROM_REMEDY), input: Input::CompressedFile(program.path.clone()) }];
    for (role, unit) in [(Role::Server, SERVER_UNIT), (Role::Node, AGENT_UNIT)] {
        let path = format!("/usr/local/lib/systemd/system/{}.service", role.unit());
        scripts.push(Script::write_private(&path, &unit.replace("@PREFIX@", "/usr/local"), "chmod 644 \"$new\""));
    }
    Ok(scripts)
}

/// Installs a package in the same way as the machine's current `steer`, so that one does not hide the other.
fn unpack(location: &str, version: &str, machine: &Machine) -> Result<Vec<Script>> {
    let architecture = &machine.facts.architecture;
    let (names, install) = if machine.facts.is(State::Packaged) {
        let name = format!("steersman_{version}_{}.deb", if architecture == "x86_64" { "amd64" } else { "arm64" });
        let install = format!("dpkg --force-confold --install {}", shell_quote(&name));
        (vec![name], install)
    } else {
        let archive = format!("steersman-{version}-{architecture}-linux.tar.gz");
        (vec!["install.sh".to_owned(), format!("{archive}.sha256"), archive], "sh ./install.sh".to_owned())
    };
    if is_url(location) && !machine.facts.has_program("curl") {
        return Err(Error::Refused(format!("{} has no curl: install it, or use a folder", machine.destination)));
    }
    let mut scripts = Vec::new();
    for name in names {
        let (source, input) = match is_url(location) {
            true => (download(location, &name), Input::None),
            false => ("gzip -dc".to_owned(), Input::CompressedFile(Path::new(location).join(&name))),
        };
        scripts.push(Script {
            text: format!("mkdir -p {DOWNLOADS}; {source} >{DOWNLOADS}/{}", shell_quote(&name)),
            input,
        });
    }
    scripts.push(Script::new(format!("trap 'rm -r {DOWNLOADS}' EXIT; cd {DOWNLOADS}; {install} >/dev/null; sync")));
    Ok(scripts)
}
