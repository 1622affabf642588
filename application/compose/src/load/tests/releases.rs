//! The files and variables of releases, environments and previews.

use super::in_shop;
use crate::model::Project;
use crate::{Carry, Input, Options, Purpose, load, translate};
use std::collections::BTreeMap;

const FILES: [(&str, &str); 4] = [
    (".env", "COMPOSE_PROJECT_NAME=store\nURL=of-development\nDEBUG=1"),
    (".env.production", "URL=of-production\nHOST=shop.example.com"),
    (".env.staging", "URL=of-staging"),
    (".env.preview", "URL=of-preview\nCOPY=${URL}"),
];

fn input(purpose: Purpose, variant: Option<&str>) -> Input {
    let known_variants = ["production", "staging"].map(str::to_owned).into();
    Input { purpose, variant: variant.map(str::to_owned), known_variants, ..Input::new("/shop") }
}

fn variables(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
    pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

/// Loads and translates a project. Returns it with the JSON of its objects, or the error.
fn released(input: &Input, compose: &str, others: &[(&str, &str)]) -> Result<(Project, String), String> {
    let files = in_shop(&[&[("compose.yaml", compose)], others].concat());
    let project = load(input, &files).map_err(|error| error.to_string())?;
    let options = Options { carry: Carry::Always, node: Some("here".to_owned()), ..Options::default() };
    let translation = translate(&project, &options, &files).map_err(|error| error.to_string())?;
    Ok((project, translation.objects.iter().map(|object| object.manifest.to_string()).collect()))
}

fn web(keys: &str) -> String {
    format!("services:\n  web:\n    image: web\n    {keys}\n")
}

fn environment(input: &Input, keys: &str, others: &[(&str, &str)]) -> String {
    let (project, _) = released(input, &web(keys), others).unwrap();
    let own = project.services["web"].environment.iter().filter(|(name, _)| !name.starts_with("COMPOSE_"));
    own.map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(" ")
}

#[test]
fn a_release_refuses_an_unset_variable_wherever_it_is_used() {
    let others = [("web.env", "A=${TOKEN}"), ("base.yaml", "services: {base: {user: $TOKEN}}")];
    for keys in [
        "environment: {A: '${TOKEN}'}",
        "environment: ['${TOKEN}']",
        "command: serve --token $TOKEN",
        "env_file: web.env",
        "extends: {file: base.yaml, service: base}",
        "environment: {A: '${OTHER:-${TOKEN}}'}",
    ] {
        let error = released(&input(Purpose::Release, Some("staging")), &web(keys), &others).unwrap_err();
        assert!(error.contains("TOKEN (") && error.contains("Set it in .env.staging"), "{keys}: {error}");
        let (project, _) = released(&input(Purpose::Development, None), &web(keys), &others).unwrap();
        assert_eq!(project.warnings.len(), 1, "{keys}");
    }
}

#[test]
fn optional_variables_and_those_of_inactive_services_may_be_unset() {
    let compose = "x-debug: &debug\n  KEY: ${KEY}\nservices:\n  web:\n    image: web\n    environment: [A, 'B=${B:-}']\n  \
                   debug:\n    image: debug\n    profiles: [debug]\n    environment: *debug\n";
    let mut input = input(Purpose::Release, None);
    assert!(released(&input, compose, &[]).is_ok());
    input.profiles = vec!["debug".to_owned()];
    assert!(released(&input, compose, &[]).unwrap_err().contains("KEY (compose.yaml:"));
}

#[test]
fn a_release_reads_an_override_file_only_if_it_is_named() {
    let others = [("compose.override.yaml", "services: {web: {environment: {DEBUG: '1'}}}")];
    let mut release = input(Purpose::Release, None);
    assert_eq!(environment(&input(Purpose::Development, None), "", &others), "DEBUG=1");
    assert_eq!(environment(&release, "", &others), "");
    assert_eq!(environment(&input(Purpose::Preview, None), "", &others), "");
    release.files = vec!["compose.yaml".into(), "compose.override.yaml".into()];
    assert_eq!(environment(&release, "", &others), "DEBUG=1");
}

#[test]
fn env_file_reads_the_targets_own_file_instead_of_the_development_file() {
    let staging = input(Purpose::Release, Some("staging"));
    let preview = input(Purpose::Preview, Some("production"));
    let named = Input { env_files: vec![".env.production".into()], ..staging.clone() };
    for (input, keys, expected) in [
        (&input(Purpose::Release, None), "env_file: .env", "DEBUG=1 URL=of-development"),
        (&staging, "env_file: .env", "URL=of-staging"),
        (&staging, "env_file: [./api/../.env, {path: .env.production, required: false}]", "URL=of-staging"),
        (&preview, "env_file: [.env, .env.production]", "COPY=of-preview URL=of-preview"),
        (&named, "env_file: .env", "HOST=shop.example.com URL=of-production"),
    ] {
        assert_eq!(environment(input, keys, &FILES), expected, "{keys}");
    }
    let error = released(&staging, &web("env_file: .env"), &FILES[..2]).unwrap_err();
    assert!(error.starts_with("compose.yaml:4: .env holds") && error.contains("create .env.staging"), "{error}");
    let error = released(&staging, &web("env_file: .env.production"), &FILES).unwrap_err();
    assert!(error.contains("`--env-file .env.production`"), "{error}");
}

#[test]
fn an_included_project_does_not_bring_its_development_file() {
    let others = [("db/compose.yaml", "services: {db: {image: 'db:${TAG:?}'}}"), ("db/.env", "TAG=dev")];
    let compose = "include: [db/compose.yaml]";
    let error = released(&input(Purpose::Release, Some("staging")), compose, &others).unwrap_err();
    assert!(error.contains("\"TAG\" has no value: set it in .env.staging"), "{error}");
}

#[test]
fn no_mount_takes_the_file_of_another_environment_along() {
    use base64::Engine as _;
    let staging = input(Purpose::Release, Some("staging"));
    let secret = "secrets: [env]\nsecrets: {env: {file: .env}}";
    for keys in ["volumes: ['.:/app:ro']", "volumes: ['./.env:/app/.env:ro']", secret] {
        let (_, objects) = released(&staging, &web(keys), &FILES).unwrap();
        let is_sent = FILES.map(|(_, text)| objects.contains(&base64::engine::general_purpose::STANDARD.encode(text)));
        assert_eq!(is_sent, [false, false, true, false], "{keys}");
    }
    for (keys, expected) in [
        ("volumes: ['./.env.production:/env:ro']", ".env.production holds the variables of another environment"),
        ("volumes: ['.:/app']", "this mount would expose /shop/.env,"),
    ] {
        let error = released(&staging, &web(keys), &FILES).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_preview_shares_only_the_projects_name_and_hostnames() {
    let keys =
        "environment: {URL: '${URL}', HOST: '${HOST}', DB: '${DB:-own}'}\n    x-steersman: {host: '${HOST}', port: 80}";
    let mut preview = input(Purpose::Preview, Some("production"));
    preview.variant_variables = variables(&[("DB", "of-production")]);
    assert_eq!(environment(&preview, keys, &FILES), "DB=own HOST=shop.example.com URL=of-preview");
    let (project, _) = released(&input(Purpose::Preview, None), &web(""), &FILES).unwrap();
    assert_eq!(project.name, "store");

    // The shell has loaded production's file.
    preview.environment = variables(&[("URL", "of-production")]);
    let error = released(&preview, &web(keys), &FILES[..2]).unwrap_err();
    assert!(error.contains("URL (compose.yaml:4)") && error.contains(".env.preview"), "{error}");
    preview.environment = variables(&[("URL", "of-pipeline")]);
    assert_eq!(environment(&preview, "environment: [URL, COPY]", &FILES), "COPY=of-preview URL=of-preview");

    preview.env_files = vec![".env.production".into()];
    assert_eq!(environment(&preview, keys, &FILES), "DB=of-production HOST=shop.example.com URL=of-production");
}

#[test]
fn a_preview_can_build_its_own_url() {
    let keys =
        "environment: {URL: 'https://${STEERSMAN_PREVIEW_PREFIX:-}shop.example.com', PR: '${STEERSMAN_PREVIEW:-}'}";
    let preview = Input { preview: Some("pr7".to_owned()), ..input(Purpose::Preview, None) };
    assert_eq!(environment(&preview, keys, &[]), "PR=pr7 URL=https://pr7.shop.example.com");
    assert_eq!(environment(&input(Purpose::Release, None), keys, &[]), "PR= URL=https://shop.example.com");
    let own_file = [(".env.preview", "URL=https://${STEERSMAN_PREVIEW}.example.com")];
    assert_eq!(environment(&preview, "environment: [URL]", &own_file), "URL=https://pr7.example.com");
}
