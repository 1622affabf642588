//! The scheduler's index of CSI drivers: the number of volumes that each can provide on a node, and the room that it
//! has for new ones.

use std::collections::{BTreeMap, BTreeSet};
use steersman_domain::csi::{CsiNodeSpec, DriverSpec, StorageCapacity};
use steersman_domain::selector::Selector;
use steersman_domain::{Key, Map, Object, StorageClass, Str};

/// The largest new volume of a class on some nodes.
#[derive(Clone, Debug)]
struct ClassCapacity {
    nodes: Selector,
    bytes: i64,
}

impl ClassCapacity {
    fn of(capacity: &StorageCapacity) -> Option<Self> {
        let nodes = Selector::from_labels(capacity.node_topology.as_ref()?).ok()?;
        let size = capacity.maximum_volume_size.as_ref().or(capacity.capacity.as_ref())?;
        Some(ClassCapacity { nodes, bytes: size.value() })
    }
}

/// The index of drivers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Drivers {
    /// The limits by node and driver. Nodes without any have no entry.
    limits: BTreeMap<Str, Map<usize>>,
    /// The names of the drivers on each node.
    registered: BTreeMap<Str, Vec<Str>>,
    /// The drivers whose volumes go only to nodes on which they have registered.
    required: BTreeSet<Str>,
    /// The drivers that publish their capacity.
    with_capacity: BTreeSet<Str>,
    /// By the name of the class, and the key of the object.
    rooms: BTreeMap<Str, BTreeMap<Key, ClassCapacity>>,
}

impl Drivers {
    /// Records an object, or its deletion. Returns whether it is of a kind in the index.
    pub(crate) fn apply(&mut self, object: &Object, exists: bool) -> bool {
        let name = &object.meta().name;
        if let Some(spec) = DriverSpec::of(object) {
            self.required.remove(name);
            self.required.extend((exists && spec.must_be_registered).then(|| name.clone()));
            self.with_capacity.remove(name);
            self.with_capacity.extend((exists && spec.storage_capacity).then(|| name.clone()));
        } else if let Some(spec) = CsiNodeSpec::of(object) {
            self.limits.remove(name);
            self.registered.remove(name);
            let drivers = if exists { spec.drivers } else { Vec::new() };
            for driver in drivers {
                self.registered.entry(name.clone()).or_default().push(driver.name.clone());
                if let Some(count) = driver.allocatable.as_ref().and_then(|limit| limit.count) {
                    let count = usize::try_from(count).unwrap_or(0);
                    self.limits.entry(name.clone()).or_default().insert(driver.name.clone(), count);
                }
            }
        } else if let Some(capacity) = StorageCapacity::of(object) {
            let rooms = self.rooms.entry(capacity.class.clone()).or_default();
            rooms.remove(&object.key());
            if exists && let Some(room) = ClassCapacity::of(&capacity) {
                rooms.insert(object.key(), room);
            }
            if rooms.is_empty() {
                self.rooms.remove(&capacity.class);
            }
        } else {
            return false;
        }
        true
    }

    /// Returns whether any node has a limit, or any driver is required.
    pub(crate) fn has_limits(&self) -> bool {
        !self.limits.is_empty() || !self.required.is_empty()
    }

    /// Returns whether a node lacks a driver that must have registered there.
    pub(crate) fn is_missing(&self, driver: &Str, node: &str) -> bool {
        self.required.contains(driver) && !self.registered.get(node).is_some_and(|names| names.contains(driver))
    }

    /// Returns the limits of a node by driver.
    pub(crate) fn limits(&self, node: &str) -> Option<&Map<usize>> {
        self.limits.get(node)
    }

    /// Returns whether the provisioner of a class publishes its capacity.
    pub(crate) fn has_capacity(&self, class: &StorageClass) -> bool {
        self.with_capacity.contains(&class.provisioner)
    }

    /// Returns whether a node with these labels has room for a new volume. A driver that publishes its capacity has no
    /// room where it has published none.
    pub(crate) fn has_room(&self, class: &StorageClass, bytes: i64, labels: &Map<Str>) -> bool {
        let mut rooms = self.rooms.get(&class.metadata.name).into_iter().flat_map(BTreeMap::values);
        !self.has_capacity(class) || rooms.any(|room| room.bytes >= bytes && room.nodes.matches(labels))
    }
}
