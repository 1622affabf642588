//! The shim as a separate program, for hosts that cannot call `init` first in their `main`, and for
//! tests.

use std::io::Write;

fn main() -> std::process::ExitCode {
    steersman_runtime::init();
    let _closed = writeln!(
        std::io::stderr(),
        "do not run this program directly: the process runtime starts it as `steersman-shim __shim …`"
    );
    std::process::ExitCode::FAILURE
}
