//! Compiled rules, and the paths of their errors.

use crate::shape::Shape;
use crate::tree::Node;
use std::fmt;
use std::sync::Arc;
use steersman_domain::validate::FieldErrorKind;

/// The rules of a node of a schema, and its children that lead to rules.
#[derive(Debug, Default)]
pub(super) struct RuleTree {
    pub(super) rules: Vec<Rule>,
    /// The `type` of the node, which some errors show in place of the value.
    pub(super) type_name: Box<str>,
    pub(super) shape: Option<Arc<Shape>>,
    pub(super) properties: Vec<(Box<str>, RuleTree)>,
    pub(super) values: Option<Box<RuleTree>>,
    pub(super) items: Option<Box<RuleTree>>,
    /// The keys that pair the items of a list with their old versions.
    pub(super) keys: Option<Vec<String>>,
}

impl RuleTree {
    pub(super) fn has_transitions(&self) -> bool {
        let children = self.properties.iter().map(|(_, child)| child);
        let mut children = children.chain(self.values.as_deref()).chain(self.items.as_deref());
        self.rules.iter().any(|rule| rule.is_transition) || children.any(RuleTree::has_transitions)
    }
}

#[derive(Debug)]
pub(super) struct Rule {
    pub(super) condition: Node,
    /// The message, or else the source of the rule.
    pub(super) label: Box<str>,
    pub(super) has_message: bool,
    pub(super) message_expression: Option<Node>,
    pub(super) reason: FieldErrorKind,
    /// The path of the reported field below the node, such as `.ports[http]`.
    pub(super) field_path: Box<str>,
    pub(super) is_transition: bool,
    pub(super) old_is_optional: bool,
}

/// A path on the stack. It becomes text only for an error.
#[derive(Clone, Copy)]
pub(super) enum Path<'p> {
    Root(&'p str),
    Field(&'p Path<'p>, &'p str),
    Key(&'p Path<'p>, &'p str),
    Index(&'p Path<'p>, usize),
}

impl fmt::Display for Path<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Path::Root(name) | Path::Field(Path::Root(""), name) => f.write_str(name),
            Path::Field(parent, name) => write!(f, "{parent}.{name}"),
            Path::Key(parent, key) => write!(f, "{parent}[{key}]"),
            Path::Index(parent, index) => write!(f, "{parent}[{index}]"),
        }
    }
}
