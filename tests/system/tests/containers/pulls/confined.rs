//! Pulls for pods that are not trusted with their host.

use super::{Fixture, open};
use crate::has;
use crate::registry::{Registry, Response};
use steersman::LocalImages;
use steersman_domain::ports::{ImageStore as _, PullRequest};

/// A loopback address in the range of the cluster, such as a registry in a pod has. Every pod may reach it.
const IN_CLUSTER: &str = "127.95.255.1";

async fn pull(store: &LocalImages, name: &str) -> Result<(), String> {
    let mut request = PullRequest::new(name.parse().unwrap());
    request.is_confined = true;
    store.pull(&request, &|_| {}).await.map(drop).map_err(|error| error.to_string())
}

#[tokio::test]
async fn a_registry_on_the_loopback_must_be_named() {
    let f = Fixture::new();
    let host = f.registry.host();
    has(&pull(&f.store, &f.name).await.unwrap_err(), &format!("start the node with --insecure-registry {host}"));
    assert!(f.registry.take_requests().is_empty());

    let store = open(f.dir.path(), |settings| settings.insecure_registries = vec![host]);
    has(&pull(&store, &format!("{}0", f.name)).await.unwrap_err(), "404 Not Found: manifest unknown");
    pull(&store, &f.name).await.unwrap();
}

#[tokio::test]
async fn neither_a_redirect_nor_a_challenge_leads_to_the_loopback() {
    let f = Fixture::new();
    let own = Registry::start_on(IN_CLUSTER, None);
    let name = own.push("app:1", &f.image);
    let local = f.registry.host();
    for response in [
        Response::error(307, "").header(format!("location: http://{local}/private")),
        Response::error(401, "").header(format!("www-authenticate: Bearer realm=\"http://{local}/private\"")),
    ] {
        own.filter(move |_, _| response.clone());
        has(&pull(&f.store, &name).await.unwrap_err(), "closed to this pod");
    }
    assert!(f.registry.take_requests().is_empty());
    own.filter(|_, response| response);
    pull(&f.store, &name).await.unwrap();
}

#[tokio::test]
async fn an_error_shows_nothing_of_the_body_of_another_server() {
    let f = Fixture::new();
    let other = Registry::start_on(IN_CLUSTER, None);
    for (response, expected) in [
        (Response::error(400, "private"), "400 Bad Request"),
        (Response { status: 400, ..Response::ok("private") }, "400 Bad Request"),
        (Response::ok(r#"{"config": "private"}"#), "did not send a valid manifest"),
    ] {
        other.filter(move |_, _| response.clone());
        let error = pull(&f.store, &format!("{}/app:1", other.host())).await.unwrap_err();
        assert!(error.contains(expected) && !error.contains("private"), "{error}");
    }
}
