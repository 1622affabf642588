//! The Secrets that the ACME client writes: certificates, accounts, thumbprints and records.

use super::error::Error;
use super::record::{Record, digest};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use std::collections::BTreeMap;
use std::sync::Arc;
use steersman_application::client::{ApiError, Client, DeleteOptions, Part, Selection, WriteOptions};
use steersman_application::gateway::{ENTRY_NAMESPACE, Entry, ISSUED_BY, Source, all_entries};
use steersman_domain::selector::{FieldRequirement, FieldSelector};
use steersman_domain::{Key, Kind, Object, Resource as _, Secret, Str};

/// The Secret type that the gateway uses to record its ACME orders. It is separate from the type for route entries,
/// which nodes can read.
const RECORD_TYPE: &str = "steersman.io/acme-order";
const RECORD_KEY: &str = "record";

pub(super) fn write_options() -> WriteOptions {
    WriteOptions { field_manager: "acme".into(), ..WriteOptions::default() }
}

/// Returns the key of the Secret with the record for another Secret.
pub(super) fn record_key(target: &Key) -> Key {
    let name = format!("steersman-acme-order.{}.{}", target.namespace, digest(&target.name));
    Key::new(Kind::Secret, ENTRY_NAMESPACE, &name)
}

/// Returns a value of a Secret, or no bytes if it has no such value.
pub(super) fn value(secret: &Secret, key: &str) -> Vec<u8> {
    secret.data.get(key).and_then(|encoded| STANDARD.decode(encoded.as_bytes()).ok()).unwrap_or_default()
}

/// Returns whether a Secret has the entry with the thumbprint of some namespace.
fn is_thumbprint(key: &Key) -> bool {
    key.name.split('.').nth(1).is_some_and(|namespace| Source::of_account(namespace).entry_key() == *key)
}

/// The Secrets for one authority.
pub(super) struct Secrets {
    pub(super) client: Arc<dyn Client>,
    pub(super) directory: Str,
}

impl Secrets {
    /// Returns a Secret, if it exists.
    pub(super) async fn get(&self, key: &Key) -> Result<Option<Arc<Secret>>, ApiError> {
        match self.client.get(key).await {
            Err(ApiError::NotFound(_)) => Ok(None),
            found => found.map(|stored| stored.typed::<Secret>().cloned()),
        }
    }

    /// Returns whether a Secret was written for this authority.
    pub(super) fn is_current(&self, secret: &Secret) -> bool {
        secret.metadata.annotations.get(ISSUED_BY) == Some(&self.directory)
    }

    pub(super) async fn delete(&self, key: &Key) -> Result<(), ApiError> {
        match self.client.delete_as(key, &DeleteOptions::default(), &write_options()).await {
            Ok(_) | Err(ApiError::NotFound(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Creates a Secret, or replaces the data of one that was written here.
    async fn store(&self, mut new: Secret) -> Result<(), Error> {
        let old = self.get(&new.key()).await?;
        if let Some(old) = &old {
            old.metadata.annotations.get(ISSUED_BY).ok_or(Error::ForeignSecret)?;
            new = Secret { data: new.data, ..Secret::clone(old) };
        }
        new.metadata.annotations.insert(ISSUED_BY, self.directory.clone());
        let new = Object::Secret(Arc::new(new));
        match old {
            Some(_) => self.client.update(new, Part::Main, &write_options()).await?,
            None => self.client.create(new, &write_options()).await?,
        };
        Ok(())
    }

    pub(super) async fn store_data(&self, key: &Key, kind: &str, data: &[(&str, String)]) -> Result<(), Error> {
        let mut secret = Secret { kind: kind.into(), ..Secret::default() };
        secret.metadata.namespace = key.namespace.clone();
        secret.metadata.name = key.name.clone();
        secret.data = data.iter().map(|(name, text)| (*name, Str::from(STANDARD.encode(text)))).collect();
        self.store(secret).await
    }

    pub(super) async fn save(&self, record: &Record) -> Result<(), Error> {
        let json = serde_json::to_string(record).expect("a record has only text keys");
        self.store_data(&record_key(&record.target()), RECORD_TYPE, &[(RECORD_KEY, json)]).await
    }

    /// Returns the stored records, by the Secrets for their certificates.
    pub(super) async fn records(&self) -> Result<BTreeMap<Key, Record>, ApiError> {
        let of_type = FieldRequirement { path: "type".into(), value: RECORD_TYPE.into(), equal: true };
        let page = self.client.list(&Selection { fields: FieldSelector(vec![of_type]), ..all_entries() }).await?;
        let mut records = BTreeMap::new();
        for secret in page.items.iter().filter_map(|stored| stored.typed::<Secret>()) {
            let Ok(mut record) = serde_json::from_slice::<Record>(&value(secret, RECORD_KEY)) else {
                tracing::warn!(secret = %secret.metadata.name, "ignoring an ACME order whose state is unreadable");
                continue;
            };
            // The waits and the orders of another authority mean nothing to this one.
            if !self.is_current(secret) {
                let txt_records = std::mem::take(&mut record.txt_records);
                record = Record::new(&record.target());
                record.txt_records = txt_records;
            }
            records.insert(record.target(), record);
        }
        Ok(records)
    }

    /// Lets the gateways respond to the challenges of this namespace and of no other. Returns whether that is a change.
    ///
    /// All namespaces have the same thumbprint. If the gateways responded for the owner of a name while another
    /// namespace orders that name, they would prove it for the other namespace.
    pub(super) async fn publish_thumbprint(&self, namespace: &str, thumbprint: &str) -> Result<bool, Error> {
        let source = Source::of_account(namespace);
        let entry = Entry { source, thumbprint: Some(thumbprint.into()), ..Entry::default() }.encode(&[]);
        let own = entry.key();
        let mut is_changed = false;
        for stored in self.client.list(&all_entries()).await?.items {
            if stored.key != own && is_thumbprint(&stored.key) {
                self.delete(&stored.key).await?;
                is_changed = true;
            }
        }
        if self.get(&own).await?.is_none_or(|old| old.data != entry.data) {
            self.store(entry).await?;
            is_changed = true;
        }
        Ok(is_changed)
    }
}
