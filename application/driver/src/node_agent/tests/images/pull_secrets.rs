//! Private images, and the Secrets that open their registries.

use super::*;

#[tokio::test]
async fn the_secrets_of_a_pod_open_the_registry() {
    let (fixture, images) = fixture();
    let credential = Some(RegistryCredential { username: "a".into(), password: "b".into() });
    images.publish("app:1".parse().unwrap(), PublishedImage { credential, ..PublishedImage::default() });
    // {"auths":{"docker.io":{"auth":"YTpi"}}}
    let data = json!({".dockerconfigjson": "eyJhdXRocyI6eyJkb2NrZXIuaW8iOnsiYXV0aCI6IllUcGkifX19"});
    fixture.create(
        Object::from_value(Kind::Secret, json!({"metadata": {"name": "s", "namespace": "default"}, "data": data}))
            .unwrap(),
    );
    fixture.create_pod("denied", POD);
    fixture.until("denied", |p| message(p).ends_with("authentication required")).await;
    fixture.create_pod(
        "p",
        r#"{"imagePullSecrets":[{"name":"gone"},{"name":"s"}],"containers":[{"name":"a","image":"app:1"}]}"#,
    );
    fixture.until("p", |p| p.is_ready()).await;
    let held = images.describe(&"app:1".parse().unwrap()).await.unwrap().unwrap();
    assert_eq!(held.origin.audience, ImageAudience::Secret("default/s".into()));
}

fn with_secret(secret: &str) -> String {
    json!({"imagePullSecrets": [{"name": secret}], "containers": [{"name": "a", "image": "app:1"}]}).to_string()
}

/// Returns a node that has pulled the private image `app:1` with the Secret `first`. The Secret `second` is valid too.
async fn with_private_image() -> (AgentFixture, Arc<SimulatedImages>) {
    let (fixture, images) = fixture();
    let credential = Some(RegistryCredential { username: "a".into(), password: "b".into() });
    images.publish("app:1".parse().unwrap(), PublishedImage { credential, ..PublishedImage::default() });
    // {"auths":{"docker.io":{"auth":"YTpi"}}}, and the same with the password "c".
    let right = "eyJhdXRocyI6eyJkb2NrZXIuaW8iOnsiYXV0aCI6IllUcGkifX19";
    let wrong = "eyJhdXRocyI6eyJkb2NrZXIuaW8iOnsiYXV0aCI6IllUcGoifX19";
    for (name, config) in [("first", right), ("second", right), ("wrong", wrong)] {
        let secret = json!({"metadata": {"name": name, "namespace": "default"}, "data": {".dockerconfigjson": config}});
        fixture.create(Object::from_value(Kind::Secret, secret).unwrap());
    }
    fixture.create_pod("puller", &with_secret("first"));
    fixture.until("puller", Pod::is_ready).await;
    (fixture, images)
}

#[tokio::test]
async fn each_secret_is_checked_once_for_a_private_image_on_the_node() {
    let (fixture, images) = with_private_image().await;
    for (name, secret, pulls) in [("a", "first", 1), ("b", "second", 2), ("c", "second", 2), ("d", "first", 2)] {
        fixture.create_pod(name, &with_secret(secret));
        fixture.until(name, Pod::is_ready).await;
        assert_eq!(images.pulls(), pulls, "{name}");
    }
}

#[tokio::test]
async fn a_private_image_on_the_node_serves_no_pod_without_valid_credentials() {
    let (fixture, images) = with_private_image().await;
    images.load(&"public:1".parse().unwrap());
    let mounted = with_volume("app:1", "").replacen(r#""image":"app:1""#, r#""image":"public:1""#, 1);
    for (name, spec) in [("none", POD.to_owned()), ("wrong", with_secret("wrong")), ("mounted", mounted)] {
        fixture.create_pod(name, &spec);
        fixture.until(name, |pod| message(pod).ends_with("authentication required")).await;
    }
    fixture.create_pod("never", r#"{"containers":[{"name":"a","image":"app:1","imagePullPolicy":"Never"}]}"#);
    fixture.until("never", |pod| message(pod).contains("pull policy of Never")).await;
}

#[tokio::test]
async fn a_pull_secret_that_is_created_later_ends_the_back_off() {
    let (fixture, images) = fixture();
    let credential = Some(RegistryCredential { username: "a".into(), password: "b".into() });
    images.publish("app:1".parse().unwrap(), PublishedImage { credential, ..PublishedImage::default() });
    fixture.create_pod("p", &with_secret("late"));
    fixture.until("p", |pod| message(pod).ends_with("authentication required")).await;
    // The fifth pull fails after about 150 seconds, and the sixth would follow 160 seconds later.
    advance(&fixture, 180).await;
    assert_eq!(images.pulls(), 5);
    let data = json!({".dockerconfigjson": "eyJhdXRocyI6eyJkb2NrZXIuaW8iOnsiYXV0aCI6IllUcGkifX19"});
    let secret = json!({"metadata": {"name": "late", "namespace": "default"}, "data": data});
    fixture.create(Object::from_value(Kind::Secret, secret).unwrap());
    advance(&fixture, 35).await;
    assert_eq!(images.pulls(), 6);
    fixture.until("p", Pod::is_ready).await;
}
