//! Garbage collection: the three deletion policies for owners, and the deletion of a namespace.

use crate::Web;
use crate::fixture::{Setup, TestEnv, check, key};
use serde_json::json;
use steersman_application::client::{Client as _, DeleteOptions, Propagation};
use steersman_domain::{Deployment, Key, Kind, Pod, ReplicaSet};

async fn up(env: &TestEnv) {
    env.create(Web::default().deployment()).await;
    env.until("web serves", |s| s.rolled_out("web", "v1", 3)).await;
}

#[test]
fn background_deletion_removes_dependents() {
    check(
        Setup::default(),
        async |env| {
            up(env).await;
            env.delete(Kind::Deployment, "web", Propagation::Background).await;
            let state = env.state().await;
            assert!(state.get::<Deployment>("web").is_none(), "the owner goes at once\n{state}");
            env.until("all is gone", |s| s.pods("web").is_empty() && s.all::<ReplicaSet>().count() == 0).await;
        },
        |_| {},
    );
}

#[test]
fn foreground_deletion_waits_for_dependents() {
    check(
        Setup::default(),
        async |env| {
            up(env).await;
            env.delete(Kind::Deployment, "web", Propagation::Foreground).await;
            env.until("all is gone", |s| s.get::<Deployment>("web").is_none()).await;
        },
        |history| {
            history.each(|step| {
                let s = step.state;
                // The Deployment must outlive its ReplicaSets, and those their pods.
                let gone = step.change.key() == &key(Kind::Deployment, "web") && s.get::<Deployment>("web").is_none();
                assert!(!gone || s.all::<ReplicaSet>().count() == 0, "{s}");
                let sets = s.all::<ReplicaSet>().count();
                assert!(sets > 0 || s.pods("web").is_empty(), "revision {}\n{s}", step.change.revision());
            });
        },
    );
}

#[test]
fn orphans_stay_and_are_adopted() {
    check(
        Setup::default(),
        async |env| {
            up(env).await;
            let pods = |s: &crate::history::State| -> Vec<String> {
                s.active("web").iter().map(|p| p.metadata.uid.to_string()).collect()
            };
            let before = pods(&env.state().await);
            env.delete(Kind::Deployment, "web", Propagation::Orphan).await;
            let state = env.until("the owner is gone", |s| s.get::<Deployment>("web").is_none()).await;
            let set = state.all::<ReplicaSet>().next().expect("it stays");
            assert!(set.metadata.owner_references.is_empty(), "{set:?}");
            let name = set.metadata.name.clone();
            env.delete(Kind::ReplicaSet, &name, Propagation::Orphan).await;
            let state = env.until("the set is gone too", |s| s.get::<ReplicaSet>(&name).is_none()).await;
            assert!(state.all::<Pod>().all(|p| p.metadata.owner_references.is_empty()), "{state}");
            env.create(Web::default().deployment()).await;
            let state = env.until("web is whole again", |s| s.rolled_out("web", "v1", 3)).await;
            assert_eq!(pods(&state), before, "the same pods, adopted");
        },
        |history| {
            history.check_bounds("web", |s| s.available("web") == 3, 3, 3);
        },
    );
}

#[test]
fn a_finalizer_holds_an_object_until_it_is_taken_off() {
    check(
        Setup::default(),
        async |env| {
            up(env).await;
            env.edit(Kind::Deployment, "web", |d| d["metadata"]["finalizers"] = json!(["example.com/hold"])).await;
            env.delete(Kind::Deployment, "web", Propagation::Background).await;
            let state = env.state().await;
            assert!(state.get::<Deployment>("web").is_some_and(|d| d.metadata.is_deleting()), "{state}");
            env.advance(std::time::Duration::from_secs(60)).await;
            let state = env.state().await;
            assert!(state.get::<Deployment>("web").is_some() && state.available("web") == 3, "held whole\n{state}");
            env.edit(Kind::Deployment, "web", |d| d["metadata"]["finalizers"] = json!([])).await;
            env.until("all is gone", |s| s.pods("web").is_empty() && s.get::<Deployment>("web").is_none()).await;
        },
        |_| {},
    );
}

#[test]
fn deleting_a_namespace_deletes_only_its_objects() {
    check(
        Setup::default(),
        async |env| {
            env.create(json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}})).await;
            let mut inside = [Web::default().deployment(), Web::service(), Web::default().pod("alone")];
            for object in &mut inside {
                object["metadata"]["namespace"] = "shop".into();
                env.create(object.clone()).await;
            }
            env.create(Web::default().pod("outside")).await;
            env.until("all serve", |s| s.available("web") == 5).await;
            let shop = Key::cluster(Kind::Namespace, "shop");
            env.api.delete(&shop, &DeleteOptions::default()).await.expect("deleted");
            let state =
                env.until("the namespace is gone", |s| s.get::<steersman_domain::Namespace>("shop").is_none()).await;
            for kind in Kind::ALL {
                assert_eq!(state.count_in(*kind, "shop"), 0, "{kind}\n{state}");
            }
            assert!(state.get::<Pod>("outside").is_some_and(|p| p.is_ready()), "{state}");
        },
        |history| {
            let shop = Key::cluster(Kind::Namespace, "shop");
            let mut terminating = false;
            history.each(|step| {
                let key = step.change.key();
                // Objects never outlive their namespace, and no new ones appear while it
                // terminates.
                if *key == shop {
                    terminating |=
                        step.state.get::<steersman_domain::Namespace>("shop").is_some_and(|n| n.is_terminating());
                }
                let new = matches!(step.change, steersman_domain::ports::Change::Put { before: None, .. });
                assert!(!(terminating && new && key.namespace == "shop"), "{key} was made in an ending namespace");
            });
            assert!(terminating, "the namespace ended in order");
        },
    );
}
