//! `steer kubeconfig`: prints the kubeconfig of the cluster on this machine, or merges it into the
//! user's own.

mod lines;
mod merge;
mod replace;

use crate::{local, out};
use anyhow::{Context as _, bail};
use clap::Args;
use std::ffi::OsString;
use std::io::IsTerminal as _;
use std::path::{Path, PathBuf};

/// The arguments of `kubeconfig`.
#[derive(Debug, Args)]
pub struct Kubeconfig {
    /// Merge into your own kubeconfig (the first file in $KUBECONFIG, or ~/.kube/config) instead of printing. The rest
    /// of that file is preserved
    #[arg(long)]
    merge: bool,
    /// Name of the context to add. Default: `steersman`, then `steersman-2` and so on for additional clusters
    #[arg(long, value_name = "NAME", requires = "merge", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    name: Option<String>,
    /// The server's data directory. Default: the one `steer up` uses (set in steersman.toml, or
    /// $XDG_STATE_HOME/steersman), or the system service's (/var/lib/steersman)
    #[arg(long, value_name = "DIR", env = "STEERSMAN_DATA_DIR")]
    data_dir: Option<PathBuf>,
}

/// Runs `kubeconfig`.
///
/// # Errors
/// When there is no cluster, or the user's kubeconfig cannot be read or replaced. It is unchanged then.
pub fn run(options: &Kubeconfig) -> anyhow::Result<()> {
    let source = local::data_dir(options.data_dir.clone())?.join("kubeconfig");
    let text = std::fs::read_to_string(&source).with_context(|| {
        format!("cannot read {}: start a cluster with `steer up`, or set --data-dir", source.display())
    })?;
    if !options.merge {
        // The output of scripts stays as it is.
        if std::io::stderr().is_terminal() {
            out::eprintln(
                "note: this kubeconfig is for this machine. For another one, run `steer access grant NAME --role \
                 cluster-admin --all-namespaces --remote`",
            );
        }
        return out::print(text);
    }
    let home = std::env::var_os("HOME").filter(|home| !home.is_empty());
    let target = target(std::env::var_os("KUBECONFIG"), home, &source)?;
    let merged = replace::replace(&target, |old| {
        let merged = merge::merge(old, &text, options.name.as_deref());
        merged.with_context(|| format!("cannot merge into {}, which is unchanged", target.display()))
    })?;
    out::println(format!("merged into {} as context {}", target.display(), merged.context))?;
    out::println(match merged.is_current {
        true => "next: kubectl get pods".to_owned(),
        false => format!("next: kubectl config use-context {}", local::shell_quote(&merged.context)),
    })
}

/// Returns the file to merge into. `kubectl` chooses the same one for new entries: of the files in
/// `KUBECONFIG` the first that exists, else the last.
fn target(list: Option<OsString>, home: Option<OsString>, source: &Path) -> anyhow::Result<PathBuf> {
    let Some(list) = list.filter(|list| !list.is_empty()) else {
        let home = home.context("HOME is not set: set KUBECONFIG to the file to merge into")?;
        return Ok(PathBuf::from(home).join(".kube/config"));
    };
    let source = source.canonicalize()?;
    let is_source = |path: &PathBuf| path.canonicalize().is_ok_and(|path| path == source);
    let files = std::env::split_paths(&list).filter(|path| !path.as_os_str().is_empty() && !is_source(path));
    let files: Vec<PathBuf> = files.collect();
    match files.iter().find(|path| path.exists()).or(files.last()) {
        Some(file) => Ok(std::path::absolute(file)?),
        None => bail!(
            "KUBECONFIG already selects this cluster's own kubeconfig ({}): unset KUBECONFIG to merge into \
             ~/.kube/config",
            source.display()
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_target_is_the_file_that_kubectl_would_change() {
        let dir = tempfile::tempdir().expect("a folder");
        let path = |name: &str| dir.path().join(name);
        std::fs::write(path("source"), "").expect("written");
        std::fs::write(path("second"), "").expect("written");
        let of = |names: &[&str]| {
            let list = std::env::join_paths(names.iter().map(|name| path(name))).expect("paths");
            target(Some(list), Some("/h".into()), &path("source"))
        };
        assert_eq!(of(&["first", "second", "third"]).expect("a file"), path("second"));
        assert_eq!(of(&["first", "third"]).expect("a file"), path("third"));
        assert_eq!(of(&["source", "third"]).expect("a file"), path("third"));
        assert!(of(&["source"]).expect_err("none is left").to_string().contains("unset KUBECONFIG"));
        let home = |list: Option<&str>| target(list.map(Into::into), Some("/h".into()), &path("source"));
        assert_eq!(home(None).expect("a file"), PathBuf::from("/h/.kube/config"));
        assert_eq!(home(Some("")).expect("a file"), PathBuf::from("/h/.kube/config"));
    }
}
