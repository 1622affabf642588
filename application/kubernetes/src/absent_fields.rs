//! Fields that one version of Kubernetes lacks. The field table has those of all versions.

use crate::check::{FieldProblem, MAX_PROBLEMS, Path, ProblemKind};
use crate::schema::{Base, Gvk, Shape, TypeId, schema};
use serde_json::Value;
use steersman_domain::KubernetesVersion;

/// Removes the fields that only other versions of Kubernetes have, and reports them as unknown. Null and the empty
/// object are not reported: the Go clients of those versions send them without being asked to.
pub fn remove_absent_fields(gvk: Gvk<'_>, object: &mut Value, version: KubernetesVersion) -> Vec<FieldProblem> {
    let mut removal = Removal { version, problems: Vec::new() };
    if let Some(id) = schema().of_kind(gvk) {
        removal.object(id, object, &mut Path::default());
    }
    removal.problems
}

struct Removal {
    version: KubernetesVersion,
    problems: Vec<FieldProblem>,
}

impl Removal {
    fn object(&mut self, id: TypeId, value: &mut Value, path: &mut Path) {
        let Value::Object(map) = value else { return };
        let ty = schema().get(id);
        map.retain(|name, value| {
            let Some(at) = ty.position(name) else { return true };
            let field = &ty.fields[at];
            let is_present = ty.lifetimes[at].present.contains(self.version);
            if !is_present {
                path.with_field(name, |path| self.report(value, path));
            } else if let Base::Object(inner) = field.base {
                path.with_field(name, |path| self.objects(inner, field.shape, value, path));
            }
            is_present
        });
    }

    /// Enters the objects in the value of a field.
    fn objects(&mut self, id: TypeId, shape: Shape, value: &mut Value, path: &mut Path) {
        match (shape, value) {
            (Shape::One, value) => self.object(id, value, path),
            (Shape::List(_), Value::Array(list)) => {
                for (index, value) in list.iter_mut().enumerate() {
                    path.with_index(index, |path| self.object(id, value, path));
                }
            }
            (Shape::Map, Value::Object(map)) => {
                for (key, value) in map {
                    path.with_field(key, |path| self.object(id, value, path));
                }
            }
            _ => {}
        }
    }

    fn report(&mut self, value: &Value, path: &Path) {
        let is_empty = value.is_null() || value.as_object().is_some_and(serde_json::Map::is_empty);
        if !is_empty && self.problems.len() < MAX_PROBLEMS {
            let message = format!("unknown field \"{path}\"");
            self.problems.push(FieldProblem { path: path.to_string(), kind: ProblemKind::Unknown, message });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn each_version_keeps_only_its_own_fields() {
        const GROUP: &str = "spec.schedulingGroup";
        const MODE: &str = "spec.volumes[1].emptyDir.mode";
        const WORKLOAD: &str = "spec.workloadRef";
        let written = json!({"spec": {
            "schedulingGroup": {"podGroupName": "a"},
            "volumes": [{"name": "a"}, {"name": "b", "emptyDir": {"mode": 448}}],
            "workloadRef": {"name": "a"},
        }});
        for (version, expected) in [
            ("1.34", vec![GROUP, MODE, WORKLOAD]),
            ("1.35", vec![GROUP, MODE]),
            ("1.36", vec![MODE, WORKLOAD]),
            ("1.37", vec![WORKLOAD]),
        ] {
            let mut pod = written.clone();
            let problems = remove_absent_fields(Gvk::new("", "v1", "Pod"), &mut pod, version.parse().expect("served"));
            assert_eq!(problems.iter().map(|problem| problem.path.as_str()).collect::<Vec<_>>(), expected);
            assert_eq!(pod["spec"]["volumes"][1]["emptyDir"] == json!({}), expected.contains(&MODE), "{version}");
            assert_eq!(pod["spec"].get("workloadRef").is_none(), expected.contains(&WORKLOAD), "{version}");
        }
    }
}
