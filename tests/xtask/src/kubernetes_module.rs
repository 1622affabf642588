//! The Go modules in `tests/conformance/kubernetes`, one for each minor version of Kubernetes that tests run against.
//! The programs of Kubernetes are packages of their dependencies.

use crate::clients::GO;
use crate::releases::RELEASES;
use crate::run::{root, run};
use crate::tools::tools_dir;
use anyhow::{Context, Result, ensure};
use std::path::PathBuf;
use std::process::{Command, Stdio};

const MODULES: &str = "tests/conformance/kubernetes";
const OPTION: &str = "--kubernetes-version";

/// The module of one version.
#[derive(Debug)]
pub(crate) struct KubernetesModule {
    version: String,
}

impl KubernetesModule {
    /// Returns the module that `--kubernetes-version` names, or the latest one, and all other options.
    ///
    /// # Errors
    /// When the option has no value, or the version has no module.
    pub(crate) fn from_options<'a>(options: &[&'a str]) -> Result<(Self, Vec<&'a str>)> {
        let mut version = latest();
        let mut others = Vec::new();
        let mut options = options.iter().copied();
        while let Some(option) = options.next() {
            match option.split_once('=') {
                Some((OPTION, value)) => value.clone_into(&mut version),
                None if option == OPTION => {
                    let value = options.next().with_context(|| format!("{OPTION} needs a value, such as {version}"))?;
                    value.clone_into(&mut version);
                }
                _ => others.push(option),
            }
        }
        ensure!(
            root()?.join(MODULES).join(&version).join("go.mod").is_file(),
            "{MODULES} has no module for {version:?}: name a minor version such as {}, or write its module with add.sh there",
            latest()
        );
        Ok((Self { version }, others))
    }

    /// Returns the minor version, such as `1.34`.
    pub(crate) fn version(&self) -> &str {
        &self.version
    }

    /// Returns whether `steer up` serves this version.
    pub(crate) fn is_latest(&self) -> bool {
        self.version == latest()
    }

    /// Returns whether the tests replay the responses of this version. It is the oldest one, since suites that ask
    /// for it must keep passing.
    pub(crate) fn is_recorded(&self) -> bool {
        self.version == format!("1.{}", RELEASES[0].0)
    }

    /// Builds programs by the names that `build.sh` takes, and returns their directory.
    ///
    /// # Errors
    /// When Go or a dependency is not available, or a build fails.
    pub(crate) fn build(&self, programs: &[&str]) -> Result<PathBuf> {
        let dir = tools_dir()?.join(format!("kubernetes-{}", self.version));
        let installed = std::env::var_os("PATH").unwrap_or_default();
        let path = std::env::join_paths([GO.dir()?].into_iter().chain(std::env::split_paths(&installed)))?;
        println!("-- building programs of Kubernetes {}, which takes some minutes the first time", self.version);
        let mut build = Command::new(root()?.join(MODULES).join("build.sh"));
        run(build.arg(&self.version).arg(&dir).args(programs).env("PATH", path).stdin(Stdio::null()))?;
        Ok(dir)
    }
}

fn latest() -> String {
    let (minor, _) = RELEASES[RELEASES.len() - 1];
    format!("1.{minor}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_is_taken_from_among_other_options() {
        for options in [&["--hosts", OPTION, "1.34", "a=b"][..], &["--hosts", "--kubernetes-version=1.34", "a=b"]] {
            let (module, others) = KubernetesModule::from_options(options).expect("1.34 has a module");
            assert_eq!(module.version(), "1.34");
            assert!(module.is_recorded() && !module.is_latest());
            assert_eq!(others, ["--hosts", "a=b"]);
        }
        let (module, _) = KubernetesModule::from_options(&[]).expect("the latest version has a module");
        assert!(module.is_latest() && !module.is_recorded());
    }

    #[test]
    fn a_missing_or_unknown_version_is_refused() {
        let error = KubernetesModule::from_options(&[OPTION]).expect_err("no value");
        assert!(error.to_string().contains("needs a value"), "{error}");
        let error = KubernetesModule::from_options(&[OPTION, "1.2"]).expect_err("no module");
        assert!(error.to_string().contains("has no module for \"1.2\""), "{error}");
    }

    #[test]
    fn each_module_requires_the_release_that_the_tables_are_made_from() {
        let modules = root().expect("root").join(MODULES);
        for (minor, patch) in RELEASES {
            if let Ok(module) = std::fs::read_to_string(modules.join(format!("1.{minor}/go.mod"))) {
                let release = format!("1.{minor}.{patch}");
                assert!(module.contains(&format!("k8s.io/kubernetes v{release}\n")), "run {MODULES}/add.sh {release}");
            }
        }
    }
}
