//! The identity of a container: checks the requested users, groups and capabilities against the
//! privileges of this process. Unsupported requests are rejected before anything starts, with the
//! missing privilege.

use crate::privileges::Privileges;
use rustix::thread::CapabilitySet;
use serde::{Deserialize, Serialize};
use steersman_domain::Str;
use steersman_domain::ports::{Identity, RuntimeError};

/// The credentials of a container's first process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Credentials {
    /// User ID. `None`: unchanged.
    pub(super) user: Option<u32>,
    pub(super) group: Option<u32>,
    /// The complete list of groups. `None`: unchanged.
    pub(super) groups: Option<Vec<u32>>,
    /// Capabilities to keep, as a bit mask.
    pub(super) capabilities: u64,
    /// Removes all other capabilities from the bounding set.
    #[serde(rename = "bound")]
    pub(super) reduce_bounding_set: bool,
    pub(super) no_new_privs: bool,
}

/// Determines the credentials of a container, or rejects the request. `primary_group` looks up the
/// group of a user ID in the user database.
pub(super) fn resolve(
    requested: &Identity,
    privileges: &Privileges,
    primary_group: impl Fn(u32) -> Option<u32>,
) -> Result<Credentials, RuntimeError> {
    let user = requested.user.unwrap_or(privileges.uid);
    if requested.non_root && user == 0 {
        return refuse("runAsNonRoot is set, but the container would run as user 0: set runAsUser to another user");
    }
    if user != privileges.uid && !privileges.can_set_user() {
        return refuse(format!(
            "runAsUser {user} needs CAP_SETUID, but steer runs as user {} without it: run steer as root, or remove \
                runAsUser",
            privileges.uid
        ));
    }
    let group = requested
        .group
        .or_else(|| requested.user.filter(|u| *u != privileges.uid).map(|u| primary_group(u).unwrap_or(u)));
    let can_set_groups = privileges.has(CapabilitySet::SETGID);
    if let Some(group) = group.filter(|g| *g != privileges.gid)
        && !can_set_groups
    {
        return refuse(format!("runAsGroup {group} needs CAP_SETGID: run steer as root, or remove runAsGroup"));
    }
    if !can_set_groups
        && let Some(missing) =
            requested.supplemental_groups.iter().find(|g| !privileges.groups.contains(g) && **g != privileges.gid)
    {
        return refuse(format!(
            "supplementalGroups {missing} needs CAP_SETGID: run steer as root, or remove the group"
        ));
    }
    let capabilities = capability_mask(requested, privileges)?;
    let no_new_privs = !requested.allow_privilege_escalation && !requested.privileged;
    // Without CAP_SETPCAP, the bounding set cannot be reduced. Root would regain capabilities by
    // exec, unless no_new_privs is set.
    let reduce_bounding_set = privileges.has(CapabilitySet::SETPCAP);
    if !reduce_bounding_set && !no_new_privs && user == 0 && capabilities != privileges.permitted {
        return refuse(
            "allowPrivilegeEscalation with dropped capabilities needs CAP_SETPCAP, which steer lacks: remove \
                allowPrivilegeEscalation",
        );
    }
    Ok(Credentials {
        user: (user != privileges.uid).then_some(user),
        group: group.filter(|g| *g != privileges.gid),
        groups: can_set_groups.then(|| requested.supplemental_groups.clone()),
        capabilities,
        reduce_bounding_set,
        no_new_privs,
    })
}

fn refuse<T>(message: impl Into<String>) -> Result<T, RuntimeError> {
    Err(RuntimeError::Refused(message.into()))
}

/// Returns the capabilities to keep: none, or all of the host if privileged, plus those added,
/// minus those dropped. This is the order of container runtimes.
fn capability_mask(requested: &Identity, privileges: &Privileges) -> Result<u64, RuntimeError> {
    let available = privileges.permitted & privileges.bounding;
    let mut mask = 0;
    if requested.privileged {
        if !privileges.can_mount() {
            return refuse("privileged containers need steer to run as root: run steer as root, or remove privileged");
        }
        mask = available;
    }
    for name in &requested.add_capabilities {
        if name.eq_ignore_ascii_case("all") {
            mask |= available;
            continue;
        }
        let bit = capability(name)?;
        if available & bit == 0 {
            return refuse(format!(
                "cannot add capability {name}: steer itself does not have it; grant it to steer, or remove it from \
                 capabilities.add"
            ));
        }
        mask |= bit;
    }
    for name in &requested.drop_capabilities {
        if !name.eq_ignore_ascii_case("all") {
            mask &= !capability(name)?;
        }
    }
    Ok(mask)
}

/// The capabilities of containers in Docker and containerd.
const DEFAULT_CAPABILITIES: [CapabilitySet; 14] = [
    CapabilitySet::AUDIT_WRITE,
    CapabilitySet::CHOWN,
    CapabilitySet::DAC_OVERRIDE,
    CapabilitySet::FOWNER,
    CapabilitySet::FSETID,
    CapabilitySet::KILL,
    CapabilitySet::MKNOD,
    CapabilitySet::NET_BIND_SERVICE,
    CapabilitySet::NET_RAW,
    CapabilitySet::SETFCAP,
    CapabilitySet::SETGID,
    CapabilitySet::SETPCAP,
    CapabilitySet::SETUID,
    CapabilitySet::SYS_CHROOT,
];

/// Returns the capabilities of a container in an image, within those that are `available`. `ALL`
/// applies before single names, as in containerd.
pub(super) fn container_capabilities(requested: &Identity, available: u64) -> Result<u64, RuntimeError> {
    let is_all = |name: &&Str| name.eq_ignore_ascii_case("all");
    let bits = |names: &[Str]| {
        names.iter().filter(|name| !is_all(name)).try_fold(0, |bits, name| capability(name).map(|bit| bits | bit))
    };
    let added = bits(&requested.add_capabilities)?;
    let dropped = bits(&requested.drop_capabilities)?;
    if let Some(name) =
        requested.add_capabilities.iter().find(|name| capability(name).is_ok_and(|bit| available & bit == 0))
    {
        return refuse(format!(
            "cannot add capability {name}: steer itself does not have it; grant it to steer, or remove it from \
             capabilities.add"
        ));
    }
    let base = match (requested.add_capabilities.iter().find(is_all), requested.drop_capabilities.iter().find(is_all)) {
        _ if requested.privileged => return Ok(available),
        (_, Some(_)) => 0,
        (Some(_), None) => u64::MAX,
        (None, None) => CapabilitySet::from_iter(DEFAULT_CAPABILITIES).bits(),
    };
    Ok((base | added) & !dropped & available)
}

/// Returns the bit of a capability name, with or without `CAP_`.
pub(super) fn capability(name: &Str) -> Result<u64, RuntimeError> {
    let upper = name.to_ascii_uppercase();
    let short = upper.strip_prefix("CAP_").unwrap_or(&upper);
    CapabilitySet::from_name(short)
        .map(|c| c.bits())
        .ok_or_else(|| RuntimeError::Refused(format!("unknown capability {name}: use a name such as NET_BIND_SERVICE")))
}

/// Returns the primary group of a user in the host's `/etc/passwd`.
pub(super) fn primary_group(user: u32) -> Option<u32> {
    let text = std::fs::read_to_string("/etc/passwd").ok()?;
    text.lines().find_map(|line| {
        let mut fields = line.split(':').skip(2);
        (fields.next()?.parse::<u32>().ok()? == user).then(|| fields.next()?.parse().ok())?
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn root() -> Privileges {
        Privileges { uid: 0, gid: 0, groups: vec![], permitted: 0x1ff_ffff_ffff, bounding: 0x1ff_feff_ffff }
    }

    fn user() -> Privileges {
        Privileges { uid: 1000, gid: 1000, groups: vec![27], permitted: 0, bounding: 0x1ff_ffff_ffff }
    }

    fn check(requested: Identity, privileges: Privileges) -> Result<Credentials, String> {
        resolve(&requested, &privileges, |uid| (uid == 65534).then_some(65533)).map_err(|e| e.to_string())
    }

    #[test]
    fn root_keeps_only_requested_capabilities() {
        let got = check(Identity::default(), root()).unwrap();
        assert_eq!((got.capabilities, got.no_new_privs, got.reduce_bounding_set), (0, true, true));
        assert_eq!(got.groups, Some(vec![]));
        let net = CapabilitySet::NET_BIND_SERVICE.bits();
        let add = |names: &[&str], drop: &[&str]| Identity {
            add_capabilities: names.iter().map(Str::new).collect(),
            drop_capabilities: drop.iter().map(Str::new).collect(),
            ..Identity::default()
        };
        assert_eq!(check(add(&["NET_BIND_SERVICE"], &["ALL"]), root()).unwrap().capabilities, net);
        assert_eq!(check(add(&["cap_net_bind_service"], &[]), root()).unwrap().capabilities, net);
        let all = check(add(&["ALL"], &["NET_RAW"]), root()).unwrap().capabilities;
        assert_eq!(all, root().bounding & !CapabilitySet::NET_RAW.bits());
        assert!(check(add(&["SYS_RESOURCE"], &[]), root()).unwrap_err().contains("does not have it"));
        assert!(check(add(&["FLY"], &[]), root()).unwrap_err().contains("unknown capability FLY"));
    }

    #[test]
    fn users_and_groups_are_applied_or_rejected() {
        let nobody = Identity { user: Some(65534), non_root: true, ..Identity::default() };
        let got = check(nobody.clone(), root()).unwrap();
        assert_eq!((got.user, got.group), (Some(65534), Some(65533)));
        assert_eq!(check(Identity { user: Some(7), ..Identity::default() }, root()).unwrap().group, Some(7));
        assert!(check(nobody, user()).unwrap_err().contains("CAP_SETUID"));
        assert!(
            check(Identity { non_root: true, ..Identity::default() }, root()).unwrap_err().contains("runAsNonRoot")
        );
        assert!(check(Identity { non_root: true, ..Identity::default() }, user()).is_ok());
        assert!(check(Identity { user: Some(1000), group: Some(1000), ..Identity::default() }, user()).is_ok());
        assert!(check(Identity { group: Some(5), ..Identity::default() }, user()).unwrap_err().contains("CAP_SETGID"));
        let groups = |g: u32| Identity { supplemental_groups: vec![g], ..Identity::default() };
        assert!(check(groups(27), user()).is_ok());
        assert!(check(groups(28), user()).unwrap_err().contains("supplementalGroups 28"));
        assert!(check(Identity { privileged: true, ..Identity::default() }, user()).unwrap_err().contains("as root"));
    }
}
