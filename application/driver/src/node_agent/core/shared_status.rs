//! The status of a pod as its worker, the registry and the write queue share it.

use std::ops::Deref;
use std::sync::Arc;
use steersman_domain::{Pod, PodStatus};

/// A status takes kilobytes, and most of the time it is that of the stored pod.
#[derive(Clone, Debug)]
pub(crate) enum SharedStatus {
    Stored(Arc<Pod>),
    Newer(Arc<PodStatus>),
}

impl SharedStatus {
    pub(crate) fn new(pod: &Arc<Pod>, status: PodStatus) -> Self {
        if status == pod.status { Self::Stored(Arc::clone(pod)) } else { Self::Newer(Arc::new(status)) }
    }
}

impl Deref for SharedStatus {
    type Target = PodStatus;

    fn deref(&self) -> &PodStatus {
        match self {
            Self::Stored(pod) => &pod.status,
            Self::Newer(status) => status,
        }
    }
}
