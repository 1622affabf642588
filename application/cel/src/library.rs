//! The functions of CEL and of Kubernetes' libraries.
//!
//! Each library lists its signatures for the checker, in the notation of `types::resolve`, and has
//! one function that evaluates a call by name and arguments. Libraries may share a name.

mod authorizer;
mod conversions;
mod formats;
mod interpolate;
mod lists;
mod network;
mod ordered;
mod strings;
mod url;

use crate::budget::{Budget, Fault};
use crate::value::{Outcome, Val};
pub(crate) use authorizer::{authorization, check};
pub(crate) use lists::sort_by_keys;

/// Names, separated by spaces, with their signatures.
type Signatures = &'static [(&'static str, &'static str)];

type Implementation = for<'a> fn(&str, &[Val<'a>], &mut Budget) -> Outcome<'a>;

const LIBRARIES: [(Signatures, Implementation); 13] = [
    (conversions::BASICS, conversions::basics),
    (conversions::CONVERSIONS, conversions::convert),
    (conversions::CALENDAR, conversions::calendar),
    (strings::SIGNATURES, strings::call),
    (interpolate::SIGNATURES, interpolate::call),
    (lists::QUERIES, lists::query),
    (lists::TRANSFORMS, lists::transform),
    (network::SIGNATURES, network::call),
    (url::SIGNATURES, url::call),
    (ordered::QUANTITY, ordered::quantity),
    (ordered::SEMVER, ordered::semver),
    (formats::SIGNATURES, formats::call),
    (authorizer::SIGNATURES, authorizer::call),
];

/// A function, with all its overloads.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Function {
    name: &'static str,
    /// One bit for each library that has the name.
    libraries: u16,
}

impl Function {
    pub(crate) fn named(name: &str) -> Option<Function> {
        let mut function = None;
        for (index, (signatures, _)) in LIBRARIES.iter().enumerate() {
            if let Some(name) = signatures.iter().flat_map(|row| row.0.split(' ')).find(|known| *known == name) {
                function.get_or_insert(Function { name, libraries: 0 }).libraries |= 1 << index;
            }
        }
        function
    }

    fn libraries(self) -> impl Iterator<Item = (Signatures, Implementation)> {
        (0..LIBRARIES.len()).filter(move |index| self.libraries & (1 << index) != 0).map(|index| LIBRARIES[index])
    }

    pub(crate) fn signatures(self) -> impl Iterator<Item = &'static str> {
        let rows = self.libraries().flat_map(|(signatures, _)| signatures);
        rows.filter(move |row| row.0.split(' ').any(|name| name == self.name)).map(|row| row.1)
    }

    pub(crate) fn call<'a>(self, arguments: &[Val<'a>], budget: &mut Budget) -> Outcome<'a> {
        let bytes: usize = arguments.iter().map(Val::bytes).sum();
        budget.charge(match self.name {
            "size" => bytes / 16,
            "startsWith" | "endsWith" => arguments.last().map_or(0, Val::bytes),
            _ => bytes,
        })?;
        for (_, implementation) in self.libraries() {
            match implementation(self.name, arguments, budget) {
                Err(Fault::NoOverload) => {}
                outcome => return outcome,
            }
        }
        Err(Fault::NoOverload)
    }
}
