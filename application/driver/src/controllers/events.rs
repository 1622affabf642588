//! Records notes of controllers as Events. Equal notes within ten minutes are combined into one
//! object with a count, like in Kubernetes' event correlator. Memory is bounded, and an event that
//! cannot be written is dropped.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Part, Write};
use steersman_application::controllers::{Heal, Note};
use steersman_domain::validate::tolerated;
use steersman_domain::{Event, EventSource, Key, Kind, Object, ObjectMeta, ObjectReference, Stored, Str, Time, Uid};

/// Maximum number of distinct notes cached for counting.
const MAX_CACHED_NOTES: usize = 4096;
/// Maximum interval between equal notes that share an object.
const AGGREGATION_WINDOW: Duration = Duration::from_secs(600);
/// Minimum interval between two searches for expired notes.
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);

/// Maximum length of a message in bytes. Messages quote fields of objects, which can be of any length.
const MAX_MESSAGE_BYTES: usize = 8192;

/// Object, uid, controller, reason and message of a note.
type NoteId = (Key, Uid, &'static str, &'static str, String);

/// Counts equal notes.
#[derive(Debug, Default)]
pub(super) struct EventCorrelator {
    cached: BTreeMap<NoteId, Arc<Event>>,
    order: VecDeque<NoteId>,
    sequence: u64,
    /// Time at which expired notes were last dropped.
    swept_at: Time,
}

impl EventCorrelator {
    /// Returns the write that records a note of a controller.
    pub(super) fn record(&mut self, controller: &'static str, mut note: Note, now: Time) -> Write {
        if note.message.len() > MAX_MESSAGE_BYTES {
            let end = (0..MAX_MESSAGE_BYTES).rfind(|at| note.message.is_char_boundary(*at)).unwrap_or(0);
            note.message = format!("{}…", &note.message[..end]);
        }
        self.drop_expired(now);
        let id = (note.about.clone(), note.uid.clone(), controller, note.reason, note.message.clone());
        if let Some(cached) = self.cached.get_mut(&id)
            && is_recent(cached, now)
        {
            let event = Arc::make_mut(cached);
            event.count = event.count.saturating_add(1);
            event.last_timestamp = Some(now.truncated());
            return Write::Update(Object::Event(Arc::clone(cached)), Part::Main);
        }
        self.sequence += 1;
        let event = Arc::new(new_event(controller, note, now, self.sequence));
        if self.cached.insert(id.clone(), Arc::clone(&event)).is_none() {
            if self.order.len() >= MAX_CACHED_NOTES
                && let Some(oldest) = self.order.pop_front()
            {
                self.cached.remove(&oldest);
            }
            self.order.push_back(id);
        }
        Write::Create(Object::Event(event))
    }

    /// Drops the notes that no later one can be counted with.
    fn drop_expired(&mut self, now: Time) {
        // A clock that was set back must not suspend this.
        if now >= self.swept_at && now.since(self.swept_at) < SWEEP_INTERVAL {
            return;
        }
        self.swept_at = now;
        self.retain(|event| is_recent(event, now));
    }

    fn retain(&mut self, keeps: impl Fn(&Event) -> bool) {
        self.cached.retain(|_, cached| keeps(cached));
        self.order.retain(|id| self.cached.contains_key(id));
    }

    /// Returns the write that records a healing action. Each has its own object, because readers
    /// count them.
    pub(super) fn record_heal(&mut self, controller: &'static str, heal: Heal) -> Write {
        self.sequence += 1;
        let at = heal.event.timestamp;
        let name = unique_name(&heal.about, &heal.uid, at, self.sequence);
        Write::Create(Object::Event(Arc::new(heal.event.to_event(reference(&heal.about, heal.uid), name, controller))))
    }

    /// Drops events that could not be written, for example because they expired. The next equal
    /// note creates a new object.
    pub(super) fn apply_results(&mut self, writes: &[Write], results: &[Result<Arc<Stored>, ApiError>]) {
        let mut failed = BTreeSet::new();
        for (write, result) in writes.iter().zip(results) {
            if let (Write::Create(Object::Event(event)) | Write::Update(Object::Event(event), _), Err(_)) =
                (write, result)
            {
                failed.insert(&event.metadata.name);
            }
        }
        if !failed.is_empty() {
            self.retain(|cached| !failed.contains(&cached.metadata.name));
        }
    }
}

fn is_recent(event: &Event, now: Time) -> bool {
    event.last_timestamp.is_some_and(|last| now.since(last) <= AGGREGATION_WINDOW)
}

/// Two processes practically never share both the microsecond and the counter for one object. If
/// they did, one event would be lost.
fn unique_name(about: &Key, uid: &Uid, now: Time, sequence: u64) -> Str {
    let unique =
        steersman_application::controllers::fnv64(&[uid.as_str(), &now.micros().to_string(), &sequence.to_string()]);
    format!("{}.{unique:016x}", about.name).into()
}

fn reference(about: &Key, uid: Uid) -> ObjectReference {
    let names = about.kind_names();
    // A key has no version, and only the core group is sure to have `v1`.
    let api_version = match names.group {
        "" => "v1",
        _ if about.is_dynamic() => "",
        _ => about.kind.info().api_version,
    };
    ObjectReference {
        kind: names.kind.into(),
        namespace: about.namespace.as_str().into(),
        name: about.name.as_str().into(),
        uid,
        api_version: api_version.into(),
        ..ObjectReference::default()
    }
}

fn new_event(controller: &'static str, note: Note, now: Time, sequence: u64) -> Event {
    let about = &note.about;
    let namespace: Str = Some(about.namespace.as_str()).filter(|name| !name.is_empty()).unwrap_or("default").into();
    let name = unique_name(about, &note.uid, now, sequence);
    Event {
        metadata: ObjectMeta { name, namespace, ..Default::default() },
        involved_object: reference(about, note.uid),
        reason: note.reason.into(),
        message: note.message.into(),
        source: EventSource { component: controller.into(), ..EventSource::default() },
        first_timestamp: Some(now.truncated()),
        last_timestamp: Some(now.truncated()),
        count: 1,
        kind: if note.is_warning { "Warning" } else { "Normal" }.into(),
        reporting_component: controller.into(),
        ..Event::default()
    }
}

/// Returns a note about a rejected write, with Kubernetes' message.
pub(super) fn rejection_note(about: &Key, uid: Uid, write: &Write, error: &ApiError) -> Note {
    let (reason, message) = match write {
        Write::Create(object) if object.kind() == Kind::ReplicaSet => {
            ("ReplicaSetCreateError", format!("Failed to create new replica set {:?}: {error}", object.meta().name))
        }
        Write::Create(_) | Write::Replace(..) => ("FailedCreate", format!("Error creating: {error}")),
        Write::Delete(..) | Write::Evict(..) => ("FailedDelete", format!("Error deleting: {error}")),
        Write::Update(..) | Write::Bind { .. } => ("FailedUpdate", format!("Error updating: {error}")),
    };
    Note { about: about.clone(), uid, is_warning: true, reason, message }
}

/// Returns a note if a pod was created from a template that validation would now reject.
pub(super) fn outdated_template_note(
    owner: &Object,
    writes: &[Write],
    results: &[Result<Arc<Stored>, ApiError>],
) -> Option<Note> {
    let pods = writes.iter().zip(results).filter_map(|(write, result)| match (write, result) {
        (Write::Create(Object::Pod(_)), Ok(stored)) => Some(&stored.object),
        _ => None,
    });
    let error = pods.flat_map(tolerated).next()?;
    let message = format!("Created a pod from an existing template that would now be rejected: {error}");
    let about = owner.key();
    let uid = owner.meta().uid.clone();
    Some(Note { about, uid, is_warning: true, reason: "OutdatedTemplate", message })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn note(message: &str) -> Note {
        Note {
            about: Key::new(Kind::ReplicaSet, "d", "web"),
            uid: "u".into(),
            is_warning: true,
            reason: "FailedCreate",
            message: message.into(),
        }
    }

    fn event(write: &Write) -> (bool, Arc<Event>) {
        match write {
            Write::Create(Object::Event(event)) => (true, event.clone()),
            Write::Update(Object::Event(event), Part::Main) => (false, event.clone()),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn equal_notes_are_counted_for_ten_minutes() {
        let mut correlator = EventCorrelator::default();
        let mut record = |message, secs| event(&correlator.record("rs", note(message), Time::from_secs(secs)));
        let (created, first) = record("a", 0);
        assert!(created && first.metadata.name.starts_with("web.") && first.kind == "Warning");
        let (created, second) = record("a", 600);
        assert_eq!((created, second.count, second.last_timestamp), (false, 2, Some(Time::from_secs(600))));
        assert_eq!(second.metadata.name, first.metadata.name);
        assert!(record("b", 601).0);
        let (created, late) = record("a", 1201);
        assert!(created && late.count == 1 && late.metadata.name != first.metadata.name);
    }

    #[test]
    fn memory_is_bounded_and_lost_events_are_recreated() {
        let mut correlator = EventCorrelator::default();
        let write = correlator.record("rs", note("a"), Time::from_secs(0));
        let again = correlator.record("rs", note("a"), Time::from_secs(1));
        assert!(!event(&again).0);
        correlator.apply_results(&[write], &[Err(ApiError::Unavailable("gone".into()))]);
        assert!(event(&correlator.record("rs", note("a"), Time::from_secs(2))).0);
        for n in 0..MAX_CACHED_NOTES + 10 {
            correlator.record("rs", note(&n.to_string()), Time::from_secs(3));
        }
        assert_eq!((correlator.cached.len(), correlator.order.len()), (MAX_CACHED_NOTES, MAX_CACHED_NOTES));
        correlator.record("rs", note("later"), Time::from_secs(604));
        assert_eq!((correlator.cached.len(), correlator.order.len()), (1, 1), "the others have expired");
    }
}
