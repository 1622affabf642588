//! The order in which services stop. Each one stops before the services it depends on.

use super::{DEPENDS_ON, Dependency, SERVICE_LABEL, items};
use crate::{ObjectMeta, Str};
use std::collections::BTreeSet;

fn service(pod: &ObjectMeta) -> &str {
    pod.labels.get(SERVICE_LABEL).map_or("", Str::as_str)
}

fn dependencies(pod: &ObjectMeta) -> impl Iterator<Item = &str> {
    let all = items(pod, DEPENDS_ON).into_iter().filter_map(Dependency::parse);
    all.map(|dependency| dependency.name).filter(move |name| *name != service(pod))
}

/// Returns, for each pod, whether it may stop now because none of the other pods depend on its service. Pods in a
/// dependency cycle stop together.
pub fn first_to_stop(pods: &[&ObjectMeta]) -> Vec<bool> {
    let mut needed = BTreeSet::new();
    for pod in pods {
        needed.extend(dependencies(pod).map(|name| (pod.namespace.as_str(), name)));
    }
    // A namespace is advancing if it has a pod that can stop now and that depends on something. In any other namespace,
    // waiting would never free a pod, so all of its pods stop together.
    let mut advancing = BTreeSet::new();
    for pod in pods {
        if !is_needed(pod, &needed) && dependencies(pod).next().is_some() {
            advancing.insert(pod.namespace.as_str());
        }
    }
    pods.iter().map(|pod| !is_needed(pod, &needed) || !advancing.contains(pod.namespace.as_str())).collect()
}

/// Returns whether a pod's service is in `needed`, which holds namespaces and service names.
fn is_needed(pod: &ObjectMeta, needed: &BTreeSet<(&str, &str)>) -> bool {
    needed.contains(&(pod.namespace.as_str(), service(pod)))
}

/// Returns the services that must keep running until these pods have stopped. The pods must all be in one namespace.
/// Services in a dependency cycle are left out once only the cycle remains.
pub fn needed_services<'a>(pods: &[&'a ObjectMeta]) -> BTreeSet<&'a str> {
    let mut needed: BTreeSet<&str> = pods.iter().flat_map(|pod| dependencies(pod)).collect();
    for (pod, is_first) in pods.iter().zip(first_to_stop(pods)) {
        if is_first {
            needed.remove(service(pod));
        }
    }
    needed
}

/// Splits the pods into groups in stop order, and returns their indexes. Each group stops after the previous one has
/// finished stopping.
pub fn stop_turns(pods: &[&ObjectMeta]) -> Vec<Vec<usize>> {
    let mut turns = Vec::new();
    let mut remaining: Vec<usize> = (0..pods.len()).collect();
    while !remaining.is_empty() {
        let are_first = first_to_stop(&remaining.iter().map(|index| pods[*index]).collect::<Vec<_>>());
        let mut turn = Vec::new();
        for (index, is_first) in std::mem::take(&mut remaining).into_iter().zip(are_first) {
            if is_first {
                turn.push(index);
            } else {
                remaining.push(index);
            }
        }
        turns.push(turn);
    }
    turns
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs `stop_turns` on pods written as `NAMESPACE/SERVICE`, each with the services that it depends on.
    fn turns(pods: &[(&str, &[&str])]) -> Vec<Vec<usize>> {
        let mut all = Vec::new();
        for (name, dependencies) in pods {
            let (namespace, service) = name.split_once('/').unwrap();
            let mut pod = ObjectMeta { namespace: namespace.into(), ..ObjectMeta::default() };
            pod.labels.insert(SERVICE_LABEL, service.into());
            let items: Vec<String> = dependencies.iter().map(|name| format!("deployment/{name}=started")).collect();
            pod.annotations.insert(DEPENDS_ON, items.join(",").into());
            all.push(pod);
        }
        stop_turns(&all.iter().collect::<Vec<_>>())
    }

    #[test]
    fn dependents_stop_before_their_dependencies() {
        let pods: [(&str, &[&str]); 5] =
            [("a/db", &[]), ("a/api", &["db"]), ("a/web", &["api", "gone"]), ("a/api", &["db"]), ("b/db", &[])];
        assert_eq!(turns(&pods), [vec![2, 4], vec![1, 3], vec![0]]);
    }

    #[test]
    fn a_circle_stops_together() {
        assert_eq!(turns(&[("a/x", &["y"]), ("a/y", &["x"]), ("a/web", &["x"])]), [vec![2], vec![0, 1]]);
        assert_eq!(turns(&[("a/x", &["x"]), ("a/alone", &[])]), [vec![0, 1]]);
    }
}
