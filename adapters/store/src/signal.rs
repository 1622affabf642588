//! Signal that wakes watchers: a number, and the tasks that wait for the next one. Watchers wake in
//! the order of their subscription, regardless of other activity in the process, so that
//! simulations are deterministic. The signal carries no changes: watchers read them from the log.
//! Watchers of a single kind or node are woken only for that topic.

use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use steersman_domain::ports::Scope;
use steersman_domain::{Key, Kind, KindId, Str};

/// The number with its subscribers. Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct Signal(Arc<Mutex<State>>);

/// A topic to subscribe to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Topic {
    /// Objects of a kind.
    Kind(Kind),
    /// Pods of a node.
    Node(Str),
    /// Objects of a dynamic kind.
    Dynamic(KindId),
}

impl Topic {
    /// Returns the typed or dynamic kind of an object.
    pub(crate) fn of_key(key: &Key) -> Topic {
        key.dynamic_kind().cloned().map_or(Topic::Kind(key.kind), Topic::Dynamic)
    }

    /// Returns the typed or dynamic kind of a scope, unless it has several.
    pub(crate) fn of_scope(scope: &Scope) -> Option<Topic> {
        match scope.kind? {
            Kind::Dynamic => scope.dynamic.clone().map(Topic::Dynamic),
            kind => Some(Topic::Kind(kind)),
        }
    }

    /// Returns the kind of the topic's objects.
    pub(crate) fn kind(&self) -> Kind {
        match self {
            Topic::Kind(kind) => *kind,
            Topic::Node(_) => Kind::Pod,
            Topic::Dynamic(_) => Kind::Dynamic,
        }
    }
}

/// Subscribers of the same topic.
#[derive(Debug, Default)]
struct Subscribers {
    /// Number of notifications, since the signal can fire without a new number.
    notifications: u64,
    subscribers: usize,
    /// Wakers in the order of subscription. A tree, since there can be ten thousand and any of them
    /// may leave.
    waiting: BTreeMap<u64, Waker>,
}

#[derive(Debug)]
struct State {
    value: u64,
    last_id: u64,
    /// Subscribers of all topics.
    all: Subscribers,
    /// Subscribers of single topics.
    topics: BTreeMap<Topic, Subscribers>,
}

impl State {
    fn topic(&mut self, topic: Option<&Topic>) -> &mut Subscribers {
        match topic {
            None => &mut self.all,
            Some(topic) => self.topics.get_mut(topic).expect("a topic exists as long as it has a subscriber"),
        }
    }
}

impl Subscribers {
    fn notify(&mut self) -> BTreeMap<u64, Waker> {
        self.notifications += 1;
        std::mem::take(&mut self.waiting)
    }
}

impl Signal {
    pub(crate) fn new(value: u64) -> Self {
        let all = Subscribers::default();
        let topics = BTreeMap::new();
        Signal(Arc::new(Mutex::new(State { value, last_id: 0, all, topics })))
    }

    /// Sets the number and wakes the subscribers of all topics and of these ones, in the order of
    /// subscription.
    pub(crate) fn notify(&self, value: u64, topics: &BTreeSet<Topic>) {
        let woken = {
            let mut state = self.0.lock();
            state.value = value;
            let mut woken: Vec<(u64, Waker)> = state.all.notify().into_iter().collect();
            let before = woken.len();
            for topic in topics {
                woken.extend(state.topics.get_mut(topic).map(Subscribers::notify).unwrap_or_default());
            }
            if woken.len() > before {
                woken.sort_unstable_by_key(|(id, _)| *id);
            }
            woken
        };
        // Called after the lock is released, since a waker can run arbitrary code.
        woken.into_iter().for_each(|(_, waker)| waker.wake());
    }

    /// Sets the number and wakes all subscribers.
    pub(crate) fn notify_all(&self, value: u64) {
        let topics = self.0.lock().topics.keys().cloned().collect();
        self.notify(value, &topics);
    }

    /// Subscribes to a topic, or to all. Earlier notifications count as seen.
    pub(crate) fn subscribe(&self, topic: Option<Topic>) -> Subscriber {
        let mut state = self.0.lock();
        state.last_id += 1;
        let id = state.last_id;
        if let Some(topic) = &topic {
            state.topics.entry(topic.clone()).or_default();
        }
        let group = state.topic(topic.as_ref());
        group.subscribers += 1;
        let seen = group.notifications;
        drop(state);
        Subscriber { signal: self.clone(), topic, id, seen }
    }
}

/// A subscription.
#[derive(Debug)]
pub(crate) struct Subscriber {
    signal: Signal,
    topic: Option<Topic>,
    id: u64,
    seen: u64,
}

impl Subscriber {
    /// Returns the number, and marks all notifications as seen.
    pub(crate) fn mark_seen(&mut self) -> u64 {
        let mut state = self.signal.0.lock();
        self.seen = state.topic(self.topic.as_ref()).notifications;
        state.value
    }

    /// Waits for an unseen notification and marks it as seen. Cancel-safe.
    pub(crate) async fn notified(&mut self) {
        poll_fn(|context| self.poll_notified(context)).await;
    }

    fn poll_notified(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let mut state = self.signal.0.lock();
        let topic = state.topic(self.topic.as_ref());
        if topic.notifications != self.seen {
            self.seen = topic.notifications;
            return Poll::Ready(());
        }
        match topic.waiting.get_mut(&self.id) {
            Some(waker) => waker.clone_from(context.waker()),
            None => drop(topic.waiting.insert(self.id, context.waker().clone())),
        }
        Poll::Pending
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        let mut state = self.signal.0.lock();
        let topic = state.topic(self.topic.as_ref());
        topic.subscribers -= 1;
        let waker = topic.waiting.remove(&self.id);
        if let Some(name) = self.topic.as_ref().filter(|_| topic.subscribers == 0) {
            state.topics.remove(name);
        }
        drop(state);
        // Dropped after the lock is released, since a task's last waker can drop the task.
        drop(waker);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::pin::pin;
    use std::sync::Mutex as StdMutex;
    use std::task::Wake;

    struct RecordingWaker(usize, Arc<StdMutex<Vec<usize>>>);

    impl Wake for RecordingWaker {
        fn wake(self: Arc<Self>) {
            self.1.lock().expect("no holder panics").push(self.0);
        }
    }

    /// Polls a wait once, as the task with this number.
    fn poll(subscriber: &mut Subscriber, number: usize, woken: &Arc<StdMutex<Vec<usize>>>) -> bool {
        let waker = Waker::from(Arc::new(RecordingWaker(number, woken.clone())));
        let wait = pin!(subscriber.notified());
        wait.poll(&mut Context::from_waker(&waker)).is_ready()
    }

    #[test]
    fn wakes_in_the_order_of_subscription() {
        let signal = Signal::new(0);
        let woken = Arc::<StdMutex<Vec<usize>>>::default();
        let mut all: Vec<Subscriber> = (0..100).map(|_| signal.subscribe(None)).collect();
        for (number, subscriber) in all.iter_mut().enumerate().rev() {
            assert!(!poll(subscriber, number, &woken));
        }
        signal.notify(7, &BTreeSet::new());
        assert_eq!(*woken.lock().expect("no holder panics"), (0..100).collect::<Vec<_>>());
        assert_eq!(all[3].mark_seen(), 7);
        assert!(!poll(&mut all[3], 3, &woken), "the notification was consumed");
        assert!(poll(&mut all[4], 4, &woken), "it was not");
    }

    #[test]
    fn cancelled_wait_loses_no_notification_and_leaks_no_waker() {
        let signal = Signal::new(0);
        let woken = Arc::<StdMutex<Vec<usize>>>::default();
        let mut subscriber = signal.subscribe(None);
        assert!(!poll(&mut subscriber, 1, &woken), "the future is dropped here");
        signal.notify(1, &BTreeSet::new());
        assert!(poll(&mut subscriber, 2, &woken));
        assert!(!poll(&mut subscriber, 2, &woken));
        drop(subscriber);
        assert!(signal.0.lock().all.waiting.is_empty());
        signal.notify(2, &BTreeSet::new());
        assert_eq!(*woken.lock().expect("no holder panics"), [1]);
    }

    #[test]
    fn topic_wakes_its_own_and_global_subscribers() {
        let signal = Signal::new(0);
        let woken = Arc::<StdMutex<Vec<usize>>>::default();
        let of = |node: &str| Topic::Node(node.into());
        let mut all = [Some("a"), None, Some("b"), Some("a")].map(|node| signal.subscribe(node.map(of)));
        let wait = |all: &mut [Subscriber; 4]| {
            for (number, subscriber) in all.iter_mut().enumerate() {
                while poll(subscriber, number, &woken) {}
            }
        };
        let woken = || std::mem::take(&mut *woken.lock().expect("no holder panics"));
        for (topics, expected) in [(&["a"][..], &[0, 1, 3][..]), (&["a", "b", "c"], &[0, 1, 2, 3]), (&[], &[1])] {
            wait(&mut all);
            signal.notify(1, &topics.iter().map(|node| of(node)).collect());
            assert_eq!(woken(), expected, "{topics:?}");
            wait(&mut all);
        }
        drop(all);
        assert!(signal.0.lock().topics.is_empty(), "nothing is left behind");
    }
}
