//! The dashboard in a real browser, served by a real `steer up`.

mod access;
mod broken_probe;
mod browser;
mod editor;
mod embedded;
mod every_kind;
mod failed_node;
mod gateway;
mod interaction;
mod kube9;
mod laptop;
mod large_cluster;
mod logs;
mod members;
mod mirror;
mod nodes;
mod outages;
mod project;
mod rollbacks;
mod shell;

use std::time::Duration;
use steersman_tests::steer::{Options, SteerUp};
use steersman_tests::wait::eventually;

/// Starts a cluster without a router. That would add a device to the host, at which every browser aborts its requests.
fn start(mut options: Options) -> SteerUp {
    options.environment.push(("STEERSMAN_POD_NETWORK", "shim".into()));
    SteerUp::start_with(options)
}

/// Starts a cluster with additional options and returns it with its sign-in link.
fn cluster(options: Options) -> (SteerUp, String) {
    let up = start(options);
    let link = link(&up);
    (up, link)
}

/// Returns the sign-in link that a cluster prints.
fn link(up: &SteerUp) -> String {
    eventually(Duration::from_secs(10), "the dashboard is announced", || {
        let output = up.output();
        let whole = output.rsplit_once('\n').map_or("", |(whole, _)| whole);
        whole.lines().find_map(|line| line.strip_prefix("dashboard: ")).map(str::to_owned).ok_or(output)
    })
}

/// Returns the origin of the dashboard from a link.
fn origin(link: &str) -> &str {
    link.split("/#").next().expect("a text has a beginning")
}
