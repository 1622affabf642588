//! The JWT authenticators of an `AuthenticationConfiguration`: from the claims of an ID token to a user.
//! The signature is checked elsewhere.

use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use steersman_cel::{Expression, ResultType};

/// Tolerance for a provider whose clock is ahead, as in Kubernetes.
const MAX_CLOCK_SKEW_SECS: f64 = 60.0;

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Configuration {
    api_version: String,
    kind: String,
    #[serde(default)]
    jwt: Vec<Value>,
    #[serde(default)]
    anonymous: Value,
}

/// A provider, and the rules for its tokens.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct Authenticator {
    /// The provider.
    pub issuer: Issuer,
    #[serde(default)]
    claim_validation_rules: Vec<Rule>,
    claim_mappings: Mappings,
    #[serde(default)]
    user_validation_rules: Vec<Rule>,
}

/// An OpenID Connect provider.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Issuer {
    /// The claim `iss` of its tokens.
    pub url: String,
    #[serde(rename = "discoveryURL")]
    discovery_url: String,
    /// Certificates as PEM; empty for those of the system.
    pub certificate_authority: String,
    audiences: Vec<String>,
    audience_match_policy: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct Rule {
    claim: String,
    required_value: String,
    expression: Source,
    message: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Mappings {
    username: Mapping,
    groups: Mapping,
    uid: Mapping,
    extra: Vec<Extra>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Mapping {
    claim: String,
    prefix: Option<String>,
    expression: Source,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Extra {
    key: String,
    value_expression: Source,
}

/// An optional CEL expression.
#[derive(Debug, Default, Deserialize)]
#[serde(transparent)]
struct Source {
    text: String,
    #[serde(skip)]
    compiled: Option<Expression>,
}

/// The user of a token.
#[derive(Debug, PartialEq, Eq)]
pub struct UserInfo {
    /// The name.
    pub username: String,
    /// The UID, or empty.
    pub uid: String,
    /// The groups.
    pub groups: Vec<String>,
    /// Further attributes.
    pub extra: BTreeMap<String, Vec<String>>,
}

fn require(holds: bool, message: &str) -> Result<(), String> {
    if holds { Ok(()) } else { Err(message.to_owned()) }
}

/// Returns the authenticators of a configuration.
///
/// # Errors
/// The first mistake, with its field.
pub fn authenticators(configuration: &Value) -> Result<Vec<Authenticator>, String> {
    let file = Configuration::deserialize(configuration).map_err(|error| error.to_string())?;
    require(file.kind == "AuthenticationConfiguration", "kind must be AuthenticationConfiguration")?;
    require(
        file.api_version.starts_with("apiserver.config.k8s.io/v1"),
        "apiVersion must be apiserver.config.k8s.io/v1",
    )?;
    require(
        file.anonymous["enabled"] != true,
        "anonymous.enabled must be false: only health checks are served without authentication",
    )?;
    let mut urls = BTreeSet::new();
    let read = |(index, entry): (usize, &Value)| {
        let mut one = Authenticator::deserialize(entry).map_err(|error| format!("jwt[{index}]: {error}"))?;
        let is_new = require(urls.insert(one.issuer.url.clone()), "issuer.url duplicates an earlier entry");
        is_new.and_then(|()| one.prepare()).map(|()| one).map_err(|error| format!("jwt[{index}].{error}"))
    };
    file.jwt.iter().enumerate().map(read).collect()
}

impl Source {
    fn compile(&mut self, field: &str, input: &str, expected: ResultType) -> Result<(), String> {
        let compiled = (!self.text.is_empty()).then(|| Expression::of_input(input, &self.text, expected));
        self.compiled = compiled.transpose().map_err(|error| format!("{field}: {error}"))?;
        Ok(())
    }

    fn value(&self, input: &Value) -> Option<Result<Value, String>> {
        self.compiled.as_ref().map(|expression| expression.value_for(input))
    }
}

impl Rule {
    fn check(&self, input: &Value) -> Result<(), String> {
        let Rule { claim, required_value, expression, message } = self;
        match expression.value(input).transpose()? {
            Some(Value::Bool(true)) => Ok(()),
            Some(_) => Err(format!("validation expression '{}' failed: {message}", expression.text)),
            None => require(input[claim] == **required_value, &format!("required claim {claim} does not match")),
        }
    }
}

impl Mapping {
    /// Returns the texts of the claim or the expression, each with the prefix.
    fn texts(&self, claims: &Value) -> Result<Vec<String>, String> {
        let claimed = || Ok(claims.get(&self.claim).filter(|_| !self.claim.is_empty()).cloned().unwrap_or_default());
        let texts = texts(&self.expression.value(claims).unwrap_or_else(claimed)?)?;
        Ok(texts.into_iter().map(|text| format!("{}{text}", self.prefix.as_deref().unwrap_or_default())).collect())
    }

    /// Refuses a token that names another source in place of the claim, as Microsoft Entra ID does for a user with many
    /// groups. Such a user would lack all groups, and would pass rules that exclude a group.
    fn check_not_distributed(&self, claims: &Value) -> Result<(), String> {
        let claim = &self.claim;
        if claim.is_empty() || claims.get(claim).is_some() || claims["_claim_names"].get(claim).is_none() {
            return Ok(());
        }
        Err(format!(
            "{claim} is a distributed claim, which is not supported: configure the provider to include it in the token"
        ))
    }
}

/// Returns the texts of a string or a list, without empty ones.
fn texts(value: &Value) -> Result<Vec<String>, String> {
    let items = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
    let items = items.iter().filter(|item| !item.is_null() && *item != "");
    items.map(|item| item.as_str().map(str::to_owned).ok_or_else(|| format!("{item} is not a string"))).collect()
}

/// Returns the seconds in a claim, if the token has it. As in Kubernetes, the number may be written as a string.
fn time(claims: &Value, name: &str) -> Result<Option<f64>, String> {
    let seconds = match &claims[name] {
        Value::Null => return Ok(None),
        Value::String(text) => serde_json::from_str::<f64>(text).ok(),
        other => other.as_f64(),
    };
    seconds.map(Some).ok_or_else(|| format!("the claim {name} is not a number"))
}

impl Issuer {
    /// Returns the URL of its discovery document.
    #[must_use]
    pub fn discovery_url(&self) -> String {
        match self.discovery_url.as_str() {
            "" => format!("{}/.well-known/openid-configuration", self.url.trim_end_matches('/')),
            url => url.to_owned(),
        }
    }

    fn check(&self) -> Result<(), String> {
        let is_plain = |url: &str| url.starts_with("https://") && !url.contains(['?', '#', ' ']);
        require(is_plain(&self.url), "issuer.url must be an https URL without a query")?;
        require(is_plain(&self.discovery_url()), "issuer.discoveryURL must be an https URL without a query")?;
        let has_audience = !self.audiences.is_empty() && self.audiences.iter().all(|audience| !audience.is_empty());
        require(has_audience, "issuer.audiences must include the client ID")?;
        let policy = self.audience_match_policy.as_str();
        let is_known = policy == "MatchAny" || policy.is_empty() && self.audiences.len() == 1;
        require(is_known, "issuer.audienceMatchPolicy must be MatchAny")
    }
}

impl Authenticator {
    /// Validates the settings and compiles their expressions.
    fn prepare(&mut self) -> Result<(), String> {
        self.issuer.check()?;
        let Mappings { username, groups, uid, extra } = &mut self.claim_mappings;
        let is_named = !username.claim.is_empty() || !username.expression.text.is_empty();
        require(is_named, "claimMappings.username needs claim or expression")?;
        let checks = self.claim_validation_rules.iter().map(|rule| &rule.expression);
        let is_checked = checks
            .chain(extra.iter().map(|it| &it.value_expression))
            .chain([&username.expression])
            .any(|it| it.text.contains("email_verified"));
        require(
            !username.expression.text.contains("claims.email") || is_checked,
            "claimMappings.username.expression reads claims.email, so a rule must check claims.email_verified",
        )?;
        for (name, mapping) in [("username", username), ("groups", groups), ("uid", uid)] {
            let field = format!("claimMappings.{name}");
            let has_claim = !mapping.claim.is_empty();
            require(
                !has_claim || mapping.expression.text.is_empty(),
                &format!("{field} has both claim and expression"),
            )?;
            let message = format!(
                "{field}.prefix must be set (\"\" is allowed) when username or groups uses claim, \
                 and must be omitted otherwise"
            );
            require(mapping.prefix.is_some() == (has_claim && name != "uid"), &message)?;
            mapping.expression.compile(&format!("{field}.expression"), "claims", ResultType::Mutation)?;
        }
        for (index, Extra { key, value_expression }) in extra.iter_mut().enumerate() {
            let field = format!("claimMappings.extra[{index}]");
            let is_reserved =
                |domain: &str| [".k8s.io", ".kubernetes.io"].iter().any(|it| format!(".{domain}").ends_with(it));
            let is_own = key.split_once('/').is_some_and(|(domain, _)| !is_reserved(domain));
            require(is_own, &format!("{field}.key must begin with a domain of your own, as in example.com/tenant"))?;
            value_expression.compile(&format!("{field}.valueExpression"), "claims", ResultType::Mutation)?;
        }
        for (list, input, rules) in [
            ("claimValidationRules", "claims", &mut self.claim_validation_rules),
            ("userValidationRules", "user", &mut self.user_validation_rules),
        ] {
            for (index, rule) in rules.iter_mut().enumerate() {
                let is_either = rule.claim.is_empty() != rule.expression.text.is_empty();
                require(is_either, &format!("{list}[{index}] needs either claim or expression"))?;
                rule.expression.compile(&format!("{list}[{index}].expression"), input, ResultType::Bool)?;
            }
        }
        Ok(())
    }

    /// Returns the user of a token that the provider has signed. `now` is in seconds since the Unix epoch.
    ///
    /// # Errors
    /// The reason why the token is not accepted.
    pub fn user(&self, claims: &Value, now: i64) -> Result<UserInfo, String> {
        let now = now as f64;
        let audiences = texts(&claims["aud"])?;
        let expected = &self.issuer.audiences;
        require(claims["iss"] == *self.issuer.url, "the token is from another issuer")?;
        let is_addressed = audiences.iter().any(|audience| expected.contains(audience));
        require(is_addressed, &format!("expected an audience of {expected:?}, got {audiences:?}"))?;
        require(time(claims, "exp")?.is_some_and(|end| now < end), "the token has expired")?;
        let has_begun = time(claims, "nbf")?.is_none_or(|start| start <= now + MAX_CLOCK_SKEW_SECS);
        require(has_begun, "the token is not valid yet")?;
        self.claim_validation_rules.iter().try_for_each(|rule| rule.check(claims))?;
        let Mappings { username, groups, uid, extra } = &self.claim_mappings;
        let is_verified = claims.get("email_verified").is_none_or(|verified| verified == true);
        require(username.claim != "email" || is_verified, "email not verified")?;
        let Ok([username]) = <[String; 1]>::try_from(username.texts(claims)?) else {
            return Err(format!(
                "the token does not contain exactly one user name in {}{}",
                username.claim, username.expression.text
            ));
        };
        groups.check_not_distributed(claims)?;
        let uid = uid.texts(claims)?.pop().unwrap_or_default();
        let mut user = UserInfo { username, uid, groups: groups.texts(claims)?, extra: BTreeMap::new() };
        for Extra { key, value_expression } in extra {
            let values = texts(&value_expression.value(claims).transpose()?.unwrap_or_default())?;
            user.extra.extend((!values.is_empty()).then(|| (key.clone(), values)));
        }
        let id = claims["jti"].as_str().map(|id| vec![format!("JTI={id}")]);
        user.extra.extend(id.map(|id| ("authentication.kubernetes.io/credential-id".to_owned(), id)));
        let info = json!({"username": user.username, "uid": user.uid, "groups": user.groups, "extra": user.extra});
        self.user_validation_rules.iter().try_for_each(|rule| rule.check(&info))?;
        Ok(user)
    }
}

#[cfg(test)]
mod tests;
