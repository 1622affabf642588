//! The change that a failed release is blamed on.

use super::{client, life};
use crate::fixture::{Setup, TestEnv, check};
use std::future::pending;
use std::sync::Arc;
use steersman_application::controllers::cluster::api_access::ApiBoard;
use steersman_application::releases::Inquiry;
use steersman_diagnosis::examine_release;
use steersman_projects::diagnosis::ApiReader;
use steersman_projects::memory::MemoryOutput;
use steersman_projects::ports::NoImageStore;
use steersman_projects::{ApiClient, DeployOptions, deploy};

/// Diagnoses releases, as a server does.
pub(super) async fn answer_inquiries(api: ApiClient, board: Arc<ApiBoard>) {
    loop {
        if let Inquiry::Diagnosis { namespace, objects, reply } = board.inquiries().next().await {
            let reader = ApiReader::new(&api, &api);
            reply.send(Some(examine_release(&reader, &namespace, objects, reader.now).await));
        }
    }
}

/// Deploys each Compose file as soon as the one before it has finished, and returns the output of each.
fn deploy_all(files: &[&str]) -> Vec<String> {
    let mut printed = Vec::new();
    let scenario = async |env: &mut TestEnv| {
        let output = Arc::<MemoryOutput>::default();
        let board = Arc::<ApiBoard>::default();
        board.inquiries().serve();
        let tasks = [
            env.run_controllers_with(&board),
            env.cluster.spawn("diagnoses", answer_inquiries(client(env, "", &output), board)),
        ];
        let options = DeployOptions { allow_volume_change: true, ..DeployOptions::default() };
        for file in files {
            let api = client(env, file, &output);
            let error = Box::pin(deploy(&api, &NoImageStore, &options, pending())).await.err();
            printed.push(output.take() + &error.map(|error| error.to_string()).unwrap_or_default());
        }
        drop(tasks);
        env.cluster.start_controllers();
    };
    check(Setup { life, ..Setup::default() }, scenario, |_| {});
    printed
}

fn web(keys: &str) -> String {
    format!("services:\n  web:\n    restart: always\n    {}\n", keys.replace("; ", "\n    "))
}

#[test]
fn releases_within_one_second_are_told_apart() {
    let [good, bad] = ["image: web:1", "image: web:broken"].map(web);
    let printed = deploy_all(&[&good, &web("image: web:2"), &bad, &bad, &bad, &bad]);
    for (number, text) in (1..).zip(&printed).skip(2) {
        let change = text.lines().find(|line| line.contains("Change:")).unwrap_or_default();
        assert!(change.contains(r#"from "web:2" to "web:broken""#), "{text}");
        assert!(change.contains(&format!("in release shop-{number},")), "{text}");
        // The earlier attempts were undone, so they are not offered as causes.
        let mut other_changes = text.lines().filter(|line| line.contains("another change"));
        assert!(other_changes.all(|line| !line.contains("broken") && !line.contains("undo of")), "{text}");
    }
}

#[test]
fn a_change_lists_only_the_keys_that_the_file_changed() {
    let shared = "volumes: {data: {}, other: {}}\nconfigs: {rc: {content: a}, rd: {content: b}}\n";
    for (before, after, expected) in [
        ("scale: 1", "scale: 2", vec!["image", "scale"]),
        ("scale: 2", "scale: 1", vec!["image", "scale"]),
        ("scale: 1", "scale: 1; hostname: shop", vec!["hostname", "image"]),
        ("volumes: ['data:/a']", "volumes: ['other:/b']", vec!["image", "volumes"]),
        ("configs: [rc]", "configs: [rd]", vec!["configs", "image"]),
    ] {
        let [good, bad] = [format!("image: web:1; {before}"), format!("image: web:crashing; {after}")];
        let text = deploy_all(&[&(web(&good) + shared), &(web(&bad) + shared)]).remove(1);
        let change = text.lines().filter(|line| line.contains("Change:") || line.trim_start().starts_with("- "));
        let mut keys = Vec::from_iter(change.filter_map(|line| line.split('`').nth(1)));
        keys.sort_unstable();
        assert_eq!(keys, expected, "{text}");
    }
}

#[test]
fn a_server_that_exits_for_good_fails_its_release_although_the_exit_does_not_recur() {
    for restart in ["no", "on-failure"] {
        let file = |image| format!("services: {{web: {{image: '{image}', restart: '{restart}', ports: ['8080:80']}}}}");
        let printed = deploy_all(&[&file("web:1"), &file("web:finished")]);
        assert!(printed[1].contains("release shop-2 was undone"), "{}", printed[1]);
        assert!(printed[1].contains("nothing serves its ports"), "{}", printed[1]);
    }
}

#[test]
fn the_result_mentions_a_worker_that_has_exited() {
    let printed = deploy_all(&["services: {worker: {image: 'web:finished'}}"]).remove(0);
    assert!(printed.contains("has exited with 0") && !printed.contains("have run for"), "{printed}");
}
