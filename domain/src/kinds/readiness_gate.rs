//! Readiness gates, with which a controller keeps a pod from becoming ready.

use crate::{PodSpec, Preserved, Str};
use serde::{Deserialize, Serialize};

/// An entry of `readinessGates`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PodReadinessGate {
    /// The type of the pod condition that must be true.
    pub condition_type: Str,
}

impl PodSpec {
    /// Returns the condition types in `readinessGates`.
    pub fn readiness_gates(&self) -> Vec<Str> {
        self.readiness_gates.as_slice().iter().map(|gate| gate.condition_type.clone()).collect()
    }

    /// Returns whether the pod has a readiness gate with this condition type.
    pub fn has_readiness_gate(&self, condition_type: &str) -> bool {
        self.readiness_gates.as_slice().iter().any(|gate| gate.condition_type == condition_type)
    }

    /// Appends a readiness gate.
    pub fn add_readiness_gate(&mut self, condition_type: &str) {
        let mut gates = self.readiness_gates.as_slice().to_vec();
        gates.push(PodReadinessGate { condition_type: condition_type.into() });
        self.readiness_gates = Preserved::new(gates);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gate_is_found_only_by_its_exact_condition_type() {
        let json = r#"{"readinessGates": [{"conditionType": "a.io/ok-too", "note": "a.io/ok"}]}"#;
        let mut spec: PodSpec = serde_json::from_str(json).unwrap();
        assert!(!spec.has_readiness_gate("a.io/ok"));
        spec.add_readiness_gate("a.io/ok");
        assert!(spec.has_readiness_gate("a.io/ok"));
        let expected = r#"[{"conditionType":"a.io/ok-too"},{"conditionType":"a.io/ok"}]"#;
        assert_eq!(spec.readiness_gates.json(), Some(expected));
    }
}
