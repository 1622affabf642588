//! The Events about attempts. Repeated results for one Secret are one Event with a count.

use super::error::Error;
use super::record::{DesiredCertificate, Record, digest};
use super::secrets::write_options;
use std::sync::Arc;
use steersman_application::client::{ApiError, Client, Part};
use steersman_application::gateway::Source;
use steersman_domain::{Event, Key, Kind, Object, ObjectReference, Str, Time};

/// The names that a message lists.
const MAX_LISTED_NAMES: usize = 10;

fn listed(names: &[Str]) -> String {
    if names.len() <= MAX_LISTED_NAMES {
        return names.join(", ");
    }
    format!("{} and {} more", names[..MAX_LISTED_NAMES].join(", "), names.len() - MAX_LISTED_NAMES)
}

/// Records the result of an attempt for the object that has asked for it.
pub(super) async fn report(
    client: &dyn Client,
    wanted: &DesiredCertificate,
    record: &Record,
    error: Option<&Error>,
    now: Time,
) -> Result<(), ApiError> {
    let Source { kind, namespace, name } = wanted.source.clone();
    let uid = client.get(&wanted.source.key()).await.map(|stored| stored.object.meta().uid.clone()).unwrap_or_default();
    let now = Some(now.truncated());
    let mut event = Event { first_timestamp: now, last_timestamp: now, count: 1, ..Event::default() };
    let names = listed(&wanted.names);
    if let Some(error) = error {
        event.kind = "Warning".into();
        event.reason = "CertificateFailed".into();
        event.message = format!("no certificate for {names}: {error}; next attempt at {}", record.next).into();
        // An Event expires after an hour, and the next attempt may come a day later.
        event.count = record.streak.max(1).try_into().unwrap_or(i32::MAX);
    } else {
        event.kind = "Normal".into();
        event.reason = "CertificateIssued".into();
        event.message = format!("Secret {} has a new certificate for {names}", record.secret).into();
    }
    let subject = digest(&format!("{} {uid} {} {}", wanted.source, record.secret, event.reason));
    let key = Key::new(Kind::Event, &namespace, &format!("certificate.{subject}"));
    event.metadata.namespace = key.namespace.clone();
    event.metadata.name = key.name.clone();
    event.source.component = "acme".into();
    event.involved_object = ObjectReference { kind, namespace, name, uid, ..ObjectReference::default() };

    let old = client.get(&key).await.ok().and_then(|stored| stored.typed::<Event>().cloned());
    if let Some(old) = old {
        event.metadata = old.metadata.clone();
        event.first_timestamp = old.first_timestamp;
        event.count = event.count.max(old.count.saturating_add(1));
        client.update(Object::Event(Arc::new(event)), Part::Main, &write_options()).await?;
    } else {
        client.create(Object::Event(Arc::new(event)), &write_options()).await?;
    }
    Ok(())
}
