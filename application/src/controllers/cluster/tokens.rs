//! Deletes expired join tokens. Source of the rule: Kubernetes
//! `pkg/controller/bootstrap/tokencleaner.go`.

use crate::client::{DeleteOptions, Write};
use crate::controllers::{Moment, Outcome, Reconciler};
use crate::snapshot::Snapshot;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use std::sync::Arc;
use steersman_domain::ports::Change;
use steersman_domain::{Key, Resource, Secret, Str, Time};

/// The Secret type that stores a join token's hash.
pub const JOIN_TOKEN: &str = "steersman.io/join-token";
/// The key with the expiration time.
pub const EXPIRATION: &str = "expiration";

/// Deletes expired join tokens.
#[derive(Clone, Copy, Debug, Default)]
pub struct JoinTokens;

/// Returns when a join token expires; `None` for other Secrets. A token with an invalid time cannot
/// be used and counts as expired.
fn expires(secret: &Secret) -> Option<Time> {
    let text = || {
        let bytes = STANDARD.decode(secret.data.get(EXPIRATION)?.as_bytes()).ok()?;
        Time::parse(std::str::from_utf8(&bytes).ok()?).ok()
    };
    (secret.kind == Str::new_static(JOIN_TOKEN)).then(|| text().unwrap_or_default())
}

impl Reconciler for JoinTokens {
    fn name(&self) -> &'static str {
        "token-cleaner"
    }

    fn triggers(&self, change: &Change, _: &Snapshot) -> Vec<Key> {
        match change {
            Change::Put { after, .. } if after.typed::<Secret>().is_some_and(|secret| expires(secret).is_some()) => {
                vec![after.key.clone()]
            }
            Change::Put { .. } | Change::Delete { .. } => Vec::new(),
        }
    }

    fn all(&self, snapshot: &Snapshot) -> Vec<Key> {
        let tokens = snapshot.all::<Secret>().filter(|secret| expires(secret).is_some());
        tokens.map(|secret: &Arc<Secret>| secret.key()).collect()
    }

    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, now: Moment) -> Outcome {
        let mut outcome = Outcome::default();
        let Some(secret) = snapshot.get::<Secret>(&key.namespace, &key.name) else { return outcome };
        match expires(secret) {
            Some(at) if at <= now.time => {
                let uid = Some(secret.metadata.uid.clone());
                outcome.writes.push(Write::Delete(key.clone(), DeleteOptions { uid, ..DeleteOptions::default() }));
            }
            Some(at) => outcome.requeue_after(at.since(now.time)),
            None => {}
        }
        outcome
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controllers::garbage::cluster::{Cluster, START};
    use std::time::Duration;
    use steersman_domain::Kind;

    fn secret(name: &str, kind: &str, expiration: &str) -> Secret {
        let mut secret = Secret { kind: kind.into(), ..Secret::default() };
        (secret.metadata.name, secret.metadata.namespace) = (name.into(), "kube-system".into());
        secret.data.insert(EXPIRATION, STANDARD.encode(expiration).into());
        secret
    }

    #[test]
    fn only_expired_tokens_are_deleted() {
        let mut cluster = Cluster::new();
        let soon = START.after(Duration::from_secs(60)).to_string();
        for (name, kind, expiration) in [
            ("soon", JOIN_TOKEN, soon.as_str()),
            ("torn", JOIN_TOKEN, "never"),
            ("other", "Opaque", "1970-01-01T00:00:00Z"),
        ] {
            cluster.put(secret(name, kind, expiration));
        }
        let mut tokens = JoinTokens;
        assert_eq!(cluster.converge(&mut tokens), 1);
        let key = Key::new(Kind::Secret, "kube-system", "soon");
        assert_eq!(tokens.reconcile(&cluster.snapshot, &key, cluster.now).requeue_after, Some(Duration::from_secs(60)));
        cluster.advance(60);
        assert_eq!(cluster.converge(&mut tokens), 1);
        assert_eq!(cluster.names(Kind::Secret, "kube-system"), ["other"]);
    }
}
