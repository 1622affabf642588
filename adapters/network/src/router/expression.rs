//! Rules of nftables in the kernel's encoding. Loads fill registers from left to right, and the next
//! comparison, lookup or statement uses them up.

use crate::netlink::{Body, attribute, attributes};

/// The first register of 32 bits.
const FIRST: u32 = 8;

#[derive(Clone, Copy, Debug)]
pub(super) enum Field {
    Source,
    Destination,
    Protocol,
    Port,
    TcpFlags,
    InputName,
    OutputName,
    FlowState,
    FlowDirection,
    FlowMark,
    /// A random number below this one.
    Random(u32),
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Verdict<'a> {
    Drop,
    Accept,
    Return,
    Jump(&'a str),
}

impl Verdict<'_> {
    pub(super) fn data(self) -> Body {
        let code = |code: i32| Body::default().big(1, code.cast_unsigned());
        let verdict = match self {
            Verdict::Drop => code(0),
            Verdict::Accept => code(1),
            Verdict::Return => code(-5),
            Verdict::Jump(chain) => code(-3).text(2, chain),
        };
        Body::default().nested(2, &verdict)
    }
}

pub(super) fn value(bytes: &[u8]) -> Body {
    Body::default().bytes(1, bytes)
}

/// Returns attributes with numbers.
fn numbers(pairs: &[[u32; 2]]) -> Body {
    pairs.iter().fold(Body::default(), |body, [kind, number]| body.big(*kind as u16, *number))
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Rule {
    pub(super) expressions: Body,
    loaded: u32,
}

impl Rule {
    fn push(self, name: &str, data: &Body) -> Self {
        Rule { expressions: self.expressions.nested(1, &Body::default().text(1, name).nested(2, data)), loaded: 0 }
    }

    /// Returns the names of the expressions.
    pub(super) fn names(&self) -> Vec<&str> {
        let names = attributes(&self.expressions.0).filter_map(|(_, expression)| attribute(expression, &[1]));
        names.filter_map(|name| str::from_utf8(name.strip_suffix(&[0])?).ok()).collect()
    }

    pub(super) fn load(self, field: Field) -> Self {
        let loaded = self.loaded;
        let register = [1, FIRST + loaded];
        let payload = |header, offset, length| ("payload", numbers(&[register, [2, header], [3, offset], [4, length]]));
        let keyed = |name, key| (name, numbers(&[register, [2, key]]));
        let (name, data) = match field {
            Field::Source => payload(1, 12, 4),
            Field::Destination => payload(1, 16, 4),
            Field::Port => payload(2, 2, 2),
            Field::TcpFlags => payload(2, 13, 1),
            Field::InputName => keyed("meta", 6),
            Field::OutputName => keyed("meta", 7),
            Field::Protocol => keyed("meta", 16),
            Field::FlowState => keyed("ct", 0),
            Field::FlowDirection => keyed("ct", 1),
            Field::FlowMark => keyed("ct", 3),
            Field::Random(limit) => ("numgen", numbers(&[register, [2, limit], [3, 1]])),
        };
        Rule { loaded: loaded + 1, ..self.push(name, &data) }
    }

    pub(super) fn constant(self, bytes: &[u8]) -> Self {
        self.push("immediate", &numbers(&[[1, FIRST]]).nested(2, &value(bytes)))
    }

    pub(super) fn mask(self, mask: &[u8]) -> Self {
        let registers = numbers(&[[1, FIRST], [2, FIRST], [3, mask.len() as u32]]);
        self.push("bitwise", &registers.nested(4, &value(mask)).nested(5, &value(&vec![0; mask.len()])))
    }

    fn compare(self, operator: u32, bytes: &[u8]) -> Self {
        self.push("cmp", &numbers(&[[1, FIRST], [2, operator]]).nested(3, &value(bytes)))
    }

    pub(super) fn is(self, bytes: &[u8]) -> Self {
        self.compare(0, bytes)
    }

    pub(super) fn differs(self, bytes: &[u8]) -> Self {
        self.compare(1, bytes)
    }

    pub(super) fn lies_between(self, first: &[u8], last: &[u8]) -> Self {
        self.compare(5, first).compare(3, last)
    }

    /// Tests for a key of a set. Before Linux 6.5, the kernel refuses this for a map.
    pub(super) fn occurs_in(self, set: &str) -> Self {
        self.push("lookup", &numbers(&[[2, FIRST]]).text(1, set))
    }

    /// Loads the value of a map. Without one, the rule does not match.
    pub(super) fn map(self, map: &str) -> Self {
        self.push("lookup", &numbers(&[[2, FIRST], [3, FIRST]]).text(1, map))
    }

    /// Takes the verdict from a map.
    pub(super) fn dispatch(self, map: &str) -> Self {
        self.push("lookup", &numbers(&[[2, FIRST], [3, 0]]).text(1, map))
    }

    pub(super) fn then(self, verdict: Verdict<'_>) -> Self {
        self.push("immediate", &numbers(&[[1, 0]]).nested(2, &verdict.data()))
    }

    pub(super) fn set_mark(self) -> Self {
        self.push("meta", &numbers(&[[2, 3], [3, FIRST]]))
    }

    pub(super) fn set_flow_mark(self) -> Self {
        self.push("ct", &numbers(&[[2, 3], [4, FIRST]]))
    }

    /// Lowers the maximum segment size in a SYN.
    pub(super) fn set_segment_size(self) -> Self {
        self.push("exthdr", &numbers(&[[7, FIRST], [3, 2], [4, 2], [6, 1]]).bytes(2, &[2]))
    }

    pub(super) fn rewrite_source(self) -> Self {
        self.push("nat", &numbers(&[[1, 0], [2, 2], [3, FIRST]]))
    }

    /// Rewrites the address and the port.
    pub(super) fn rewrite_destination(self) -> Self {
        self.push("nat", &numbers(&[[1, 1], [2, 2], [3, FIRST], [5, FIRST + 1]]))
    }

    /// Rewrites the address, and keeps the port.
    pub(super) fn rewrite_destination_address(self) -> Self {
        self.push("nat", &numbers(&[[1, 1], [2, 2], [3, FIRST]]))
    }

    /// Gives the packet to its socket, or else to the listener at the loaded port.
    pub(super) fn deliver(self) -> Self {
        self.push("tproxy", &numbers(&[[1, 2], [3, FIRST]]))
    }

    pub(super) fn untracked(self) -> Self {
        self.push("notrack", &Body::default())
    }
}
