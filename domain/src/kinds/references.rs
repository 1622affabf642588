//! A pod's references to other objects. These are the only objects that a node's agent may read.

use super::csi_source::CsiSource;
use crate::{Container, Key, Kind, Pod, Str};

impl Container {
    /// Returns the objects referenced by the environment, without duplicates.
    pub fn env_references(&self, namespace: &str) -> Vec<Key> {
        let mut keys = Vec::new();
        let mut add = |kind: Kind, name: &Str| keys.push(Key::new(kind, namespace, name));
        for from in &self.env_from {
            from.config_map_ref.iter().for_each(|r| add(Kind::ConfigMap, &r.name));
            from.secret_ref.iter().for_each(|r| add(Kind::Secret, &r.name));
        }
        for source in self.env.iter().filter_map(|e| e.value_from.as_ref()) {
            source.config_map_key_ref.iter().for_each(|r| add(Kind::ConfigMap, &r.name));
            source.secret_key_ref.iter().for_each(|r| add(Kind::Secret, &r.name));
        }
        keys.sort();
        keys.dedup();
        keys
    }
}

impl Pod {
    /// Returns the objects referenced by the volumes, without duplicates.
    pub fn volume_references(&self) -> Vec<Key> {
        let namespace = &self.metadata.namespace;
        let mut keys: Vec<Key> = Vec::new();
        for volume in &self.spec.volumes {
            keys.extend(volume.config_map.iter().map(|v| Key::new(Kind::ConfigMap, namespace, &v.name)));
            keys.extend(volume.secret.iter().map(|v| Key::new(Kind::Secret, namespace, &v.secret_name)));
            for source in volume.projected.iter().flat_map(|v| &v.sources) {
                keys.extend(source.config_map.iter().map(|v| Key::new(Kind::ConfigMap, namespace, &v.name)));
                keys.extend(source.secret.iter().map(|v| Key::new(Kind::Secret, namespace, &v.name)));
            }
        }
        let claim = |(_, name): (_, Str)| Key::new(Kind::PersistentVolumeClaim, namespace, &name);
        keys.extend(self.claims().map(claim));
        keys.sort();
        keys.dedup();
        keys
    }

    /// Returns all referenced ConfigMaps, Secrets, claims and ServiceAccounts without duplicates,
    /// including missing ones.
    pub fn references(&self) -> Vec<Key> {
        let namespace = &self.metadata.namespace;
        let mut keys = self.volume_references();
        let ephemeral = self.spec.ephemeral_containers();
        for container in self.spec.init_containers.iter().chain(&self.spec.containers).chain(ephemeral) {
            keys.extend(container.env_references(namespace));
        }
        for source in self.spec.volumes.iter().filter_map(|volume| CsiSource::inline(self, volume)) {
            keys.extend(source.secrets());
        }
        keys.extend(self.spec.image_pull_secrets().iter().map(|name| Key::new(Kind::Secret, namespace, name)));
        if !self.spec.service_account_name.is_empty() {
            keys.push(Key::new(Kind::ServiceAccount, namespace, &self.spec.service_account_name));
        }
        keys.sort();
        keys.dedup();
        keys
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn each_referenced_object_is_listed_once() {
        let pod: Pod = serde_json::from_value(json!({
            "metadata": {"name": "p", "namespace": "d"},
            "spec": {
                "serviceAccountName": "robot",
                "initContainers": [{"name": "i", "envFrom": [{"secretRef": {"name": "init"}}]}],
                "containers": [{"name": "c", "envFrom": [{"configMapRef": {"name": "all"}}], "env": [
                    {"name": "A", "value": "a"},
                    {"name": "B", "valueFrom": {"secretKeyRef": {"name": "keys", "key": "b"}}},
                    {"name": "C", "valueFrom": {"configMapKeyRef": {"name": "all", "key": "c"}}}]}],
                "volumes": [{"name": "v", "secret": {"secretName": "keys"}}, {"name": "w", "configMap": {"name": "files"}},
                    {"name": "u", "projected": {"sources": [{"configMap": {"name": "files"}}, {"secret": {"name": "part"}}]}},
                    {"name": "x", "emptyDir": {}}, {"name": "y", "persistentVolumeClaim": {"claimName": "kept"}},
                    {"name": "z", "ephemeral": {"volumeClaimTemplate": {}}}],
            },
        }))
        .expect("a pod");
        let found: Vec<String> = pod.references().iter().map(ToString::to_string).collect();
        let expected = [
            "serviceaccount d/robot",
            "configmap d/all",
            "configmap d/files",
            "secret d/init",
            "secret d/keys",
            "secret d/part",
            "persistentvolumeclaim d/kept",
            "persistentvolumeclaim d/p-z",
        ];
        assert_eq!(found, expected);
        assert_eq!(Pod::default().references(), []);
    }
}
