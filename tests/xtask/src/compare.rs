//! `compare`: sends the same requests to `steer` and to a real kube-apiserver. See `tests/compare`
//! for the requests and the comparison.

use crate::binaries::{Profile, build_steer};
use crate::kubernetes_module::KubernetesModule;
use crate::run::run;
use anyhow::Result;
use std::process::Command;

/// Builds both sides and compares them in the parts that the options name, or in all parts by default.
///
/// # Errors
/// When a build fails, or there are unexpected differences.
pub(crate) fn compare(options: &[&str]) -> Result<()> {
    let (module, parts) = KubernetesModule::from_options(options)?;
    let programs = module.build(&["etcd", "kube-apiserver", "kubectl"])?;
    let steer = build_steer(&["--bin", "compare"])?;
    let mut compare = Command::new(steer.with_file_name("compare"));
    compare.args(&parts).env("STEERSMAN_KUBERNETES", &programs).env("STEERSMAN_BIN", &steer);
    compare.env("STEERSMAN_KUBECTLS", programs.join("kubectl"));
    if !module.is_latest() {
        compare.env("STEERSMAN_OLDER_KUBERNETES", module.version());
    }
    if module.is_recorded() {
        compare.env("STEERSMAN_RECORD", "1");
    }
    run(&mut compare)?;
    if !module.is_recorded() || !parts.is_empty() {
        return Ok(());
    }
    run(Profile::Suite.cargo(&["test", "--quiet", "--test", "wire", "lives"])?.env("STEERSMAN_RECORD_LIVES", programs))
}
