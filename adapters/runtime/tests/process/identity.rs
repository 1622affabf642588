//! Environment, file descriptors, users and capabilities.

use crate::fixture::{Fixture, Pod, SpecExt as _, sandbox, shim};
use steersman_domain::Uid;
use steersman_domain::ports::{Identity, Mount, Runtime as _, VolumeContent};

#[tokio::test]
async fn the_environment_is_exactly_what_the_spec_says() {
    let fixture = Fixture::new().await;
    let pod = fixture.pod("env").await;
    let mut spec = pod.spec("");
    spec.command = vec!["env".into()];
    spec.env = vec![("PATH".into(), "/usr/bin:/bin".into()), ("A".into(), "1 =\n2".into())];
    assert_eq!(pod.output(&spec).await, "PATH=/usr/bin:/bin\nA=1 =\n2\n");
}

#[tokio::test]
async fn path_has_a_default() {
    let fixture = Fixture::new().await;
    let pod = fixture.pod("path").await;
    let mut spec = pod.spec("");
    (spec.command, spec.env) = (vec!["env".into()], vec![]);
    let shim = shim();
    let dir = shim.parent().unwrap();
    let rest = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
    assert_eq!(pod.output(&spec).await, format!("PATH={}:{rest}\n", dir.display()));
}

#[tokio::test]
async fn processes_start_clean() {
    let fixture = Fixture::new().await;
    let pod = fixture.pod("clean").await;
    let script = "ls /proc/self/fd | sort -n | tr '\\n' ' '; readlink /proc/self/fd/0; umask; ulimit -c; \
                  grep -E '^(NoNewPrivs|SigBlk|SigIgn|CapEff|CapPrm|CapAmb)' /proc/self/status | tr '\\t\\n' '  '; \
                  echo; ps -o pid=,sid= -p $$; ls; pwd";
    let text = pod.output(&pod.spec(script)).await;
    let lines: Vec<_> = text.lines().collect();
    // `ls` has one descriptor open for the directory that it reads.
    assert_eq!(lines[0], "0 1 2 3 /dev/null");
    assert_eq!(lines[1..3], ["0022", "0"]);
    assert!(lines[3].contains("NoNewPrivs: 1"), "{text}");
    assert!(lines[3].contains("SigBlk: 0000000000000000") && lines[3].contains("SigIgn: 0000000000000000"), "{text}");
    for set in ["CapPrm", "CapEff", "CapAmb"] {
        assert!(lines[3].contains(&format!("{set}: 0000000000000000")), "{text}");
    }
    let ids: Vec<_> = lines[4].split_whitespace().collect();
    assert_eq!(ids[0], ids[1], "leads a session of its own");
    assert!(lines[5].ends_with("/work/app"), "an empty directory of its own: {text}");
}

#[tokio::test]
async fn inherited_descriptors_are_closed() {
    let fixture = Fixture::new().await;
    let path = fixture.dir.path().join("leak");
    let file = std::fs::File::create(&path).unwrap();
    rustix::io::fcntl_setfd(&file, rustix::io::FdFlags::empty()).unwrap();
    let pod = fixture.pod("leak").await;
    let shim = fixture.shim_pid(&pod.uid);
    let open: Vec<_> = std::fs::read_dir(format!("/proc/{shim}/fd"))
        .unwrap()
        .filter_map(|entry| std::fs::read_link(entry.unwrap().path()).ok())
        .collect();
    assert!(open.len() > 3 && !open.contains(&path), "{open:?}");
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_root_user_has_no_capability_left_to_gain() {
    let fixture = Fixture::new().await;
    let pod = fixture.pod("bounded").await;
    let text = pod.output(&pod.spec("id -u; grep CapBnd /proc/self/status | cut -f2")).await;
    assert_eq!(text, "0\n0000000000000000\n");
}

#[tokio::test]
#[ignore = "needs root"]
async fn users_groups_and_capabilities_match_the_spec() {
    let fixture = Fixture::new().await;
    let pod = fixture.pod("user").await;
    let script =
        "id -u; id -g; id -G; grep CapEff /proc/self/status | cut -f2; touch here.$$ && echo wrote > /dev/stdout";
    let run = async |attempt: u32, identity: Identity| {
        pod.output(&pod.spec(script).with_identity(identity).with_attempt(attempt)).await.replace('\n', " ")
    };
    let nobody = Identity { user: Some(65534), non_root: true, ..Identity::default() };
    let groups = Identity { group: Some(7), supplemental_groups: vec![8, 9], ..nobody.clone() };
    assert_eq!(run(0, groups).await, "65534 7 7 8 9 0000000000000000 wrote ");
    let bind = Identity { add_capabilities: vec!["NET_BIND_SERVICE".into()], ..nobody };
    assert!(run(1, bind.clone()).await.contains(" 0000000000000400 wrote"));
    assert!(run(2, Identity { user: None, non_root: false, ..bind }).await.starts_with("0 0 0 0000000000000400"));
    let privileged = Identity { privileged: true, ..Identity::default() };
    let all = run(3, privileged).await;
    assert!(!all.contains("0000000000000000"), "{all}");
}

#[tokio::test]
async fn unsupported_settings_are_rejected() {
    let fixture = Fixture::new().await;
    let pod = fixture.pod("refuse").await;
    let with = |identity: Identity| pod.spec("true").with_identity(identity);
    let bad = with(Identity { add_capabilities: vec!["FLY".into()], ..Identity::default() });
    assert!(pod.refused(&bad).await.contains("unknown capability FLY"));
    assert!(pod.refused(&pod.spec("").with_command(vec![])).await.contains("set `command`"));
    let relative = pod.spec("true").with_working_dir("here");
    assert!(pod.refused(&relative).await.contains("workingDir here must be absolute"));
}

#[tokio::test]
#[ignore = "needs root"]
async fn run_as_non_root_rejects_root() {
    let fixture = Fixture::new().await;
    let pod = fixture.pod("root").await;
    let identity = Identity { non_root: true, ..Identity::default() };
    let message = pod.refused(&pod.spec("true").with_identity(identity)).await;
    assert!(message.contains("runAsNonRoot"), "{message}");
}

#[tokio::test]
#[ignore = "needs root"]
async fn hostname_and_fs_group_are_applied() {
    let fixture = Fixture::new().await;
    let uid = Uid::from("grouped");
    let mut spec = sandbox(&uid, "grouped");
    spec.hostname = "my-pod".into();
    spec.fs_group = Some(4321);
    let ip = fixture.runtime().run_sandbox(&spec).await.unwrap();
    let pod = Pod { fixture: &fixture, uid: uid.clone(), ip };
    let empty = VolumeContent::Empty { limit_bytes: 0, memory: false };
    let files = VolumeContent::files(vec![("d/f".into(), b"words".to_vec(), 0o400)], true);
    for (name, content) in [("room", &empty), ("shelf", &files)] {
        fixture.runtime().prepare_volume(&uid, name, content).await.unwrap();
    }
    let mount = |volume: &str| Mount {
        volume: volume.into(),
        path: format!("/mnt/{volume}").into(),
        sub_path: "".into(),
        read_only: false,
    };
    let identity =
        Identity { user: Some(1234), group: Some(1234), supplemental_groups: vec![4321], ..Identity::default() };
    let script = "cat /proc/sys/kernel/hostname; touch /mnt/room/new; stat -c '%g %a' /mnt/room /mnt/room/new; \
                  cat /mnt/shelf/d/f; echo; stat -L -c '%g %a' /mnt/shelf/d /mnt/shelf/d/f";
    let spec = pod.spec(script).with_identity(identity).with_mounts(vec![mount("room"), mount("shelf")]);
    let printed = pod.output(&spec).await;
    let expected = ["my-pod", "4321 2777", "4321 644", "words", "4321 2755", "4321 440"];
    assert_eq!(printed.lines().collect::<Vec<_>>(), expected);
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap();
    assert_ne!(host.trim(), "my-pod", "the host keeps its own name");
}
