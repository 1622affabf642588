//! The scores of the packers. They only have a name: the cycle asks the packer for their values.

use crate::scheduling::packing::Method;
use crate::scheduling::{Basis, Demand, Score};

impl Score for Method {
    fn name(&self) -> &'static str {
        match self {
            Method::Gradient => "FragmentationGradient",
            Method::LookAhead => "UsableRoom",
        }
    }

    fn explain(&self) -> &'static str {
        match self {
            Method::Gradient => {
                "above 50 if placing the pod reduces the amount of GPU capacity that is unusable for typical pods"
            }
            Method::LookAhead => {
                "100 if typical pods lose no usable capacity, 50 if they lose as much as the pod takes"
            }
        }
    }

    fn basis(&self) -> Basis {
        Basis::Pods
    }

    fn concerns(&self, _: &Demand) -> bool {
        false
    }
}
