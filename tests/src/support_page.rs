//! The generated tables of `docs/support.md`.

use crate::tree::root;

/// Asserts that the page has this table between the marks of `name`. With the variable `REWRITE`,
/// writes it there.
#[track_caller]
pub fn check_table(name: &str, table: &str) {
    let path = root().join("docs/support.md");
    let page = std::fs::read_to_string(&path).expect("the page exists");
    let mark = format!("<!-- generated: {name} -->\n\n");
    let start = page.find(&mark).expect("a start mark") + mark.len();
    let end = start + page[start..].find("\n<!-- end").expect("an end mark");
    if std::env::var_os("REWRITE").is_some() {
        return std::fs::write(path, [&page[..start], table, &page[end..]].concat()).expect("the page is writable");
    }
    assert_eq!(&page[start..end], table, "run this test with REWRITE=1");
}
