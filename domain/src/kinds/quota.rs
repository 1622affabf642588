//! A namespace's resource limits, both in total (ResourceQuota) and per object (LimitRange).

use crate::entity::entity;
use crate::{Kind, Map, ObjectMeta, Quantity, Str};

entity! {
    /// Limits the total resources of the objects in a namespace.
    pub struct ResourceQuota[Kind::ResourceQuota] {
        metadata: ObjectMeta = "metadata",
        spec: ResourceQuotaSpec = "spec",
        status: ResourceQuotaStatus = "status",
    }

    /// The limits, and the pods that they apply to.
    pub struct ResourceQuotaSpec {
        /// Maximum by resource: `requests.cpu`, `pods`, `count/deployments.apps`.
        hard: Map<Quantity> = "hard",
        /// Restricts the quota to pods that match all these scopes. If empty, the quota applies to all objects.
        scopes: Vec<Str> = "scopes",
        /// Additional scopes with operators.
        scope_selector: Option<ScopeSelector> = "scopeSelector",
    }

    /// Scopes that must all match.
    pub struct ScopeSelector {
        match_expressions: Vec<ScopeRequirement> = "matchExpressions",
    }

    /// A scope with an operator; only `PriorityClass` has values.
    pub struct ScopeRequirement {
        scope_name: Str = "scopeName",
        /// `In`, `NotIn`, `Exists` or `DoesNotExist`.
        operator: Str = "operator",
        values: Vec<Str> = "values",
    }

    /// Current usage at the revision of the quota.
    pub struct ResourceQuotaStatus {
        hard: Map<Quantity> = "hard",
        used: Map<Quantity> = "used",
    }

    /// Limits and defaults for each object in a namespace.
    pub struct LimitRange[Kind::LimitRange] {
        metadata: ObjectMeta = "metadata",
        spec: LimitRangeSpec = "spec",
    }

    /// The limits, with one entry per object type.
    pub struct LimitRangeSpec {
        limits: Vec<LimitRangeItem> = "limits",
    }

    /// The limits of one object type.
    pub struct LimitRangeItem {
        /// `Container`, `Pod` or `PersistentVolumeClaim`.
        kind: Str = "type",
        max: Map<Quantity> = "max",
        min: Map<Quantity> = "min",
        /// Default limits of a container.
        default: Map<Quantity> = "default",
        /// Default requests of a container.
        default_request: Map<Quantity> = "defaultRequest",
        /// Maximum ratio of limit to request.
        max_limit_request_ratio: Map<Quantity> = "maxLimitRequestRatio",
    }
}
