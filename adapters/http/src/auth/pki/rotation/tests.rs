use super::*;
use crate::auth::pki::validity;
use std::fs;
use std::sync::Arc;
use steersman_domain::testing::ManualClock;

const STAGES: [Stage; 3] = [Stage::Trusting, Stage::Issuing, Stage::Single];

fn enter(authority: &Authority, stage: Stage) -> StageKeys {
    let keys = authority.keys_for(stage, true).expect("the stage is the next one");
    authority.enter(&keys).expect("the keys are stored");
    keys
}

fn issue(authority: &Authority) -> Issue {
    let identity = authority.client("ann", "team").expect("issued");
    Issue::of(&each_certificate(&identity.certificate).next().expect("a certificate")).expect("valid")
}

#[test]
fn every_stage_survives_a_restart_with_the_authority_of_the_members() {
    let directory = tempfile::tempdir().expect("a directory");
    let members = directory.path().join(MEMBERS_DIRECTORY);
    fs::create_dir(&members).expect("created");
    let first_of_members = Authority::open(&members).expect("created").fingerprint();
    let authority = Authority::open(directory.path()).expect("created");
    let old = authority.fingerprint();
    for stage in STAGES {
        enter(&authority, stage);
        let reopened = Authority::open(directory.path()).expect("opened");
        assert_eq!((reopened.stage(), reopened.certificate()), (stage, authority.certificate()));
        assert_eq!(fs::read_to_string(directory.path().join("ca.crt")).expect("read"), authority.certificate());
        assert_eq!(authority.fingerprint() == old, stage == Stage::Trusting);
        assert_eq!(authority.trusts(&old), stage != Stage::Single);
        let of_members = Authority::open(&members).expect("opened");
        assert_eq!((of_members.stage(), of_members.trusts(&first_of_members)), (stage, stage != Stage::Single));
    }
    assert!(!directory.path().join("ca.rotation").exists(), "the old key is gone");
}

#[test]
fn no_stage_is_skipped_or_undone_and_each_can_be_repeated() {
    let authority = Authority::generate().expect("created");
    assert!(matches!(authority.keys_for(Stage::Issuing, false), Err(RotationError::NotBegun)));
    let trusting = enter(&authority, Stage::Trusting);
    let certificates = authority.certificate();
    enter(&authority, Stage::Trusting);
    assert_eq!((authority.certificate(), authority.generation()), (certificates, 1));
    assert!(matches!(authority.keys_for(Stage::Single, false), Err(RotationError::NotSwitched)));
    let issuing = enter(&authority, Stage::Issuing);
    assert!(matches!(authority.keys_for(Stage::Trusting, false), Err(RotationError::Unfinished)));
    assert!(matches!(authority.enter(&trusting), Err(RotationError::OutOfOrder)));
    enter(&authority, Stage::Single);
    let foreign = Authority::generate().expect("created").keys_for(Stage::Trusting, false).expect("keys");
    for keys in [trusting, issuing, foreign] {
        assert!(matches!(authority.enter(&keys), Err(RotationError::OutOfOrder)));
    }
}

#[test]
fn a_client_is_outdated_until_it_has_a_certificate_of_the_present_stage() {
    use CredentialStatus::{Current, Outdated, Retired};
    let clock = Arc::new(ManualClock::default());
    let authority = Authority::generate().expect("created").with_clock(clock.clone());
    let mut issues = vec![issue(&authority)];
    let expected: [&[CredentialStatus]; 3] =
        [&[Outdated, Current], &[Outdated, Outdated, Current], &[Retired, Retired, Current, Current]];
    for (stage, expected) in STAGES.into_iter().zip(expected) {
        clock.set(10);
        enter(&authority, stage);
        issues.push(issue(&authority));
        assert_eq!(issues.iter().map(|issue| authority.status_of(issue)).collect::<Vec<_>>(), expected);
    }
    let foreign = issue(&Authority::generate().expect("created"));
    assert_eq!(Authority::generate().expect("created").status_of(&foreign), Current, "TLS decides about others");
}

#[test]
fn an_expired_authority_is_replaced_by_one_that_names_its_predecessors() {
    let clock = Arc::new(ManualClock::default());
    let authority = Authority::generate().expect("created").with_clock(clock.clone());
    let mut all = vec![authority.fingerprint()];
    for _ in 0..2 {
        let (_, end) = validity(authority.certificate()).expect("valid");
        clock.set(end.secs() + 1 - authority.now().unix_timestamp());
        for stage in STAGES {
            enter(&authority, stage);
        }
        let (from, until) = validity(authority.certificate()).expect("valid");
        assert_eq!((from, until.since(end).as_secs() / 86_400), (Time::from_secs(0), 3650));
        all.push(authority.fingerprint());
        assert_eq!(lineage(authority.certificate()), all);
    }
}
