//! Configures and starts a machine's systemd service.

use crate::facts::State;
use crate::machine::Machine;
use crate::plan::{Plan, Script};
use crate::settings::{self, Role, Settings};
use steersman_projects::{Error, Result};

/// Exists from a change to the settings until the restart, so that an interrupted command still restarts the service.
const RESTART_PENDING: &str = "/run/steersman-restart-pending";

/// Returns a script that replaces the settings file if the installed `steer` accepts the new one.
pub(crate) fn write_settings(settings: &Settings, needs_restart: bool) -> Script {
    let mark = if needs_restart { format!("\ntouch {RESTART_PENDING}") } else { String::new() };
    Script::write_private(
        settings::PATH,
        &settings.to_string(),
        &format!("steer config check \"$new\" >/dev/null{mark}"),
    )
}

/// Returns a script that enables the service, and restarts it unless it runs the installed program and settings.
pub(crate) fn start(role: Role) -> Script {
    let unit = role.unit();
    Script::new(format!(
        "systemctl --quiet enable {unit}; sync
        if systemctl --quiet is-active {unit} && [ ! -e {RESTART_PENDING} ]; then
            case $(readlink \"/proc/$(systemctl show --property=MainPID --value {unit})/exe\") in
            *'(deleted)') ;;
            *) exit 0 ;;
            esac
        fi
        systemctl restart {unit} || {{ journalctl --unit {unit} --lines 15 --output cat --no-pager >&2; exit 1; }}
        rm -f {RESTART_PENDING}"
    ))
}

/// Adds a step that writes the settings, unless the machine already has them. Returns whether it did.
pub(crate) fn configure<'a>(plan: &mut Plan<'a>, machine: &'a Machine, settings: &Settings) -> bool {
    let changes = settings.changes_from(&machine.settings);
    if changes.is_empty() {
        return false;
    }
    plan.script(machine, format!("update {}", settings::PATH), write_settings(settings, true));
    plan.explain(changes);
    true
}

/// Adds a step that starts or restarts the service, if that is needed.
///
/// # Errors
/// When a restart would stop the machine's pods.
pub(crate) fn ensure_running<'a>(plan: &mut Plan<'a>, machine: &'a Machine, has_changed: bool) -> Result<()> {
    let Machine { destination, facts, settings, .. } = machine;
    let unit = machine.role().unit();
    let summary = if !facts.is(State::Active) {
        format!("start the {unit} service, now and at boot")
    } else if has_changed || facts.is(State::Outdated) {
        if !facts.is(State::LeavesPods) && !settings.is_true("leave-pods") {
            return Err(Error::Refused(format!(
                "restarting the {unit} service on {destination} would stop its pods, because it runs without \
                 --leave-pods: add that flag to its unit, and restart it yourself when a short outage is acceptable"
            )));
        }
        format!("restart the {unit} service, which leaves its pods running")
    } else if !facts.is(State::Enabled) {
        format!("enable the {unit} service at boot")
    } else {
        return Ok(());
    };
    plan.script(machine, summary, start(machine.role()));
    Ok(())
}
