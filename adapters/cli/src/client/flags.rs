//! Flags that the commands of the client share.

use crate::environments;
use clap::{ArgMatches, Args, Command, FromArgMatches};
use std::path::PathBuf;
use steersman_projects::Environment;

/// Flags that select the cluster.
#[derive(Debug, Clone, Default, Args)]
pub struct ClientFlags {
    /// Path to the kubeconfig file. Default: the files in $KUBECONFIG, then $XDG_STATE_HOME/steersman/kubeconfig, then
    /// (for read-only commands) ~/.kube/config
    #[arg(long, value_name = "FILE", help_heading = "Cluster")]
    pub kubeconfig: Option<PathBuf>,
    /// Kubeconfig context to use. Default: the current context
    #[arg(long, value_name = "NAME", help_heading = "Cluster")]
    pub context: Option<String>,
    /// Use the cluster, namespace and variables of this environment in the project's steersman-environments.toml
    #[arg(short, long, value_name = "NAME", value_parser = environments::find, help_heading = "Cluster")]
    pub environment: Option<Environment>,
}

impl ClientFlags {
    /// Returns the flags that select a kubeconfig file's current context.
    pub fn of_file(kubeconfig: impl Into<PathBuf>) -> Self {
        ClientFlags { kubeconfig: Some(kubeconfig.into()), ..Self::default() }
    }

    /// Returns whether any of the flags is set.
    pub fn is_set(&self) -> bool {
        self.kubeconfig.is_some() || self.context.is_some() || self.environment.is_some()
    }

    /// Returns the selected environment's namespace.
    pub(crate) fn environment_namespace(&self) -> Option<String> {
        self.environment.as_ref().map(|environment| environment.namespace.clone())
    }

    /// Returns whether no kubeconfig is named, so that this process reads `~/.kube/config`.
    pub fn falls_back(&self) -> bool {
        let is_named = self.kubeconfig.is_some() || super::kubeconfig_variable::value().is_some();
        !is_named && self.environment.is_none() && super::fallback::chosen().is_some()
    }
}

/// Flags that select the cluster and the namespace.
#[derive(Debug, Clone, Default)]
pub struct Target {
    pub client: ClientFlags,
    /// The value of `--namespace`, or else the environment's namespace. Either one keeps a command from looking anywhere
    /// else, such as in the namespace that is named after the project.
    pub namespace: Option<String>,
}

#[derive(Args)]
struct WrittenTarget {
    #[command(flatten)]
    client: ClientFlags,
    /// Namespace to use. Default: the environment's namespace, or the kubeconfig context's
    #[arg(short, long, value_name = "NAME", help_heading = "Cluster")]
    namespace: Option<String>,
}

impl FromArgMatches for Target {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let WrittenTarget { client, namespace } = WrittenTarget::from_arg_matches(matches)?;
        Ok(Target { namespace: namespace.or_else(|| client.environment_namespace()), client })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Args for Target {
    fn augment_args(command: Command) -> Command {
        WrittenTarget::augment_args(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        WrittenTarget::augment_args_for_update(command)
    }
}

/// Flags that select one namespace or all.
#[derive(Debug, Clone, Default, Args)]
pub struct ScopeFlags {
    #[command(flatten)]
    pub target: Target,
    /// Use all namespaces
    #[arg(short = 'A', long, conflicts_with_all = ["namespace", "environment"], help_heading = "Cluster")]
    pub(crate) all_namespaces: bool,
}

/// One namespace or all.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Scope {
    /// One namespace.
    Namespace(String),
    /// All namespaces.
    All,
}

impl Scope {
    /// Returns the namespace, or `None` for all.
    pub fn namespace(&self) -> Option<&str> {
        match self {
            Scope::Namespace(name) => Some(name),
            Scope::All => None,
        }
    }
}

impl Target {
    /// Returns the selected namespace; `default` is that of the kubeconfig.
    pub fn namespace(&self, default: &str) -> String {
        self.namespace.clone().unwrap_or_else(|| default.to_owned())
    }
}

impl ScopeFlags {
    /// Returns the selected scope; `default` is the namespace of the kubeconfig.
    pub fn scope(&self, default: &str) -> Scope {
        if self.all_namespaces { Scope::All } else { Scope::Namespace(self.target.namespace(default)) }
    }
}
