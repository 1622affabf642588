//! The [actions](steersman_domain::container_action) on a running container.

use super::connection::ResponseTarget;
use super::state::Shim;
use super::stdio::StdioKind;
use super::{processes, tree};
use crate::process::accounts::{self, Account, UnknownName};
use crate::process::identity::Credentials;
use crate::process::signal_names::signal;
use crate::process::sys::signals;
use crate::process::wire::{Failure, Launch, Reply};
use rustix::thread::CapabilitySet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use steersman_domain::container_action::{Action, ActionRequest, Command, Process};
use steersman_domain::ports::{Identity, StdioOptions, StreamTarget};

/// Freezing takes milliseconds, unless a process is waiting for a slow disk. The shim does nothing else meanwhile.
const FREEZE_TIMEOUT: Duration = Duration::from_secs(2);
/// The highest ID that Kubernetes accepts. The kernel reads the highest 32-bit value as "keep the current user".
const MAX_ID: u32 = i32::MAX.cast_unsigned();
/// Connections are numbered from 1, so a response to this target is dropped.
const NOBODY: ResponseTarget = ResponseTarget { connection: 0, request: 0 };

impl Shim {
    /// Performs an action, and responds to it unless it fails.
    pub(super) fn act(
        &mut self,
        waiter: ResponseTarget,
        request: ActionRequest,
        stdio: StdioOptions,
    ) -> Result<(), Failure> {
        let ActionRequest { container, action, user_refusal, .. } = request;
        let (pid, running) = self.running(&container)?;
        let mut output = Vec::new();
        match action {
            Action::Check => {}
            Action::Run(command) => {
                let launch = launch_of(&running.launch, pid, &command, user_refusal)?;
                if !command.is_detached {
                    let target = StreamTarget::Exec { container, command: command.words, stdio };
                    return self.open_stream(waiter, target, Some(&launch));
                }
                let started = self.start_beside(&container, &command.words, Some(&launch), StdioKind::default())?;
                self.track_command(started, NOBODY, Duration::MAX);
            }
            Action::Signal(name) => {
                let number =
                    signal(&name).ok_or_else(|| Failure::Refused(format!("{name:?} is not a valid signal")))?;
                // Once the first process has exited, its ID may belong to another process.
                if running.main_exit.is_none() {
                    signals::send(pid, number);
                }
            }
            Action::Pause => self.freeze(&container)?,
            Action::Unpause => {
                if let Some(running) = self.containers.get_mut(&container).and_then(|it| it.running.as_mut()) {
                    running.freezer = None;
                }
            }
            Action::ListProcesses => output = serde_json::json!(self.processes(&container)?).to_string().into_bytes(),
            other => return Err(Failure::Refused(format!("the runtime does not support the action {other:?}"))),
        }
        self.reply(waiter, Reply::Executed { exit_code: 0, output });
        Ok(())
    }

    fn freeze(&mut self, name: &str) -> Result<(), Failure> {
        let running = self.containers.get_mut(name).and_then(|container| container.running.as_mut());
        let Some(running) = running.filter(|running| running.freezer.is_none()) else { return Ok(()) };
        let freezer = running.group.freezer().ok_or_else(|| {
            Failure::Refused("the node has no cgroups that can freeze its containers: see `steer check`".to_owned())
        })?;
        freezer.freeze().map_err(|error| Failure::Unavailable(error.to_string()))?;
        let deadline = Instant::now() + FREEZE_TIMEOUT;
        while !freezer.is_frozen() {
            if Instant::now() > deadline {
                let message = "timed out freezing the container; it may be waiting for a slow disk";
                return Err(Failure::Unavailable(message.to_owned()));
            }
            std::thread::sleep(Duration::from_millis(1));
        }
        running.freezer = Some(freezer);
        Ok(())
    }

    fn processes(&self, name: &str) -> Result<Vec<Process>, Failure> {
        let (pid, running) = self.running(name)?;
        let members = if running.group.tracks_processes() {
            running.group.members()
        } else {
            let others = self.containers.values().map(|it| it.state.pid).filter(|other| *other != pid).collect();
            Vec::from_iter(tree::members(&tree::all(), pid, std::process::id(), &others, true))
        };
        Ok(processes::describe(members, &read_file(pid, "/etc/passwd")))
    }
}

/// Reads a file as a running container has it now. An entrypoint often changes a user's ID to match the host's.
fn read_file(pid: u32, path: &str) -> String {
    accounts::read_file(&[PathBuf::from(format!("/proc/{pid}/root"))], path)
}

/// Returns a container's settings with a command's changes.
fn launch_of(container: &Launch, pid: u32, command: &Command, refusal: Option<String>) -> Result<Launch, Failure> {
    let mut launch = container.clone();
    if let Some(user) = &command.user {
        if launch.image.is_none() {
            return Err(Failure::Refused("only a container with an image can run a command as another user".into()));
        }
        let [passwd, groups] = ["/etc/passwd", "/etc/group"].map(|path| read_file(pid, path));
        let own = launch.credentials.user.unwrap_or(0).to_string();
        let own = account(&own, &passwd, &groups)?;
        let mut wanted = account(user, &passwd, &groups)?;
        // In Docker, an explicit group replaces all of the user's groups.
        if user.split_once(':').is_some_and(|(_, group)| !group.is_empty()) {
            wanted.groups.truncate(1);
        }
        // As in Docker, a `HOME` that the image or the pod has set applies to every user.
        for (_, home) in launch.env.iter_mut().filter(|(name, value)| name == "HOME" && *value == own.home) {
            home.clone_from(&wanted.home);
        }
        switch_user(&mut launch.credentials, &own, wanted, refusal)?;
    }
    for variable in &command.variables {
        let Some((name, value)) = variable.split_once('=').filter(|(name, _)| !name.is_empty()) else {
            return Err(Failure::Refused("a variable must have the form NAME=VALUE".to_owned()));
        };
        launch.env.retain(|(other, _)| other != name);
        launch.binary_env.retain(|(other, _)| other != name);
        launch.env.push((name.to_owned(), value.to_owned()));
    }
    if let Some(directory) = &command.working_dir {
        launch.working_dir = Some(launch.working_dir.as_deref().unwrap_or(Path::new("/")).join(directory));
    }
    Ok(launch)
}

fn account(user: &str, passwd: &str, groups: &str) -> Result<Account, Failure> {
    let account = accounts::account(user, &Identity::default(), passwd, groups).map_err(|unknown| {
        Failure::Refused(match unknown {
            UnknownName::User(name) => format!("the container has no user {name:?} in its /etc/passwd"),
            UnknownName::Group(name) => format!("the container has no group {name:?} in its /etc/group"),
        })
    })?;
    if account.groups.iter().chain([&account.user]).any(|id| *id > MAX_ID) {
        return Err(Failure::Refused(format!("user and group IDs must be at most {MAX_ID}")));
    }
    Ok(account)
}

/// Replaces the container's `own` account with the `wanted` one. `refusal` is the server's objection to that.
fn switch_user(
    credentials: &mut Credentials,
    own: &Account,
    wanted: Account,
    refusal: Option<String>,
) -> Result<(), Failure> {
    if credentials.user == Some(wanted.user) && credentials.group == Some(wanted.group) {
        return Ok(());
    }
    let capabilities = CapabilitySet::from_bits_retain(credentials.capabilities);
    let can_switch =
        credentials.user == Some(0) && capabilities.contains(CapabilitySet::SETUID | CapabilitySet::SETGID);
    if let Some(refusal) = refusal
        && !can_switch
    {
        return Err(Failure::Refused(format!(
            "to run a command as another user, you must be allowed to create a pod with that user, and a name counts as \
             root: {refusal}"
        )));
    }
    // A node that runs without root and has no subordinate IDs cannot set groups or users.
    let Some(groups) = &mut credentials.groups else {
        return Err(Failure::Refused(
            "the node can run only one user: install newuidmap, and give the user that runs steer a range in /etc/subuid \
             and /etc/subgid"
                .to_owned(),
        ));
    };
    // The groups that the pod has added, such as those of `group_add`, apply to every user.
    groups.retain(|group| {
        Some(*group) != credentials.group && !own.groups.contains(group) && !wanted.groups.contains(group)
    });
    groups.splice(..0, wanted.groups);
    credentials.user = Some(wanted.user);
    credentials.group = Some(wanted.group);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const PASSWD: &str = "root:x:0:0::/root:/bin/sh\napp:x:70:71::/home/app:/bin/sh\nwrap:x:4294967295:0::/:\n";
    const GROUPS: &str = "app:x:71:\nssl:x:101:app\n";

    fn switch(
        from: &str,
        to: &str,
        capabilities: CapabilitySet,
        refusal: Option<&str>,
    ) -> Result<Credentials, Failure> {
        let own = account(from, PASSWD, GROUPS)?;
        let mut credentials = Credentials {
            user: Some(own.user),
            group: Some(own.group),
            groups: Some([own.groups.clone(), vec![900]].concat()),
            capabilities: capabilities.bits(),
            reduce_bounding_set: true,
            no_new_privs: false,
        };
        switch_user(&mut credentials, &own, account(to, PASSWD, GROUPS)?, refusal.map(str::to_owned))?;
        Ok(credentials)
    }

    #[test]
    fn a_refused_client_gets_only_the_users_that_the_container_could_become() {
        let all = CapabilitySet::SETUID | CapabilitySet::SETGID;
        assert_eq!(switch("root", "app", all, Some("no")).unwrap().groups, Some(vec![71, 101, 900]));
        assert_eq!(switch("app", "70:71", all, Some("no")).unwrap().user, Some(70));
        assert!(switch("root", "app", CapabilitySet::empty(), Some("no")).is_err());
        assert!(switch("app", "root", all, Some("no")).is_err());
        assert!(switch("app", "app:0", all, Some("no")).is_err());
        assert_eq!(switch("app", "root", all, None).unwrap().groups, Some(vec![0, 900]));
        assert!(switch("app", "wrap", all, None).is_err());
    }
}
