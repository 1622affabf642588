//! The conformance suite of [`JobStore`].

use crate::jobs::{
    Expiry, JobRecord, JobState, JobStore, Listing, QueueChanges, QueueId, QueueRead, QueueState, QueueView,
};
use crate::{MicroTime, Str, Time};
use std::time::Duration;

const HOUR: Duration = Duration::from_secs(3600);

async fn write(store: &dyn JobStore, queue: &QueueId, changes: QueueChanges) {
    store.update(queue, &QueueRead::default(), &mut |_| changes.clone()).await.expect("the store is available");
}

async fn view(store: &dyn JobStore, queue: &QueueId, read: QueueRead) -> QueueView {
    let mut seen = QueueView::default();
    let mut keep = |view| {
        seen = view;
        QueueChanges::default()
    };
    store.update(queue, &read, &mut keep).await.expect("the store is available");
    seen
}

fn job(id: &str, state: JobState, time: Time) -> JobRecord {
    let time = MicroTime(time);
    let parameters = Some(format!("\"{id} é\\u0000\"").into());
    JobRecord {
        id: id.into(),
        parameters,
        state,
        run_at: time,
        submitted_at: time,
        changed_at: time,
        ..JobRecord::default()
    }
}

fn ids(jobs: &[JobRecord]) -> Vec<&str> {
    jobs.iter().map(|job| job.id.as_str()).collect()
}

/// Returns a time shortly before the store's current time.
async fn recently(store: &dyn JobStore, queue: &QueueId) -> Time {
    Time::from_micros(view(store, queue, QueueRead::default()).await.now.micros() - 1_000_000)
}

async fn all(store: &dyn JobStore, queue: &QueueId, state: JobState) -> Vec<JobRecord> {
    let mut jobs = Vec::<JobRecord>::new();
    loop {
        let listing = Listing { state, after: jobs.last().map(JobRecord::position), limit: 2, with_parameters: true };
        let page = store.list(queue, &listing).await.expect("the store is available");
        if page.is_empty() {
            return jobs;
        }
        jobs.extend(page);
    }
}

/// Checks an empty store.
///
/// # Panics
/// Panics if the store does not conform.
pub async fn conformance(store: &dyn JobStore) {
    due_jobs_come_in_order(store).await;
    changes_keep_what_they_do_not_touch(store).await;
    only_expired_jobs_are_trimmed(store).await;
    let queues = ["changes", "order", "trim"].map(|name| QueueId::new("shop", name));
    assert_eq!(store.queues().await, Ok(queues.to_vec()));
    for queue in &queues {
        store.remove(queue).await.expect("the store is available");
        assert_eq!(store.counts(queue).await, Ok(Default::default()), "removing a queue deletes its jobs");
    }
    assert_eq!(store.queues().await, Ok(Vec::new()));
}

async fn due_jobs_come_in_order(store: &dyn JobStore) {
    let queue = QueueId::new("shop", "order");
    let past = recently(store, &queue).await;
    let queued = |id, priority, time, sequence| JobRecord { priority, sequence, ..job(id, JobState::Queued, time) };
    let in_order = vec![
        queued("urgent-later", 127, past.after(2 * HOUR), 0),
        queued("high", 5, past.after(Duration::from_micros(9)), 0),
        queued("high-later", 5, past.after(HOUR), 0),
        queued("z-first", 0, past, 1),
        queued("a-second", 0, past, 2),
        queued("third", 0, past.after(Duration::from_micros(1)), 0),
        queued("low", -128, past, 0),
    ];
    write(store, &queue, QueueChanges { insert: in_order.clone(), ..QueueChanges::default() }).await;
    for count in [1, 3, 10] {
        let view = view(store, &queue, QueueRead { due: count, ..QueueRead::default() }).await;
        assert_eq!(ids(&view.due), ["high", "z-first", "a-second", "third", "low"][..count.min(5)]);
        assert_eq!((&view.due[0], view.next_due, view.state), (&in_order[1], Some(past.after(HOUR)), None));
    }
    assert_eq!(all(store, &queue, JobState::Queued).await, in_order);
    let counts = store.counts(&queue).await.expect("the store is available");
    assert_eq!((counts.of(JobState::Queued), counts.due, counts.oldest_due), (7, 5, Some(past)));
    let other = view(store, &QueueId::new("other", "order"), QueueRead { due: 1, ..QueueRead::default() }).await;
    assert!(other.due.is_empty() && other.next_due.is_none(), "namespaces have separate queues");
}

async fn changes_keep_what_they_do_not_touch(store: &dyn JobStore) {
    let queue = QueueId::new("shop", "changes");
    let past = recently(store, &queue).await;
    let insert = Vec::from(["a", "b", "c"].map(|id| job(id, JobState::Queued, past)));
    write(store, &queue, QueueChanges { insert: insert.clone(), ..QueueChanges::default() }).await;

    let state = Some(QueueState { is_paused: true, ..QueueState::default() });
    let mut running = JobRecord { state: JobState::Running, parameters: None, ..insert[0].clone() };
    running.details.error = Some("a \0 and a \"".into());
    let replaced = JobRecord { parameters: Some("2".into()), priority: 3, is_keyed: true, ..insert[1].clone() };
    let changes = QueueChanges {
        state: state.clone(),
        insert: Vec::new(),
        update: vec![running.clone()],
        replace: vec![replaced.clone()],
        delete: vec!["c".into()],
    };
    write(store, &queue, changes).await;
    let selected = Vec::from(["a", "b", "c"].map(Str::from));
    let mut found =
        view(store, &queue, QueueRead { ids: selected, with_parameters: true, ..QueueRead::default() }).await;
    found.jobs.sort_by_key(|job| job.id.clone());
    running.parameters = insert[0].parameters.clone();
    assert_eq!((found.state, found.jobs), (state, vec![running, replaced]));
    assert_eq!(ids(&view(store, &queue, QueueRead { running: true, ..QueueRead::default() }).await.jobs), ["a"]);
}

async fn only_expired_jobs_are_trimmed(store: &dyn JobStore) {
    let queue = QueueId::new("shop", "trim");
    let past = recently(store, &queue).await;
    let at = |micros| past.after(Duration::from_micros(micros));
    let done = |id, micros, is_keyed| JobRecord { is_keyed, ..job(id, JobState::Succeeded, at(micros)) };
    let insert = vec![
        done("old-keyed", 0, true),
        done("old", 1, false),
        done("keyed", 2, true),
        done("a", 3, false),
        done("b", 4, false),
        done("c", 4, false),
        done("d", 5, false),
        job("failed", JobState::Failed, past),
    ];
    write(store, &queue, QueueChanges { state: Some(QueueState::default()), insert, ..QueueChanges::default() }).await;
    let steps: [(u32, u64, &[&str]); 3] =
        [(100, 100, &["d", "c", "b", "a", "keyed"]), (2, 4, &["d", "c", "b", "keyed"]), (2, 100, &["d", "c", "keyed"])];
    for (keep_last, surplus_before, left) in steps {
        let expiry =
            Expiry { state: JobState::Succeeded, before: at(2), keep_last, surplus_before: at(surplus_before) };
        store.trim(&queue, &expiry).await.expect("the store is available");
        assert_eq!(ids(&all(store, &queue, JobState::Succeeded).await), left);
    }
    assert_eq!(ids(&all(store, &queue, JobState::Failed).await), ["failed"]);
}

/// Checks two stores that share their jobs, as those of two hosts do.
///
/// # Panics
/// Panics if the stores do not conform.
pub async fn shared_conformance(first: &dyn JobStore, second: &dyn JobStore) {
    let queue = QueueId::new("shop", "shared");
    let mut notices = second.notices().await.expect("the store is available");
    let insert = vec![job("done", JobState::Succeeded, recently(first, &queue).await)];
    write(first, &queue, QueueChanges { insert, ..QueueChanges::default() }).await;
    let notice = notices.next().await.expect("the store is available").remove(0);
    assert_eq!((notice.queue, notice.ended), (queue.clone(), vec!["done".into()]));

    let count = |view: QueueView| {
        let mut state = view.state.unwrap_or_default();
        state.interventions += 1;
        QueueChanges { state: Some(state), ..QueueChanges::default() }
    };
    let count_often = async |store: &dyn JobStore| {
        for _ in 0..20 {
            store.update(&queue, &QueueRead::default(), &mut { count }).await.expect("the store is available");
        }
    };
    let mut both = [Some(Box::pin(count_often(first))), Some(Box::pin(count_often(second)))];
    std::future::poll_fn(|context| {
        both.iter_mut().for_each(|slot| drop(slot.take_if(|future| future.as_mut().poll(context).is_ready())));
        if both.iter().all(Option::is_none) { std::task::Poll::Ready(()) } else { std::task::Poll::Pending }
    })
    .await;
    let state = view(first, &queue, QueueRead::default()).await.state;
    assert_eq!(state.map(|state| state.interventions), Some(40), "a concurrent update was lost");
}
