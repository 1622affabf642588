//! The limits of authorities, as <https://letsencrypt.org/docs/rate-limits/> has them.
//!
//! All namespaces share the account, so each limit counts the charges in all records. Other authorities are spared
//! only failed validations and what they have refused: a private one may well renew a certificate every day.

use super::error::Error;
use super::record::Record;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use steersman_domain::{Key, Str, Time};

/// The failed validations of one name in an hour, after which the authority refuses that name.
const MAX_FAILURES: usize = 5;
/// The new accounts of one address in three hours.
const MAX_REGISTRATIONS: usize = 10;
/// The orders of one account in three hours. One namespace gets half of them.
const MAX_ORDERS: usize = 300;
/// The certificates for one set of names in a week.
const MAX_DUPLICATES: usize = 5;
/// The names in one certificate.
const MAX_NAMES: usize = 100;

/// Something that an authority counts. A set of names is given by its digest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Action {
    Registration,
    Order,
    /// A validation of this name that has failed, or whose result is unknown.
    FailedValidation(Str),
    /// A certificate for this set of names.
    Certificate(Str),
    /// A `Retry-After` for this set of names.
    Refusal(Str),
    /// A `Retry-After` that concerns all orders.
    Outage,
}

/// An action, and the time at which it no longer counts.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Charge {
    pub(super) action: Action,
    pub(super) until: Time,
}

/// The charges that count for an attempt.
pub(super) struct Limits<'a> {
    pub(super) own: &'a Record,
    pub(super) others: &'a BTreeMap<Key, Record>,
    pub(super) now: Time,
    pub(super) is_lets_encrypt: bool,
}

impl Limits<'_> {
    /// Checks that the authority would accept an order for the names of the record.
    pub(super) fn check_order(&self, names: &[Str]) -> Result<(), Error> {
        let namespace = Some(self.own.namespace.as_str());
        self.check(&Action::Outage, None, 1, "the certificate authority asked to pause all orders")?;
        let refusal = Action::Refusal(self.own.names.clone());
        self.check(&refusal, None, 1, "the certificate authority asked to pause orders for these names")?;
        for name in names {
            // The last validation of an hour is left to a namespace that has not failed. So a namespace that orders
            // the name of another one cannot get that name blocked.
            let failure = Action::FailedValidation(name.clone());
            let has_failed = !self.ends(&failure, namespace).is_empty();
            let max = if has_failed { MAX_FAILURES - 1 } else { MAX_FAILURES };
            self.check(&failure, None, max, &format!("validation of {name} failed {max} times in an hour"))?;
        }
        if !self.is_lets_encrypt {
            return Ok(());
        }
        if names.len() > MAX_NAMES {
            return Err(Error::TooManyNames(MAX_NAMES));
        }
        let reason = format!("Let's Encrypt issues at most {MAX_DUPLICATES} certificates per week for the same names");
        self.check(&Action::Certificate(self.own.names.clone()), None, MAX_DUPLICATES, &reason)?;
        let reason = format!(
            "Let's Encrypt allows {MAX_ORDERS} orders every three hours, and one namespace may use half of them"
        );
        self.check(&Action::Order, namespace, MAX_ORDERS / 2, &reason)?;
        self.check(&Action::Order, None, MAX_ORDERS, &reason)
    }

    pub(super) fn check_registration(&self) -> Result<(), Error> {
        if !self.is_lets_encrypt {
            return Ok(());
        }
        let reason = format!("Let's Encrypt allows {MAX_REGISTRATIONS} new accounts every three hours");
        self.check(&Action::Registration, None, MAX_REGISTRATIONS, &reason)
    }

    /// Checks that fewer than `max` charges for an action count, in one namespace or in all.
    fn check(&self, action: &Action, namespace: Option<&str>, max: usize, reason: &str) -> Result<(), Error> {
        match self.ends(action, namespace).get(max - 1) {
            Some(&until) => Err(Error::Limit { reason: reason.to_owned(), until }),
            None => Ok(()),
        }
    }

    /// Returns the ends of the charges for an action that still count, the latest first.
    fn ends(&self, action: &Action, namespace: Option<&str>) -> Vec<Time> {
        let mut ends = Vec::new();
        for record in self.others.values().chain([self.own]) {
            if namespace.is_none_or(|namespace| record.namespace == namespace) {
                let charges = record.charges.iter().filter(|it| it.action == *action && it.until > self.now);
                ends.extend(charges.map(|charge| charge.until));
            }
        }
        ends.sort_unstable();
        ends.reverse();
        ends
    }
}
