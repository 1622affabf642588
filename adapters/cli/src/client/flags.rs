//! Flags that the commands of the client share.

use clap::Args;
use std::path::PathBuf;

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
}

impl ClientFlags {
    /// Returns whether no kubeconfig is named, so that this process reads `~/.kube/config`.
    pub fn falls_back(&self) -> bool {
        let is_named = self.kubeconfig.is_some() || std::env::var_os("KUBECONFIG").is_some_and(|list| !list.is_empty());
        !is_named && super::fallback::chosen().is_some()
    }
}

/// Flag that selects the namespace.
#[derive(Debug, Clone, Default, Args)]
pub struct Target {
    #[command(flatten)]
    pub client: ClientFlags,
    /// Namespace to use. Default: the kubeconfig context's namespace
    #[arg(short, long, value_name = "NAME", help_heading = "Cluster")]
    pub namespace: Option<String>,
}

/// Flags that select one namespace or all.
#[derive(Debug, Clone, Default, Args)]
pub struct ScopeFlags {
    #[command(flatten)]
    pub target: Target,
    /// Use all namespaces
    #[arg(short = 'A', long, conflicts_with = "namespace", help_heading = "Cluster")]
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
