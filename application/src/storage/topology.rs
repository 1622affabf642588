//! Node affinity of a volume, compiled for cheap checks of many nodes.

use steersman_domain::selector::Requirement;
use steersman_domain::{Map, NodeSelectorTerm, PersistentVolume, Str};

/// The node label by which local volumes name their node.
const HOSTNAME: &str = "kubernetes.io/hostname";

/// The nodes that can reach a volume.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VolumeTopology(Kind);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum Kind {
    #[default]
    Everywhere,
    /// Nodes with this host name.
    Host(Str),
    /// Nodes that match one of these terms, by labels and by names.
    Terms(Vec<(Vec<Requirement>, Vec<Requirement>)>),
}

impl VolumeTopology {
    /// Compiles the node affinity of a volume.
    pub fn of(volume: &PersistentVolume) -> Self {
        let required = volume.spec.node_affinity.as_ref().and_then(|affinity| affinity.required.as_ref());
        let Some(required) = required else { return VolumeTopology(Kind::Everywhere) };
        if let [term] = &required.node_selector_terms[..]
            && let ([one], []) = (&term.match_expressions[..], &term.match_fields[..])
            && let (HOSTNAME, "In", [host]) = (one.key.as_str(), one.operator.as_str(), &one.values[..])
        {
            return VolumeTopology(Kind::Host(host.clone()));
        }
        VolumeTopology(Kind::Terms(required.node_selector_terms.iter().filter_map(term).collect()))
    }

    /// Returns whether a node with this name and these labels can reach the volume.
    pub fn includes(&self, node: &Str, labels: &Map<Str>) -> bool {
        match &self.0 {
            Kind::Everywhere => true,
            Kind::Host(host) => labels.get(HOSTNAME) == Some(host),
            Kind::Terms(terms) => terms.iter().any(|(by_label, by_name)| {
                let name = || -> Map<Str> { [("metadata.name", node.clone())].into_iter().collect() };
                by_label.iter().all(|r| r.matches(labels))
                    && (by_name.is_empty() || by_name.iter().all(|r| r.matches(&name())))
            }),
        }
    }

    /// Returns the host name of the only node that can reach the volume, if it names one.
    pub fn host(&self) -> Option<&Str> {
        match &self.0 {
            Kind::Host(host) => Some(host),
            Kind::Everywhere | Kind::Terms(_) => None,
        }
    }

    /// Returns whether every node can reach the volume.
    pub fn is_everywhere(&self) -> bool {
        self.0 == Kind::Everywhere
    }
}

/// Returns the requirements of a term; `None`: it matches nothing, because it is empty or invalid.
fn term(term: &NodeSelectorTerm) -> Option<(Vec<Requirement>, Vec<Requirement>)> {
    let read = |list: &[steersman_domain::LabelSelectorRequirement]| -> Option<Vec<Requirement>> {
        list.iter().map(|r| Requirement::new(&r.key, &r.operator, &r.values).ok()).collect()
    };
    let labels = read(&term.match_expressions)?;
    let names = read(&term.match_fields)?;
    (!labels.is_empty() || !names.is_empty()).then_some((labels, names))
}
