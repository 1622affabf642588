//! The values of variables and env files, which stay out of everything but Secrets.

use super::*;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

const ENV: &str = "PW=MARK-pw\nSPACED='MARK-a \"MARK b\"'\nPAIR=NAME=MARK-pair\nTAG=7.1\nEMPTY=\n";

fn with_env(keys: &str, env: &str, salt: &str) -> Translation {
    let options = Options { salt: salt.to_owned(), ..Options::default() };
    translated(&web(keys), &[(".env", env), ("web.env", "STRIPE_SK=MARK-file\nTAG=7.1")], &options).expect("translated")
}

impl Translation {
    fn container(&self) -> &Value {
        &self.template("web")["spec"]["containers"][0]
    }

    /// Returns the value that one of the container's variables reads from its Secret.
    #[track_caller]
    fn stored(&self, name: &str) -> String {
        let variable = self.container()["env"].as_array().unwrap().iter().find(|it| it["name"] == name).unwrap();
        let selector = &variable["valueFrom"]["secretKeyRef"];
        let data = &self.get("Secret", selector["name"].as_str().unwrap())["data"];
        String::from_utf8(STANDARD.decode(data[selector["key"].as_str().unwrap()].as_str().unwrap()).unwrap()).unwrap()
    }
}

#[test]
fn no_object_but_a_secret_has_the_value_of_a_variable() {
    for keys in [
        "environment: {A: '${PW}'}",
        "environment: ['A=x-$PW', PW, '${PAIR}']",
        "environment: {A: '${UNSET:-${PW}}', B: '${PW:+${PW}}'}",
        "env_file: web.env",
        "command: serve --password=${PW}",
        "command: serve ${SPACED} now",
        "entrypoint: [serve, '${PW}']",
        "entrypoint: ''\n    command: serve ${PW}",
        "healthcheck: {test: 'cli -a ${PW} ping'}",
        "healthcheck: {test: [CMD, cli, '${PW}']}",
        "post_start: [{command: 'login ${PW}'}]\n    pre_stop: [{command: [sh, -c, 'logout ${PW}']}]",
        "labels: ['auth=ann:${PW}']",
        "annotations: ['com.example.auth=ann:${PW}']",
        "annotations: {auth: '${PW}'}\n    labels: {auth: '${SPACED}'}",
        "environment: [PW]\n    deploy: {labels: ['auth=ann:${PW}']}",
        "x-steersman: {schedules: {a: {cron: '@daily', command: 'dump ${PW}'}, b: {cron: '@daily', command: [$PW]}}}",
        "configs: [rc]\nconfigs: {rc: {content: 'password ${PW}'}}",
        "configs: [rc]\nconfigs: {rc: {environment: PW}}",
        "extends: base\n  base: {image: base, command: 'serve ${PW}'}",
    ] {
        let shop = with_env(keys, ENV, "salt");
        assert!(shop.objects.iter().any(|object| object.kind() == "Secret"), "{keys}");
        for object in &shop.objects {
            assert!(!object.manifest.to_string().contains("MARK"), "{keys}: {}", object.manifest);
        }
    }
}

#[test]
fn the_text_around_a_value_stays_in_the_pod_template() {
    let keys = "environment: {A: '${PW}', URL: 'db://u:${PW}@db/$$(x)', PLAIN: '${UNSET:-80}', NONE: '${EMPTY}'}
    command: serve -p${PW} ${EMPTY} ${SPACED} now
    healthcheck: {test: 'cli \"${PW}\" $$HOME'}";
    let shop = with_env(keys, ENV, "salt");
    let container = shop.container();
    let words = ["serve", "-p$(STEER_VAR_PW)", "$(STEER_VAR_SPACED_1_OF_2)", "$(STEER_VAR_SPACED_2_OF_2)", "now"];
    assert_eq!(container["args"], json!(words));
    assert_eq!(container["readinessProbe"]["exec"]["command"][2], r#"eval "cli \"${STEER_VAR_PW}\" \$HOME""#);
    let written = json!([{"name": "NONE", "value": ""}, {"name": "PLAIN", "value": "80"},
        {"name": "URL", "value": "db://u:$(STEER_VAR_PW)@db/$$(x)"}]);
    assert_eq!(json!(container["env"].as_array().unwrap()[4..]), written);
    let stored = ["A", "STEER_VAR_PW", "STEER_VAR_SPACED_2_OF_2"].map(|name| shop.stored(name));
    assert_eq!(stored, ["MARK-pw", "MARK-pw", "MARK b"]);
}

#[test]
fn an_annotation_with_a_prefix_stays_readable_for_the_cluster() {
    let shop = with_env("annotations: {prometheus.io/path: '/${PAGE}', path: '/${PAGE}'}", "PAGE=metrics", "salt");
    let annotations = &shop.template("web")["metadata"]["annotations"];
    assert_eq!(annotations["prometheus.io/path"], "/metrics");
    assert_eq!(annotations["path"], "/$(STEER_VAR_PAGE)");
}

#[test]
fn a_variable_that_selects_an_image_is_no_secret() {
    let shop = with_env("env_file: web.env\n  other: {image: 'other:${TAG}'}", ENV, "salt");
    assert_eq!(shop.container()["env"][1], json!({"name": "TAG", "value": "7.1"}));
    assert_eq!(shop.stored("STRIPE_SK"), "MARK-file");
}

#[test]
fn a_template_changes_with_a_value_and_cannot_be_reproduced_without_the_salt() {
    for keys in ["environment: [PW]", "secrets: [pw]\nsecrets: {pw: {environment: PW}}"] {
        let template = |env: &str, salt: &str| with_env(keys, env, salt).template("web").clone();
        assert_eq!(template("PW=one", "salt"), template("PW=one\nOTHER=1", "salt"));
        assert_ne!(template("PW=one", "salt"), template("PW=two", "salt"));
        assert_ne!(template("PW=one", "salt"), template("PW=one", "pepper"));
    }
}
