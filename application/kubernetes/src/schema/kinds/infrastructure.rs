//! Kinds of networks, storage, devices and the cluster's own bookkeeping.

use super::kind::{Kind, status, stored};

pub(super) const KINDS: &[Kind] = &[
    stored("coordination.v1.Lease"),
    stored("discovery.v1.EndpointSlice"),
    Kind { group: "events.k8s.io", ..stored("events.v1.Event") },
    stored("node.v1.RuntimeClass"),
    stored("scheduling.v1.PriorityClass"),
    stored("storage.v1.StorageClass"),
    Kind {
        singular: "ingress",
        short_names: &["ing"],
        subresources: &[status("networking.k8s.io", "v1", "Ingress")],
        ..stored("networking.v1.Ingress")
    },
    Kind { singular: "ingressclass", ..stored("networking.v1.IngressClass") },
    Kind { singular: "ipaddress", short_names: &["ip"], ..stored("networking.v1.IPAddress") },
    Kind { singular: "networkpolicy", short_names: &["netpol"], ..stored("networking.v1.NetworkPolicy") },
    Kind {
        singular: "servicecidr",
        subresources: &[status("networking.k8s.io", "v1", "ServiceCIDR")],
        ..stored("networking.v1.ServiceCIDR")
    },
    Kind { singular: "deviceclass", ..stored("resource.v1.DeviceClass") },
    Kind {
        singular: "devicetaintrule",
        subresources: &[status("resource.k8s.io", "v1", "DeviceTaintRule")],
        ..stored("resource.v1.DeviceTaintRule")
    },
    Kind {
        singular: "resourceclaim",
        subresources: &[status("resource.k8s.io", "v1", "ResourceClaim")],
        ..stored("resource.v1.ResourceClaim")
    },
    Kind { singular: "resourceclaimtemplate", ..stored("resource.v1.ResourceClaimTemplate") },
    Kind { singular: "resourceslice", ..stored("resource.v1.ResourceSlice") },
    Kind { singular: "csidriver", ..stored("storage.v1.CSIDriver") },
    Kind {
        singular: "csinode",
        subresources: &[status("storage.k8s.io", "v1", "CSINode")],
        ..stored("storage.v1.CSINode")
    },
    Kind { singular: "csistoragecapacity", ..stored("storage.v1.CSIStorageCapacity") },
    Kind {
        singular: "volumeattachment",
        subresources: &[status("storage.k8s.io", "v1", "VolumeAttachment")],
        ..stored("storage.v1.VolumeAttachment")
    },
    Kind { singular: "volumeattributesclass", short_names: &["vac"], ..stored("storage.v1.VolumeAttributesClass") },
    Kind {
        singular: "storageversionmigration",
        subresources: &[status("storagemigration.k8s.io", "v1", "StorageVersionMigration")],
        ..stored("storagemigration.v1.StorageVersionMigration")
    },
];
