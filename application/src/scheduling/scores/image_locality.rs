//! Prefers nodes that already have the pod's images: the more bytes, the better. Source of the
//! thresholds: kube-scheduler `plugins/imagelocality/image_locality.go`.

use super::share::percent;
use crate::scheduling::{Basis, Demand, NodeInfo, Score};
use steersman_domain::{ContainerImage, Str};

/// Smaller images do not count, because pulling them is fast.
const MIN_BYTES: i64 = 23 << 20;
/// Maximum that counts per container.
const MAX_BYTES: i64 = 1000 << 20;

/// Returns whether an image name on the node equals that in the pod; `:latest` is implied.
fn same(name: &str, image: &str) -> bool {
    name == image || name.strip_suffix(":latest") == Some(image)
}

/// The `ImageLocality` score.
#[derive(Clone, Copy, Debug)]
pub struct ImageLocality;

impl Score for ImageLocality {
    fn name(&self) -> &'static str {
        "ImageLocality"
    }

    fn explain(&self) -> &'static str {
        "share of the pod's image bytes that are already on the node"
    }

    fn basis(&self) -> Basis {
        Basis::Node
    }

    fn of(&self, pod: &Demand, node: &NodeInfo) -> i64 {
        let Some(node) = &node.node else { return 0 };
        if node.status.images.is_empty() {
            return 0;
        }
        let containers = &pod.pod.spec.containers;
        let size = |image: &Str| {
            let is_match = |i: &&ContainerImage| i.names.iter().any(|name| same(name, image));
            node.status.images.iter().find(is_match).map_or(0, |i| i.size_bytes)
        };
        let present: i64 = containers.iter().map(|c| size(&c.image)).fold(0, i64::saturating_add);
        let max = MAX_BYTES.saturating_mul(i64::try_from(containers.len()).unwrap_or(1)).max(MIN_BYTES + 1);
        percent(present.clamp(MIN_BYTES, max) - MIN_BYTES, max - MIN_BYTES)
    }
}
