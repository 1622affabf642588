//! Fields that Steersman acts on but that are not struct members. They stay in `extra` and are parsed on demand.
//!
//! A pod template's hash covers its JSON, in which struct members come before the fields in `extra`. Turning one of
//! these fields into an ordinary member would therefore change the hash of every template that sets it.

use super::data_source::DataSource;
use super::resize::ResizePolicy;
use super::restarts::RestartRule;
use crate::{
    Container, ContainerStatus, ImageVolumeSource, Map, NfsVolumeSource, PersistentVolumeClaimSpec,
    PersistentVolumeSpec, PodSecurityContext, PodSpec, PodStatus, Quantity, ResourceRequirements, SecurityContext,
    ServiceAccount, ServiceSpec, Shared, Str, Volume, VolumeMount,
};
use serde::Deserialize;

/// The union of the small objects in these fields.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Entry {
    pub(crate) name: Str,
    pub(crate) value: Str,
    pub(crate) r#type: Str,
}

macro_rules! lazy {
    ($($entity:ident { $($vis:vis $name:ident: $ty:ty = $wire:literal,)* })*) => {
        $(impl $entity {$(
            #[doc = concat!("Returns `", $wire, "`, or the default of its type.")]
            $vis fn $name(&self) -> $ty {
                self.extra.parse($wire)
            }
        )*})*

        /// The struct and wire name of each lazy field, for comparison with Kubernetes' schema.
        pub const LAZY_FIELDS: &[(&str, &str)] = &[$($((stringify!($entity), $wire),)*)*];
    };
}

lazy! {
    PodSpec {
        pub host_network: bool = "hostNetwork",
        pub host_ipc: bool = "hostIPC",
        pub host_pid: bool = "hostPID",
        pub host_users: Option<bool> = "hostUsers",
        pub resources: ResourceRequirements = "resources",
        pub share_process_namespace: bool = "shareProcessNamespace",
        pub automount_service_account_token: Option<bool> = "automountServiceAccountToken",
        pub ephemeral_containers: Vec<Shared<Container>> = "ephemeralContainers",
        pub(crate) pull_secret_entries: Vec<Entry> = "imagePullSecrets",
        pub(crate) os: Entry = "os",
        pub(crate) hostname_override: Option<Str> = "hostnameOverride",
    }
    PodStatus {
        pub ephemeral_container_statuses: Vec<ContainerStatus> = "ephemeralContainerStatuses",
    }
    PodSecurityContext {
        pub(crate) sysctls: Vec<Entry> = "sysctls",
        pub(crate) supplemental_groups_policy: Str = "supplementalGroupsPolicy",
        pub(crate) seccomp_profile: Entry = "seccompProfile",
    }
    SecurityContext {
        pub(crate) seccomp_profile: Entry = "seccompProfile",
    }
    Container {
        pub target_container: Str = "targetContainerName",
        pub(crate) image_pull_policy: Str = "imagePullPolicy",
        pub(crate) resize_policy: Vec<ResizePolicy> = "resizePolicy",
        pub(crate) restart_rules: Vec<RestartRule> = "restartPolicyRules",
        pub(crate) stdin: bool = "stdin",
        pub(crate) stdin_once: bool = "stdinOnce",
        pub(crate) tty: bool = "tty",
    }
    ContainerStatus {
        pub resources: Option<ResourceRequirements> = "resources",
        pub(crate) allocated_resources: Map<Quantity> = "allocatedResources",
    }
    Volume {
        pub image: Option<ImageVolumeSource> = "image",
        pub nfs: Option<NfsVolumeSource> = "nfs",
    }
    VolumeMount {
        pub sub_path_expr: Str = "subPathExpr",
        pub mount_propagation: Option<Str> = "mountPropagation",
        pub(crate) recursive_read_only: Str = "recursiveReadOnly",
        pub(crate) bind_mount_options: Vec<Str> = "bindMountOptions",
    }
    ServiceAccount {
        pub automount_service_account_token: Option<bool> = "automountServiceAccountToken",
    }
    ServiceSpec {
        pub allocate_load_balancer_node_ports: Option<bool> = "allocateLoadBalancerNodePorts",
        pub external_ips: Vec<Str> = "externalIPs",
        pub load_balancer_class: Option<Str> = "loadBalancerClass",
        pub load_balancer_source_ranges: Vec<Str> = "loadBalancerSourceRanges",
        pub health_check_node_port: i32 = "healthCheckNodePort",
        pub(crate) external_name: Str = "externalName",
        pub(crate) external_traffic_policy: Str = "externalTrafficPolicy",
        pub(crate) internal_traffic_policy: Str = "internalTrafficPolicy",
    }
    PersistentVolumeSpec {
        pub nfs: Option<NfsVolumeSource> = "nfs",
        pub mount_options: Vec<Str> = "mountOptions",
    }
    PersistentVolumeClaimSpec {
        pub volume_attributes_class_name: Str = "volumeAttributesClassName",
        pub(crate) data_source: Option<DataSource> = "dataSource",
        pub(crate) data_source_ref: Option<DataSource> = "dataSourceRef",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_item_does_not_hide_the_others() {
        let spec: ServiceSpec = serde_json::from_str(r#"{"loadBalancerSourceRanges": ["10.0.0.0/8", null]}"#).unwrap();
        assert_eq!(spec.load_balancer_source_ranges(), ["10.0.0.0/8"]);
    }
}
