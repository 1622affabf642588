//! Jobs and queue states as objects. This is how they are kept in every [`Store`](crate::ports::Store) that has no job
//! table, and in backups. The API does not serve them.

use super::job::JobRecord;
use super::queue::{QueueId, QueueState};
use crate::dynamic::{Dynamic, DynamicKind};
use crate::{Key, Object, ObjectMeta, Str, Time, Uid};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

/// The kind of these objects. Jobs and states share it, so that one watch sees a transaction as a whole.
pub static JOB_RECORD: DynamicKind = DynamicKind {
    group: Str::new_static("steersman.io"),
    kind: Str::new_static("JobRecord"),
    plural: Str::new_static("jobrecords"),
    namespaced: true,
};

/// The content of one object. A state is named `QUEUE`, and a job `QUEUE.ID`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum StoredRecord {
    /// A queue's state.
    Queue(QueueState),
    /// A job, with its parameters.
    Job(JobRecord),
}

impl StoredRecord {
    /// Returns the key of a queue's state.
    pub fn state_key(queue: &QueueId) -> Key {
        JOB_RECORD.key(&queue.namespace, &queue.name)
    }

    /// Returns the key of a job.
    pub fn job_key(queue: &QueueId, id: &str) -> Key {
        JOB_RECORD.key(&queue.namespace, &format!("{}.{id}", queue.name))
    }

    /// Returns the queue that a key belongs to, and the job's ID unless it is the key of the state.
    pub fn parse_key(key: &Key) -> (QueueId, Option<&str>) {
        match key.name.split_once('.') {
            Some((name, id)) => (QueueId::new(&key.namespace, name), Some(id)),
            None => (QueueId::new(&key.namespace, &key.name), None),
        }
    }

    /// Decodes an object. Returns `None` if it holds something else.
    pub fn of(object: &Object) -> Option<Self> {
        serde_json::from_str(Dynamic::of(object)?.content()).ok()
    }

    /// Returns the object for this record.
    pub fn object(&self, queue: &QueueId) -> Object {
        let (key, created) = match self {
            StoredRecord::Queue(_) => (Self::state_key(queue), Time::default()),
            StoredRecord::Job(job) => (Self::job_key(queue, &job.id), job.submitted_at.0.truncated()),
        };
        let metadata = ObjectMeta {
            uid: uid_of(&key),
            namespace: key.namespace,
            name: key.name,
            creation_timestamp: Some(created),
            ..ObjectMeta::default()
        };
        let content = serde_json::to_value(self).expect("records have only text keys");
        Dynamic::new(JOB_RECORD.id(), "steersman.io/v1".into(), metadata, &content, &Value::Null).into()
    }
}

/// Nothing refers to a record by its UID, but indexes expect every object to have its own.
fn uid_of(key: &Key) -> Uid {
    let mut hasher = DefaultHasher::new();
    key.hash(&mut hasher);
    let high = hasher.finish();
    high.hash(&mut hasher);
    Uid::from_random(u128::from(high) << 64 | u128::from(hasher.finish()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MicroTime;

    #[test]
    fn the_stored_form_of_a_job_is_stable() {
        let queue = QueueId::new("shop", "mail");
        let mut job = JobRecord { id: "mail-1".into(), parameters: Some("[1]".into()), ..JobRecord::default() };
        job.run_at = MicroTime(Time::from_micros(1));
        job.details.runs = 2;
        let record = StoredRecord::Job(job);
        let object = record.object(&queue);
        let expected = serde_json::json!({"job": {
            "id": "mail-1", "parameters": "[1]", "state": "queued", "priority": 0, "sequence": 0, "isKeyed": false,
            "runAt": "1970-01-01T00:00:00.000001Z", "submittedAt": "1970-01-01T00:00:00.000000Z",
            "changedAt": "1970-01-01T00:00:00.000000Z", "details": {"runs": 2},
        }});
        assert_eq!(serde_json::from_str::<Value>(Dynamic::of(&object).unwrap().content()).unwrap(), expected);
        assert_eq!(StoredRecord::of(&object), Some(record));
        assert_eq!(StoredRecord::parse_key(&object.key()), (queue, Some("mail-1")));
    }
}
