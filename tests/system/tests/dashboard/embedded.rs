//! The dashboard in a host program's router, and the page of its job queue.

use super::browser::Browser;
use super::interaction::check_appearance;
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use steersman::http::User;
use steersman::jobs::JobType;
use steersman::{Cluster, Dashboard};
use tokio::net::TcpListener;
use tower_service::Service as _;

const MAIL: JobType<Value> = JobType::new("mail").retries(0);

#[tokio::test(flavor = "multi_thread")]
async fn a_host_serves_the_page_on_which_a_failed_job_is_retried() {
    let cluster = Cluster::builder().start().await.expect("it starts");
    let is_up = Arc::new(AtomicBool::new(false));
    let server_is_up = is_up.clone();
    let send = async move |_, _| {
        if !server_is_up.load(Ordering::SeqCst) {
            Err(std::io::Error::other("the <b>mail server</b> is down"))?;
        }
        Ok(())
    };
    cluster.functions().register_job(MAIL, send).expect("registered");
    let job = cluster.jobs(MAIL).submit(json!({"to": "ann", "apiKey": "hush-key"})).await.expect("submitted");
    assert!(job.result().await.is_err());

    let dashboard = |path: &str| Dashboard::new(cluster.http(), path);
    let router = axum::Router::new()
        .nest_service("/admin", dashboard("/admin").as_user(User::master("operator")))
        .nest_service("/view", dashboard("/view").as_user(User::viewer("guest")));
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let origin = format!("http://{}", listener.local_addr().expect("an address"));
    let server = tokio::spawn(async { axum::serve(listener, router).await });

    let browser = Browser::start();
    let mut page = browser.page(1280, 860).await;
    page.open(&format!("{origin}/admin#/queues")).await;
    page.wait_text("operator").await;
    page.wait_text("mail\t0\t1\t").await;
    check_appearance(&mut page, "queues").await;
    page.click("mail").await;
    page.wait_text("the <b>mail server</b> is down").await;
    assert!(page.contains("ann").await && !page.contains("hush").await);
    check_appearance(&mut page, "queue").await;

    let mut viewer = browser.page(1280, 860).await;
    viewer.open(&format!("{origin}/view/#/queue/default/mail")).await;
    viewer.wait_text("is down").await;
    assert!(!viewer.contains("Retry").await);

    // The retried job waits while the queue is paused.
    is_up.store(true, Ordering::SeqCst);
    for (button, result) in [("Pause", "paused"), ("Retry", "1, and 0 delayed"), ("Resume", "0, and 0 delayed")] {
        page.perform(button, button).await;
        page.wait_text(result).await;
    }
    page.click("Succeeded").await;
    page.until("location.hash.endsWith('Succeeded') && !!document.querySelector('.jobs li:not(:has(button))')").await;
    let retried = cluster.jobs(MAIL).get(job.id()).await.expect("read").expect("it is kept");
    assert_eq!(retried.result().await, Ok(()));
    assert_eq!(page.errors, Vec::<String>::new());

    check_refusals(dashboard("/admin")).await;
    server.abort();
    cluster.stop().await;
}

/// Without a user, or from another site, a request gets nothing.
async fn check_refusals(anonymous: Dashboard) {
    let key = ("steersman-page-key", "");
    let operator = anonymous.clone().as_user(User::master("operator"));
    for (dashboard, headers, code) in [
        (&operator, &[key][..], 200),
        (&anonymous, &[key], 403),
        (&operator, &[], 403),
        (&operator, &[key, ("sec-fetch-site", "same-site")], 403),
        (&operator, &[key, ("origin", "http://example.com")], 403),
    ] {
        let request = http::Request::get("/api/v1/secrets").header("host", "localhost");
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        let Ok(response) = dashboard.clone().call(request.body(String::new()).expect("valid")).await;
        assert_eq!(response.status(), code, "{headers:?}");
    }
}
