//! The order that `depends_on` gives to the services of a project.

use super::project::Project;
use std::collections::{BTreeMap, BTreeSet};

impl Project {
    /// Returns the names of the services, each after those that it depends on.
    #[must_use]
    pub fn in_order_of_dependencies(&self) -> Vec<&str> {
        let mut unmet: BTreeMap<&str, usize> = BTreeMap::new();
        let mut dependents: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        let mut ready: BTreeSet<&str> = BTreeSet::new();
        for (name, service) in &self.services {
            unmet.insert(name, service.depends_on.len());
            for dependency in service.depends_on.keys() {
                dependents.entry(dependency).or_default().push(name);
            }
            if service.depends_on.is_empty() {
                ready.insert(name);
            }
        }
        let mut ordered = Vec::new();
        while let Some(name) = ready.pop_first() {
            ordered.push(name);
            for dependent in dependents.remove(name).unwrap_or_default() {
                let count = unmet.entry(dependent).or_default();
                *count -= 1;
                if *count == 0 {
                    ready.insert(dependent);
                }
            }
        }
        ordered
    }

    /// Returns some services, and all that they depend on.
    #[must_use]
    pub fn with_dependencies(&self, names: &[String]) -> BTreeSet<String> {
        let mut found = BTreeSet::new();
        let mut open: Vec<&String> = names.iter().collect();
        while let Some(name) = open.pop() {
            if let Some(service) = self.services.get(name)
                && found.insert(name.clone())
            {
                open.extend(service.depends_on.keys());
            }
        }
        found
    }
}
