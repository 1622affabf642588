//! Behaviour without root: supported and rejected features. As root, each test reruns itself as
//! another user.

use crate::fixture::{Fixture, SharedDir, SpecExt as _, is_running, program, shim, until};
use crate::ports::{LOW_PORT, bind, bound, free_port, greeting, is_privileged};
use rustix::io::Errno;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use steersman_domain::ports::{Identity, Limits, LogQuery, Mount, Runtime, VolumeContent};

const NOBODY: u32 = 65534;

/// Runs a test as the current user, or, for root, restarts this program as another user for that
/// one test.
fn as_an_ordinary_user(name: &str, test: impl Future<Output = ()>) {
    if !rustix::process::geteuid().is_root() {
        return tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(test);
    }
    let shared = SharedDir::new();
    let output = Command::new(shared.copy(&std::env::current_exe().unwrap()))
        .args(["--exact", &format!("unprivileged::{name}")])
        .current_dir("/")
        .env("STEERSMAN_TEST_SHIM", shared.copy(&shim()))
        .env("STEERSMAN_TEST_PROGRAM", shared.copy(&program()))
        .env("TMPDIR", std::env::temp_dir())
        .uid(NOBODY)
        .gid(NOBODY)
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && text.contains(" 1 passed"), "{text}{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn processes_run_and_end_without_cgroups() {
    as_an_ordinary_user("processes_run_and_end_without_cgroups", async {
        let fixture = Fixture::new().await;
        let pod = fixture.pod("plain").await;
        let script = "trap '' TERM; (setsid sh -c 'trap \"\" TERM; echo daemon $$; while :; do sleep 1; done' &) ; \
                      while :; do sleep 0.05; done";
        pod.start(&pod.spec(script)).await;
        let text = pod.logged("daemon ").await;
        let daemon: u32 = text.trim().rsplit(' ').next().unwrap().parse().unwrap();
        let exit = fixture.runtime().stop_container(&pod.uid, "app", Duration::from_millis(50)).await.unwrap();
        assert_eq!((exit.exit_code, exit.signal), (137, 9));
        assert!(!is_running(daemon), "something is left");
    });
}

#[test]
fn limits_are_not_enforced_but_never_silently() {
    as_an_ordinary_user("limits_are_not_enforced_but_never_silently", async {
        let fixture = Fixture::new().await;
        let conditions = fixture.runtime().conditions().await;
        let of = |kind: &str| conditions.iter().find(|c| c.kind == kind).unwrap();
        assert_eq!(of("ResourceLimits").status, "False");
        let message = &of("ResourceLimits").message;
        assert!(message.split_once(": ").is_some_and(|(controllers, _)| controllers.contains("memory")), "{message}");
        assert_eq!(of("VolumeMounts").status, "False");
        let pod = fixture.pod("limited").await;
        let limits = Limits { memory_limit_bytes: 64 << 20, pids_limit: 100, ..Limits::default() };
        assert_eq!(pod.run(&pod.spec("exit 0").with_limits(limits)).await.exit_code, 0);
    });
}

#[test]
fn binds_are_rewritten_without_any_privilege() {
    as_an_ordinary_user("binds_are_rewritten_without_any_privilege", async {
        let fixture = Fixture::new().await;
        let conditions = fixture.runtime().conditions().await;
        let rewriting = conditions.iter().find(|c| c.kind == "PortRewriting").unwrap();
        assert_eq!(rewriting.status, "True", "{}", rewriting.message);
        let pod = fixture.pod("plain").await;
        let port = free_port();
        let address = SocketAddr::from((pod.ip, port));
        pod.start(&bind(&pod, "serve", (Ipv4Addr::UNSPECIFIED, port))).await;
        assert_eq!(bound(&pod).await.address, Ok(address));
        assert_eq!(greeting(address).await, pod.uid.as_str());
    });
}

#[test]
fn privileged_ports_stay_privileged() {
    as_an_ordinary_user("privileged_ports_stay_privileged", async {
        let fixture = Fixture::new().await;
        let pod = fixture.pod("low").await;
        pod.run(&bind(&pod, "bind", (Ipv4Addr::UNSPECIFIED, LOW_PORT))).await;
        let address = SocketAddr::from((pod.ip, LOW_PORT));
        let expected = if is_privileged(LOW_PORT) { Err(Errno::ACCESS) } else { Ok(address) };
        assert_eq!(bound(&pod).await.address, expected);
    });
}

#[test]
fn volumes_are_links_below_the_working_directory() {
    as_an_ordinary_user("volumes_are_links_below_the_working_directory", async {
        let fixture = Fixture::new().await;
        let pod = fixture.pod("links").await;
        let work = fixture.dir.path().join("work");
        std::fs::create_dir(&work).unwrap();
        let files = vec![("key".into(), b"value".to_vec(), 0o400)];
        fixture.runtime().prepare_volume(&pod.uid, "conf", &VolumeContent::files(files, true)).await.unwrap();
        let empty = VolumeContent::Empty { limit_bytes: 0, memory: true };
        fixture.runtime().prepare_volume(&pod.uid, "scratch", &empty).await.unwrap();
        let mount = |volume: &str, path: &Path, read_only| Mount {
            volume: volume.into(),
            path: path.into(),
            sub_path: "".into(),
            read_only,
        };
        let spec = |mounts| {
            pod.spec("cat etc/conf/key; echo x > scratch/file && cat scratch/file")
                .with_mounts(mounts)
                .with_working_dir(&work)
        };
        let good = vec![mount("conf", &work.join("etc/conf"), true), mount("scratch", &work.join("scratch"), false)];
        assert_eq!(pod.output(&spec(good)).await, "valuex\n");
        let refused = |mounts| spec(mounts).with_attempt(1);
        let message = pod.refused(&refused(vec![mount("conf", Path::new("/etc/conf"), false)])).await;
        assert!(message.contains("inside the container's workingDir"), "{message}");
        let message = pod.refused(&refused(vec![mount("scratch", &work.join("s2"), true)])).await;
        assert!(message.contains("readOnly needs"), "{message}");
        fixture.runtime().remove_sandbox(&pod.uid).await.unwrap();
        assert!(std::fs::symlink_metadata(work.join("scratch")).is_err(), "the links go with the pod");
    });
}

#[test]
fn settings_that_need_root_are_rejected() {
    as_an_ordinary_user("settings_that_need_root_are_rejected", async {
        let fixture = Fixture::new().await;
        let pod = fixture.pod("refused").await;
        for (identity, expected) in [
            (Identity { user: Some(0), ..Identity::default() }, "CAP_SETUID"),
            (Identity { group: Some(5), ..Identity::default() }, "CAP_SETGID"),
            (Identity { supplemental_groups: vec![5], ..Identity::default() }, "CAP_SETGID"),
            (Identity { privileged: true, ..Identity::default() }, "root"),
            (Identity { read_only_root: true, ..Identity::default() }, "readOnlyRootFilesystem"),
            (Identity { allow_privilege_escalation: true, ..Identity::default() }, "allowPrivilegeEscalation"),
            (Identity { add_capabilities: vec!["SYS_TIME".into()], ..Identity::default() }, "does not have it"),
        ] {
            let message = pod.refused(&pod.spec("true").with_identity(identity)).await;
            assert!(message.contains(expected), "{message}");
        }
        let me = rustix::process::geteuid().as_raw();
        let identity = Identity { user: Some(me), non_root: true, ..Identity::default() };
        pod.start(&pod.spec("id -u; sleep 60").with_identity(identity)).await;
        until("its user", || async {
            let text = pod.log(LogQuery::default()).await.unwrap();
            if text == format!("{me}\n") { Ok(()) } else { Err(text) }
        })
        .await;
    });
}
