//! Tables of the kinds of `networking.k8s.io`.

use super::{AGE, NAME, NONE, Printer, age, column, elements, first_three, name, text, text_or, workloads};
use serde_json::Value;
use std::collections::BTreeSet;

pub(super) const INGRESS: Printer = Printer {
    columns: &[
        NAME,
        column("Class", "Name of the IngressClass."),
        column("Hosts", "Hosts that the rules match."),
        column("Address", "Addresses of the load balancer."),
        column("Ports", "Ports that are open."),
        AGE,
    ],
    cells: |ingress, now| {
        let spec = &ingress["spec"];
        let hosts = elements(spec, "rules").iter().map(|rule| text(rule, "host").to_owned());
        let hosts: Vec<String> = hosts.filter(|host| !host.is_empty()).collect();
        let points = elements(&ingress["status"]["loadBalancer"], "ingress").iter();
        let addresses: BTreeSet<&str> = points.map(|point| text_or(point, "ip", text(point, "hostname"))).collect();
        vec![
            name(ingress),
            text_or(spec, "ingressClassName", NONE).into(),
            first_three(&hosts, "*").into(),
            Vec::from_iter(addresses).join(",").into(),
            if elements(spec, "tls").is_empty() { "80" } else { "80, 443" }.into(),
            age(ingress, now),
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
    cells: |class, now| {
        let parameters = match &class["spec"]["parameters"] {
            Value::Null => NONE.to_owned(),
            to => format!("{}/{}", present(to, &["kind", "apiGroup"], "."), text(to, "name")),
        };
        vec![name(class), text(&class["spec"], "controller").into(), parameters.into(), age(class, now)]
    },
};

pub(super) const POLICY: Printer = Printer {
    columns: &[NAME, column("Pod-Selector", "Pods to which the policy applies."), AGE],
    cells: |policy, now| {
        vec![name(policy), workloads::selector(&policy["spec"]["podSelector"]).into(), age(policy, now)]
    },
};

pub(super) const IP_ADDRESS: Printer = Printer {
    columns: &[NAME, column("ParentRef", "Object that has the address.")],
    cells: |address, _| {
        let parent = &address["spec"]["parentRef"];
        let resource = present(parent, &["resource", "group"], ".");
        let object = present(parent, &["namespace", "name"], "/");
        vec![name(address), format!("{}/{object}", resource.to_lowercase()).into()]
    },
};

pub(super) const SERVICE_CIDR: Printer = Printer {
    columns: &[NAME, column("CIDRs", "Ranges of service addresses."), AGE],
    cells: |object, now| {
        let ranges: Vec<&str> = elements(&object["spec"], "cidrs").iter().filter_map(Value::as_str).collect();
        vec![name(object), ranges.join(",").into(), age(object, now)]
    },
};

/// Joins those of the fields that are set.
fn present(value: &Value, fields: &[&str], separator: &str) -> String {
    fields.iter().map(|field| text(value, field)).filter(|text| !text.is_empty()).collect::<Vec<_>>().join(separator)
}
