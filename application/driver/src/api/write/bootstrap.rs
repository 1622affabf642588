//! Objects that every cluster has from the start.

use crate::api::Api;
use crate::api::admission::pod::ACCOUNTS_CHECKED;
use std::sync::Arc;
use steersman_application::client::{ApiError, Client, Part, Write, WriteOptions, only};
use steersman_domain::{
    DEFAULT_CLASS, DNS_SERVICE, Key, Kind, LOCAL_PROVISIONER, Namespace, PriorityClass, Protocol, Resource,
    RuntimeClass, SYSTEM_PRIORITY_CLASSES, Service, ServicePort, StorageClass, Stored,
};

/// Namespaces that exist in every cluster and cannot be deleted.
pub const SYSTEM_NAMESPACES: &[&str] = &["default", "kube-node-lease", "kube-public", "kube-system"];

/// Runtime classes that exist in every cluster, whether or not a node offers them.
const RUNTIMES: &[&str] = &["task", "process", "container", "simulated"];

/// Returns the default storage class: a directory on the node of the first pod, deleted with the
/// claim.
fn local_class() -> StorageClass {
    let mut class = StorageClass {
        provisioner: LOCAL_PROVISIONER.into(),
        reclaim_policy: "Delete".into(),
        volume_binding_mode: "WaitForFirstConsumer".into(),
        allow_volume_expansion: Some(true),
        ..StorageClass::default()
    };
    class.metadata.name = "local".into();
    class.metadata.annotations.insert(DEFAULT_CLASS, "true".into());
    class
}

impl Api {
    /// Creates the system namespaces, runtime classes and system priority classes. Every start can
    /// call it.
    pub async fn bootstrap(&self) -> Result<(), ApiError> {
        let mut required = Vec::new();
        for name in SYSTEM_NAMESPACES {
            let mut namespace = Namespace::default();
            namespace.metadata.name = (*name).into();
            if *name == "kube-system" {
                self.note_checks(&mut namespace);
            }
            required.push((Key::cluster(Kind::Namespace, name), Namespace::into_object(Arc::new(namespace))));
        }
        for name in RUNTIMES.iter().filter(|_| self.admits_to_nodes()) {
            let mut class = RuntimeClass::default();
            class.metadata.name = (*name).into();
            class.handler = (*name).into();
            required.push((Key::cluster(Kind::RuntimeClass, name), RuntimeClass::into_object(Arc::new(class))));
        }
        for (name, value) in SYSTEM_PRIORITY_CLASSES {
            let mut class = PriorityClass { value: *value, ..PriorityClass::default() };
            class.metadata.name = (*name).into();
            class.description = "Used for pods that are critical to the cluster.".into();
            let key = Key::cluster(Kind::PriorityClass, name);
            required.push((key, PriorityClass::into_object(Arc::new(class))));
        }
        let mut missing = Vec::new();
        for (key, object) in required {
            match self.get(&key).await {
                Ok(stored) if key.name == "kube-system" => self.begin_checks(&stored).await,
                Ok(_) => {}
                Err(ApiError::NotFound(_)) => missing.push(Write::Create(object)),
                Err(error) => return Err(error),
            }
        }
        for result in self.write(missing, &WriteOptions::default()).await {
            match result {
                Ok(_) | Err(ApiError::AlreadyExists(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn note_checks(&self, system: &mut Namespace) {
        system.metadata.annotations.insert(ACCOUNTS_CHECKED, self.now().truncated().to_string().into());
    }

    /// Notes the first start of a release with the checks. After a failure they wait for the next start.
    async fn begin_checks(&self, system: &Stored) {
        let system = system.typed::<Namespace>().filter(|it| it.metadata.annotations.get(ACCOUNTS_CHECKED).is_none());
        let Some(mut system) = system.map(|system| Namespace::clone(system)) else { return };
        self.note_checks(&mut system);
        let update = Write::Update(Namespace::into_object(Arc::new(system)), Part::Main);
        if let Err(error) = only(self.write(vec![update], &WriteOptions::default()).await) {
            tracing::warn!(%error, "failed to annotate the kube-system namespace");
        }
    }

    /// Creates the default storage class if it does not exist. For clusters whose nodes provide
    /// directories.
    pub async fn ensure_storage_class(&self) -> Result<(), ApiError> {
        let class = local_class();
        if !matches!(self.get(&class.key()).await, Err(ApiError::NotFound(_))) {
            return Ok(());
        }
        match self.create(StorageClass::into_object(Arc::new(class)), &WriteOptions::default()).await {
            Ok(_) | Err(ApiError::AlreadyExists(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Creates the DNS service if it does not exist. For clusters with service proxies. It has no
    /// selector: every host answers DNS queries itself, unless a selector is added.
    pub async fn ensure_dns_service(&self) -> Result<(), ApiError> {
        let (namespace, name) = DNS_SERVICE;
        if !matches!(self.get(&Key::new(Kind::Service, namespace, name)).await, Err(ApiError::NotFound(_))) {
            return Ok(());
        }
        let mut service = Service::default();
        service.metadata.name = name.into();
        service.metadata.namespace = namespace.into();
        service.metadata.labels = [("k8s-app", name.into())].into_iter().collect();
        service.spec.ports = [("dns", Protocol::Udp), ("dns-tcp", Protocol::Tcp)]
            .map(|(name, protocol)| ServicePort { name: name.into(), protocol, port: 53, ..ServicePort::default() })
            .into();
        // If another service uses the customary address, any free one is used.
        let preferred = self.config.service_cidr.dns_address().to_string();
        for address in [preferred.as_str(), ""] {
            service.spec.cluster_ip = address.into();
            let write = Write::Create(Service::into_object(Arc::new(service.clone())));
            match self.write(vec![write], &WriteOptions::default()).await.pop() {
                Some(Err(ApiError::Invalid { .. })) => {}
                Some(Err(ApiError::AlreadyExists(_)) | Ok(_)) | None => return Ok(()),
                Some(Err(error)) => return Err(error),
            }
        }
        Ok(())
    }
}
