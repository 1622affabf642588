//! The delays between attempts, and the limits of authorities.

use super::authority::refusal;
use super::world::World;
use super::{ingress, secret_key, wanted};
use crate::acme::AcmeSettings;
use crate::acme::limits::{Action, Limits};
use crate::acme::periods::{DAY, HOUR, THREE_HOURS};
use crate::acme::record::{DesiredCertificate, Record};
use crate::acme::secrets::record_key;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::Write;
use steersman_application::gateway::{Entry, Order, ServiceRef};
use steersman_domain::ports::Clock as _;
use steersman_domain::{Kind, Object, Str, Time};

const MINUTE: Duration = Duration::from_secs(60);

impl World {
    /// Publishes the entry of an Ingress that wants a name in each of these Secrets.
    fn order(&self, namespace: &str, name: &str, secrets: &[&str]) {
        let mut entry = Entry { source: ingress(namespace), ..Entry::default() };
        for secret in secrets {
            let at = ServiceRef::of_ingresses(80);
            entry.orders.push(Order { secret: (*secret).into(), hosts: vec![name.into()], at });
        }
        self.state().write(Write::Create(Object::Secret(Arc::new(entry.encode(&[]))))).unwrap();
    }

    /// Runs a new leader for some time.
    async fn lead_for(&self, duration: Duration) {
        let end = self.now().after(duration);
        let _stopped = tokio::time::timeout(duration, Box::pin(self.issuer().await.run())).await;
        self.advance(end.since(self.now()));
    }

    fn failures(&self) -> usize {
        self.state().authority.failures.len()
    }
}

#[tokio::test(start_paused = true)]
async fn failed_orders_back_off_to_one_a_day_and_failed_writes_to_one_an_hour() {
    let world = World::new();
    for expected in [5, 20, 80, 320, 1280, 5120, 20_480, 81_920, 86_400, 86_400] {
        world.state().authority.refusals.insert("new", refusal(400, "rejectedIdentifier", None));
        assert_eq!(world.attempt(&mut world.issuer().await, "a.test").await, expected);
    }
    world.state().full_namespace = Some("shop");
    for expected in [5, 20, 80, 320, 1280, 3600, 3600] {
        assert_eq!(world.attempt(&mut world.issuer().await, "a.test").await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_delay_of_a_failure_ends_with_a_change_of_names_or_a_new_object() {
    let world = World::new();
    let mut issuer = world.issuer().await;
    let requests = [
        wanted("shop", "a.test"),
        wanted("shop", "b.test"),
        DesiredCertificate { created: 1, ..wanted("shop", "a.test") },
    ];
    let waits = |record: &Record| requests.each_ref().map(|wanted| record.due(wanted) > world.now());
    world.state().authority.refusals.insert("new", refusal(400, "rejectedIdentifier", None));
    world.attempt(&mut issuer, "a.test").await;
    assert_eq!(waits(&issuer.records[&secret_key("shop")]), [true, false, false]);
    world.attempt(&mut issuer, "a.test").await;
    assert_eq!(waits(&issuer.records[&secret_key("shop")]), [true, true, true]);
}

#[tokio::test(start_paused = true)]
async fn retry_after_is_obeyed_for_up_to_a_week() {
    for (status, header, expected) in [
        (429, "10800", 10_800),
        (503, "60", 60),
        (429, "1", 5),
        (429, "soon", 5),
        (429, "18446744073709551615", 604_800),
        (429, "Fri, 31 Dec 1999 23:59:59 GMT", 5),
        (429, "Fri, 31 Dec 9999 23:59:59 GMT", 604_800),
    ] {
        let world = World::new();
        world.state().authority.refusals.insert("new", refusal(status, "rateLimited", Some(header)));
        assert_eq!(world.attempt(&mut world.issuer().await, "a.test").await, expected, "{header}");
        world.assert_event("not now");
        world.assert_event(&format!("; next attempt at {}", world.now().after(Duration::from_secs(expected))));
    }
}

#[tokio::test(start_paused = true)]
async fn retry_after_holds_the_orders_that_it_concerns_also_after_a_restart() {
    for (resource, status, holds_all) in [("new", 429, false), ("new", 503, true), ("account", 429, true)] {
        let world = World::new();
        world.state().owners.insert("b.test", "bank");
        world.state().authority.refusals.insert(resource, refusal(status, "rateLimited", Some("10800")));
        world.attempt(&mut world.issuer().await, "a.test").await;
        let requests = world.state().authority.requests;

        let mut issuer = world.issuer().await;
        assert_eq!(world.attempt_in(&mut issuer, "third", "a.test").await, 10_800);
        assert_eq!(world.state().authority.requests, requests);
        assert!(!world.state().objects.contains_key(&record_key(&secret_key("third"))), "it has nothing to store");
        world.attempt_in(&mut issuer, "bank", "b.test").await;
        assert_eq!(world.certificate("bank").is_none(), holds_all, "{status} for {resource}");
    }
}

#[tokio::test(start_paused = true)]
async fn failed_validations_back_off_across_restarts_and_are_one_event() {
    let world = World::new();
    world.order("shop", "elsewhere.test", &["tls"]);
    for _ in 0..6 {
        world.lead_for(10 * MINUTE).await;
    }
    assert_eq!(world.failures(), 4);
    world.lead_for(DAY).await;
    assert_eq!(world.failures(), 7);
    world.lead_for(3 * DAY).await;
    assert_eq!(world.failures(), 10);

    let state = world.state();
    assert_eq!(state.objects.keys().filter(|key| key.kind == Kind::Event).count(), 1);
    assert_eq!(state.last_event.count, 10);
    assert!(state.last_event.first_timestamp < state.last_event.last_timestamp);
}

#[tokio::test(start_paused = true)]
async fn a_validation_that_fails_at_once_has_the_same_delays_and_advice() {
    let world = World::new();
    world.state().authority.is_quick = true;
    for expected in [10, 120, 900] {
        assert_eq!(world.attempt(&mut world.issuer().await, "elsewhere.test").await, expected);
        world.assert_event("the hostname must point to a node that is reachable on port 80");
    }
}

#[tokio::test(start_paused = true)]
async fn a_name_fails_four_times_an_hour_in_all_secrets_and_its_owner_keeps_the_fifth() {
    let world = World::new();
    world.order("bank", "a.test", &["one", "two", "three", "four", "five", "six"]);
    world.lead_for(50 * MINUTE).await;
    assert_eq!(world.failures(), 4);
    world.assert_event("validation of a.test failed 4 times in an hour");
    world.attempt(&mut world.issuer().await, "a.test").await;
    assert_eq!(world.certificate("shop"), Some(1));
}

#[tokio::test(start_paused = true)]
async fn a_name_without_an_address_is_ordered_when_it_gets_one() {
    let world = World::new();
    world.state().unknown_names.insert("new.test");
    world.order("shop", "new.test", &["tls"]);
    world.lead_for(50 * MINUTE).await;
    assert_eq!(world.failures(), 2);
    world.assert_event("new.test has no address yet");
    world.lead_for(DAY).await;

    world.state().unknown_names.clear();
    world.state().owners.insert("new.test", "shop");
    world.lead_for(Duration::from_secs(5)).await;
    assert_eq!(world.certificate("shop"), Some(1));
}

#[tokio::test(start_paused = true)]
async fn only_lets_encrypt_is_spared_a_sixth_duplicate() {
    for (directory, expected) in [("acme-v02.api.letsencrypt.org", 5), ("acme.test", 6)] {
        let world = World::new();
        let settings = AcmeSettings::new(format!("https://{directory}/directory"));
        for _ in 0..6 {
            world.attempt(&mut world.issuer_with(settings.clone()).await, "a.test").await;
        }
        assert_eq!(world.certificate("shop"), Some(expected));
        world.attempt(&mut world.issuer_with(settings).await, "a.test").await;
        assert_eq!(world.certificate("shop"), Some(expected + 1), "it waits until a certificate is a week old");
    }
}

fn charged(namespace: &str, action: &Action, count: usize) -> Record {
    let mut record = Record::new(&secret_key(namespace));
    for _ in 0..count {
        record.charge(action.clone(), Time::default(), THREE_HOURS);
    }
    record
}

#[test]
fn orders_accounts_and_names_have_the_limits_of_lets_encrypt() {
    let now = Time::default();
    for (own, other, is_admitted) in [(149, 150, true), (150, 0, false), (1, 299, false)] {
        let own = charged("shop", &Action::Order, own);
        let others = BTreeMap::from([(secret_key("bank"), charged("bank", &Action::Order, other))]);
        let limits = Limits { own: &own, others: &others, now, is_lets_encrypt: true };
        assert_eq!(limits.check_order(&[]).is_ok(), is_admitted, "with {other} of others");
        let later = Limits { now: now.after(THREE_HOURS), ..limits };
        assert!(later.check_order(&vec![Str::from("a.test"); 100]).is_ok());
        assert!(later.check_order(&vec![Str::from("a.test"); 101]).is_err());
    }
    for (accounts, is_admitted) in [(9, true), (10, false)] {
        let own = charged("shop", &Action::Registration, accounts);
        let limits = Limits { own: &own, others: &BTreeMap::new(), now, is_lets_encrypt: true };
        assert_eq!(limits.check_registration().is_ok(), is_admitted);
    }
}

#[tokio::test(start_paused = true)]
async fn namespaces_take_turns() {
    let world = World::new();
    world.state().owners.insert("b.test", "bank");
    world.order("bank", "b.test", &["one", "two", "three"]);
    world.order("shop", "a.test", &["tls"]);
    world.lead_for(Duration::from_secs(6)).await;
    assert_eq!(world.certificate("shop"), Some(2));
}

#[tokio::test(start_paused = true)]
async fn a_record_is_deleted_when_it_neither_counts_nor_is_wanted() {
    let world = World::new();
    world.attempt(&mut world.issuer().await, "a.test").await;
    let is_stored = || world.state().objects.contains_key(&record_key(&secret_key("shop")));
    world.lead_for(6 * DAY).await;
    assert!(is_stored());
    world.lead_for(DAY + 2 * HOUR).await;
    assert!(!is_stored());
}

#[tokio::test(start_paused = true)]
async fn a_wait_ends_with_a_jump_forward_and_keeps_its_length_after_a_jump_back() {
    for (jump, rest) in [(86_400, MINUTE), (-400 * 86_400, HOUR)] {
        let world = World::new();
        world.jump(1000 * 86_400);
        world.state().authority.refusals.insert("new", refusal(429, "rateLimited", Some("3600")));
        world.order("shop", "a.test", &["tls"]);
        let observe = async {
            tokio::time::sleep(10 * MINUTE).await;
            world.jump(jump);
            tokio::time::sleep(rest - MINUTE.max(rest / 4)).await;
            assert!(world.secret("shop", "tls").is_none(), "{jump}");
            tokio::time::sleep(MINUTE.max(rest / 4)).await;
            assert!(world.secret("shop", "tls").is_some(), "{jump}");
        };
        tokio::select! {
            biased;
            () = observe => {}
            () = Box::pin(world.issuer().await.run()) => panic!("it runs until it is dropped"),
        }
    }
}
