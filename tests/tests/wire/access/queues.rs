//! Fair queues. A request whose body does not arrive keeps its seat.

use crate::fixture::{CONFIG_MAPS, TestEnv};
use futures_util::future::BoxFuture;
use futures_util::{FutureExt as _, stream};
use http::{Method, Request, Response, header};
use std::time::Duration;
use steersman_http::{Body, User};

type Pending<'a> = BoxFuture<'a, Response<Body>>;

/// Starts a request, and returns it if it does not end at once.
fn start<'a>(env: &'a TestEnv, user: User, method: Method, path: &str) -> Option<Pending<'a>> {
    let body = if method == Method::POST { Body::stream(stream::pending()) } else { Body::empty() };
    let request = Request::builder().method(method).uri(path).extension(user).body(body).expect("a request");
    let mut response = env.service.call(request).boxed();
    (&mut response).now_or_never().is_none().then_some(response)
}

fn stall<'a>(env: &'a TestEnv, user: &str) -> Pending<'a> {
    start(env, User::master(user), Method::POST, CONFIG_MAPS).expect("it waits for its body")
}

fn read<'a>(env: &'a TestEnv, user: &str) -> Option<Pending<'a>> {
    start(env, User::master(user), Method::GET, "/version")
}

async fn cluster(seats: usize) -> TestEnv {
    TestEnv::with_service(|service| service.max_requests(seats)).await
}

#[tokio::test]
async fn one_user_cannot_take_the_seats_of_others_and_nodes_need_none() {
    let env = cluster(4).await;
    let flood: Vec<_> = (0..50).map(|_| stall(&env, "flood")).collect();
    assert!(read(&env, "flood").is_some(), "the user waits behind its own requests");
    assert!(read(&env, "ann").is_none());
    let others = [stall(&env, "ann"), stall(&env, "bob")];
    assert!(read(&env, "eve").is_some(), "all seats are taken");
    let node = User::new("system:node:n1", &["system:nodes"]);
    assert!(start(&env, node, Method::GET, "/api/v1/nodes").is_none());
    assert!(read(&env, "steersman-server").is_none());
    assert!(start(&env, User::master("eve"), Method::GET, "/readyz").is_none());
    drop((flood, others));
    let _seated = stall(&env, "flood");
    assert!(read(&env, "flood").is_none(), "cancelled requests free their seats");
}

#[tokio::test]
async fn a_free_seat_goes_to_the_user_with_the_fewest() {
    let env = cluster(4).await;
    let _first = stall(&env, "ann");
    let second = stall(&env, "ann");
    let _others = [stall(&env, "bob"), stall(&env, "bob")];
    let mut earlier = read(&env, "ann").expect("it waits");
    let later = read(&env, "eve").expect("it waits");
    drop(second);
    assert!((&mut earlier).now_or_never().is_none());
    assert_eq!(later.now_or_never().expect("it has the seat").status(), 200);
    assert_eq!(earlier.now_or_never().expect("it is next").status(), 200);
}

#[tokio::test]
async fn a_long_wait_or_a_full_queue_gives_429() {
    let env = cluster(2).await;
    let _seated = stall(&env, "ann");
    let mut waiting: Vec<_> = (0..4000).map(|_| read(&env, "ann").expect("it waits")).collect();
    env.request_as(User::master("ann"), Method::GET, "/version").send().await.failure(429, "TooManyRequests");
    waiting.truncate(1);
    env.clock.advance(Duration::from_secs(15));
    let response = waiting.remove(0).await;
    assert_eq!(response.status(), 429);
    assert_eq!(response.headers()[header::RETRY_AFTER], "1");
}

#[tokio::test]
async fn open_watches_hold_no_seat() {
    let env = cluster(2).await;
    let path = format!("{CONFIG_MAPS}?watch=1");
    let _watches = [env.watch(&path).await, env.watch(&path).await, env.watch(&path).await];
    assert!(read(&env, "admin").is_none());
}
