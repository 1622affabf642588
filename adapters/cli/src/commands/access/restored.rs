//! The grants that a restore makes valid again, even if they were revoked after the backup.

use super::{Account, NAMESPACE};
use serde_json::Value;
use steersman_domain::Time;
use steersman_projects::typed;

/// Describes each unexpired grant among some saved service accounts, along with the command that revokes it.
pub fn describe_grants(accounts: &[Value], now: Time) -> Vec<String> {
    let mut lines = Vec::new();
    for saved in accounts.iter().filter(|account| typed::metadata(account).namespace == NAMESPACE) {
        let Account { name, namespace, role: Some(role), until: Some(until), .. } = Account::of(saved) else {
            continue;
        };
        if Time::parse(&until).is_ok_and(|end| end <= now) {
            continue;
        }
        let place = namespace.as_deref().unwrap_or("all namespaces");
        lines.push(format!(
            "grant {name}: bring back the role {role} in {place} until {until}. If it was revoked after the backup, run \
             `steer access revoke {name}` once the server is running"
        ));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::super::{IN_NAMESPACE, ROLE, UNTIL};
    use super::*;
    use serde_json::json;

    #[test]
    fn only_unexpired_grants_are_listed() {
        let account = |namespace: &str, name: &str, annotations: Value| {
            let metadata = json!({"namespace": namespace, "name": name, "annotations": annotations});
            json!({"metadata": metadata})
        };
        let later = "2030-01-01T00:00:00Z";
        let accounts = [
            account(NAMESPACE, "ann", json!({ROLE: "edit", IN_NAMESPACE: "shop", UNTIL: later})),
            account(NAMESPACE, "ci", json!({ROLE: "view", UNTIL: later})),
            account(NAMESPACE, "expired", json!({ROLE: "view", UNTIL: "2020-01-01T00:00:00Z"})),
            account(NAMESPACE, "default", json!({})),
            account("shop", "lookalike", json!({ROLE: "view", UNTIL: later})),
        ];
        let lines = describe_grants(&accounts, Time::parse("2026-01-01T00:00:00Z").expect("a time"));
        let [ann, ci] = &lines[..] else { panic!("{lines:?}") };
        assert!(ann.contains("role edit in shop") && ann.contains("`steer access revoke ann`"), "{ann}");
        assert!(ci.contains("role view in all namespaces"), "{ci}");
    }
}
