//! The regular expressions in rules.
//!
//! The library compiles a pattern to an automaton, and finds its groups. Its searches can be neither counted nor
//! interrupted, and one can take seconds. So this file follows the states of the automaton itself to decide whether a
//! text matches, and charges each state to the [`Allowance`] of the request.

use super::allowance::{Allowance, TooCostly};
use regex_automata::nfa::thompson::pikevm::PikeVM;
use regex_automata::nfa::thompson::{self, BuildError, State};
use regex_automata::util::captures::Captures;
use regex_automata::util::syntax;
use serde::{Deserialize, Serialize};
use std::error::Error as _;
use std::fmt;
use std::sync::Arc;

/// The largest size of a compiled pattern. Every host keeps each pattern in memory.
const MAX_COMPILED_BYTES: usize = 64 * 1024;
/// The steps that stand for the allocations of a search.
const STEPS_TO_BEGIN: usize = 16;
/// The states that are initialized, or the ranges of bytes that are compared, in the time of one step.
const ITEMS_PER_STEP: usize = 8;

/// A regular expression over bytes, which matches in linear time.
#[derive(Clone, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Pattern(Arc<Compiled>);

struct Compiled {
    text: String,
    machine: PikeVM,
}

/// The kinds of searches.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Search {
    /// Ends at the first match.
    Match,
    /// Goes on to the longest match. Each state then carries the places of all groups.
    Groups,
}

impl Pattern {
    /// Returns the text of the expression.
    pub fn as_str(&self) -> &str {
        &self.0.text
    }

    pub(super) fn is_match(&self, text: &[u8], allowance: &mut Allowance) -> Result<bool, TooCostly> {
        self.follow(text, Search::Match, allowance)
    }

    /// Charges the work that [`groups`](Self::groups) takes at most for a text.
    pub(super) fn charge_groups(&self, text: &[u8], allowance: &mut Allowance) -> Result<(), TooCostly> {
        self.follow(text, Search::Groups, allowance).map(drop)
    }

    /// Returns the places of the groups in a text. If the text does not match, no group has a place.
    pub(super) fn groups(&self, text: &[u8]) -> Captures {
        let machine = &self.0.machine;
        let mut groups = machine.create_captures();
        machine.captures(&mut machine.create_cache(), text, &mut groups);
        groups
    }

    /// Follows all states that a text reaches, byte by byte, and returns whether one of them is a match.
    fn follow(&self, text: &[u8], search: Search, allowance: &mut Allowance) -> Result<bool, TooCostly> {
        let automaton = self.0.machine.get_nfa();
        let size = automaton.states().len();
        let weight = match search {
            Search::Match => 1,
            Search::Groups => automaton.group_info().all_group_len(),
        };
        allowance.spend(STEPS_TO_BEGIN + size / ITEMS_PER_STEP)?;
        if search == Search::Groups {
            allowance.spend(size * weight)?;
        }

        let mut is_match = false;
        let mut last_visits = vec![usize::MAX; size];
        let mut here = vec![automaton.start_unanchored()];
        let mut after_byte = Vec::new();
        for at in 0..=text.len() {
            while let Some(state) = here.pop() {
                allowance.spend(weight)?;
                if std::mem::replace(&mut last_visits[state.as_usize()], at) == at {
                    continue;
                }
                match automaton.state(state) {
                    State::ByteRange { trans } if trans.matches(text, at) => after_byte.push(trans.next),
                    State::Sparse(ranges) => {
                        allowance.spend(ranges.transitions.len() / ITEMS_PER_STEP)?;
                        after_byte.extend(ranges.matches(text, at));
                    }
                    State::Dense(table) => after_byte.extend(table.matches(text, at)),
                    State::Look { look, next } if automaton.look_matcher().matches(*look, text, at) => here.push(*next),
                    State::Union { alternates } => here.extend_from_slice(alternates),
                    State::BinaryUnion { alt1, alt2 } => here.extend([*alt1, *alt2]),
                    State::Capture { next, .. } => here.push(*next),
                    State::Match { .. } if search == Search::Match => return Ok(true),
                    State::Match { .. } => is_match = true,
                    State::ByteRange { .. } | State::Look { .. } | State::Fail => {}
                }
            }
            if after_byte.is_empty() {
                break;
            }
            std::mem::swap(&mut here, &mut after_byte);
        }
        Ok(is_match)
    }
}

impl TryFrom<String> for Pattern {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let dialect = syntax::Config::new().unicode(false).utf8(false).dot_matches_new_line(true);
        let config = thompson::Config::new().utf8(false).nfa_size_limit(Some(MAX_COMPILED_BYTES));
        let machine = PikeVM::builder().syntax(dialect).thompson(config).build(&text).map_err(|error| cause(&error))?;
        Ok(Pattern(Arc::new(Compiled { text, machine })))
    }
}

fn cause(error: &BuildError) -> String {
    if let Some(limit) = error.size_limit() {
        return format!("it exceeds {limit} bytes when compiled");
    }
    let message = error.source().map_or_else(|| error.to_string(), ToString::to_string);
    // The library's message repeats the pattern over several lines. Its last line has the cause.
    message.lines().last().unwrap_or_default().replace("error: ", "")
}

impl From<Pattern> for String {
    fn from(pattern: Pattern) -> String {
        pattern.as_str().to_owned()
    }
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.as_str() == other.as_str()
    }
}

impl fmt::Debug for Pattern {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("Pattern").field(&self.as_str()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    fn compile(text: &str) -> Result<Pattern, String> {
        Pattern::try_from(text.to_owned())
    }

    fn is_match(pattern: &Pattern, text: impl AsRef<[u8]>) -> Result<bool, TooCostly> {
        pattern.is_match(text.as_ref(), &mut Allowance::default())
    }

    fn expression() -> impl Strategy<Value = String> {
        let atoms = ["a", "b", "/", ".", "[ab]", "[^/]", r"\w", "^", "$", r"\b", r"\B", "(?i:A)", "(?m:$)", ""];
        proptest::sample::select(atoms.to_vec()).prop_map(String::from).prop_recursive(4, 24, 2, |inner| {
            let repetition = proptest::sample::select(vec!["*", "+", "?", "*?", "{2}", "{1,3}"]);
            prop_oneof![
                (inner.clone(), inner.clone()).prop_map(|(first, second)| format!("{first}{second}")),
                (inner.clone(), inner.clone()).prop_map(|(first, second)| format!("({first}|{second}|ab/)")),
                (inner, repetition).prop_map(|(repeated, repetition)| format!("(?:{repeated}){repetition}")),
            ]
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn a_text_matches_if_the_library_finds_its_groups(
            expression in expression(),
            texts in proptest::collection::vec("[abA/\n\u{e9}]{0,6}", 20),
        ) {
            let pattern = compile(&expression).unwrap();
            for text in texts {
                let expected = pattern.groups(text.as_bytes()).is_match();
                prop_assert_eq!(is_match(&pattern, &text), Ok(expected), "{:?}", text);
            }
        }
    }

    #[test]
    fn a_usual_pattern_serves_the_longest_path() {
        let usual = compile("(?i)^(?:/api(/|$)(.*))").unwrap();
        assert_eq!(is_match(&usual, b"/API/\xff\n"), Ok(true));
        assert_eq!(is_match(&usual, "/apiary"), Ok(false));
        let longest = format!("/api/{}", "a".repeat(usize::from(u16::MAX)));
        assert_eq!(usual.charge_groups(longest.as_bytes(), &mut Allowance::default()), Ok(()));
    }

    #[test]
    fn a_search_ends_with_its_allowance() {
        let costly = compile("^/(.*)(a)(.{600})x").unwrap();
        assert_eq!(is_match(&costly, "/ab"), Ok(false));
        assert_eq!(is_match(&costly, format!("/{}", "ab".repeat(4000))), Err(TooCostly));

        let many_groups = compile(&"()".repeat(550)).unwrap();
        assert_eq!(is_match(&many_groups, "/"), Ok(true));
        assert_eq!(many_groups.charge_groups(b"/", &mut Allowance::default()), Err(TooCostly));
    }

    #[test]
    fn an_invalid_pattern_has_a_cause_of_one_line() {
        assert_eq!(compile("/a(").unwrap_err(), "unclosed group");
        assert_eq!(compile("a{9999}").unwrap_err(), "it exceeds 65536 bytes when compiled");
    }
}
