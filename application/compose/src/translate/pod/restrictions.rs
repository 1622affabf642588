//! The keys that restrict a container, and for which Kubernetes has no field: `pids_limit`, `ulimits` and `logging`.

use super::Pod;
use serde_json::Value;
use steersman_domain::restrictions::{DISCARD_OUTPUT, PIDS_LIMIT, ULIMITS, Ulimit};

impl<'a> Pod<'a> {
    pub(super) fn add_restrictions(&mut self) {
        self.add_pids_limit();
        self.add_ulimits();
        self.add_logging();
    }

    /// Returns the value of one of the service's keys for which the model has no field.
    pub(super) fn other_key(&self, name: &str) -> Option<&'a Value> {
        self.service.other_keys.iter().find(|key| key.name == name).map(|key| &key.value)
    }

    fn add_pids_limit(&mut self) {
        let service = self.service;
        let limits = &service.deploy.resources.limits;
        let Some(limit) = service.pids_limit.or(limits.pids) else { return };
        if limit > 0 {
            return self.annotate(PIDS_LIMIT, &limit.to_string());
        }
        let place = if service.pids_limit.is_some() { service.keys.of("pids_limit") } else { limits.keys.of("pids") };
        self.report
            .warn(place, format!("{limit} does not lift the node's process limit: raise that with --pod-max-pids"));
    }

    fn add_ulimits(&mut self) {
        let mut items = Vec::new();
        for (name, ulimit) in &self.service.ulimits {
            let item = format!("{name}={}:{}", ulimit.soft, ulimit.hard);
            let place = &ulimit.keys.place;
            if Ulimit::parse(&item).is_none() {
                let rule = "use a name such as nofile or nproc, and a soft limit that is at most the hard limit";
                self.report.refuse(place, format!("the ulimit {name} is invalid: {rule}"));
            } else if ulimit.hard < 0 {
                let message = format!("{name} cannot exceed the hard limit of `steer` on its node: raise it there");
                self.report.warn(place, message);
            }
            items.push(item);
        }
        if !items.is_empty() {
            self.annotate(ULIMITS, &items.join(","));
        }
    }

    fn add_logging(&mut self) {
        let Some(logging) = self.other_key("logging") else { return };
        if logging.get("driver").is_some_and(|driver| driver == "none") {
            return self.annotate(DISCARD_OUTPUT, "true");
        }
        let remedy = "the node keeps and rotates the logs: read them with `steer logs`, and remove this key";
        self.warn("logging", format!("logging has no effect: {remedy}"));
    }
}
