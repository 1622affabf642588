//! Pod templates and label selectors, which the tables of all workloads show.

use super::fields::{Labels, strings};
use super::{Column, NONE, wide};
use serde::Deserialize;
use serde_json::Value;
use steersman_domain::Str;
use steersman_domain::views::Verbatim;

pub(super) const CONTAINERS: Column = wide("Containers", "Names of the containers.");
pub(super) const IMAGES: Column = wide("Images", "Images of the containers.");
pub(super) const SELECTOR: Column = wide("Selector", "Labels that select the pods.");

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Template {
    pub(super) metadata: TemplateMetadata,
    pub(super) spec: TemplateSpec,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct TemplateMetadata {
    pub(super) labels: Labels,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct TemplateSpec {
    pub(super) containers: Vec<Container>,
    pub(super) node_selector: Labels,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Container {
    pub(super) name: Str,
    pub(super) image: Str,
}

impl Template {
    /// Returns the cells for [`CONTAINERS`] and [`IMAGES`].
    pub(super) fn containers(&self) -> [Value; 2] {
        let names: Vec<&str> = self.spec.containers.iter().map(|container| container.name.as_str()).collect();
        let images: Vec<&str> = self.spec.containers.iter().map(|container| container.image.as_str()).collect();
        [names.join(",").into(), images.join(",").into()]
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Selector {
    match_labels: Labels,
    match_expressions: Vec<Requirement>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Requirement {
    key: Str,
    operator: Str,
    values: Vec<Verbatim>,
}

impl Selector {
    /// Returns the selector in kubectl's format: `a=1,b in (x,y),!c`, ordered by key.
    pub(super) fn text(&self) -> String {
        let mut parts: Vec<(&str, String)> =
            self.match_labels.iter().map(|(key, value)| (key.as_str(), format!("{key}={value}"))).collect();
        for Requirement { key, operator, values } in &self.match_expressions {
            let mut values = strings(values);
            values.sort_unstable();
            let values = values.join(",");
            let part = match operator.as_str() {
                "In" => format!("{key} in ({values})"),
                "NotIn" => format!("{key} notin ({values})"),
                "DoesNotExist" => format!("!{key}"),
                _ => key.to_string(),
            };
            parts.push((key.as_str(), part));
        }
        parts.sort_by_key(|(key, _)| *key);
        let parts: Vec<String> = parts.into_iter().map(|(_, part)| part).collect();
        if parts.is_empty() { NONE.to_owned() } else { parts.join(",") }
    }
}
