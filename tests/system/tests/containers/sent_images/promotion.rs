//! A release goes from one cluster to another with the images that it has there.

use super::{Laptop, version};
use crate::image::{Layer, gzip};
use crate::registry::Registry;
use crate::{has, shell_until};
use serde_json::json;
use std::process::Command;
use steersman_tests::steer::{Options, SteerUp};

const TO_STAGING: &str = "deploy -e staging --observe 0";
const PROMOTE: &str = "deploy -e production --from staging --observe 0";

fn commit(laptop: &Laptop) {
    for line in ["init", "add --all", "commit --allow-empty -m change"] {
        let mut git = Command::new("git");
        git.args(["-c", "user.name=Ann", "-c", "user.email=ann@example.com"]).args(line.split(' '));
        assert!(git.current_dir(laptop.home.path()).output().unwrap().status.success(), "{line}");
    }
}

/// Returns a committed project with both environments. Its `cache` runs an image from a registry.
fn project(staging: &SteerUp, production: &SteerUp, cache_image: &str) -> Laptop {
    let laptop = Laptop::new(b"");
    let web = "build: ., environment: {STAGE: '${STAGE}'}, volumes: ['./page:/page:ro'], stop_grace_period: 0s";
    let cache = format!("image: '{cache_image}', stop_grace_period: 0s");
    laptop.save("compose.yaml", format!("name: shop\nservices: {{web: {{{web}}}, cache: {{{cache}}}}}\n"));
    laptop.save(".gitignore", "*\n!compose.yaml\n!Dockerfile\n");
    laptop.save("page", "tested");
    for (name, up) in [("staging", staging), ("production", production)] {
        laptop.run(&format!("environment add {name} {}", up.kubeconfig().display()), true);
        laptop.save(&format!(".env.{name}"), format!("STAGE={name}"));
    }
    commit(&laptop);
    laptop
}

fn check_other_files_are_refused(laptop: &Laptop) {
    laptop.save("page", "untested");
    has(&laptop.run(PROMOTE, false), "page differs from the one in release shop-1 in staging");
    laptop.save("page", "tested");
    laptop.save("Dockerfile", "FROM b");
    has(&laptop.run(PROMOTE, false), "your checkout has uncommitted changes");
    commit(laptop);
    has(&laptop.run(PROMOTE, false), "check out that commit");
    has(&laptop.run(&format!("{PROMOTE} --allow-other-files --dry-run"), true), "would change nothing");
}

#[test]
#[ignore = "needs root"]
fn production_runs_the_images_that_staging_tested() {
    let registry = Registry::start();
    let cache_image = registry.push("team/cache:1", &version("tested"));
    let [staging, production] = [(); 2].map(|()| SteerUp::start_with(Options::with(&["--dashboard", "off"])));
    let k = production.kubectl().in_namespace("shop");
    let laptop = project(&staging, &production, &cache_image);
    has(&laptop.run(PROMOTE, false), "staging has no successful release of shop");
    laptop.run(TO_STAGING, true);
    has(&laptop.run("deploy -e staging --from staging", false), "would go to staging itself");

    registry.push("team/cache:1", &version("untested"));
    laptop.docker.set_result(&version("two"));
    let promoted = laptop.run(PROMOTE, true);
    assert!(promoted.contains("3 of 3 layers") && !promoted.contains("building"), "{promoted}");
    shell_until(&k, "web-0", "echo $(cat /version /page) $STAGE", "onetested production");
    shell_until(&k, "cache-0", "cat /version", "tested");
    check_other_files_are_refused(&laptop);

    laptop.run(TO_STAGING, true);
    has(&laptop.run(PROMOTE, true), "1 of 3 layers");
    shell_until(&k, "web-0", "cat /version", "two");
    laptop.run("rollback -e production", true);
    shell_until(&k, "web-0", "cat /version", "one");

    // A build on a node's own machine keeps the layers as the builder saved them.
    laptop.docker.set_result(&version("three").with_packed(Layer::new().file("packed", "yes"), gzip));
    let on_node = laptop.run(&format!("{TO_STAGING} --kubeconfig {}", staging.kubeconfig().display()), true);
    assert!(!on_node.contains("sending"), "{on_node}");
    has(&laptop.run(PROMOTE, true), "2 of 4 layers");
    shell_until(&k, "web-0", "cat /version /packed", "threeyes");
}

#[test]
#[ignore = "needs root"]
fn a_preview_reuses_the_layers_of_its_project() {
    let up = SteerUp::start_with(Options::with(&["--dashboard", "off"]));
    let administrator = Laptop::of_administrator(&up);
    has(&administrator.run("deploy --observe 0", true), "3 of 3 layers");
    let pipeline = administrator.with_grant("edit", "shop");
    pipeline.docker.set_result(&version("two"));
    // The preview's pods do not start on a node without a router, which does not matter for its images.
    let output = pipeline.command("deploy --preview pr7 --observe 0 --timeout 1s").output().unwrap();
    has(&String::from_utf8_lossy(&output.stderr), "1 of 3 layers");
}

#[test]
#[ignore = "needs root"]
fn a_loaded_image_is_not_promoted_once_its_name_refers_to_another_one() {
    let up = SteerUp::start_with(Options::with(&["--dashboard", "off"]));
    let laptop = Laptop::of_administrator(&up);
    let container = json!({"name": "web", "image": "localhost/web:1"});
    let template = json!({"metadata": {"labels": {"app": "web"}},
        "spec": {"terminationGracePeriodSeconds": 0, "containers": [container]}});
    let web = json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"},
        "spec": {"selector": {"matchLabels": {"app": "web"}}, "template": template}});
    laptop.save("shop/web.json", web.to_string());
    for name in ["staging", "production"] {
        laptop.run(&format!("environment add {name} kubeconfig"), true);
    }
    let load = |text| {
        laptop.save("image.tar", version(text).docker_archive(&["localhost/web:1"]));
        laptop.run(&format!("image load image.tar --data-dir {}", up.data().path().display()), true)
    };
    // The stand-in for docker would answer for every image name.
    std::fs::remove_file(laptop.docker.dir().join("docker")).unwrap();
    let promote = format!("{PROMOTE} -f shop --allow-other-files");
    load("one");
    laptop.run(&format!("{TO_STAGING} -f shop"), true);
    laptop.run(&promote, true);
    load("two");
    has(&laptop.run(&promote, false), "runs the loaded image localhost/web:1");
}
