//! The objects of the scene, and whether the absence of one is certain.

use super::View;
use crate::finding::{Finding, named};
use crate::reader::Collection;
use crate::scene::{Subject, Want};
use steersman_domain::dynamic::DynamicKind;
use steersman_domain::{Key, Kind, Object, ObjectMeta, Resource};

impl<'a> View<'a> {
    /// Returns whether the scene has all objects of a kind in a namespace, and asks for them if it has not. The empty
    /// namespace stands for the whole cluster.
    pub(crate) fn knows(&self, kind: Kind, namespace: &str) -> bool {
        self.knows_collection(&Collection::of(&Key::new(kind, namespace, "")))
    }

    /// Asks for the objects of a kind in a namespace. A check calls this before it reads the snapshot directly.
    pub(crate) fn load(&self, kind: Kind, namespace: &str) {
        self.knows(kind, namespace);
    }

    pub(crate) fn knows_collection(&self, collection: &Collection) -> bool {
        let listing = self.listing(collection);
        if let Some(Err(reason)) = listing {
            self.skip(collection.names().plural.into(), reason);
        }
        listing.is_some_and(Result::is_ok)
    }

    /// Returns the result of listing a collection, and asks for the list if there is none yet.
    fn listing(&self, collection: &Collection) -> Option<&'a Result<(), String>> {
        let everywhere = collection.within("");
        let listed = &self.scene.listed;
        match (listed.get(&everywhere), listed.get(collection)) {
            (Some(result @ Ok(())), _) | (_, Some(result)) => return Some(result),
            (None, None) if self.lists_everywhere(everywhere.key().kind) => self.want(Want::List(everywhere)),
            // A user who may not list a kind in the whole cluster may still be allowed to list it in this namespace.
            (_, None) => self.want(Want::List(collection.clone())),
        }
        None
    }

    /// Returns whether one list of a kind for the whole cluster is better than a list for each namespace.
    fn lists_everywhere(&self, kind: Kind) -> bool {
        // Secrets and ConfigMaps are large, and only the few namespaces with a failing pod need them.
        *self.subject == Subject::Cluster && !matches!(kind, Kind::Secret | Kind::ConfigMap)
    }

    /// Returns the objects with the kind and the namespace of a key.
    pub(crate) fn objects(&self, like: &Key) -> Vec<&'a Object> {
        self.knows_collection(&Collection::of(like));
        self.peek_all(like)
    }

    /// Works like [`View::objects`] for objects that only refine a finding, so a refused list is not reported.
    pub(crate) fn peek_all(&self, like: &Key) -> Vec<&'a Object> {
        let collection = Collection::of(like);
        self.listing(&collection);
        let objects = collection.select(&self.scene.snapshot);
        self.spend(&like.namespace, objects.len());
        objects
    }

    /// Works like [`View::object`], but does not report a refused list.
    pub(crate) fn peek(&self, key: &Key) -> Option<&'a Object> {
        let object = self.scene.snapshot.object(key);
        if object.is_none() {
            self.listing(&Collection::of(key));
        }
        object
    }

    /// Returns the objects of a typed kind in a namespace, or in the whole cluster if the namespace is empty.
    pub(crate) fn all<T: Resource>(&self, namespace: &str) -> Vec<&'a T> {
        let objects = self.objects(&Key::new(T::KIND, namespace, ""));
        objects.into_iter().filter_map(T::from_object).map(|object| &**object).collect()
    }

    /// Returns the objects of a dynamic kind in a namespace, or in the whole cluster if the namespace is empty.
    pub(crate) fn dynamic(&self, kind: &DynamicKind, namespace: &str) -> Vec<&'a Object> {
        self.objects(&kind.key(namespace, ""))
    }

    /// Returns an object. If the scene lacks it, this asks for its collection.
    pub(crate) fn object(&self, key: &Key) -> Option<&'a Object> {
        let object = self.scene.snapshot.object(key);
        if object.is_none() {
            self.knows_collection(&Collection::of(key));
        }
        object
    }

    pub(crate) fn get<T: Resource>(&self, namespace: &str, name: &str) -> Option<&'a T> {
        let object = self.object(&Key::new(T::KIND, namespace, name))?;
        Some(T::from_object(object)?)
    }

    /// Returns the objects of a kind that an object controls.
    pub(crate) fn controlled<T: Resource>(&self, owner: &ObjectMeta) -> Vec<&'a T> {
        self.load(T::KIND, &owner.namespace);
        self.scene.snapshot.controlled::<T>(&owner.uid).map(|object| &**object).collect()
    }

    /// Returns a finding if an object certainly does not exist. `need` completes the sentence "it does not exist, but
    /// …".
    pub(crate) fn missing(&self, key: &Key, need: &str) -> Option<Finding> {
        if self.object(key).is_some() || !self.knows_collection(&Collection::of(key)) {
            return None;
        }
        let remedy = self.remedies.borrow_mut().entry(key.clone()).or_insert_with(|| self.remedy_for(key)).clone();
        let finding = Finding::error(key, "NotFound", format!("it does not exist, but {need}"));
        Some(finding.remedy(remedy).suspect(key))
    }

    fn remedy_for(&self, missing: &Key) -> String {
        let existing = Vec::from_iter(self.objects(missing).into_iter().map(|object| object.meta().name.as_str()));
        let object = named(missing);
        if let Some(similar) = self.nearest(&missing.namespace, &missing.name, &existing) {
            return format!("Did you mean {similar}? Correct the name, or create {object}.");
        }
        match missing.kind {
            Kind::PersistentVolumeClaim => format!(
                "If it held data, restore its backup or bind its retained volume. Otherwise, create {object} or fix \
                 the name."
            ),
            Kind::Node => "Rejoin that node to the cluster, or correct the name.".to_owned(),
            _ => format!("Create {object}, or correct the name."),
        }
    }
}
