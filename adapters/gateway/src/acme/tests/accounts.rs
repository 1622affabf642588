//! The account of the cluster, and what it must not give to a namespace.

use super::authority::refusal;
use super::secret_key;
use super::world::World;
use crate::acme::{AcmeSettings, Dns, with_dns, with_external_account};
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::Write;
use steersman_application::gateway::{ENTRY_NAMESPACE, ISSUED_BY};
use steersman_domain::{Key, Kind, Object, Secret, Str};

const ACCOUNT: &str = "steersman-acme-account";

/// Returns settings in which the namespace `shop` has `*.c.test`.
fn with_wildcard(program: &str) -> AcmeSettings {
    let dns = Dns::by_program(program.into(), vec!["*.c.test=shop".parse().unwrap()], Duration::ZERO);
    with_dns(AcmeSettings::new("https://acme.test/directory"), dns)
}

#[tokio::test(start_paused = true)]
async fn all_namespaces_share_one_account() {
    let world = World::new();
    world.state().owners.insert("b.test", "bank");
    world.attempt_in(&mut world.issuer().await, "shop", "a.test").await;
    world.attempt_in(&mut world.issuer().await, "bank", "b.test").await;
    assert_eq!([world.certificate("shop"), world.certificate("bank")], [Some(1), Some(2)]);
    assert_eq!(world.state().authority.accounts, 1);
}

#[tokio::test(start_paused = true)]
async fn a_namespace_keeps_the_account_of_an_earlier_release_until_it_is_forgotten() {
    let world = World::new();
    let mut issuer = world.issuer().await;
    world.attempt(&mut issuer, "a.test").await;
    let mut own = Secret::clone(&world.secret(ENTRY_NAMESPACE, ACCOUNT).unwrap());
    own.metadata.name = format!("{ACCOUNT}.shop").into();
    world.state().objects.remove(&Key::new(Kind::Secret, ENTRY_NAMESPACE, ACCOUNT));
    world.state().write(Write::Create(Object::Secret(Arc::new(own)))).unwrap();

    world.attempt(&mut issuer, "a.test").await;
    assert_eq!(world.certificate("shop"), Some(2));
    assert_eq!(world.state().authority.accounts, 1);

    world.state().authority.refusals.insert("new", refusal(400, "accountDoesNotExist", None));
    world.attempt(&mut issuer, "a.test").await;
    assert_eq!(world.certificate("shop"), Some(3));
    assert!(world.secret(ENTRY_NAMESPACE, &format!("{ACCOUNT}.shop")).is_none());
}

#[tokio::test(start_paused = true)]
async fn a_namespace_gets_no_certificate_by_the_proof_of_another() {
    // If the finalization fails, the valid authorization stays with the account.
    for is_finalized in [true, false] {
        let world = World::new();
        let mut issuer = world.issuer().await;
        if !is_finalized {
            world.state().authority.refusals.insert("finalize", refusal(500, "serverInternal", None));
        }
        world.attempt_in(&mut issuer, "shop", "a.test").await;
        let has_proof = world.state().authority.authorizations.iter().any(|it| it.status == "valid");
        assert_eq!(has_proof, !is_finalized);

        world.attempt_in(&mut world.issuer().await, "bank", "a.test").await;
        world.assert_event("the hostname must point to a node that is reachable on port 80");
        assert_eq!(world.certificate("bank"), None);
        world.attempt_in(&mut issuer, "shop", "a.test").await;
        world.assert_event("has a new certificate");
    }
}

#[tokio::test(start_paused = true)]
async fn a_name_that_needs_no_proof_needs_the_administrator() {
    let world = World::new();
    world.state().authority.needs_no_proof = true;
    let mut issuer = world.issuer_with(with_wildcard("false")).await;
    world.attempt_in(&mut issuer, "bank", "x.c.test").await;
    world.assert_event("the certificate authority did not ask for proof of control over x.c.test");
    world.attempt_in(&mut issuer, "shop", "x.c.test").await;
    assert_eq!([world.certificate("shop"), world.certificate("bank")], [Some(1), None]);
}

/// It runs in real time, since a paused clock would jump to the timeout while a program runs.
#[tokio::test]
async fn only_the_allowed_namespace_gets_a_wildcard() {
    let world = World::new();
    let mut issuer = world.issuer_with(with_wildcard("true")).await;
    world.attempt_in(&mut issuer, "shop", "*.c.test x.c.test").await;
    world.assert_event("has a new certificate for *.c.test");
    assert_eq!(world.state().authority.orders[0].len(), 1, "the wildcard covers the other name");
    assert!(issuer.records[&secret_key("shop")].txt_records.is_empty());

    world.attempt_in(&mut issuer, "bank", "*.c.test").await;
    world.assert_event("an administrator must allow the wildcard *.c.test");
    assert_eq!(world.state().authority.orders.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn only_a_forgotten_account_is_replaced() {
    let world = World::new();
    let mut issuer = world.issuer().await;
    let thumbprint_entry = || world.secret(ENTRY_NAMESPACE, "gateway.shop.account.acme").unwrap();
    world.attempt(&mut issuer, "a.test").await;
    let first = thumbprint_entry();

    world.state().authority.refusals.insert("new", refusal(403, "unauthorized", None));
    world.attempt(&mut issuer, "a.test").await;
    world.assert_event("unauthorized");
    assert_eq!(world.state().authority.accounts, 1);

    world.state().authority.refusals.insert("new", refusal(400, "accountDoesNotExist", None));
    world.attempt(&mut issuer, "a.test").await;
    assert_eq!(world.certificate("shop"), Some(2));
    let second = thumbprint_entry();
    assert_ne!(second, first);

    world.attempt(&mut issuer, "a.test").await;
    assert_eq!(world.state().authority.accounts, 2);
    assert_eq!(thumbprint_entry(), second, "the new account is stored");
}

#[tokio::test(start_paused = true)]
async fn another_authority_gets_its_own_account_and_is_noted_in_the_secret() {
    let world = World::new();
    let mut issuer = world.issuer().await;
    world.attempt(&mut issuer, "a.test").await;
    world.state().authority.refusals.insert("new", refusal(429, "rateLimited", Some("600000")));
    world.attempt(&mut issuer, "a.test").await;

    let other = "https://other.test/directory";
    let mut issuer = world.issuer_with(AcmeSettings::new(other)).await;
    world.attempt(&mut issuer, "a.test").await;
    assert!(world.state().now.secs() < 60, "the wait of the first authority has ended");
    assert_eq!(world.state().authority.accounts, 2);
    let secret = world.secret("shop", "tls").unwrap();
    assert_eq!(secret.metadata.annotations.get(ISSUED_BY).map(Str::as_str), Some(other));
}

#[tokio::test(start_paused = true)]
async fn a_new_account_is_bound_to_the_external_one() {
    let plain = AcmeSettings::new("https://acme.test/directory");
    for invalid in ["", "not base64"] {
        assert!(with_external_account(plain.clone(), "customer", invalid).is_err(), "{invalid}");
    }
    let settings = with_external_account(plain, "customer", "c2VzYW0=\n").unwrap();
    assert!(!format!("{settings:?}").contains("key"), "{settings:?}");
    let world = World::new();
    world.attempt(&mut world.issuer_with(settings).await, "a.test").await;
    assert!(world.state().authority.registration["externalAccountBinding"]["signature"].is_string());
}
