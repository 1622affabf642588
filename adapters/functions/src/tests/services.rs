//! Addresses of functions, and the load balancing of Services.

use super::*;

#[tokio::test]
async fn addresses_are_unique_and_released() {
    let fixture = Fixture::new().await;
    let mut given = Vec::new();
    for pod in ["a", "b", "c"] {
        given.push(fixture.sandbox(pod, &[]).await.expect("a free address"));
    }
    given.dedup();
    assert_eq!(given.len(), 3);
    let full = fixture.sandbox("d", &[]).await.expect_err("full").to_string();
    assert_eq!(full, "all 3 function addresses on this node are in use");
    fixture.runtime.release_sandbox(&"b".into()).await.expect("released");
    assert_eq!(fixture.sandbox("d", &[]).await, Ok(given[1]));
    assert_eq!(fixture.sandbox("d", &[]).await, Ok(given[1]), "a retry returns the same address");
}

#[tokio::test]
async fn a_service_spreads_its_messages() {
    let fixture = Fixture::new().await;
    fixture
        .registry
        .register("test/name", async |mut ctx: Context, (): ()| {
            let name = ctx.pod().name.to_string();
            ctx.answer_each(|(): ()| {
                let name = name.clone();
                async move { Ok::<String, String>(name) }
            })
            .await;
        })
        .expect("free");
    for pod in ["a", "b"] {
        fixture.start(pod, "test/name", None).await.expect("starts");
    }
    let service = Recipient::service("d", "s");
    let ask = async || fixture.board.ask(&service, serde_json::Value::Null, within()).await;
    assert_eq!(ask().await, Err(MessageError::NotFound(service.clone())));
    fixture.board.set_service("d", "s", Balance::RoundRobin, []);
    assert_eq!(ask().await, Err(MessageError::NoEndpoint(service.clone())));
    fixture.board.set_service("d", "s", Balance::RoundRobin, ["a", "b", "elsewhere"]);
    let mut responses = Vec::new();
    for _ in 0..4 {
        responses.push(ask().await.expect("answered").as_str().expect("a name").to_owned());
    }
    responses.sort();
    assert_eq!(responses[0], "a");
    assert_eq!(responses[3], "b");
    fixture.board.remove_service("d", "s");
    assert_eq!(ask().await, Err(MessageError::NotFound(service.clone())));
}

#[tokio::test]
async fn unread_messages_go_to_another_endpoint() {
    static OTHERS_WAIT: tokio::sync::Notify = tokio::sync::Notify::const_new();
    let fixture = Fixture::new().await;
    let bad = async |mut ctx: Context, (): ()| {
        if ctx.pod().name == "bad" {
            let _message = ctx.next().await;
            OTHERS_WAIT.notified().await;
            panic!("over the first message");
        }
        ctx.answer_each(|text: String| async move { Ok::<String, String>(text) }).await;
    };
    fixture.registry.register("test/bad", bad).expect("free");
    fixture.start("bad", "test/bad", None).await.expect("starts");
    fixture.board.set_service("d", "s", Balance::RoundRobin, ["bad"]);
    let service = Recipient::service("d", "s");
    let ask = |to: Recipient, text: &str| {
        let board = fixture.board.clone();
        let value = serde_json::Value::from(text);
        tokio::spawn(async move { board.ask(&to, value, Duration::from_secs(60)).await })
    };
    let requests = [ask(service.clone(), "1"), ask(service.clone(), "2"), ask(to("bad"), "3"), ask(service, "4")];
    for _ in 0..100 {
        tokio::task::yield_now().await;
    }
    fixture.start("good", "test/bad", None).await.expect("starts");
    fixture.board.set_service("d", "s", Balance::RoundRobin, ["bad", "good"]);
    OTHERS_WAIT.notify_one();
    let mut responses = Vec::new();
    for response in requests {
        responses.push(response.await.expect("no panic here"));
    }
    let expected = [Err(MessageError::Panicked), Ok("2".into()), Err(MessageError::Ended), Ok("4".into())];
    assert_eq!(responses, expected, "messages to the pod itself are not forwarded");
}

#[tokio::test]
async fn a_service_balances_randomly_or_by_load() {
    let fixture = Fixture::new().await;
    let name = async |mut ctx: Context, (): ()| {
        let name = ctx.pod().name.to_string();
        if name == "busy" {
            // Never takes a message.
            return std::future::pending().await;
        }
        ctx.answer_each(|(): ()| {
            let name = name.clone();
            async move { Ok::<String, String>(name) }
        })
        .await;
    };
    fixture.registry.register("test/name", name).expect("free");
    for pod in ["busy", "a", "b"] {
        fixture.start(pod, "test/name", None).await.expect("starts");
    }
    let service = Recipient::service("d", "s");
    let ask = async || fixture.board.ask(&service, serde_json::Value::Null, within()).await.expect("answered");

    fixture.board.set_service("d", "s", Balance::Random, ["a", "b"]);
    let mut responses = Vec::new();
    for _ in 0..64 {
        responses.push(ask().await);
    }
    let of_a = responses.iter().filter(|response| **response == "a").count();
    assert!((16..=48).contains(&of_a), "{of_a} of 64");
    assert!(responses.windows(2).any(|pair| pair[0] == pair[1]), "not round robin: {responses:?}");

    fixture.board.send(&to("busy"), serde_json::Value::Null, within()).await.expect("the mailbox has capacity");
    fixture.board.set_service("d", "s", Balance::LeastLoaded, ["busy", "a"]);
    for _ in 0..8 {
        assert_eq!(ask().await, "a", "the other has a message that it has not taken");
    }
}
