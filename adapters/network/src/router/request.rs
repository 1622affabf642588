//! The requests of a transaction of nftables, in words. The kernel answers a request that it refuses with
//! an error number only.

use super::expression::Rule;
use super::table::Item;
use crate::netlink::refused;
use std::{fmt, io};

/// The expressions that are not part of the module `nf_tables`, with their modules.
const MODULES: [(&str, &str); 5] =
    [("ct", "nft_ct"), ("notrack", "nft_ct"), ("nat", "nft_nat"), ("numgen", "nft_numgen"), ("tproxy", "nft_tproxy")];

/// What a request asks for.
#[derive(Clone, Copy, Debug)]
pub(super) enum Request<'a> {
    /// The kernel has accepted each request, but not all of them together.
    Transaction,
    AddTable,
    RemoveTable,
    Add(&'a Item),
    Remove(&'a Item),
    /// `number` counts the rules of the chain from 1.
    AddRule {
        chain: &'a str,
        number: usize,
        rule: &'a Rule,
    },
}

impl Request<'_> {
    /// Returns the error with the request. It names modules only if the error is that of a missing one.
    pub(super) fn refused(self, error: io::Error) -> io::Error {
        let mut modules = match self {
            _ if error.kind() != io::ErrorKind::NotFound => Vec::new(),
            Request::Add(Item::Hooked { hook: ("nat", ..), .. }) => vec!["nft_chain_nat"],
            Request::AddRule { rule, .. } => rule.names().into_iter().filter_map(module_of).collect(),
            _ => Vec::new(),
        };
        modules.dedup();
        refused(self, error, &modules)
    }
}

fn module_of(expression: &str) -> Option<&'static str> {
    MODULES.iter().find(|(name, _)| *name == expression).map(|(_, module)| *module)
}

impl fmt::Display for Request<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Request::Transaction => write!(f, "commit an nftables transaction"),
            Request::AddTable => write!(f, "add an nftables table"),
            Request::RemoveTable => write!(f, "remove an nftables table"),
            Request::Add(item) => write!(f, "add {}", describe(item)),
            Request::Remove(item) => write!(f, "remove {}", describe(item)),
            Request::AddRule { chain, number, rule } => {
                write!(f, "add rule {number} ({}) to the nftables chain {chain}", rule.names().join(", "))
            }
        }
    }
}

fn describe(item: &Item) -> String {
    match item {
        Item::Map { name, .. } => format!("the nftables map {name}"),
        Item::Addresses { name, .. } => format!("the nftables set {name}"),
        Item::Chain { name, .. } => format!("the nftables chain {name}"),
        Item::Element { map, .. } => format!("an element of the nftables map {map}"),
        Item::Hooked { name, hook: (kind, ..), .. } => format!("the nftables chain {name} of type {kind}"),
    }
}

#[cfg(test)]
mod tests {
    use super::super::expression::Field;
    use super::*;

    fn message(request: Request<'_>, code: i32) -> String {
        request.refused(io::Error::from_raw_os_error(code)).to_string()
    }

    #[test]
    fn modules_are_named_only_if_a_missing_one_can_be_the_cause() {
        let rule = Rule::default().load(Field::Random(2)).map("endpoints").rewrite_destination();
        let request = Request::AddRule { chain: "one-of-2", number: 1, rule: &rule };
        let start = "the kernel refused to add rule 1 (numgen, lookup, nat) to the nftables chain one-of-2";
        assert_eq!(message(request, libc::EINVAL), format!("{start}: Invalid argument (os error 22)"));
        assert!(message(request, libc::ENOENT).ends_with("`modprobe --all nft_numgen nft_nat`"));

        let chain = |kind| Item::Hooked { name: "source", hook: (kind, 4, 100), rules: Vec::new() };
        assert!(message(Request::Add(&chain("nat")), libc::ENOENT).contains("nft_chain_nat"));
        assert!(!message(Request::Add(&chain("filter")), libc::ENOENT).contains("modprobe"));
    }
}
