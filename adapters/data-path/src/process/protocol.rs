//! The messages that `steer` and the network process of another release exchange.
//!
//! Their bytes are released. Each struct travels as a JSON array of its fields, and a reader rejects an array of
//! another length. So no struct may gain, lose or reorder a field, and no variant may be renamed. To send something new,
//! add a variant, and expect an older process to close the connection without a response.

#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize, Serializer};
use serde_json::value::RawValue;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Selection};
use steersman_application::network::trial::Trial;
use steersman_domain::ports::{Change, ListPage, Scope};
use steersman_domain::selector::{FieldRequirement, FieldSelector};
use steersman_domain::{
    Key, Kind, KindId, Map, MetricReport, Object, Pod, Revision, Series, Stored, StoredKey, Str, Uid,
};

/// Declares structs that are written as arrays of their fields, in the order of the declaration. The derived
/// `Deserialize` of a struct reads such an array.
macro_rules! array_structs {
    ($($(#[$meta:meta])* struct $name:ident { $($(#[$field_meta:meta])* $field:ident: $type:ty,)+ })+) => {$(
        $(#[$meta])*
        #[derive(Deserialize)]
        pub(super) struct $name {
            $($(#[$field_meta])* pub(super) $field: $type,)+
        }

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                ($(&self.$field,)+).serialize(serializer)
            }
        }
    )+};
}

/// A call of `steer` to a network process: a method of `TrafficDrain` or `Meter`, or a request of `handover`.
#[derive(Clone, Serialize, Deserialize)]
pub(super) enum Call {
    EndpointDown(Uid),
    EndpointUp(Uid),
    Drain(Drain),
    DrainRequests(Drain),
    Attach(Attach),
    Metrics,
    Retire,
    Stop,
    /// Only the process of the same start gets this call.
    Try(Vec<Trial>),
    /// Asks for a sign of life. The closed connection of an older process is one too.
    Ping,
}

/// The reason why a network process has not connected a pod to the router. It travels as its text.
#[derive(Debug, Serialize, Deserialize, thiserror::Error)]
#[serde(transparent)]
#[error("{0}")]
pub(super) struct AttachError(pub(super) String);

/// A request of a network process to the API of `steer`.
#[derive(Serialize, Deserialize)]
pub(super) enum Request {
    /// Lists objects. The response is a [`Listed`].
    List(Selected),
    /// Watches objects. Each response is a list of [`WatchEvent`]s, until one is a failure.
    Watch(Watch),
    /// Creates an object. The response is the stored object.
    Create(ObjectWrite),
    /// Updates the status of an object. The response is the stored object.
    UpdateStatus(ObjectWrite),
    /// Reports metrics of objects. The response is empty.
    Report(Vec<Sample>),
    /// Hands over the connection of a monitor. All further bytes are the monitor's requests and their responses.
    Monitor(Monitor),
}

/// The response to a [`Request`].
pub(super) type Response<T> = Result<T, Failure>;

/// The reason why `steer` did not carry out a [`Request`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "EncodedFailure", into = "EncodedFailure")]
pub(super) enum Failure {
    /// The node lacks the permission.
    Forbidden(String),
    /// Any other error. The network process treats it as an outage of the API.
    Unavailable(String),
}

/// A kind, which travels as its stored kind's index in [`Kind::ALL`].
#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(try_from = "usize", into = "usize")]
pub(super) struct IndexedKind(Kind);

array_structs! {
    /// A pod whose connections or requests are to end.
    #[derive(Clone)]
    struct Drain {
        pod: Uid,
        /// The longest time to wait for them.
        deadline: Duration,
    }

    /// A pod that is to be connected to the router.
    #[derive(Clone)]
    struct Attach {
        pod: Arc<Pod>,
        address: Ipv4Addr,
    }

    /// A selection of objects of one kind. The data path never selects by labels.
    struct Selected {
        kind: IndexedKind,
        /// `None` selects all namespaces. For a dynamic kind, this field holds its ID instead.
        namespace: Option<Str>,
        fields: Vec<SelectedField>,
    }

    /// One requirement of a field selector.
    struct SelectedField {
        path: Str,
        value: Str,
        /// False if the field must differ from the value.
        equal: bool,
    }

    /// A watch of the changes after a revision.
    struct Watch {
        selected: Selected,
        after: Revision,
    }

    /// An object with the kind that is needed to decode it.
    struct EncodedObject {
        kind: IndexedKind,
        json: Box<RawValue>,
    }

    /// An object to be written, with the name of its writer in the managed fields.
    struct ObjectWrite {
        object: EncodedObject,
        field_manager: Str,
    }

    /// All selected objects at one revision.
    struct Listed {
        revision: Revision,
        items: Vec<EncodedObject>,
    }

    /// A change without the previous version of its object, which the data path does not read.
    struct WatchEvent {
        /// False if the object was deleted.
        exists: bool,
        object: EncodedObject,
    }

    /// A value of a metric.
    struct Sample {
        metric: ObjectMetric,
        labels: Map<Str>,
        /// The value in thousandths.
        milli: i64,
        /// The time over which the value was measured.
        window: Duration,
    }

    /// The name of a metric, and the object that the metric describes.
    struct ObjectMetric {
        namespace: Str,
        kind: Str,
        object: Str,
        name: Str,
    }

    /// A monitor, such as Prometheus, that has connected to the port of a node.
    struct Monitor {
        node: Str,
        /// `None` if the monitor has shown no certificate.
        peer: Option<CertifiedUser>,
    }

    /// The subject of a client certificate that the network process has verified.
    struct CertifiedUser {
        user: String,
        groups: Vec<String>,
    }

    /// A [`Failure`] as it travels.
    struct EncodedFailure {
        is_forbidden: bool,
        message: String,
    }
}

impl From<Failure> for EncodedFailure {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Forbidden(message) => EncodedFailure { is_forbidden: true, message },
            Failure::Unavailable(message) => EncodedFailure { is_forbidden: false, message },
        }
    }
}

impl From<EncodedFailure> for Failure {
    fn from(encoded: EncodedFailure) -> Self {
        if encoded.is_forbidden { Failure::Forbidden(encoded.message) } else { Failure::Unavailable(encoded.message) }
    }
}

impl From<ApiError> for Failure {
    fn from(error: ApiError) -> Self {
        match error {
            ApiError::Forbidden { .. } | ApiError::NamespaceTerminating(_) => Failure::Forbidden(error.to_string()),
            _ => Failure::Unavailable(error.to_string()),
        }
    }
}

impl From<Failure> for ApiError {
    fn from(failure: Failure) -> Self {
        match failure {
            // The key does not travel. The message names the object.
            Failure::Forbidden(message) => ApiError::Forbidden { key: Key::cluster(Kind::Node, ""), message },
            Failure::Unavailable(message) => ApiError::Unavailable(message),
        }
    }
}

impl From<IndexedKind> for usize {
    fn from(kind: IndexedKind) -> Self {
        StoredKey::stored_kind(kind.0) as usize
    }
}

impl TryFrom<usize> for IndexedKind {
    type Error = String;

    fn try_from(index: usize) -> Result<Self, String> {
        match Kind::ALL.get(index) {
            // The data path never reads the ledger itself.
            Some(Kind::AddressLedger) => Ok(IndexedKind(Kind::Dynamic)),
            Some(kind) => Ok(IndexedKind(*kind)),
            None => Err(format!("kind index {index} is unknown to this version of steer")),
        }
    }
}

impl Selected {
    /// Returns `None` for a selection of several kinds or by labels, which the protocol cannot express.
    pub(super) fn of(selection: &Selection) -> Option<Self> {
        if !selection.labels.is_empty() {
            return None;
        }
        let kind = IndexedKind(selection.scope.kind?);
        let mut fields = Vec::new();
        for FieldRequirement { path, value, equal } in selection.fields.0.iter().cloned() {
            fields.push(SelectedField { path, value, equal });
        }
        let namespace = selection.scope.namespace.clone();
        let Some(id) = &selection.scope.dynamic else { return Some(Selected { kind, namespace, fields }) };
        fields.extend(namespace.map(|value| SelectedField { path: "metadata.namespace".into(), value, equal: true }));
        Some(Selected { kind, namespace: Some(id.as_str().clone()), fields })
    }

    pub(super) fn into_selection(self) -> Selection {
        let mut requirements = Vec::new();
        for SelectedField { path, value, equal } in self.fields {
            requirements.push(FieldRequirement { path, value, equal });
        }
        let scope = match (self.kind.0, self.namespace) {
            (Kind::Dynamic, Some(id)) => Scope::dynamic(KindId::new(id)),
            (kind, namespace) => Scope { namespace, ..Scope::kind(kind) },
        };
        Selection { scope, fields: FieldSelector(requirements), ..Selection::default() }
    }
}

impl EncodedObject {
    pub(super) fn of(object: &Object) -> Self {
        let json = serde_json::from_slice(&object.encode()).expect("objects encode as JSON");
        EncodedObject { kind: IndexedKind(object.kind()), json }
    }

    pub(super) fn decode(&self) -> Result<Object, ApiError> {
        Object::decode(self.kind.0, self.json.get().as_bytes()).map_err(|error| ApiError::BadRequest(error.to_string()))
    }

    pub(super) fn decode_stored(&self) -> Result<Arc<Stored>, ApiError> {
        let object = self.decode()?;
        Ok(Arc::new(Stored::new(object.key(), object.meta().resource_version, object)))
    }
}

impl Listed {
    pub(super) fn of(page: &ListPage) -> Self {
        let items = page.items.iter().map(|stored| EncodedObject::of(&stored.object)).collect();
        Listed { revision: page.revision, items }
    }

    pub(super) fn decode(&self) -> Result<ListPage, ApiError> {
        let items = self.items.iter().map(EncodedObject::decode_stored).collect::<Result<_, _>>()?;
        Ok(ListPage { items, revision: self.revision, remaining: 0 })
    }
}

impl WatchEvent {
    pub(super) fn of(change: &Change) -> Self {
        match change {
            Change::Put { after, .. } => WatchEvent { exists: true, object: EncodedObject::of(&after.object) },
            Change::Delete { last, .. } => WatchEvent { exists: false, object: EncodedObject::of(&last.object) },
        }
    }

    pub(super) fn decode(&self) -> Result<Change, ApiError> {
        let stored = self.object.decode_stored()?;
        if self.exists {
            Ok(Change::Put { before: None, after: stored })
        } else {
            Ok(Change::Delete { before: stored.clone(), last: stored })
        }
    }
}

impl Sample {
    /// Returns `None` for an external metric, which describes no object. The data path reports no such metric.
    pub(super) fn of(report: MetricReport) -> Option<Self> {
        let MetricReport { series, milli, window } = report;
        let (kind, object) = series.about?;
        let metric = ObjectMetric { namespace: series.namespace, kind, object, name: series.metric };
        Some(Sample { metric, labels: series.labels, milli, window })
    }

    pub(super) fn into_report(self) -> MetricReport {
        let ObjectMetric { namespace, kind, object, name } = self.metric;
        let series = Series { namespace, metric: name, about: Some((kind, object)), labels: self.labels };
        MetricReport { series, milli: self.milli, window: self.window }
    }
}
