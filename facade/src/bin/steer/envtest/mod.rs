//! The drop-in for envtest. Test frameworks start `etcd` and `kube-apiserver` from a directory, and
//! use its `kubectl`. `steer envtest-assets` fills such a directory with links to this program,
//! which acts by the name that it is called by.

mod api_server;
pub(crate) mod assets;
mod etcd;
mod flags;
mod kubectl;

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

/// Runs the program that the first word of the command line names, if it is one of envtest.
/// Otherwise, and for a `kubectl` that this program has to replace, it calls `steer`.
///
/// # Errors
/// When the program fails.
pub(crate) fn run_by_name(
    line: Vec<OsString>,
    steer: fn(Vec<OsString>) -> anyhow::Result<ExitCode>,
) -> anyhow::Result<ExitCode> {
    let Some((program, args)) = line.split_first() else { return steer(line) };
    match Path::new(program).file_name().and_then(|name| name.to_str()) {
        Some("etcd") => etcd::run(flags::Flags::parse(args)?).map(|()| ExitCode::SUCCESS),
        Some("kube-apiserver") => {
            let version = assets::version_of(Path::new(program));
            api_server::run(flags::Flags::parse(args)?, version).map(|()| ExitCode::SUCCESS)
        }
        Some("kubectl") => kubectl::run(args, steer),
        _ => steer(line),
    }
}
