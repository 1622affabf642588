//! The nodes that a server asks for an image.

use super::{Search, is_trusted, trust};
use std::sync::Arc;
use steersman_domain::{Node, Str};

/// The value of the trust label for a node that is never asked.
pub(super) const IGNORED: &str = "ignored";
/// Maximum number of nodes that are asked for one image, since each costs a stream.
pub(super) const MAX_ASKED_NODES: usize = 32;

/// The nodes that can supply images.
#[derive(Debug, Default)]
pub struct Suppliers {
    trusted: Vec<Arc<Node>>,
    others: Vec<Arc<Node>>,
}

impl Suppliers {
    /// Selects the suppliers among all nodes of a cluster.
    pub fn new<'a>(nodes: impl IntoIterator<Item = &'a Arc<Node>>) -> Self {
        let mut suppliers = Suppliers::default();
        for node in nodes {
            if !node.is_ready() || !node.offers_runtime("container") || trust(node) == IGNORED {
                continue;
            }
            if is_trusted(node) {
                suppliers.trusted.push(Arc::clone(node));
            } else {
                suppliers.others.push(Arc::clone(node));
            }
        }
        suppliers
    }

    /// Returns the trusted nodes that store uploaded images.
    pub fn trusted_nodes(&self) -> &[Arc<Node>] {
        &self.trusted[..self.trusted.len().min(MAX_ASKED_NODES)]
    }

    /// Returns the trusted nodes, plus some of the nodes that may have copies. Successive rounds cover all of them.
    pub fn to_visit(&self, round: usize) -> Vec<Arc<Node>> {
        let start = round.wrapping_mul(MAX_ASKED_NODES).checked_rem(self.others.len()).unwrap_or(0);
        let (wrapped, others) = self.others.split_at(start);
        self.trusted_nodes().iter().chain(others.iter().chain(wrapped).take(MAX_ASKED_NODES)).cloned().collect()
    }

    /// Returns the architecture of the nodes, if all have the same.
    pub fn architecture(&self) -> Option<Str> {
        let mut all = self.trusted.iter().chain(&self.others).map(|node| &node.status.node_info.architecture);
        let first = all.next()?;
        (!first.is_empty() && all.all(|other| other == first)).then(|| first.clone())
    }

    /// Returns the nodes to ask on behalf of the node `asker`, the trusted ones first. Where not all others can be
    /// asked, `seed` chooses among them, so that repeated searches reach each node and burden none.
    pub fn to_ask(&self, asker: &Node, search: &Search, seed: u64) -> Vec<&Node> {
        let (wrapped, others): (&[Arc<Node>], &[Arc<Node>]) = match search {
            Search::Trusted => (&[], &[]),
            Search::TrustedAnd(source) => {
                let found = self.others.iter().find(|node| node.metadata.name == *source);
                (&[], found.map(std::slice::from_ref).unwrap_or_default())
            }
            Search::All => {
                let start = seed.checked_rem(self.others.len() as u64).unwrap_or(0);
                self.others.split_at(usize::try_from(start).unwrap_or(0))
            }
        };
        let mut asked: Vec<&Node> = Vec::new();
        for node in self.trusted.iter().chain(others).chain(wrapped) {
            if asked.len() == MAX_ASKED_NODES {
                break;
            }
            // One name stands for another image on each architecture.
            let is_alike = node.status.node_info.architecture == asker.status.node_info.architecture;
            if is_alike && node.metadata.name != asker.metadata.name {
                asked.push(node);
            }
        }
        asked
    }
}
