//! The crate as an embedded library: in memory, several in one process, mounted in a router, and
//! with an operator.

mod adapter_faults;
mod clusters;
mod existing;
mod handle;
mod host_network;
mod jobs;
mod mocks;
mod mount;
mod operator;
mod orchestrator;
mod ports;
mod programs;
mod provisioner;
mod raft_simulation;
mod repositories;
mod repository_faults;
mod servers;
mod services;
mod volumes;

use std::ffi::OsString;
use std::time::Duration;

/// Timeout far above the usual duration.
const TIMEOUT: Duration = Duration::from_secs(30);

const WEB: &str = "
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, labels: {app: web}}
spec:
  replicas: 3
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: main, image: web}]}
";

/// Returns the shim command for pod processes, since the test harness cannot call `steersman::init`
/// first.
fn shim() -> Vec<OsString> {
    vec![steersman_tests::steer::binary().into(), "__shim".into()]
}
