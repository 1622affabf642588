use super::*;
use crate::{merge_patch, yaml_documents};

const ENTRY: &str = "
issuer: {url: 'https://id.example', audiences: [cluster]}
claimValidationRules: [{claim: hd, requiredValue: example.com}, {expression: claims.exp - claims.nbf <= 600, message: too long}]
claimMappings:
  username: {claim: email, prefix: ''}
  groups: {expression: \"claims.?roles.orValue('').split(',')\"}
  uid: {claim: sub}
  extra: [{key: example.com/tenant, valueExpression: claims.hd}]
userValidationRules: [{expression: \"user.groups.all(g, !g.startsWith('system:'))\", message: reserved}]";

fn changed(value: &Value, patch: &str) -> Value {
    merge_patch(value, &yaml_documents(patch).expect("YAML")[0]).expect("an object")
}

fn read(patch: &str) -> Result<Vec<Authenticator>, String> {
    let entry = changed(&yaml_documents(ENTRY).expect("YAML")[0], patch);
    authenticators(
        &json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AuthenticationConfiguration", "jwt": [entry]}),
    )
}

fn user(patch: &str) -> Result<UserInfo, String> {
    let claims = json!({"iss": "https://id.example", "aud": "cluster", "nbf": 900, "exp": 1100, "sub": "7",
        "email": "ann@example.com", "hd": "example.com", "roles": "dev,ops"});
    read("{issuer: {audienceMatchPolicy: MatchAny}}").expect("valid")[0].user(&changed(&claims, patch), 1000)
}

#[test]
fn claims_and_expressions_make_a_user() {
    let extra = [("example.com/tenant".to_owned(), vec!["example.com".to_owned()])].into();
    let groups = vec!["dev".into(), "ops".into()];
    let expected = UserInfo { username: "ann@example.com".into(), uid: "7".into(), groups, extra };
    assert_eq!(user("{aud: [other, cluster], email_verified: true}"), Ok(expected));
    assert_eq!(user("{roles: null}").map(|user| user.groups.len()), Ok(0));
}

#[test]
fn each_rule_refuses_a_token() {
    for (patch, reason) in [
        ("{iss: 'https://other.example'}", "another issuer"),
        ("{aud: other}", "expected an audience"),
        ("{aud: null}", "expected an audience"),
        ("{exp: 1000}", "expired"),
        ("{exp: null}", "expired"),
        ("{nbf: 1061}", "not valid yet"),
        ("{nbf: '1061'}", "not valid yet"),
        ("{nbf: soon}", "nbf is not a number"),
        ("{nbf: [900]}", "nbf is not a number"),
        ("{exp: '1000'}", "expired"),
        ("{exp: 'inf'}", "exp is not a number"),
        ("{hd: null}", "required claim hd"),
        ("{exp: 9000}", "too long"),
        ("{nbf: null}", "resulted in error"),
        ("{email_verified: 'true'}", "email not verified"),
        ("{email: ''}", "not contain exactly one user name in email"),
        ("{email: 5}", "5 is not a string"),
        ("{roles: 'system:masters'}", "reserved"),
    ] {
        let error = user(patch).expect_err(patch);
        assert!(error.contains(reason), "{patch}: {error}");
    }
}

/// Returns the groups of a token, for a provider that has them in the claim `groups`.
fn groups(patch: &str) -> Result<Vec<String>, String> {
    let rules = "{claimValidationRules: [], claimMappings: {groups: {claim: groups, prefix: '', expression: null}}}";
    let claims = json!({"iss": "https://id.example", "aud": "cluster", "exp": 1100, "email": "ann@example.com",
        "hd": "example.com"});
    read(rules).expect("valid")[0].user(&changed(&claims, patch), 1000).map(|user| user.groups)
}

#[test]
fn a_token_whose_groups_are_elsewhere_is_refused() {
    let error = groups("{_claim_names: {groups: src1}}").expect_err("the groups are unknown");
    assert!(error.contains("groups is a distributed claim"), "{error}");
    assert_eq!(groups("{_claim_names: {groups: src1}, groups: [dev]}"), Ok(vec!["dev".to_owned()]));
    assert_eq!(groups("{_claim_names: {address: src1}}"), Ok(Vec::new()));
}

#[test]
fn times_may_be_strings() {
    assert_eq!(groups("{nbf: '900', exp: '1100.5', groups: dev}"), Ok(vec!["dev".to_owned()]));
}

#[test]
fn a_mistake_in_the_configuration_names_its_field() {
    for (patch, message) in [
        ("{issuer: {url: 'http://id.example'}}", "jwt[0].issuer.url must be an https URL"),
        ("{issuer: {audiences: []}}", "issuer.audiences"),
        ("{issuer: {audiences: [a, b]}}", "audienceMatchPolicy"),
        ("{issuer: {audience: a}}", "unknown field `audience`"),
        ("{claimMappings: {username: null}}", "username needs claim or expression"),
        ("{claimMappings: {username: {prefix: null}}}", "username.prefix"),
        ("{claimMappings: {username: {claim: null, prefix: null, expression: claims.email}}}", "email_verified"),
        ("{claimMappings: {groups: {claim: g}}}", "groups has both"),
        ("{claimMappings: {groups: {expression: user.groups}}}", "groups.expression: compilation failed"),
        (
            "{claimMappings: {extra: [{key: authentication.kubernetes.io/a, valueExpression: claims.a}]}}",
            "extra[0].key",
        ),
        ("{claimValidationRules: [{message: m}]}", "claimValidationRules[0] needs either"),
        ("{userValidationRules: [{expression: '1'}]}", "must evaluate to bool"),
    ] {
        let error = read(patch).expect_err(patch);
        assert!(error.contains(message), "{patch}: {error}");
    }
}
