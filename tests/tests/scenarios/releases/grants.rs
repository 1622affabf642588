//! Releases in a namespace that has a grant, but no Pod Security level.

use super::project::{create, define_kinds, entry, life, result, send_record, spec, web};
use crate::fixture::{Setup, TestEnv, check};
use serde_json::json;
use std::sync::Arc;
use steersman_application::client::{Client as _, Part, WriteOptions};
use steersman_application::releases::{Phase, Record, RecordName, Release, Spec};
use steersman_domain::{Kind, Object};

const ANN: &str = "system:serviceaccount:steersman-access:ann";

async fn grant(env: &TestEnv) {
    let annotations = json!({"steersman.io/access-namespace": "default"});
    for (kind, metadata) in [
        (Kind::Namespace, json!({"name": "steersman-access"})),
        (Kind::ServiceAccount, json!({"name": "ann", "namespace": "steersman-access", "annotations": annotations})),
    ] {
        let object = Object::from_value(kind, json!({"metadata": metadata})).expect("an object");
        env.api.create(object, &WriteOptions::default()).await.expect("created");
    }
}

/// Returns a project whose web service may share the host's process namespace.
fn project(image: &str, has_host_access: bool) -> Record {
    let mut web = web(image);
    if has_host_access {
        web["spec"]["template"]["spec"]["hostPID"] = json!(true);
    }
    Record { objects: vec![entry(0, web)], ..Record::default() }
}

async fn start(env: &TestEnv, number: u64, author: &str) -> Release {
    create(env, &Spec { author: author.to_owned(), ..spec(number) }).await
}

#[test]
fn the_release_of_a_grant_keeps_host_access_but_cannot_add_it() {
    let scenario = async |env: &mut TestEnv| {
        define_kinds(env).await;
        grant(env).await;
        let releases = [
            (ANN, project("one", false), Phase::Succeeded, ""),
            (ANN, project("two", true), Phase::Undone, "does not allow host access"),
            ("system:serviceaccount:default:helper", project("two", true), Phase::Undone, "does not allow host access"),
            ("admin", project("two", true), Phase::Succeeded, ""),
            (ANN, project("three", true), Phase::Succeeded, ""),
            // The undo puts the host access back.
            (ANN, project("failing", false), Phase::Undone, "exited with 3"),
        ];
        for (number, (author, record, phase, message)) in (1..).zip(releases) {
            send_record(env, &start(env, number, author).await, &record).await;
            let status = result(env, number).await;
            assert!(status.phase == phase && status.message.contains(message), "release {number}: {status:?}");
        }
    };
    check(Setup { life, ..Setup::default() }, scenario, |_| {});
}

#[test]
fn a_release_whose_pods_would_be_rejected_does_not_wait_for_them() {
    let scenario = async |env: &mut TestEnv| {
        define_kinds(env).await;
        let labels = json!({"pod-security.kubernetes.io/enforce": "baseline"});
        let namespace = Object::from_value(Kind::Namespace, json!({"metadata": {"name": "default", "labels": labels}}));
        env.api.update(namespace.expect("a namespace"), Part::Main, &WriteOptions::default()).await.expect("labelled");
        send_record(env, &start(env, 1, "admin").await, &project("one", true)).await;
        let status = result(env, 1).await;
        assert!(status.phase != Phase::Succeeded && status.message.contains("--allow-host-access"), "{status:?}");
    };
    check(Setup { life, ..Setup::default() }, scenario, |_| {});
}

#[test]
fn a_grant_can_only_send_the_objects_of_its_own_release() {
    let scenario = async |env: &mut TestEnv| {
        define_kinds(env).await;
        grant(env).await;
        let as_ann = WriteOptions { user: ANN.into(), ..WriteOptions::default() };
        let theirs = start(env, 1, "admin").await;
        let own = start(env, 2, ANN).await;
        for (release, name, is_allowed) in [
            (&theirs, RecordName::Manifests, false),
            (&own, RecordName::Before, false),
            (&own, RecordName::Manifests, true),
        ] {
            let secret = project("one", false).to_secrets(release, name).expect("a small record").remove(0);
            let created = env.api.create(Object::Secret(Arc::new(secret)), &as_ann).await;
            assert_eq!(created.is_ok(), is_allowed, "{name:?} of {}", release.metadata.name);
        }
    };
    check(Setup { life, ..Setup::default() }, scenario, |_| {});
}

#[test]
fn a_grant_cannot_take_ports_on_the_hosts_with_a_service() {
    let scenario = async |env: &mut TestEnv| {
        grant(env).await;
        for (name, user, mut spec, is_allowed) in [
            ("inside", ANN, json!({}), true),
            ("node-port", ANN, json!({"type": "NodePort"}), true),
            ("balanced", ANN, json!({"type": "LoadBalancer"}), false),
            ("external", ANN, json!({"externalIPs": ["192.0.2.1"]}), false),
            ("by-helper", "system:serviceaccount:default:helper", json!({"type": "LoadBalancer"}), false),
            ("by-admin", "admin", json!({"type": "LoadBalancer"}), true),
        ] {
            spec["ports"] = json!([{"port": 2525}]);
            let service = json!({"metadata": {"name": name, "namespace": "default"}, "spec": spec});
            let service = Object::from_value(Kind::Service, service).expect("a Service");
            let options = WriteOptions { user: user.into(), ..WriteOptions::default() };
            match env.api.create(service, &options).await {
                Ok(_) => assert!(is_allowed, "{name}"),
                Err(error) => assert!(!is_allowed && error.to_string().contains("the port 2525"), "{name}: {error}"),
            }
        }
    };
    check(Setup { life, ..Setup::default() }, scenario, |_| {});
}
