//! The resources whose changes a user may see: those that the user may list.

use std::collections::BTreeSet;
use steersman_apiserver::access::attributes::Attributes;
use steersman_apiserver::access::rbac::Policy;
use steersman_apiserver::access::user::User;
use steersman_apiserver::definitions::CustomKind;
use steersman_apiserver::informer::Objects;
use steersman_apiserver::resource::BUILTIN;
use steersman_apiserver::status::Failure;
use steersman_domain::{Key, Kind};

/// The rights of a user in one namespace or, if that is empty, in the whole cluster.
pub(super) struct Rights<'a> {
    pub(super) user: &'a User,
    pub(super) namespace: &'a str,
    pub(super) policy: Policy,
}

impl Rights<'_> {
    /// Returns whether the user may list the objects of the kind of a key.
    pub(super) fn may_list(&self, key: &Key) -> bool {
        if self.user.is_master() || (self.user.can_read() && key.kind != Kind::Secret) {
            return true;
        }
        let names = key.kind_names();
        let attributes = Attributes { verb: "list", group: names.group, resource: names.plural, ..Default::default() };
        self.policy.find(self.user, self.namespace, attributes.permission()).is_some()
    }

    /// Returns the resources of a request that the user may not list. They follow from the roles alone, so they tell
    /// nothing about what has changed.
    ///
    /// # Errors
    /// When the user may list none of them.
    pub(super) fn left_out(&self, named: &[&str], definitions: &Objects<CustomKind>) -> Result<Vec<String>, Failure> {
        let stored = BUILTIN.iter().filter(|resource| resource.stored_as.is_some());
        let builtin = stored.map(|resource| (resource.key("", ""), resource.namespaced));
        let custom = definitions.values().filter_map(|definition| definition.kind.as_ref());
        let mut left_out = BTreeSet::new();
        let mut may_list_any = self.user.can_read();
        for (key, is_namespaced) in builtin.chain(custom.map(|kind| (kind.key("", ""), kind.namespaced))) {
            let resource = key.qualified_plural();
            let is_named = named.contains(&resource.as_str());
            let is_implied = named.is_empty() && (is_namespaced || self.namespace.is_empty());
            if !is_named && !is_implied {
                continue;
            }
            if self.may_list(&key) {
                // Every service account may list a few kinds without a namespace, such as trust bundles.
                may_list_any |= is_named || is_namespaced;
            } else {
                left_out.insert(resource);
            }
        }
        if may_list_any { Ok(left_out.into_iter().collect()) } else { Err(self.refusal(named)) }
    }

    fn refusal(&self, named: &[&str]) -> Failure {
        let what = if named.is_empty() { "any objects".to_owned() } else { named.join(", ") };
        let scope = match self.namespace {
            "" => "in all namespaces: specify a namespace".to_owned(),
            namespace => format!("in the namespace {namespace:?}"),
        };
        let user = &self.user.name;
        Failure::forbidden(format!("changes.steersman.io is forbidden: User \"{user}\" cannot list {what} {scope}"))
    }
}
