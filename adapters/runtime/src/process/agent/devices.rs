//! Gives devices to containers, and stops a container whose device is gone.
//!
//! The directory of each pod records what its containers have. So the assignments survive the agent, and end with the pod.

use super::conditions::condition;
use super::pod::Pod;
use super::{Inner, ProcessRuntime};
use crate::layout;
use crate::process::devices::{Allocation, DeviceError, Edits, Inventory, SeenFile, Share, choose};
use crate::process::record;
use crate::process::user_namespace::is_in_user_namespace;
use crate::process::wire::Launch;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::ports::{DEVICES_CONDITION, Runtime as _, RuntimeError, RuntimeEvent};
use steersman_domain::{Condition, Str};

/// The grace period of a container whose device is gone. It ends before the next check.
const GRACE: Duration = Duration::from_secs(3);

/// An entry of `devices.json`: the devices of the latest attempt of a container.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Assignment {
    container: Str,
    attempt: u32,
    /// True if the container ends before the others start, which can then have its devices.
    is_init: bool,
    shares: Vec<Share>,
    files: Vec<SeenFile>,
    /// The plugins' responses for these shares, by resource.
    #[serde(default)]
    allocations: BTreeMap<Str, Allocation>,
}

fn read(pod: &Pod) -> Result<Vec<Assignment>, DeviceError> {
    Ok(record::read_json(&pod.dir.join(layout::DEVICES)).map_err(DeviceError::Record)?.unwrap_or_default())
}

impl Assignment {
    /// Returns the sorted IDs of the devices that belong to plugins, by resource.
    fn plugin_ids(&self) -> BTreeMap<&Str, Vec<String>> {
        let mut by_resource = BTreeMap::<&Str, Vec<String>>::new();
        for share in &self.shares {
            if let Some(id) = share.plugin_id() {
                by_resource.entry(&share.resource).or_default().push(id.to_owned());
            }
        }
        by_resource.values_mut().for_each(|ids| ids.sort_unstable());
        by_resource
    }

    /// Takes over the responses of an earlier attempt, for each resource whose devices are the same.
    fn inherit_allocations(&mut self, earlier: &Assignment) {
        let before = earlier.plugin_ids();
        let now = self.plugin_ids();
        let mut allocations = earlier.allocations.clone();
        allocations.retain(|resource, _| before.get(resource) == now.get(resource));
        self.allocations = allocations;
    }

    fn is_running(&self, pod: &Pod) -> bool {
        pod.container(&self.container).is_some_and(|state| state.attempt == self.attempt && state.exit.is_none())
    }
}

/// Returns the devices that the host has now.
pub(super) async fn inventory(inner: &Inner) -> Inventory {
    let mut inventory = Inventory::default();
    if !inner.node.devices.is_empty() {
        let settings = inner.node.devices.clone();
        inventory = tokio::task::spawn_blocking(move || Inventory::read(&settings)).await.unwrap_or_default();
    }
    if let Some(plugins) = &inner.plugins {
        // Only a node agent asks for the inventory. Other users of the runtime must not take over the socket.
        if let Err(error) = plugins.listen() {
            tracing::debug!(%error, "cannot listen for device plugins");
        }
        plugins.add_to(&mut inventory);
    }
    inventory
}

/// Returns the condition of a node that offers devices.
pub(super) async fn node_condition(inner: &Inner) -> Option<Condition> {
    let Inventory { amounts, problems, .. } = inventory(inner).await;
    if amounts.is_empty() {
        return None;
    }
    Some(match problems.is_empty() {
        true => condition(DEVICES_CONDITION, true, "all device files exist".to_owned()),
        false => condition(DEVICES_CONDITION, false, format!("devices are missing: {}", problems.join("; "))),
    })
}

/// Adds the devices that a container requests to its launch. Other extended resources are only counted.
pub(super) async fn add(
    inner: &Arc<Inner>,
    pod: &Arc<Pod>,
    requests: &[(Str, i64)],
    own_env: &[(String, String)],
    launch: &mut Launch,
) -> Result<(), RuntimeError> {
    if requests.is_empty() || launch.image.is_none() {
        return Ok(());
    }
    let assignment = Assignment {
        container: launch.name.clone(),
        attempt: launch.attempt,
        is_init: launch.is_init,
        ..Assignment::default()
    };
    let assigned = tokio::task::spawn_blocking({
        let inner = inner.clone();
        let pod = pod.clone();
        let requests = requests.to_vec();
        move || assign(&inner, &pod, &requests, assignment)
    });
    let (mut edits, assignment) = assigned.await.map_err(|error| RuntimeError::Unavailable(error.to_string()))??;
    let mut of_plugins = allocate(inner, pod, &assignment).await?;
    // As in Kubernetes, a plugin's variables override those of the image, but not those of the pod.
    of_plugins.yield_to(own_env);
    edits.merge(of_plugins);
    if !edits.skipped.is_empty() {
        let message =
            format!("Starting the container without these unsupported device settings: {}", edits.skipped.join(", "));
        warn(inner, pod, &launch.name, "DeviceEditsSkipped", message);
    }
    // The groups of the host do not exist in a user namespace.
    if !inner.privileges.can_mount() || is_in_user_namespace() {
        edits.groups.clear();
    }
    edits.apply(launch);
    Ok(())
}

/// Returns the edits of the shares that belong to device plugins.
async fn allocate(inner: &Arc<Inner>, pod: &Arc<Pod>, assignment: &Assignment) -> Result<Edits, DeviceError> {
    let mut edits = Edits::default();
    let Some(plugins) = &inner.plugins else { return Ok(edits) };
    for (resource, ids) in assignment.plugin_ids() {
        let allocation = match assignment.allocations.get(resource) {
            Some(stored) => stored.clone(),
            None => {
                let allocation = plugins.allocate(resource, &ids).await?;
                store_allocation(inner, pod, &assignment.container, resource, &allocation).await?;
                allocation
            }
        };
        edits.merge(plugins.prepare(resource, ids, allocation).await?);
    }
    let linking = tokio::task::spawn_blocking(move || {
        edits.link_libraries();
        edits
    });
    linking.await.map_err(|error| DeviceError::Record(error.into()))
}

async fn store_allocation(
    inner: &Arc<Inner>,
    pod: &Arc<Pod>,
    container: &Str,
    resource: &Str,
    allocation: &Allocation,
) -> Result<(), DeviceError> {
    let inner = inner.clone();
    let pod = pod.clone();
    let container = container.clone();
    let entry = (resource.clone(), allocation.clone());
    let storing = tokio::task::spawn_blocking(move || {
        let _only_one = inner.assigning.lock();
        let mut of_pod = read(&pod)?;
        if let Some(assignment) = of_pod.iter_mut().find(|assignment| assignment.container == container) {
            assignment.allocations.extend([entry]);
        }
        record::write_json(&pod.dir.join(layout::DEVICES), &of_pod, true).map_err(DeviceError::Record)
    });
    storing.await.map_err(|error| DeviceError::Record(error.into()))?
}

/// Fills an assignment and records it. Returns it with the edits of the shares that need no plugin. Blocks.
fn assign(
    inner: &Inner,
    pod: &Pod,
    requests: &[(Str, i64)],
    mut assignment: Assignment,
) -> Result<(Edits, Assignment), DeviceError> {
    let _only_one = inner.assigning.lock();
    let mut inventory = Inventory::read(&inner.node.devices);
    if let Some(plugins) = &inner.plugins {
        plugins.add_to(&mut inventory);
    }
    let mut of_pod = read(pod)?;
    let earlier = of_pod.extract_if(.., |other| other.container == assignment.container).next().unwrap_or_default();
    let before = &earlier.shares;
    if let Some(share) = before.iter().find(|share| !inventory.amounts.contains_key(&share.resource)) {
        return Err(DeviceError::Withdrawn(share.resource.clone()));
    }
    let offered: Vec<_> = requests.iter().filter(|(resource, _)| inventory.amounts.contains_key(resource)).collect();
    if offered.is_empty() {
        return Ok(Default::default());
    }
    // The scheduler counts the devices of init containers and of the others only once, since they run in turn.
    of_pod.retain(|other| if assignment.is_init { other.is_running(pod) } else { !other.is_init });
    let mut taken = shares_of_other_pods(inner, pod)?;
    taken.extend(of_pod.iter().flat_map(|other| other.shares.iter().cloned()));
    for (resource, amount) in offered {
        let shares = choose(&inventory.offers, resource, *amount, &taken, before);
        let shares = shares.ok_or_else(|| DeviceError::NoneFree { resource: resource.clone(), amount: *amount })?;
        taken.extend(shares.iter().cloned());
        assignment.shares.extend(shares);
    }
    let mut edits = Edits::default();
    for share in assignment.shares.iter().filter(|share| share.plugin_id().is_none()) {
        edits.merge(inventory.edits(&share.resource, &share.device).cloned().unwrap_or_default());
    }
    edits.link_libraries();
    assignment.files.clone_from(&edits.seen);
    assignment.inherit_allocations(&earlier);
    of_pod.push(assignment.clone());
    record::write_json(&pod.dir.join(layout::DEVICES), &of_pod, true).map_err(DeviceError::Record)?;
    Ok((edits, assignment))
}

fn shares_of_other_pods(inner: &Inner, pod: &Pod) -> Result<Vec<Share>, DeviceError> {
    let mut shares = Vec::new();
    for other in inner.unreleased_pods().iter().filter(|other| other.uid() != pod.uid()) {
        shares.extend(read(other)?.into_iter().flat_map(|assignment| assignment.shares));
    }
    Ok(shares)
}

/// Stops the containers of a pod whose device was unplugged. Their open files are dead even after it has returned, and
/// the kernel may give its number to another device. The pod's restart policy applies.
pub(super) fn stop_unplugged(inner: &Arc<Inner>, pod: &Pod) {
    if inner.node.devices.is_empty() {
        return;
    }
    for assignment in read(pod).unwrap_or_default().into_iter().filter(|assignment| assignment.is_running(pod)) {
        let Some(file) = assignment.files.iter().find(|file| !file.is_current()) else { continue };
        let message = format!("Stopping the container because {} was unplugged or replaced", file.path.display());
        warn(inner, pod, &assignment.container, "DeviceChanged", message);
        let runtime = ProcessRuntime { inner: inner.clone() };
        let uid = pod.uid().clone();
        let container = assignment.container;
        tokio::spawn(async move {
            let _repeated_by_the_next_check = runtime.stop_container(&uid, &container, GRACE).await;
        });
    }
}

fn warn(inner: &Inner, pod: &Pod, container: &Str, reason: &'static str, message: String) {
    inner.publish(&RuntimeEvent::Warned { pod: pod.uid().clone(), container: container.clone(), reason, message });
}
