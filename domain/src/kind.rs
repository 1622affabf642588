//! The kinds of objects and their names in the API.

use std::fmt;

/// Properties of a kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KindInfo {
    /// The API group; empty for the core group.
    pub group: &'static str,
    /// The version in which objects are stored.
    pub version: &'static str,
    /// `group/version`, or the version alone for the core group.
    pub api_version: &'static str,
    /// The kind in CamelCase.
    pub kind: &'static str,
    /// Plural for paths, such as `pods`.
    pub plural: &'static str,
    /// Singular, such as `pod`.
    pub singular: &'static str,
    /// Abbreviations, such as `po`.
    pub short_names: &'static [&'static str],
    /// Categories, such as `all`.
    pub categories: &'static [&'static str],
    /// True if objects have a namespace.
    pub namespaced: bool,
    /// True if the API serves the kind; ledgers are internal.
    pub served: bool,
}

/// Passes the table of all kinds to a macro: API group, version, both as `apiVersion`, plural,
/// singular, abbreviations, categories, whether objects have a namespace, and whether the API
/// serves them.
macro_rules! with_kinds {
    ($declare:ident) => {
        $declare! {
            Namespace => "" "v1" "v1" "namespaces" "namespace" ["ns"] [] false true;
            Node => "" "v1" "v1" "nodes" "node" ["no"] [] false true;
            RuntimeClass => "node.k8s.io" "v1" "node.k8s.io/v1" "runtimeclasses" "runtimeclass" [] [] false true;
            PriorityClass => "scheduling.k8s.io" "v1" "scheduling.k8s.io/v1" "priorityclasses" "priorityclass" ["pc"] [] false true;
            StorageClass => "storage.k8s.io" "v1" "storage.k8s.io/v1" "storageclasses" "storageclass" ["sc"] [] false true;
            PersistentVolume => "" "v1" "v1" "persistentvolumes" "persistentvolume" ["pv"] [] false true;
            ResourceQuota => "" "v1" "v1" "resourcequotas" "resourcequota" ["quota"] [] true true;
            LimitRange => "" "v1" "v1" "limitranges" "limitrange" ["limits"] [] true true;
            ServiceAccount => "" "v1" "v1" "serviceaccounts" "serviceaccount" ["sa"] [] true true;
            ConfigMap => "" "v1" "v1" "configmaps" "configmap" ["cm"] [] true true;
            Secret => "" "v1" "v1" "secrets" "secret" [] [] true true;
            PersistentVolumeClaim => "" "v1" "v1" "persistentvolumeclaims" "persistentvolumeclaim" ["pvc"] [] true true;
            Service => "" "v1" "v1" "services" "service" ["svc"] ["all"] true true;
            Endpoints => "" "v1" "v1" "endpoints" "endpoints" ["ep"] [] true true;
            EndpointSlice => "discovery.k8s.io" "v1" "discovery.k8s.io/v1" "endpointslices" "endpointslice" [] [] true true;
            Deployment => "apps" "v1" "apps/v1" "deployments" "deployment" ["deploy"] ["all"] true true;
            ReplicaSet => "apps" "v1" "apps/v1" "replicasets" "replicaset" ["rs"] ["all"] true true;
            PodDisruptionBudget => "policy" "v1" "policy/v1" "poddisruptionbudgets" "poddisruptionbudget" ["pdb"] [] true true;
            ControllerRevision => "apps" "v1" "apps/v1" "controllerrevisions" "controllerrevision" [] [] true true;
            DaemonSet => "apps" "v1" "apps/v1" "daemonsets" "daemonset" ["ds"] ["all"] true true;
            StatefulSet => "apps" "v1" "apps/v1" "statefulsets" "statefulset" ["sts"] ["all"] true true;
            CronJob => "batch" "v1" "batch/v1" "cronjobs" "cronjob" ["cj"] ["all"] true true;
            HorizontalPodAutoscaler => "autoscaling" "v2" "autoscaling/v2" "horizontalpodautoscalers" "horizontalpodautoscaler" ["hpa"] ["all"] true true;
            Job => "batch" "v1" "batch/v1" "jobs" "job" [] ["all"] true true;
            Pod => "" "v1" "v1" "pods" "pod" ["po"] ["all"] true true;
            Event => "" "v1" "v1" "events" "event" ["ev"] [] true true;
            Lease => "coordination.k8s.io" "v1" "coordination.k8s.io/v1" "leases" "lease" [] [] true true;
            NodeLedger => "steersman.internal" "v1" "steersman.internal/v1" "nodeledgers" "nodeledger" [] [] false false;
            QuotaLedger => "steersman.internal" "v1" "steersman.internal/v1" "quotaledgers" "quotaledger" [] [] false false;
            AddressLedger => "steersman.internal" "v1" "steersman.internal/v1" "addressledgers" "addressledger" [] [] false false;
        }
    };
}
pub(crate) use with_kinds;

macro_rules! declare_kinds {
    ($($kind:ident => $group:literal $version:literal $api:literal $plural:literal $singular:literal
        [$($short:literal),*] [$($category:literal),*] $namespaced:literal $served:literal;)*) => {
        /// The kind of an object. The objects in a manifest are created in this order.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Kind {
            $(#[doc = concat!("`", $plural, "` of `", $api, "`.")] $kind,)*
            /// Any kind without a Rust type, such as Ingress, Role or a custom resource. See [`crate::dynamic`].
            Dynamic,
        }

        impl Kind {
            /// All kinds that have a Rust type, in order.
            pub const ALL: &'static [Kind] = &[$(Kind::$kind,)*];

            /// Returns the properties of the kind.
            pub const fn info(self) -> &'static KindInfo {
                match self { $(Kind::$kind => &KindInfo {
                    group: $group, version: $version, api_version: $api, kind: stringify!($kind), plural: $plural,
                    singular: $singular, short_names: &[$($short),*], categories: &[$($category),*],
                    namespaced: $namespaced, served: $served,
                },)* Kind::Dynamic => &DYNAMIC }
            }
        }
    };
}

with_kinds!(declare_kinds);

/// Describes dynamic objects as a group, for example in metrics. `Key::kind_names` returns one object's names.
const DYNAMIC: KindInfo = KindInfo {
    group: "steersman.internal",
    version: "v1",
    api_version: "steersman.internal/v1",
    kind: "Dynamic",
    plural: "dynamicobjects",
    singular: "dynamicobject",
    short_names: &[],
    categories: &[],
    namespaced: false,
    served: false,
};

impl Kind {
    /// Finds a kind by its API group and its name in CamelCase.
    pub fn find(group: &str, kind: &str) -> Option<Kind> {
        Kind::ALL.iter().copied().find(|k| k.info().group == group && k.info().kind == kind)
    }

    /// Finds a kind by `apiVersion` and `kind`, regardless of the version.
    pub fn find_api(api_version: &str, kind: &str) -> Option<Kind> {
        Kind::find(api_version.rsplit_once('/').map_or("", |(group, _)| group), kind)
    }

    /// Returns the plural with its group, as in error messages: `pods`, `deployments.apps`.
    pub fn qualified_plural(self) -> String {
        let info = self.info();
        if info.group.is_empty() { info.plural.into() } else { format!("{}.{}", info.plural, info.group) }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.info().kind)
    }
}
