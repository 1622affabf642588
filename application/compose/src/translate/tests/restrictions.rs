//! Keys that restrict a service are applied or refused.

use super::*;

const PROFILE: &str = r#"{
  "defaultAction": "SCMP_ACT_ALLOW",
  "syscalls": [{"names": ["mkdir"], "action": "SCMP_ACT_ERRNO"}]
}"#;

fn with_files(compose: &str) -> Result<Translation, Refusal> {
    let files = [("profile.json", PROFILE), ("typo.json", r#"{"defaultAction": "ALLOW"}"#)];
    translated(compose, &files, &Options::default())
}

/// A file whose service mounts a volume with these driver options at `/v`. They are in line 5.
fn with_volume(options: &str) -> String {
    web("volumes: ['v:/v']") + &format!("volumes: {{v: {{driver_opts: {{{options}}}}}}}\n")
}

#[test]
fn restrictions_become_annotations() {
    let secret = "secrets: [{source: s, uid: '70', mode: 0400}]\nsecrets: {s: {file: profile.json}}";
    for (compose, annotation, expected) in [
        (web("pids_limit: 10"), "pids-limit", json!("10")),
        (web("deploy: {resources: {limits: {pids: 7}}}"), "pids-limit", json!("7")),
        (web("ulimits: {nproc: 5, nofile: {soft: 8, hard: 9}}"), "ulimits", json!("nofile=8:9,nproc=5:5")),
        (web("logging: {driver: none}"), "discard-output", json!("true")),
        (web("tmpfs: /x"), "mount-options", json!(r#"{"/x":"noexec"}"#)),
        (web("tmpfs: '/x:exec,nosuid,nodev'"), "mount-options", Value::Null),
        (web("tmpfs: '/x:mode=0700,uid=7,gid=8'"), "mount-options", json!(r#"{"/x":"noexec,mode=700,uid=7,gid=8"}"#)),
        (
            web("volumes: [{type: tmpfs, target: /x, tmpfs: {mode: 0750}}]"),
            "mount-options",
            json!(r#"{"/x":"noexec,mode=750"}"#),
        ),
        (with_volume("type: tmpfs, device: tmpfs, o: 'uid=7'"), "mount-options", json!(r#"{"/v":"uid=7"}"#)),
        (with_volume("type: none, device: /a, o: 'bind,nosuid'"), "mount-options", json!(r#"{"/v":"nosuid"}"#)),
        (web(secret), "mount-options", json!(r#"{"/run/secrets/s":"uid=70"}"#)),
    ] {
        let shop = with_files(&compose).expect(&compose);
        assert_eq!(shop.annotation("web", annotation), &expected, "{compose}");
        assert_eq!(shop.warnings, [], "{compose}");
    }
}

#[test]
fn restrictions_become_fields() {
    let secret = "secrets: [{source: s, uid: '70', mode: 0400}]\nsecrets: {s: {file: profile.json}}";
    for (compose, field, expected) in [
        (web("cpu_quota: 50000"), "/containers/0/resources/limits/cpu", json!("500m")),
        (web("cpu_quota: '50000'\n    cpu_period: 25000"), "/containers/0/resources/limits/cpu", json!("2")),
        (web("tmpfs: '/x:ro'"), "/containers/0/volumeMounts/0/readOnly", json!(true)),
        (with_volume("type: tmpfs, device: tmpfs, o: 'size=1m'"), "/volumes/0/emptyDir/sizeLimit", json!("1Mi")),
        (web(secret), "/volumes/0/secret/defaultMode", json!(0o400)),
    ] {
        let shop = with_files(&compose).expect(&compose);
        assert_eq!(shop.template("web")["spec"].pointer(field), Some(&expected), "{compose}");
    }
}

#[test]
fn a_seccomp_profile_travels_with_the_pod_and_is_refused_by_nodes_that_do_not_know_it() {
    for option in ["seccomp=./profile.json", "seccomp:profile.json", "seccomp=/shop/profile.json"] {
        let shop = with_files(&web(&format!("security_opt: ['{option}']"))).expect(option);
        let sent: Value = serde_json::from_str(shop.annotation("web", "seccomp-profile").as_str().unwrap()).unwrap();
        assert_eq!(sent, serde_json::from_str::<Value>(PROFILE).unwrap());
        let choice = &shop.template("web")["spec"]["containers"][0]["securityContext"]["seccompProfile"];
        assert_eq!(choice, &json!({"type": "Localhost", "localhostProfile": "steersman.io/seccomp-profile"}));
    }
}

#[test]
fn a_restriction_that_cannot_be_applied_is_refused() {
    let network = |keys: &str| web("") + &format!("networks: {{default: {{{keys}}}}}\n");
    for (compose, words) in [
        (web("runtime: runsc"), "outside of that runtime's sandbox"),
        (web("userns_mode: auto"), "non-root `user`"),
        (web("isolation: hyperv"), "share the host's kernel"),
        (web("cpuset: '0'"), "`cpus`"),
        (web("cpu_quota: half"), "microseconds"),
        (web("cgroup_parent: small.slice"), "that cgroup's limits"),
        (web("storage_opt: {size: 1g}"), "fill the disk"),
        (web("blkio_config: {device_write_bps: [{path: /dev/sda, rate: 1m}]}"), "full speed"),
        (web("ulimits: {files: 5}"), "the ulimit files is invalid"),
        (web("security_opt: [apparmor=strict]"), "apparmor=strict is not supported"),
        (web("security_opt: ['label=level:s0:c1']"), "label=level:s0:c1 is not supported"),
        (web("security_opt: [no-new-privilege]"), "no-new-privilege is not supported"),
        (web("security_opt: [no-new-privileges]\n    privileged: true"), "remove `privileged`"),
        (web("security_opt: [seccomp=missing.json]"), "cannot read"),
        (web("security_opt: [seccomp=typo.json]"), "unknown variant `ALLOW`"),
        (web("devices: ['/dev/sda:/dev/sda:r']"), "read and write"),
        (web("devices: [nvidia.com/gpu=1]"), "nvidia.com/gpu=all"),
        (web("gpus: [{device_ids: ['1']}]"), "`count: 1`"),
        (web("gpus: [{driver: amd, device_ids: ['0', '2']}]"), "`count: 1`"),
        (web("gpus: [{driver: cdi, device_ids: [nvidia.com/gpu=1]}]"), "nvidia.com/gpu=all"),
        (web("tmpfs: '/x:size=10%'"), "size=10%"),
        (web("tmpfs: '/x:nr_inodes=5'"), "nr_inodes=5"),
        (web("volumes: ['./a:/a:noexec']"), "driver_opts"),
        (web("volumes: [{type: bind, source: /a, target: /a, bind: {recursive: disabled}}]"), "mounts below"),
        (with_volume("type: nfs, device: ':/a', o: 'addr=192.0.2.1,sec=krb5p'"), "sec=krb5p"),
        (network("driver_opts: {com.docker.network.bridge.enable_icc: 'false'}"), "separate networks"),
        (network("driver_opts: {com.docker.network.bridge.host_binding_ipv4: 127.0.0.1}"), "an address in `ports`"),
        (network("driver: none"), "network_mode: none"),
    ] {
        let refusal = with_files(&compose).expect_err(&compose).to_string();
        assert!(refusal.starts_with("compose.yaml:") && refusal.contains(words), "{compose}: {refusal}");
    }
}

#[test]
fn a_value_that_tunes_or_relaxes_only_gets_a_warning() {
    for compose in [
        web("runtime: nvidia"),
        web("runtime: ''"),
        web("userns_mode: host"),
        web("blkio_config: {weight: 300}"),
        web("memswap_limit: 1g"),
        web("pids_limit: -1"),
        web("ulimits: {memlock: -1}"),
        web("security_opt: [systempaths=unconfined]"),
        web("security_opt: [apparmor=docker-default]"),
        web("tmpfs: '/x:noatime'"),
        with_volume("type: nfs, device: ':/a', o: 'addr=192.0.2.1,nolock'"),
        web("") + "networks: {default: {driver_opts: {com.docker.network.driver.mtu: 1400}}}\n",
    ] {
        assert_eq!(with_files(&compose).expect(&compose).warnings.len(), 1, "{compose}");
    }
}
