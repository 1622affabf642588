//! Workloads by the labels of their pods, and Services by their selectors.

use super::index::Index;
use super::{View, controller_key};
use crate::labels::{has_labels, pod_labels};
use steersman_domain::{Key, Kind, Map, Object, Pod, Resource as _, Service, Str};

const WORKLOADS: [Kind; 5] = [Kind::Deployment, Kind::StatefulSet, Kind::DaemonSet, Kind::Job, Kind::CronJob];

impl<'a> View<'a> {
    /// Returns the workloads of a namespace, each with the labels that it gives to its pods.
    pub(crate) fn templates(&self, namespace: &str) -> Vec<(&'a Object, &'a Map<Str>)> {
        let workloads = WORKLOADS.into_iter().flat_map(|kind| self.objects(&Key::new(kind, namespace, "")));
        // The Jobs of a CronJob have its labels.
        let edited = workloads.filter(|it| it.kind() != Kind::Job || controller_key(it.meta()).is_none());
        edited.filter_map(|workload| Some((workload, pod_labels(workload)?))).collect()
    }

    /// Returns the workloads whose pods a selector matches. An empty selector matches none.
    pub(crate) fn workloads_with(&self, namespace: &str, selector: &Map<Str>) -> Vec<Key> {
        let index = self.workloads.get_or_build(namespace, || {
            let mut index = Index::new();
            for (workload, labels) in self.templates(namespace) {
                labels.iter().for_each(|(key, value)| index.insert(key, value, workload));
            }
            index
        });
        let with_each_label = selector.iter().map(|(key, value)| index.get(key, value));
        let candidates = with_each_label.min_by_key(|workloads| workloads.len()).unwrap_or_default();
        self.spend(namespace, candidates.len());
        let matching = candidates.iter().filter(|it| pod_labels(it).is_some_and(|labels| has_labels(labels, selector)));
        matching.map(|workload| workload.key()).collect()
    }

    /// Returns the Services that select a pod. A refused list is not reported.
    pub(crate) fn services_of(&self, pod: &Pod) -> Vec<Key> {
        let namespace = &pod.metadata.namespace;
        let labels = &pod.metadata.labels;
        let index = self.services.get_or_build(namespace, || self.index_services(namespace));
        let candidates: Vec<&Service> = labels.iter().flat_map(|(key, value)| index.get(key, value)).copied().collect();
        self.spend(namespace, candidates.len());
        let selecting = candidates.into_iter().filter(|service| has_labels(labels, &service.spec.selector));
        let mut keys: Vec<Key> = selecting.map(|service| service.key()).collect();
        keys.sort();
        keys
    }

    /// Files each Service under the rarest entry of its selector, since all Services of a project may share the others.
    fn index_services(&self, namespace: &str) -> Index<'a, Service> {
        let objects = self.peek_all(&Key::new(Kind::Service, namespace, ""));
        let services: Vec<&'a Service> = objects.into_iter().filter_map(Service::from_object).map(|it| &**it).collect();
        let mut by_each_entry = Index::new();
        for &service in &services {
            service.spec.selector.iter().for_each(|(key, value)| by_each_entry.insert(key, value, service));
        }
        let mut index = Index::new();
        for service in services {
            let entries = service.spec.selector.iter();
            if let Some((key, value)) = entries.min_by_key(|(key, value)| by_each_entry.get(key, value).len()) {
                index.insert(key, value, service);
            }
        }
        index
    }
}
