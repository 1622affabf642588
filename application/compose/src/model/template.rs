//! Records which parts of a value came from variables, so that the translation can keep them out of the pod template.

use std::collections::BTreeMap;

/// A part of a text, which is either written in a Compose file or the value of a variable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Piece {
    pub(crate) text: String,
    pub(crate) variable: Option<String>,
}

/// A text after interpolation, with the origin of each part. A default such as the `80` in `${PORT:-80}` counts as
/// written in the file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Template {
    /// No piece is empty.
    pub(crate) pieces: Vec<Piece>,
}

impl Template {
    pub(crate) fn literal(text: &str) -> Self {
        let mut template = Template::default();
        template.push(text, None);
        template
    }

    pub(crate) fn variable(name: &str, value: &str) -> Self {
        let mut template = Template::default();
        template.push(value, Some(name));
        template
    }

    /// Appends the value of a `variable`, or else literal text.
    pub(crate) fn push(&mut self, text: &str, variable: Option<&str>) {
        match self.pieces.last_mut() {
            _ if text.is_empty() => {}
            Some(last) if last.variable.is_none() && variable.is_none() => last.text.push_str(text),
            _ => self.pieces.push(Piece { text: text.to_owned(), variable: variable.map(str::to_owned) }),
        }
    }

    pub(crate) fn append(&mut self, other: &Template) {
        other.pieces.iter().for_each(|piece| self.push(&piece.text, piece.variable.as_deref()));
    }

    pub(crate) fn text(&self) -> String {
        self.pieces.iter().map(|piece| piece.text.as_str()).collect()
    }

    /// Returns the name and the value of each variable.
    pub(crate) fn variables(&self) -> impl Iterator<Item = (&str, &str)> {
        self.pieces.iter().filter_map(|piece| Some((piece.variable.as_deref()?, piece.text.as_str())))
    }

    pub(crate) fn has_variables(&self) -> bool {
        self.variables().next().is_some()
    }

    /// Returns the template without its first bytes.
    pub(crate) fn skip(&self, mut bytes: usize) -> Self {
        let mut rest = Template::default();
        for Piece { text, variable } in &self.pieces {
            rest.push(text.get(bytes..).unwrap_or_default(), variable.as_deref());
            bytes = bytes.saturating_sub(text.len());
        }
        rest
    }
}

/// The templates behind a service's values. A value without one is written in the file.
#[derive(Clone, Debug, Default)]
pub(crate) struct Templates {
    pub(crate) environment: BTreeMap<String, Template>,
    pub(crate) labels: BTreeMap<String, Template>,
    pub(crate) annotations: BTreeMap<String, Template>,
    pub(crate) deploy_labels: BTreeMap<String, Template>,
    pub(crate) entrypoint: Vec<Template>,
    pub(crate) command: Vec<Template>,
    /// The words of `healthcheck.test`, starting with `CMD` or `CMD-SHELL`.
    pub(crate) health_test: Vec<Template>,
    pub(crate) post_start: Vec<Template>,
    pub(crate) pre_stop: Vec<Template>,
    pub(crate) check_path: Option<Template>,
    /// The commands of `x-steersman.schedules`, by name.
    pub(crate) schedules: BTreeMap<String, Vec<Template>>,
}
