//! Functions, operators and the type checker.

use super::outcome;

#[test]
fn expressions_that_kube_apiserver_finds_true_are_true() {
    let failed: Vec<_> = include_str!("true.cel").lines().map(outcome).filter(|errors| !errors.is_empty()).collect();
    assert!(failed.is_empty(), "{}", failed.join("\n"));
}

#[test]
fn list_functions_of_newer_releases_are_available() {
    let sorted = "[2, 1, 2].distinct().sort() == [1, 2] && self.ports.sortBy(p, -p.port)[0].name == 'tls'";
    assert_eq!(outcome(sorted), "");
    assert_eq!(outcome("[[1], [2, 3]].flatten().slice(1, 3).reverse() == [3, 2] && lists.range(2) == [0, 1]"), "");
}

#[test]
fn faults_are_reported_at_definition_time_with_their_column() {
    for (rule, expected) in [
        ("self.nope", "compilation failed: ERROR: <input>:1:5: undefined field 'nope'\n | self.nope\n | ....^"),
        ("self.free", "1:5: undefined field 'free'"),
        ("self.s == 1", "1:8: found no matching overload for '_==_' applied to '(string, int)'"),
        ("1 == 1.0", "applied to '(int, double)'"),
        ("self.nothing == null", "applied to '(string, null)'"),
        ("self.list.startsWith('a')", "overload for 'startsWith' applied to 'list(string).(string)'"),
        ("self.s", "cel expression must evaluate to a bool"),
        ("1 +", "1:4: Syntax error: mismatched input '<EOF>'"),
        ("foo(1)", "1:4: undeclared reference to 'foo' (in container '')"),
        ("[1,'a'].size()==1", "1:4: expected type 'int' but found 'string'"),
        ("self.s.matches('(')", "1:16: invalid matches argument"),
        ("duration('x') > duration('1s')", "1:10: invalid duration argument"),
        ("self.s.foo", "1:7: type 'string' does not support field selection"),
        ("self.s.all(x, x)", "1:5: expression of type 'string' cannot be range of a comprehension"),
        ("self.s && true", "1:5: expected type 'bool' but found 'string'"),
    ] {
        let found = outcome(rule);
        assert!(found.starts_with("schema.properties[spec].x-kubernetes-validations[0].rule: Invalid"), "{found}");
        assert!(found.contains(expected), "{found}");
    }
}

#[test]
fn errors_at_run_time_name_the_rule() {
    for (rule, expected) in [
        ("self.absent == ''", "no such key: absent evaluating rule: self.absent == ''"),
        ("self.list[3] == ''", "index out of bounds: 3 evaluating rule"),
        ("self.either > 1", "'no such overload': call arguments did not match"),
        ("1 / (self.i - 3) == 1", "division by zero"),
        ("9223372036854775807 + self.i > 0", "integer overflow"),
        ("int(self.s) == 1", "type conversion error from 'string' to 'int'"),
    ] {
        let found = outcome(rule);
        assert!(found.starts_with(&format!("spec: Invalid value: \"object\": {expected}")), "{found}");
    }
}
