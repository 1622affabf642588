//! Validation of APIServices.

use super::field::Field;
use crate::names;
use crate::validate::config::base64_len;
use serde_json::Value;

pub(super) fn api_service(object: &Field<'_>, _: &Value) {
    let spec = object.get("spec");
    let group = spec.get("group");
    let version = spec.get("version");
    let name = object.get("metadata.name");
    let expected = format!("{}.{}", version.text(), group.text());
    if name.text() != expected {
        name.invalid(&format!("must be `spec.version+\".\"+spec.group`: {expected:?}"));
    }
    if version.text() != "v1" {
        group.require("only v1 may have an empty group and it better be legacy kube");
    }
    group.name(names::subdomain);
    version.required_name(names::label_1035);
    for (name, max) in [("groupPriorityMinimum", 20_000), ("versionPriority", 1000)] {
        let detail = format!("must be positive and less than {max}");
        spec.get(name).check_number(|priority| (1..=max).contains(&priority), &detail);
    }
    let bundle = spec.get("caBundle");
    let insecure = spec.get("insecureSkipTLSVerify");
    let Some(service) = spec.optional("service") else {
        if bundle.is_set() {
            let size = base64_len(bundle.text()).unwrap_or(0);
            bundle.invalid_as(format!("\"{size} bytes\""), "local APIServices may not have a caBundle");
        }
        if insecure.value == true {
            insecure.invalid("local APIServices may not have insecureSkipTLSVerify");
        }
        return;
    };
    service.get("namespace").require("");
    service.get("name").require("");
    if let Some(port) = service.optional("port") {
        let detail = "port is not valid: must be between 1 and 65535, inclusive";
        port.check_number(|port| (1..=65535).contains(&port), detail);
    }
    if insecure.value == true && bundle.is_set() {
        insecure.invalid("may not be true if caBundle is present");
    }
}
