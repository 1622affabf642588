//! The volumes that a backup must show at one common moment, such as the tables and the log of a database.

use std::collections::{BTreeMap, BTreeSet};
use steersman_domain::{PersistentVolume, Pod, Str};

/// The groups of local volumes. Two volumes of a node are in one group if a chain of pods joins them.
#[derive(Clone, Debug, Default)]
pub struct ConsistencyGroups {
    /// For each volume that shares a pod, the name of one volume that stands for its group.
    groups: BTreeMap<Str, Str>,
}

impl ConsistencyGroups {
    /// Finds the groups. Pods that have ended do not count.
    pub fn of<'a>(
        volumes: impl IntoIterator<Item = &'a PersistentVolume>,
        pods: impl IntoIterator<Item = &'a Pod>,
    ) -> Self {
        let mut by_claim = BTreeMap::<(Str, Str), Vec<&PersistentVolume>>::new();
        for volume in volumes {
            if let Some(claim) = &volume.spec.claim_ref {
                by_claim.entry((claim.namespace.clone(), claim.name.clone())).or_default().push(volume);
            }
        }
        let mut groups = ConsistencyGroups::default();
        for pod in pods.into_iter().filter(|pod| !pod.is_terminal() && pod.claims().count() > 1) {
            let mut by_node = BTreeMap::<&Str, Vec<Str>>::new();
            for (_, claim) in pod.claims() {
                for volume in by_claim.get(&(pod.metadata.namespace.clone(), claim)).into_iter().flatten() {
                    if let Some(node) = volume.made_by() {
                        by_node.entry(node).or_default().push(volume.metadata.name.clone());
                    }
                }
            }
            for names in by_node.values() {
                groups.join(names);
            }
        }
        groups
    }

    fn group_of(&self, volume: &Str) -> Str {
        self.groups.get(volume).unwrap_or(volume).clone()
    }

    /// Merges the groups of these volumes.
    pub fn join(&mut self, volumes: &[Str]) {
        let merged: BTreeSet<Str> = volumes.iter().map(|volume| self.group_of(volume)).collect();
        let Some(first) = merged.first() else { return };
        for group in self.groups.values_mut().filter(|group| merged.contains(&**group)) {
            group.clone_from(first);
        }
        for volume in volumes {
            self.groups.insert(volume.clone(), first.clone());
        }
    }

    /// Divides items that each stand for a volume into their groups, in the order of their first items.
    pub fn divide<T>(&self, items: Vec<T>, name_of: impl Fn(&T) -> &Str) -> Vec<Vec<T>> {
        let mut positions = BTreeMap::new();
        let mut groups: Vec<Vec<T>> = Vec::new();
        for item in items {
            let position = *positions.entry(self.group_of(name_of(&item))).or_insert(groups.len());
            match groups.get_mut(position) {
                Some(group) => group.push(item),
                None => groups.push(vec![item]),
            }
        }
        groups
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use steersman_domain::{LOCAL_PROVISIONER, PROVISIONED_BY, VOLUME_NODE};

    fn volume(name: &str, node: &str) -> PersistentVolume {
        let meta =
            json!({"name": name, "labels": {VOLUME_NODE: node}, "annotations": {PROVISIONED_BY: LOCAL_PROVISIONER}});
        let spec = json!({"claimRef": {"namespace": "shop", "name": name}});
        serde_json::from_value(json!({"metadata": meta, "spec": spec})).expect("a volume")
    }

    fn pod(claims: [&str; 2]) -> Pod {
        let volumes = claims.map(|claim| json!({"name": claim, "persistentVolumeClaim": {"claimName": claim}}));
        serde_json::from_value(json!({"metadata": {"namespace": "shop"}, "spec": {"volumes": volumes}})).expect("a pod")
    }

    #[test]
    fn volumes_of_one_node_are_joined_through_the_pods_that_share_them() {
        let volumes = [volume("a", "1"), volume("b", "1"), volume("c", "1"), volume("d", "1"), volume("e", "2")];
        let pods = [["b", "d"], ["a", "d"], ["c", "e"]].map(pod);
        let groups = ConsistencyGroups::of(&volumes, &pods).divide(volumes.to_vec(), |volume| &volume.metadata.name);
        let names: Vec<String> =
            groups.iter().map(|group| group.iter().map(|volume| volume.metadata.name.as_str()).collect()).collect();
        assert_eq!(names, ["abd", "c", "e"]);
    }
}
