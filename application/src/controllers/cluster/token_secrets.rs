//! Fills Secrets of the type `kubernetes.io/service-account-token` with a token that is valid as
//! long as the Secret and its service account exist. A Secret that has a token stays unchanged,
//! except that it gets a new one in each stage of a replacement of the cluster's authority.

use super::api_access::ApiBoard;
use crate::authority::{CERTIFICATES, announcement};
use crate::client::{Part, Write};
use crate::controllers::{Moment, Outcome, Reconciler};
use crate::service_account::Claims;
use crate::snapshot::Snapshot;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use std::sync::Arc;
use steersman_domain::ports::Change;
use steersman_domain::{Key, Kind, Resource, Secret, ServiceAccount, Str};

/// The type of the Secrets.
pub const TOKEN_SECRET: &str = "kubernetes.io/service-account-token";
const ACCOUNT_NAME: &str = "kubernetes.io/service-account.name";
const ACCOUNT_UID: &str = "kubernetes.io/service-account.uid";
const TOKEN_KEY: &str = "token";

/// The controller of token Secrets. It does nothing unless the board has a signer.
#[derive(Clone, Debug)]
pub struct TokenSecrets(pub Arc<ApiBoard>);

impl TokenSecrets {
    /// Returns the name of the service account whose token a Secret lacks.
    fn wanted_account<'a>(&self, secret: &'a Secret) -> Option<&'a Str> {
        if secret.kind != TOKEN_SECRET || secret.immutable == Some(true) || secret.metadata.is_deleting() {
            return None;
        }
        let lacks_token = secret.data.get(TOKEN_KEY).is_none_or(|token| token.is_empty());
        if lacks_token || self.is_of_former_stage(secret) {
            secret.metadata.annotations.get(ACCOUNT_NAME)
        } else {
            None
        }
    }

    /// Returns whether a Secret was filled before the last change of the authority, or is restored from that time.
    fn is_of_former_stage(&self, secret: &Secret) -> bool {
        let Some((signer, stored)) = self.0.signer().zip(secret.data.get(CERTIFICATES)) else { return false };
        let was_filled_here = secret.metadata.annotations.contains_key(ACCOUNT_UID);
        was_filled_here && stored.as_str() != STANDARD.encode(signer.authority().as_bytes())
    }
}

impl Reconciler for TokenSecrets {
    fn name(&self) -> &'static str {
        "serviceaccount-token-controller"
    }

    fn triggers(&self, change: &Change, snapshot: &Snapshot) -> Vec<Key> {
        let Change::Put { after, .. } = change else { return Vec::new() };
        if after.key.kind == Kind::ConfigMap && after.key == announcement() {
            return self.all(snapshot);
        }
        if after.key.kind == Kind::ServiceAccount {
            let secrets = snapshot.in_namespace::<Secret>(&after.key.namespace);
            let waiting = secrets.filter(|secret| self.wanted_account(secret) == Some(&after.key.name));
            return waiting.map(|secret| secret.key()).collect();
        }
        let is_waiting = after.typed::<Secret>().is_some_and(|secret| self.wanted_account(secret).is_some());
        if is_waiting { vec![after.key.clone()] } else { Vec::new() }
    }

    fn all(&self, snapshot: &Snapshot) -> Vec<Key> {
        let waiting = snapshot.all::<Secret>().filter(|secret| self.wanted_account(secret).is_some());
        waiting.map(|secret| secret.key()).collect()
    }

    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, now: Moment) -> Outcome {
        let mut outcome = Outcome::default();
        let Some(secret) = snapshot.get::<Secret>(&key.namespace, &key.name) else { return outcome };
        let (Some(name), Some(signer)) = (self.wanted_account(secret), self.0.signer()) else {
            return outcome;
        };
        let Some(account) = snapshot.get::<ServiceAccount>(&key.namespace, name) else {
            outcome.why.push(format!("{key} has no token yet: waiting for the service account {name} to be created"));
            return outcome;
        };
        let mut claims = Claims::new(&account.metadata, secret.metadata.uid.clone(), now.time);
        claims.objects.secret = Some((&secret.metadata).into());
        let mut filled = Secret::clone(secret);
        filled.metadata.annotations.insert(ACCOUNT_UID, account.metadata.uid.0.clone());
        let data = [
            (TOKEN_KEY, signer.sign(&claims)),
            (CERTIFICATES, signer.authority()),
            ("namespace", key.namespace.clone()),
        ];
        for (name, value) in data {
            filled.data.insert(name, STANDARD.encode(value.as_bytes()).into());
        }
        outcome.writes.push(Write::Update(Secret::into_object(Arc::new(filled)), Part::Main));
        outcome
    }
}
