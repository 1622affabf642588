use super::*;
use crate::proxy::activity::{Activity, Sender};
use crate::proxy::backend::{ConnectionGuard, Pod};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pods_are_replaced_under_load_without_a_lost_connection() {
    let net = Net(20);
    let mut pods = vec![net.echo_pod(0).await, net.echo_pod(1).await];
    let proxy = start(&net.service([0, 1]));
    let stop = Arc::new(AtomicUsize::new(0));
    let served = Arc::new(AtomicUsize::new(0));
    let mut clients = JoinSet::new();
    for _ in 0..8 {
        let stop = stop.clone();
        let served = served.clone();
        clients.spawn(async move {
            while stop.load(Ordering::Relaxed) == 0 {
                let (_, mut stream) = request(Net(20).vip()).await.expect("a connection was lost");
                stream.write_all(b"order").await.unwrap();
                let mut back = [0; 5];
                stream.read_exact(&mut back).await.expect("a response was lost");
                served.fetch_add(1, Ordering::Relaxed);
            }
        });
    }
    for old in 0..10 {
        pods.push(net.echo_pod(old + 2).await);
        proxy.apply(&net.service([old, old + 1, old + 2])).unwrap();
        let before = served.load(Ordering::Relaxed);
        eventually(|| served.load(Ordering::Relaxed), |now| *now > before + 20).await;
        let drain = proxy.drain(&uid(old));
        // An outdated list must not revive the pod.
        proxy.apply(&net.service([old, old + 1, old + 2])).unwrap();
        drain.idle_within(DEADLINE).await.unwrap();
        // The pod has no connections left, so it can end at once.
        pods.remove(0).shutdown().await;
        let before = served.load(Ordering::Relaxed);
        eventually(|| served.load(Ordering::Relaxed), |now| *now > before + 20).await;
        assert_eq!(drain.active(), 0);
        proxy.apply(&net.service([old + 1, old + 2])).unwrap();
    }
    stop.store(1, Ordering::Relaxed);
    while let Some(client) = within("a client's end", clients.join_next()).await {
        client.unwrap();
    }
    let seen = metrics(&proxy);
    assert_eq!((seen.retries, seen.refused), (0, 0), "drained pods were still dialled: {seen:?}");
}

#[tokio::test]
async fn a_drain_counts_until_the_last_connection_and_keeps_its_deadline() {
    let net = Net(21);
    let _pod = net.echo_pod(0).await;
    let proxy = start(&net.service([0]));
    let (_, stream) = request(net.vip()).await.unwrap();
    let drain = proxy.drain(&uid(0));
    assert!(request(net.vip()).await.is_err(), "a drained pod took a connection");
    let late = drain.idle_within(Duration::from_millis(10)).await.unwrap_err();
    assert_eq!(late, StillActive { connections: 1 });
    drop(stream);
    drain.idle_within(DEADLINE).await.unwrap();
}

#[tokio::test]
async fn a_pod_drained_before_it_is_known_never_serves() {
    let net = Net(22);
    let _pods = (net.echo_pod(0).await, net.echo_pod(1).await);
    let proxy = start(&net.service([1]));
    proxy.drain(&uid(0)).idle_within(DEADLINE).await.unwrap();
    proxy.apply(&net.service([0, 1])).unwrap();
    for _ in 0..4 {
        assert_eq!(request(net.vip()).await.unwrap().0, 1);
    }
}

#[tokio::test]
async fn an_endpoint_listed_as_draining_takes_no_connection() {
    let net = Net(23);
    let _pods = (net.echo_pod(0).await, net.echo_pod(1).await);
    let mut spec = net.service([0, 1]);
    spec.ports[0].endpoints[0].state = EndpointState::Draining;
    let proxy = start(&spec);
    for _ in 0..4 {
        assert_eq!(request(net.vip()).await.unwrap().0, 1);
    }
    proxy.apply(&net.service([0])).unwrap();
    assert_eq!(request(net.vip()).await.unwrap().0, 0);
}

#[tokio::test(start_paused = true)]
async fn a_withdrawn_pod_is_only_a_fallback_until_the_hold_ends() {
    let net = Net(25);
    let proxy = start(&net.service([0]));
    let chosen = || proxy.exchange(&key(), 8080, Ipv4Addr::LOCALHOST.into(), &[], None).unwrap().endpoint();
    proxy.withdraw(*net.pod(0).ip()).await;
    assert_eq!(*chosen().pod(), uid(0), "its replacement is not listed yet");
    assert!(chosen().is_draining(), "the gateway would keep its idle connections");

    proxy.apply(&net.service([0, 1])).unwrap();
    assert!((0..4).all(|_| *chosen().pod() == uid(1)));

    tokio::time::sleep(ProxyConfig::default().down_hold * 2).await;
    assert_ne!(chosen().pod(), chosen().pod(), "a pod that returns after a reboot must get traffic again");
}

#[tokio::test(start_paused = true)]
async fn a_withdrawal_waits_for_a_request_that_has_not_connected_yet() {
    let net = Net(26);
    let proxy = start(&net.service([0]));
    let request = proxy.exchange(&key(), 8080, Ipv4Addr::LOCALHOST.into(), &[], None).unwrap();
    let mut withdrawn = std::pin::pin!(proxy.withdraw(*net.pod(0).ip()));
    assert!(tokio::time::timeout(DEADLINE, &mut withdrawn).await.is_err());
    drop(request);
    within("the withdrawal", withdrawn).await;
}

#[tokio::test]
async fn an_idle_connection_is_not_awaited_and_stays_open() {
    let net = Net(24);
    let _pod = net.echo_pod(0).await;
    let proxy = start(&net.service([0]));
    let (_, mut stream) = request(net.vip()).await.unwrap();
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(1)).await;
    assert_eq!(quiet_after(&proxy.drain(&uid(0))).await, Some(Duration::ZERO));
    tokio::time::resume();
    stream.write_u8(7).await.unwrap();
    assert_eq!(within("the echo", stream.read_u8()).await.unwrap(), 7);
}

#[tokio::test(start_paused = true)]
async fn an_unknown_protocol_is_awaited_until_its_response_and_below_two_seconds() {
    let pod = Arc::new(Pod::new(uid(0)));
    let connection = ConnectionGuard::acquire(&pod, Instant::now()).unwrap();
    pod.drain();
    let drain = Drain { pod };
    connection.set(Activity::after_bytes(Sender::Client));
    let (waited, ()) = tokio::join!(quiet_after(&drain), async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        connection.set(Activity::after_bytes(Sender::Endpoint));
    });
    assert_eq!(waited, Some(Duration::from_millis(1500)));
    let chatter = async {
        loop {
            connection.set(Activity::after_bytes(Sender::Client));
            tokio::time::sleep(Duration::from_millis(70)).await;
        }
    };
    tokio::select! {
        biased;
        () = chatter => {}
        waited = quiet_after(&drain) => assert_eq!(waited, Some(Duration::from_millis(1800))),
    }
}

#[tokio::test]
async fn a_terminating_pod_serves_only_while_no_other_does() {
    let net = Net(28);
    let _pods = (net.echo_pod(0).await, net.echo_pod(1).await);
    let mut spec = net.service([0, 1]);
    spec.ports[0].endpoints[0].state = EndpointState::Draining;
    let proxy = start(&spec);
    proxy.apply_on(&spec, &Exposure { last_resort: vec![uid(0)], ..Exposure::default() }).unwrap();
    let drain = proxy.drain(&uid(0));
    for _ in 0..4 {
        assert_eq!(request(net.vip()).await.unwrap().0, 1);
    }
    proxy.endpoint_down(&uid(1));
    let (pod, _open) = request(net.vip()).await.unwrap();
    assert_eq!((pod, drain.active()), (0, 1));
    proxy.endpoint_down(&uid(0));
    request(net.vip()).await.unwrap_err();
}
