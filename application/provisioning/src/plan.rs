//! The steps of a command. The same list is printed and then run, so the plan cannot differ from what happens.

use crate::machine::Machine;
use crate::ports::{Input, Tunnel};
use crate::settings::Settings;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use steersman_projects::shell_quote;

#[derive(Clone, Debug)]
pub(crate) struct Script {
    pub(crate) text: String,
    pub(crate) input: Input,
}

impl Script {
    pub(crate) fn new(text: impl Into<String>) -> Self {
        Script { text: text.into(), input: Input::None }
    }

    /// Returns a script that atomically writes a file that only root can read. `check` runs before the file is replaced,
    /// with the new content in `$new`.
    pub(crate) fn write_private(path: &str, content: &str, check: &str) -> Self {
        let path = shell_quote(path);
        let length = content.len();
        // If the connection breaks, `cat` sees an ordinary end of input.
        let text = format!(
            "mkdir -p \"$(dirname {path})\"; umask 077; new={path}.new; trap 'rm -f \"$new\"' EXIT\n\
             cat >\"$new\"\n[ \"$(wc -c <\"$new\")\" -eq {length} ]\n{check}\nsync \"$new\"; mv \"$new\" {path}"
        );
        Script { text, input: Input::Text(content.to_owned()) }
    }
}

pub(crate) enum Action<'a> {
    /// Runs scripts on the step's machine, and shows their output.
    Scripts(Vec<Script>),
    /// Copies the backup key and these settings to the user's computer.
    SaveRecoveryFile(Settings),
    SaveEnvironment,
    /// Makes sure that the user has working credentials.
    SaveCredentials(Tunnel),
    /// Serves the sites on further addresses of a node.
    Announce {
        node: String,
        addresses: Vec<IpAddr>,
    },
    /// Connects to ports from the user's computer.
    CheckPublicPorts {
        address: Ipv4Addr,
        ports: Vec<u16>,
    },
    /// Connects to a port from the step's machine.
    CheckLink(SocketAddr),
    /// Gets a token from a server, and starts the step's machine with it.
    Join {
        server: &'a Machine,
        settings: Settings,
    },
    /// Waits until a node is ready, and all servers follow the leader.
    WaitForNode(String),
    /// Waits until the environment's pods on a node have started since the survey.
    WaitForPods(String),
    RemoveBuilders,
}

pub(crate) struct Step<'a> {
    pub(crate) machine: &'a Machine,
    /// What the step does, as an imperative.
    pub(crate) summary: String,
    /// Further lines for the printed plan.
    pub(crate) details: Vec<String>,
    pub(crate) action: Action<'a>,
}

#[derive(Default)]
pub(crate) struct Plan<'a>(pub(crate) Vec<Step<'a>>);

impl<'a> Plan<'a> {
    pub(crate) fn add(&mut self, machine: &'a Machine, summary: impl Into<String>, action: Action<'a>) {
        self.0.push(Step { machine, summary: summary.into(), details: Vec::new(), action });
    }

    /// Adds details to the last step.
    pub(crate) fn explain(&mut self, details: impl IntoIterator<Item = String>) {
        if let Some(step) = self.0.last_mut() {
            step.details.extend(details);
        }
    }

    pub(crate) fn script(&mut self, machine: &'a Machine, summary: impl Into<String>, script: Script) {
        self.add(machine, summary, Action::Scripts(vec![script]));
    }

    /// Returns the numbered steps, with a heading wherever the machine changes.
    pub(crate) fn lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        let mut current = "";
        for (index, step) in self.0.iter().enumerate() {
            if current != step.machine.destination {
                current = &step.machine.destination;
                lines.push(format!("  {current}"));
            }
            lines.push(format!("  {:>3}. {}", index + 1, step.summary));
            lines.extend(step.details.iter().map(|line| format!("         {line}")));
        }
        lines
    }
}
