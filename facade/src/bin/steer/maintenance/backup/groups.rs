//! The volumes that must show one common moment, such as the tables and the log of a database.

use super::volumes::Volume;
use anyhow::Context as _;
use serde::de::DeserializeOwned;
use steersman::StateFile;
use steersman::domain::{Kind, PersistentVolume, Pod, Str};
use steersman_driver::api::streams::mounts;

/// Returns for each pod that may run the names of its volumes, if it has several.
pub(super) fn shared_by_pods(state: &StateFile) -> anyhow::Result<Vec<Vec<Str>>> {
    let volumes: Vec<PersistentVolume> = objects(state, Kind::PersistentVolume)?;
    let pods: Vec<Pod> = objects(state, Kind::Pod)?;
    let mut sets = Vec::new();
    for pod in pods.iter().filter(|pod| !pod.is_terminal() && pod.claims().count() > 1) {
        sets.push(
            volumes.iter().filter(|volume| mounts(pod, volume)).map(|volume| volume.metadata.name.clone()).collect(),
        );
    }
    Ok(sets)
}

fn objects<T: DeserializeOwned>(state: &StateFile, kind: Kind) -> anyhow::Result<Vec<T>> {
    let mut all = Vec::new();
    for object in state.objects.iter().filter(|object| object.key.kind == kind) {
        all.push(serde_json::from_value(object.value()?).with_context(|| object.key.to_string())?);
    }
    Ok(all)
}

/// Divides volumes into groups. Two volumes of a node are in one group if a chain of `sets` joins them.
pub(super) fn group(volumes: Vec<Volume>, sets: &[Vec<Str>]) -> Vec<Vec<Volume>> {
    let mut groups: Vec<Vec<Volume>> = Vec::new();
    for volume in volumes {
        let is_joined = |group: &mut Vec<Volume>| group.iter().any(|other| belong_together(&volume, other, sets));
        let mut joined: Vec<Volume> = groups.extract_if(.., is_joined).flatten().collect();
        joined.push(volume);
        groups.push(joined);
    }
    groups
}

fn belong_together(a: &Volume, b: &Volume, sets: &[Vec<Str>]) -> bool {
    a.node == b.node && sets.iter().any(|set| set.contains(&a.name) && set.contains(&b.name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn volumes_of_one_node_are_joined_through_the_pods_that_share_them() {
        let volume = |name: &str, node: &str| Volume { name: name.into(), title: name.into(), node: Some(node.into()) };
        let volumes = vec![volume("a", "1"), volume("b", "1"), volume("c", "1"), volume("d", "1"), volume("e", "2")];
        let sets = [["a", "d"], ["b", "d"], ["c", "e"]].map(|set| set.map(Str::from).to_vec());
        let groups = group(volumes, &sets);
        let names: Vec<String> =
            groups.iter().map(|group| group.iter().map(|volume| volume.name.as_str()).collect()).collect();
        assert_eq!(names, ["c", "abd", "e"]);
    }
}
