//! Releases, with the controllers and nodes that carry them out.

mod grants;
pub(crate) mod http_routes;
mod previews;
mod project;
mod sites;
mod verdict;

use crate::fixture::{Setup, TestEnv, check};
use crate::history::{History, State, image};
use project::{config, create, deploy, entry, project, result, roll_back, send, spec, status, web};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use steersman_application::client::Propagation;
use steersman_application::releases::{Phase, Record, Reference};
use steersman_domain::{ConfigMap, Deployment, Job, Kind, Secret};

/// Plays a scenario after the good release 1, and checks its history.
fn after_first_release(scenario: impl AsyncFnOnce(&mut TestEnv) + Send, expect: impl FnOnce(&History)) {
    let setup = Setup { life: project::life, ..Setup::default() };
    let whole = async |env: &mut TestEnv| {
        project::define_kinds(env).await;
        assert_eq!(deploy(env, 1, &project("migration-1", "v1")).await.phase, Phase::Succeeded);
        scenario(env).await;
    };
    check(setup, whole, expect);
}

/// Asserts that the pods and the settings are those of one version.
async fn assert_runs(env: &TestEnv, version: &str) {
    let state = env.until("the pods have one version", |state| state.rolled_out("web", version, 2)).await;
    let settings = state.get::<ConfigMap>("settings").expect("it exists");
    assert_eq!(settings.data.get("value").map(|value| value.as_str()), Some(version));
}

/// Returns the images of all pods that an application has ever had, by their uids.
fn images(history: &History, app: &str) -> Vec<String> {
    let mut pods = BTreeMap::new();
    history.each(|step| {
        pods.extend(step.state.pods(app).into_iter().map(|pod| (pod.metadata.uid.clone(), image(pod).to_owned())));
    });
    let mut images: Vec<String> = pods.into_values().collect();
    images.sort();
    images
}

fn assert_always_available(history: &History) {
    history.check_bounds("web", |state| state.available("web") == 2, 2, 3);
}

#[test]
fn a_migration_runs_once_while_the_old_version_serves() {
    let scenario = async |env: &mut TestEnv| {
        send(env, 2, &project("migration-2", "v2")).await;
        let state = env.until("a new pod exists", |state| state.pods("web").iter().any(|pod| image(pod) == "v2")).await;
        let job = state.get::<Job>("migrate").expect("it exists");
        assert!(job.spec.template.spec.containers[0].image == "migration-2" && job.finished().is_some());
        assert_eq!(result(env, 2).await.phase, Phase::Succeeded);
        assert_eq!(deploy(env, 3, &project("migration-2", "v3")).await.phase, Phase::Succeeded);
        assert_runs(env, "v3").await;
    };
    after_first_release(scenario, |history| {
        assert_eq!(images(history, "migrate"), ["migration-1", "migration-2"]);
        assert_always_available(history);
    });
}

#[test]
fn a_failed_migration_is_undone_before_any_pod_changes() {
    let scenario = async |env: &mut TestEnv| {
        let status = deploy(env, 2, &project("failing", "v2")).await;
        assert_eq!(status.phase, Phase::Undone);
        assert!(
            status.message.starts_with("job/migrate: pod") && status.message.ends_with("exited with 3"),
            "{status:?}"
        );
        assert!(status.failed_container.is_some_and(|failed| failed.pod.starts_with("migrate-")));
        assert_runs(env, "v1").await;
        assert!(env.state().await.get::<Job>("migrate").is_none());
    };
    after_first_release(scenario, |history| {
        assert_eq!(images(history, "web"), ["v1", "v1"]);
        assert_eq!(images(history, "migrate"), ["failing", "migration-1"]);
    });
}

#[test]
fn a_pod_that_does_not_become_ready_is_undone_without_a_gap() {
    let scenario = async |env: &mut TestEnv| {
        for (number, image, cause) in [(2, "failing", "exited with 3"), (3, "hanging", "is running, but is not ready")]
        {
            let mut record = project("migration-1", image);
            record.objects.push(entry(0, config("added", "")));
            let status = deploy(env, number, &record).await;
            assert!(status.phase == Phase::Undone && status.message.ends_with(cause), "{status:?}");
            assert_runs(env, "v1").await;
            assert!(env.state().await.get::<ConfigMap>("added").is_none());
        }
    };
    after_first_release(scenario, assert_always_available);
}

#[test]
fn an_undo_returns_to_changes_by_hand_and_to_removed_objects() {
    let scenario = async |env: &mut TestEnv| {
        env.edit(Kind::ConfigMap, "settings", |settings| settings["data"]["byHand"] = "yes".into()).await;
        env.create(config("old", "kept")).await;
        let mut record = project("migration-1", "fragile");
        record.removed.push(Reference { kind: "ConfigMap".to_owned(), name: "old".to_owned() });
        let status = deploy(env, 2, &record).await;
        assert!(status.phase == Phase::Undone && status.message.ends_with("exited with 4"), "{status:?}");
        assert_runs(env, "v1").await;
        let state = env.state().await;
        assert!(state.get::<ConfigMap>("settings").is_some_and(|settings| settings.data.contains_key("byHand")));
        assert!(state.get::<ConfigMap>("old").is_some());
    };
    after_first_release(scenario, |_| {});
}

#[test]
fn a_rollback_returns_the_whole_project_and_runs_no_migration() {
    let scenario = async |env: &mut TestEnv| {
        let mut record = project("migration-2", "v2");
        record.objects.push(entry(0, config("added", "")));
        assert_eq!(deploy(env, 2, &record).await.phase, Phase::Succeeded);
        assert_eq!(roll_back(env, 3, 1).await.phase, Phase::Succeeded);
        assert_runs(env, "v1").await;
        assert!(env.state().await.get::<ConfigMap>("added").is_none());
        assert_eq!(roll_back(env, 4, 2).await.phase, Phase::Succeeded);
        assert_runs(env, "v2").await;
        assert!(env.state().await.get::<ConfigMap>("added").is_some());
        assert_eq!(roll_back(env, 5, 9).await.phase, Phase::Failed);
    };
    after_first_release(scenario, |history| {
        assert_eq!(images(history, "migrate"), ["migration-1", "migration-2"]);
        assert_always_available(history);
    });
}

#[test]
fn a_rollback_keeps_the_replicas_that_no_manifest_names() {
    let unscaled = |image: &str| {
        let mut deployment = web(image);
        deployment["spec"].as_object_mut().expect("a spec").remove("replicas");
        Record { objects: vec![entry(0, deployment)], ..Record::default() }
    };
    let scenario = async |env: &mut TestEnv| {
        deploy(env, 2, &unscaled("v2")).await;
        deploy(env, 3, &unscaled("v3")).await;
        env.edit(Kind::Deployment, "web", |deployment| deployment["spec"]["replicas"] = 4.into()).await;
        assert_eq!(roll_back(env, 4, 2).await.phase, Phase::Succeeded);
        env.until("four pods run", |state| state.rolled_out("web", "v2", 4)).await;
    };
    after_first_release(scenario, |_| {});
}

#[test]
fn two_releases_do_not_mix_and_one_without_manifests_gives_up() {
    let scenario = async |env: &mut TestEnv| {
        create(env, &spec(2)).await;
        send(env, 3, &project("migration-1", "failing")).await;
        send(env, 4, &project("migration-1", "v4")).await;
        assert_eq!(result(env, 4).await.phase, Phase::Succeeded);
        let state = env.state().await;
        assert_eq!([2, 3].map(|number| status(&state, number).phase), [Phase::Failed, Phase::Undone]);
        assert_runs(env, "v4").await;
    };
    after_first_release(scenario, |history| {
        history.each(|step| {
            let phases = [2, 3, 4].map(|number| status(step.state, number).phase);
            assert!(phases.iter().filter(|phase| **phase != Phase::Pending && !phase.is_final()).count() <= 1);
        });
    });
}

#[test]
fn any_leader_continues_a_release_and_its_undo() {
    for writes in [1, 2, 5] {
        let scenario = async |env: &mut TestEnv| {
            for (number, image, phase) in [(2, "failing", Phase::Undone), (3, "v3", Phase::Succeeded)] {
                env.cluster.kill_controllers();
                send(env, number, &project(&format!("migration-{number}"), image)).await;
                let has_ended = |state: &State| status(state, number).phase.is_final();
                assert!(env.with_crashing_controllers(writes, "the release ends", has_ended).await > 0);
                assert_eq!(result(env, number).await.phase, phase);
            }
            assert_runs(env, "v3").await;
        };
        after_first_release(scenario, |history| {
            assert_eq!(images(history, "migrate"), ["migration-1", "migration-2", "migration-3"]);
        });
    }
}

#[test]
fn a_refused_object_undoes_the_others() {
    let scenario = async |env: &mut TestEnv| {
        let mut record = project("migration-1", "v2");
        record.objects[3].manifest["spec"]["selector"]["matchLabels"]["app"] = "other".into();
        let status = deploy(env, 2, &record).await;
        assert!(status.phase == Phase::Undone && status.message.contains("spec.selector"), "{status:?}");
        assert_runs(env, "v1").await;
    };
    after_first_release(scenario, |_| {});
}

#[test]
fn a_workload_that_is_deleted_meanwhile_stays_deleted() {
    let scenario = async |env: &mut TestEnv| {
        send(env, 2, &project("migration-1", "v2")).await;
        env.until("it is observed", |state| status(state, 2).phase == Phase::Observing).await;
        env.delete(Kind::Deployment, "web", Propagation::Background).await;
        let status = result(env, 2).await;
        assert!(
            status.phase == Phase::Failed && status.message.starts_with("deployment/web was deleted"),
            "{status:?}"
        );
        assert!(env.state().await.get::<Deployment>("web").is_none());
    };
    after_first_release(scenario, |_| {});
}

#[test]
fn an_undo_unblocks_a_stateful_set() {
    let set = |image: &str| {
        let mut set = web(image);
        set["kind"] = "StatefulSet".into();
        set["metadata"]["name"] = "db".into();
        set["spec"] = json!({"selector": {"matchLabels": {"app": "db"}}, "template": set["spec"]["template"]});
        set["spec"]["template"]["metadata"]["labels"]["app"] = "db".into();
        Record { objects: vec![entry(0, set)], ..Record::default() }
    };
    let scenario = async |env: &mut TestEnv| {
        assert_eq!(deploy(env, 2, &set("v1")).await.phase, Phase::Succeeded);
        assert_eq!(deploy(env, 3, &set("hanging")).await.phase, Phase::Undone);
        let state = env.state().await;
        assert!(state.available("db") == 1 && image(state.active("db")[0]) == "v1");
    };
    after_first_release(scenario, |_| {});
}

#[test]
fn the_running_release_outlasts_any_number_of_failed_ones() {
    let scenario = async |env: &mut TestEnv| {
        for number in 2..=13 {
            deploy(env, number, &project("failing", "v2")).await;
        }
        let expected: BTreeSet<String> =
            (4..=13).chain([1]).map(|number| format!("app-{number}.manifests.0")).collect();
        let records =
            |state: &State| state.all::<Secret>().map(|it| it.metadata.name.to_string()).collect::<BTreeSet<_>>();
        let state = env.until("only the retained records are left", |state| records(state) == expected).await;
        let causes = &state.get::<Deployment>("web").expect("it exists").metadata.annotations;
        assert_eq!(causes.get("kubernetes.io/change-cause").map(|cause| cause.as_str()), Some("release 1 by ann"));
    };
    after_first_release(scenario, |_| {});
}
