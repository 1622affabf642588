//! Servers that cannot write their store, or are not live. Such a server may be unable to record its trouble in any object.

use crate::finding::Finding;
use crate::messages::mentions;
use steersman_domain::Key;
use steersman_domain::dynamic::DynamicKind;

fn key_of(name: &str) -> Key {
    let kind = DynamicKind {
        group: "steersman.io".into(),
        kind: "Server".into(),
        plural: "servers".into(),
        namespaced: false,
    };
    kind.key("", name)
}

/// Returns the finding for the problems that `/livez` of a server names.
pub fn server_not_live(name: &str, problems: &str) -> Finding {
    Finding::error(&key_of(name), "ServerNotLive", format!("the server is not live: {problems}"))
        .remedy("Check its log. If this persists, restart it.")
}

/// Returns the finding for an error of the repositories of a host program.
pub fn repository_failure(name: &str, error: &str) -> Finding {
    Finding::error(&key_of(name), "RepositoryFailed", error)
        .remedy("Repair that repository or its database. The controllers retry their writes.")
}

/// Returns the finding for the message that the list of servers has for one of them. Returns `None` for a state that
/// passes by itself, such as catching up after a restart.
pub fn server_trouble(name: &str, message: &str) -> Option<Finding> {
    let key = key_of(name);
    if mentions(message, &["until a restart"]) {
        let finding =
            Finding::error(&key, "StoreStopped", "the server has stopped writing to its store").evidence(message);
        return Some(finding.remedy("See its log and `dmesg` on its host. Repair its disk, and restart it."));
    }
    if mentions(message, &["no leader is elected"]) {
        let remedy =
            "Start this server. If a majority is lost for good, stop a remaining server and run `steer state recover`.";
        return Some(Finding::error(&key, "QuorumLost", message).remedy(remedy));
    }
    if mentions(message, &["disk space"]) {
        let finding = Finding::error(&key, "StoreFull", "the disk that holds its store is full").evidence(message);
        return Some(finding.remedy("Free disk space on its host."));
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_troubles_that_need_a_person_are_findings() {
        let reason = |message| server_trouble("a", message).map(|it| format!("{} {}", it.object, it.reason));
        assert_eq!(reason("Input/output error; no more changes until a restart").unwrap(), "server/a StoreStopped");
        assert_eq!(reason("less than 32 MB of disk space left").unwrap(), "server/a StoreFull");
        assert_eq!(reason("it is catching up"), None);
    }
}
