//! Tables of the kinds of `networking.k8s.io`.

use super::fields::{LoadBalancerStatus, View, strings};
use super::templates::Selector;
use super::{AGE, NAME, NONE, Printer, column, first_three, or};
use serde::Deserialize;
use std::collections::BTreeSet;
use steersman_domain::Str;
use steersman_domain::views::ingress::{IngressClassSpec, IngressSpec};
use steersman_domain::views::{Verbatim, decode};

pub(super) const INGRESS: Printer = Printer {
    columns: &[
        NAME,
        column("Class", "Name of the IngressClass."),
        column("Hosts", "Hosts that the rules match."),
        column("Address", "Addresses of the load balancer."),
        column("Ports", "Ports that are open."),
        AGE,
    ],
    cells: |object, now| {
        let View { metadata, spec, status } = decode::<View<IngressSpec, LoadBalancerStatus>>(object);
        let hosts = spec.rules.iter().map(|rule| rule.host.to_string());
        let hosts: Vec<String> = hosts.filter(|host| !host.is_empty()).collect();
        let addresses: BTreeSet<&str> = status.addresses().collect();
        vec![
            metadata.name(),
            or(spec.ingress_class_name.as_deref().unwrap_or_default(), NONE).into(),
            first_three(&hosts, "*").into(),
            Vec::from_iter(addresses).join(",").into(),
            if spec.tls.is_empty() { "80" } else { "80, 443" }.into(),
            metadata.age(now),
        ]
    },
};

pub(super) const INGRESS_CLASS: Printer = Printer {
    columns: &[
        NAME,
        column("Controller", "Controller of the class."),
        column("Parameters", "Object with its parameters."),
        AGE,
    ],
    cells: |object, now| {
        let View { metadata, spec, .. } = decode::<View<IngressClassSpec>>(object);
        let parameters = match spec.parameters {
            None => NONE.to_owned(),
            Some(to) => format!("{}/{}", join_present([&to.kind, &to.api_group], "."), to.name),
        };
        vec![metadata.name(), spec.controller.as_str().into(), parameters.into(), metadata.age(now)]
    },
};

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct PolicySpec {
    pod_selector: Selector,
}

pub(super) const POLICY: Printer = Printer {
    columns: &[NAME, column("Pod-Selector", "Pods to which the policy applies."), AGE],
    cells: |object, now| {
        let View { metadata, spec, .. } = decode::<View<PolicySpec>>(object);
        vec![metadata.name(), spec.pod_selector.text().into(), metadata.age(now)]
    },
};

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct IpAddressSpec {
    parent_ref: ParentRef,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ParentRef {
    group: Str,
    resource: Str,
    namespace: Str,
    name: Str,
}

pub(super) const IP_ADDRESS: Printer = Printer {
    columns: &[NAME, column("ParentRef", "Object that has the address.")],
    cells: |object, _| {
        let View { metadata, spec, .. } = decode::<View<IpAddressSpec>>(object);
        let parent = spec.parent_ref;
        let resource = join_present([&parent.resource, &parent.group], ".");
        let name = join_present([&parent.namespace, &parent.name], "/");
        vec![metadata.name(), format!("{}/{name}", resource.to_lowercase()).into()]
    },
};

#[derive(Default, Deserialize)]
#[serde(default)]
struct ServiceCidrSpec {
    cidrs: Vec<Verbatim>,
}

pub(super) const SERVICE_CIDR: Printer = Printer {
    columns: &[NAME, column("CIDRs", "Ranges of service addresses."), AGE],
    cells: |object, now| {
        let View { metadata, spec, .. } = decode::<View<ServiceCidrSpec>>(object);
        vec![metadata.name(), strings(&spec.cidrs).join(",").into(), metadata.age(now)]
    },
};

/// Joins the parts that are not empty.
fn join_present(parts: [&Str; 2], separator: &str) -> String {
    parts.into_iter().map(Str::as_str).filter(|part| !part.is_empty()).collect::<Vec<_>>().join(separator)
}
