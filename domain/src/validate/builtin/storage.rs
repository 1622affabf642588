//! Validation of the kinds for CSI drivers.

use super::field::{Field, unique};
use crate::validate::FieldErrorKind;
use crate::{Quantity, names};
use serde_json::Value;
use std::collections::BTreeMap;

pub(super) fn driver(driver: &Field<'_>, old: &Value) {
    driver.get("metadata.name").max_bytes(63);
    let spec = driver.get("spec");
    if let Some(policy) = spec.optional("fsGroupPolicy") {
        policy.one_of(&["File", "None", "ReadWriteOnceWithFSType"]);
    }
    let requests = spec.get("tokenRequests");
    for seconds in requests.items().filter_map(|request| request.optional("expirationSeconds")) {
        seconds.check_number(|seconds| seconds >= 600, "may not specify a duration less than 10 minutes");
        seconds.check_number(|seconds| seconds <= 1 << 32, "may not specify a duration larger than 2^32 seconds");
    }
    unique(requests.items().map(|request| request.get("audience")));
    if let Some(in_secrets) = spec.optional("serviceAccountTokenInSecrets")
        && !requests.is_set()
    {
        in_secrets.invalid("serviceAccountTokenInSecrets is set but no tokenRequests are specified");
    }
    let modes = spec.get("volumeLifecycleModes");
    modes.items().for_each(|mode| mode.reported_at(&modes).one_of(&["Persistent", "Ephemeral"]));
    let attach = spec.get("attachRequired");
    if attach.differs(old) {
        // Kubernetes misspells this field in the error path.
        attach.reported_at(&spec.get("attachedRequired")).invalid("field is immutable");
    }
    modes.immutable(old);
}

pub(super) fn node(node: &Field<'_>, old: &Value) {
    let drivers = node.get("spec.drivers");
    let before = old["spec"]["drivers"].as_array().into_iter().flatten();
    let before: BTreeMap<_, _> = before.map(|driver| (driver["name"].as_str(), driver)).collect();
    for driver in drivers.items() {
        driver.get("name").driver_name();
        driver.get("nodeID").require("");
        driver.get("nodeID").max_bytes(256);
        driver.get("allocatable.count").not_negative();
        let keys = || driver.get("topologyKeys").items().map(|key| key.reported_at(&driver));
        unique(keys());
        keys().for_each(|key| key.required_name(names::qualified_name));
        let changed = |old: &&Value| ["nodeID", "topologyKeys"].iter().any(|name| old[name] != driver.value[name]);
        if before.get(&driver.value["name"].as_str()).is_some_and(changed) {
            driver.reported_at(&drivers).invalid("field is immutable");
        }
    }
    unique(drivers.items().map(|driver| driver.get("name")));
}

pub(super) fn capacity(object: &Field<'_>, old: &Value) {
    let topology = object.get("nodeTopology");
    let class = object.get("storageClassName");
    topology.selector();
    class.required_name(names::subdomain);
    let capacity = object.get("capacity");
    if Quantity::parse(capacity.text()).is_ok_and(|quantity| quantity.is_negative()) {
        capacity.invalid("must be greater than or equal to 0");
    }
    topology.immutable(old);
    class.immutable(old);
}

pub(super) fn attachment(attachment: &Field<'_>, old: &Value) {
    let spec = attachment.get("spec");
    spec.get("attacher").driver_name();
    let source = spec.get("source");
    let one = "must specify exactly one of inlineVolumeSpec and persistentVolumeName";
    match (source.optional("persistentVolumeName"), source.optional("inlineVolumeSpec")) {
        (None, None) => source.missing(one),
        (Some(_), Some(_)) => source.forbid(one),
        (Some(volume), None) => volume.name(names::subdomain),
        (None, Some(inline)) => _ = inline.get("csi").require("has to be specified in the context of inline volumes"),
    }
    spec.get("nodeName").required_name(names::subdomain);
    spec.immutable(old);
    for error in ["status.attachError.message", "status.detachError.message"] {
        attachment.get(error).max_bytes(1024);
    }
}

pub(super) fn attributes_class(class: &Field<'_>, old: &Value) {
    class.get("driverName").required_name(|name| names::qualified_name(&name.to_lowercase()));
    let parameters = class.get("parameters");
    parameters.require("must contain at least one key/value pair");
    parameters.max_items(512);
    if parameters.entries().any(|(key, value)| key.is_empty() || !value.is_set()) {
        parameters.invalid("field can not be empty.");
    }
    for name in ["driverName", "parameters"].into_iter().filter(|name| class.get(name).differs(old)) {
        class.get(name).error(FieldErrorKind::Forbidden, None, &format!("updates to {name} are forbidden."));
    }
}
