//! Role bindings, indexed by subject. A request reads only the bindings that name its user or one
//! of its groups, and a change of a binding updates only the entries of its subjects.

use crate::informer::{Index, Name, Objects};
use std::collections::BTreeMap;
use std::sync::Arc;
use steersman_application::service_account::USER_PREFIX;
use steersman_domain::Str;
use steersman_domain::views::rbac::Binding;

/// Returns the users and groups of a binding in a namespace.
fn subjects_of<'a>(binding: &'a Binding, namespace: &'a str) -> impl Iterator<Item = (SubjectKind, Str)> {
    binding.subjects.iter().filter_map(move |subject| match subject.kind.as_str() {
        "User" => Some((SubjectKind::User, subject.name.clone())),
        "Group" => Some((SubjectKind::Group, subject.name.clone())),
        "ServiceAccount" => {
            let namespace = Some(subject.namespace_or(namespace)).filter(|namespace| !namespace.is_empty())?;
            Some((SubjectKind::User, format!("{USER_PREFIX}{namespace}:{}", subject.name).into()))
        }
        _ => None,
    })
}

/// A service account counts as the user of its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SubjectKind {
    User,
    Group,
}

/// All bindings of one kind.
#[derive(Clone, Default)]
pub(super) struct Bindings {
    all: Objects<Binding>,
    /// By [`SubjectKind`] and name.
    by_subject: [BTreeMap<Str, Objects<Binding>>; 2],
}

impl Bindings {
    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Returns the bindings in a namespace that name a subject, each with its own name.
    pub(super) fn of<'a>(
        &'a self,
        kind: SubjectKind,
        subject: &str,
        namespace: &'a str,
    ) -> impl Iterator<Item = (&'a Str, &'a Binding)> + use<'a> {
        let found = self.by_subject[kind as usize].get(subject);
        let rest = found.map(|bindings| bindings.range((Str::from(namespace), Str::default())..)).into_iter().flatten();
        rest.take_while(move |((of, _), _)| of == namespace).map(|((_, name), binding)| (name, &**binding))
    }
}

impl Index<Binding> for Bindings {
    fn set(&mut self, name: Name, binding: Option<Arc<Binding>>) {
        if let Some(old) = self.all.remove(&name) {
            for (kind, subject) in subjects_of(&old, &name.0) {
                let subjects = &mut self.by_subject[kind as usize];
                let Some(bindings) = subjects.get_mut(&subject) else { continue };
                bindings.remove(&name);
                if bindings.is_empty() {
                    subjects.remove(&subject);
                }
            }
        }
        let Some(new) = binding else { return };
        for (kind, subject) in subjects_of(&new, &name.0) {
            self.by_subject[kind as usize].entry(subject).or_default().insert(name.clone(), new.clone());
        }
        self.all.insert(name, new);
    }
}
