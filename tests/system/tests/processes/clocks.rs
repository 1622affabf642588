//! A server and an agent whose wall clock jumps by 400 days, and back again.

use super::TIMEOUT;
use super::credentials::{Witness, create_local_ingress, ingress_certificate};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::Value;
use std::ffi::OsString;
use std::path::Path;
use std::process::Command;
use std::time::SystemTime;
use steersman_http::pki::validity;
use steersman_tests::agent::token;
use steersman_tests::kubectl::Running;
use steersman_tests::process;
use steersman_tests::steer::{Options, SteerUp, binary};
use steersman_tests::wait::{eventually, until};

const DAY: i64 = 86_400;

/// Returns the variables with which a program takes the offset of its wall clock from a file.
fn fake_time(file: &Path) -> Vec<(&'static str, OsString)> {
    let library = std::env::var_os("STEERSMAN_FAKETIME").expect("`cargo xtask test --all` provides libfaketime");
    vec![
        ("LD_PRELOAD", library),
        ("FAKETIME_TIMESTAMP_FILE", file.into()),
        ("FAKETIME_CACHE_DURATION", "1".into()),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1".into()),
    ]
}

/// Sets the offset in one step, so that no reader finds an empty file.
fn set_offset(file: &Path, seconds: i64) {
    let new = file.with_extension("new");
    std::fs::write(&new, format!("{seconds:+}s")).expect("written");
    std::fs::rename(new, file).expect("renamed");
}

fn token_validity(token: &str) -> Option<(i64, i64)> {
    let claims = URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?;
    let claims: Value = serde_json::from_slice(&claims).ok()?;
    claims["nbf"].as_i64().zip(claims["exp"].as_i64())
}

fn certificate_validity(certificate: &str) -> Option<(i64, i64)> {
    validity(certificate).map(|(from, until)| (from.secs(), until.secs()))
}

/// The data directory of an agent. Dropping it ends all processes there.
struct AgentDirectory(tempfile::TempDir);

impl AgentDirectory {
    fn certificate(&self) -> Option<String> {
        let stored = std::fs::read_to_string(self.0.path().join("membership.json")).ok()?;
        serde_json::from_str::<Value>(&stored).ok()?["certificate"].as_str().map(str::to_owned)
    }
}

impl Drop for AgentDirectory {
    fn drop(&mut self) {
        process::kill_all_using(self.0.path());
    }
}

#[test]
fn tokens_certificates_and_cron_jobs_follow_a_jump_in_both_directions() {
    let scratch = tempfile::tempdir().expect("a directory");
    let clock = scratch.path().join("clock");
    set_offset(&clock, 0);
    let options = Options::with(&["--default-runtime", "process", "--node-name", "near"]);
    let up = SteerUp::start_with(Options { environment: fake_time(&clock), ..options });
    let k = up.kubectl();
    let far = AgentDirectory(tempfile::tempdir().expect("a directory"));
    let mut agent = Command::new(binary());
    agent.args(["agent", "--server", up.url(), "--token", &token(&up), "--node-name", "far", "--data-dir"]);
    agent.arg(far.0.path()).env("HOME", far.0.path()).envs(fake_time(&clock));
    let _agent = Running::start(agent);
    let pods = ["near", "far"].map(|node| Witness::start(&k, scratch.path(), node, false));
    create_local_ingress(&k);
    k.ok(&["create", "cronjob", "yearly", "--image=none", "--schedule=@every 8760h", "--", "true"]);

    // The client has the same clock, and verifies the certificate of the API.
    let get = |what: &[&str]| {
        let mut steer = Command::new(binary());
        steer.arg("get").args(what).args(["-o", "json", "--kubeconfig"]).arg(up.kubeconfig()).envs(fake_time(&clock));
        Running::start(steer).finish(2 * TIMEOUT).stdout
    };
    let wait_until_all_is_valid = |offset: i64| {
        eventually(3 * TIMEOUT, "all credentials are valid", || {
            let now = SystemTime::UNIX_EPOCH.elapsed().expect("after 1970").as_secs().cast_signed() + offset;
            let check = |name: &str, validity: Option<(i64, i64)>| match validity {
                Some((from, until)) if (from..until).contains(&now) => Ok(()),
                other => Err(format!("{name} has the validity {other:?} at {now}:\n{}", up.output())),
            };
            check("the token on the server", token_validity(&pods[0].read("token")))?;
            check("the token on the agent", token_validity(&pods[1].read("token")))?;
            check("the agent", far.certificate().as_deref().and_then(certificate_validity))?;
            let ingress = ingress_certificate(&get(&["secrets", "-n", "kube-system"]));
            check("the Ingress", ingress.as_deref().and_then(certificate_validity))
        });
    };
    wait_until_all_is_valid(0);
    k.ok(&["wait", "--for=condition=Ready", "pod/near", "pod/far", "--timeout=60s"]);
    let before = super::pods(&k);

    set_offset(&clock, 400 * DAY);
    wait_until_all_is_valid(400 * DAY);
    until(TIMEOUT, "the CronJob runs", || get(&["jobs"]).contains("yearly-"), || up.output());

    set_offset(&clock, 0);
    wait_until_all_is_valid(0);
    assert!(super::pods(&k).is_superset(&before), "{before:?} then {:?}", super::pods(&k));
    let metrics = k.ok(&["get", "--raw", "/metrics"]);
    for certificate in ["api", "kubeconfig", "member", "node", "server"] {
        let series = format!("steersman_certificate_ttl_seconds{{certificate=\"{certificate}\"}} ");
        let left = metrics.lines().find_map(|line| line.strip_prefix(&series)?.parse::<f64>().ok());
        assert!(left.is_some_and(|left| (364.0..366.0).contains(&(left / 86_400.0))), "{certificate}: {left:?}");
    }
}
