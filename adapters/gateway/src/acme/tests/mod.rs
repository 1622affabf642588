//! Tests the orders against an authority and an API in memory.

mod accounts;
mod authority;
mod certificates;
mod waits;
mod world;

use super::issuer::Issuer;
use super::record::DesiredCertificate;
use super::secrets::value;
use std::collections::BTreeSet;
use steersman_application::gateway::Source;
use steersman_domain::ports::Clock as _;
use steersman_domain::{Key, Kind, Str};
use world::World;

fn ingress(namespace: &str) -> Source {
    Source { kind: "Ingress".into(), namespace: namespace.into(), name: "web".into() }
}

/// Returns a request for names that are separated by spaces.
fn wanted(namespace: &str, names: &str) -> DesiredCertificate {
    DesiredCertificate::new(&BTreeSet::from_iter(names.split(' ').map(Str::from)), ingress(namespace), 0)
}

fn secret_key(namespace: &str) -> Key {
    Key::new(Kind::Secret, namespace, "tls")
}

impl World {
    /// Makes an attempt for the Secret `tls` once it is due, and returns the seconds until the next attempt.
    async fn attempt_in(&self, issuer: &mut Issuer, namespace: &str, names: &str) -> u64 {
        let key = secret_key(namespace);
        let wanted = wanted(namespace, names);
        if let Some(record) = issuer.records.get(&key) {
            self.advance(record.due(&wanted).since(self.now()));
        }
        Box::pin(issuer.attempt(&key, &wanted)).await;
        issuer.records[&key].next.since(self.now()).as_secs()
    }

    async fn attempt(&self, issuer: &mut Issuer, names: &str) -> u64 {
        self.attempt_in(issuer, "shop", names).await
    }

    /// Returns the number of the certificate in the Secret `tls`, counted from 1.
    fn certificate(&self, namespace: &str) -> Option<usize> {
        let secret = self.secret(namespace, "tls")?;
        Some(serde_json::from_slice(&value(&secret, "tls.crt")).unwrap())
    }

    #[track_caller]
    fn assert_event(&self, text: &str) {
        let message = self.state().last_event.message.clone();
        assert!(message.contains(text), "{message}");
    }
}
