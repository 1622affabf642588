//! Recovery times of a cluster, and their effect on clients.

use crate::{CLIENTS, Group, create, directory, members};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use steersman_domain::ports::Store as _;
use steersman_raft::{Member, Timing};

async fn write(member: &Member, name: &str) {
    let written = member.commit(vec![create(name)]).await.expect("written");
    assert!(written.iter().all(Result::is_ok));
}

/// The leader crashes, and a client immediately writes through another member.
pub(crate) async fn leader_failover() {
    let directory = directory();
    let mut group = Group::bootstrap(directory.path().into(), Timing::default()).await;
    let mut taken = Vec::new();
    for round in 0..7 {
        let leader = group.leader().await.id();
        write(&group.members[0], &format!("before-{round}")).await;
        group.stop(leader).await;
        let begin = Instant::now();
        write(&group.members[0], &format!("after-{round}")).await;
        taken.push(begin.elapsed());
        group.start(leader).await;
    }
    taken.sort_unstable();
    let seconds: Vec<_> = taken.iter().map(|taken| format!("{:.2}", taken.as_secs_f64())).collect();
    println!("leader crashes -> next write succeeds: {} s", seconds.join(", "));
    group.close().await;
}

/// Runs clients that together write at a fixed rate per second.
async fn paced(member: &Member, name: &'static str, rate: f64, stop: Arc<AtomicBool>) -> f64 {
    let begin = Instant::now();
    let written = Arc::new(AtomicUsize::new(0));
    let clients: Vec<_> = (0..CLIENTS)
        .map(|client| {
            let member = member.clone();
            let stop = stop.clone();
            let written = written.clone();
            tokio::spawn(async move {
                let each = Duration::from_secs_f64(CLIENTS as f64 / rate);
                for number in 0u32.. {
                    tokio::time::sleep_until((begin + each * number).into()).await;
                    if stop.load(Ordering::Relaxed) {
                        break;
                    }
                    write(&member, &format!("{name}-{client}-{number}")).await;
                    written.fetch_add(1, Ordering::Relaxed);
                }
            })
        })
        .collect();
    for client in clients {
        client.await.expect("it does not panic");
    }
    written.load(Ordering::Relaxed) as f64 / begin.elapsed().as_secs_f64()
}

/// A follower restarts 100,000 entries behind while clients continue to write.
pub(crate) async fn follower_catch_up() {
    let max = members(CLIENTS, 0).await.per_second();
    let directory = directory();
    let mut group = Group::bootstrap(directory.path().into(), Timing::default()).await;
    let leader = group.leader().await;
    let away = group.members.iter().map(Member::id).find(|id| *id != leader.id()).expect("there are three");
    group.stop(away).await;
    // Sequential, since concurrent writes would share an entry.
    for number in 0..100_000 {
        write(&leader, &format!("away-{number}")).await;
    }
    let stop = Arc::new(AtomicBool::new(false));
    let rate = max / 2.0;
    let later = stop.clone();
    let timer = tokio::spawn(async move {
        tokio::time::sleep(Duration::from_secs(3)).await;
        later.store(true, Ordering::Relaxed);
    });
    let before = paced(&leader, "before", rate, stop).await;
    timer.await.expect("it does not panic");
    let stop = Arc::new(AtomicBool::new(false));
    let during = {
        let leader = leader.clone();
        let stop = stop.clone();
        tokio::spawn(async move { paced(&leader, "during", rate, stop).await })
    };
    let begin = Instant::now();
    group.start(away).await;
    loop {
        let status = leader.status().await;
        let behind = status.members.iter().find(|member| member.id == away).and_then(|member| member.lag);
        if behind.is_some_and(|behind| behind < 1000) {
            break;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let taken = begin.elapsed();
    stop.store(true, Ordering::Relaxed);
    let during = during.await.expect("it does not panic");
    println!(
        "100,000 entries behind -> caught up: {:.2} s; clients at half of {max:.0}/s: {before:.0}/s before, \
            {during:.0}/s during catch-up",
        taken.as_secs_f64()
    );
    group.close().await;
}

/// Time from the start of a member with 100,000 objects until it serves reads: with all objects in
/// a snapshot, and with half of them in the log.
pub(crate) async fn restart() {
    let directory = directory();
    let timing = Timing { snapshot_after_entries: u64::MAX, snapshot_after_bytes: u64::MAX, ..Timing::default() };
    let mut group = Group::bootstrap(directory.path().into(), timing).await;
    for half in 0..2 {
        let leader = group.leader().await;
        let clients: Vec<_> = (0..CLIENTS)
            .map(|client| {
                let leader = leader.clone();
                tokio::spawn(async move {
                    for number in (client..50_000).step_by(CLIENTS) {
                        write(&leader, &format!("{half}-{number}")).await;
                    }
                })
            })
            .collect();
        for client in clients {
            client.await.expect("it does not panic");
        }
        if half == 0 {
            for member in &group.members {
                member.snapshot_now().await;
            }
        }
    }
    for what in ["half of them in the log", "all of them in a snapshot"] {
        let other = group.members.iter().map(Member::id).find(|id| *id != 1).expect("there are three");
        let mut taken = Vec::new();
        for _ in 0..5 {
            group.stop(other).await;
            let begin = Instant::now();
            let member = group.start(other).await;
            member.fresh().await.expect("a leader is elected");
            taken.push(begin.elapsed().as_secs_f64());
        }
        taken.sort_unstable_by(f64::total_cmp);
        println!("start with 100,000 objects, {what}: {:.2} s, maximum {:.2} s", taken[2], taken[4]);
        for member in &group.members {
            member.snapshot_now().await;
        }
    }
    group.close().await;
}

/// Maximum write latency while a snapshot of 100,000 objects is created.
pub(crate) async fn snapshot() {
    let directory = directory();
    let timing = Timing { snapshot_after_entries: u64::MAX, snapshot_after_bytes: u64::MAX, ..Timing::default() };
    let group = Group::bootstrap(directory.path().into(), timing).await;
    let leader = group.leader().await;
    for first in (0..100_000).step_by(1000) {
        let txns = (first..first + 1000).map(|number| create(&number.to_string())).collect();
        leader.commit(txns).await.expect("written");
    }
    for round in 0..5 {
        for with in [false, true] {
            let stop = Arc::new(AtomicBool::new(false));
            let writer = leader.clone();
            let writes = {
                let stop = stop.clone();
                tokio::spawn(async move {
                    let mut taken = Vec::new();
                    while !stop.load(Ordering::Relaxed) {
                        let begin = Instant::now();
                        write(&writer, &format!("{with}-{round}-{}", taken.len())).await;
                        taken.push(begin.elapsed());
                    }
                    taken.sort_unstable();
                    taken
                })
            };
            let begin = Instant::now();
            if with {
                leader.snapshot_now().await
            } else {
                tokio::time::sleep(Duration::from_secs(1)).await
            }
            let drawn = begin.elapsed();
            stop.store(true, Ordering::Relaxed);
            let taken = writes.await.expect("it does not panic");
            let longest = taken[taken.len() - 1];
            let median = taken[taken.len() / 2];
            println!(
                "{} for {:.2} s: {} writes, p50 {:.2} ms, maximum {:.2} ms",
                if with { "creating a snapshot" } else { "idle" },
                drawn.as_secs_f64(),
                taken.len(),
                median.as_secs_f64() * 1e3,
                longest.as_secs_f64() * 1e3,
            );
        }
    }
    group.close().await;
}
