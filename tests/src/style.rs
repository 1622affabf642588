//! Rules of style that neither rustfmt nor clippy checks.

use crate::tree::File;
use syn::visit::{self, Visit};
use syn::{FnArg, ImplItemFn, ItemFn, Signature, Type, Visibility};

/// Returns the Rust files that the rules apply to. Those of a release never change.
fn sources(files: &[File]) -> impl Iterator<Item = &File> {
    files.iter().filter(|file| file.path.ends_with(".rs") && !file.path.starts_with("tests/released/"))
}

/// Returns a sentence for each blank line between imports. rustfmt sorts each block separately, so
/// one block means one order in all files.
#[must_use]
pub fn split_imports(files: &[File]) -> Vec<String> {
    let mut errors = Vec::new();
    for file in sources(files) {
        let (mut in_import, mut after_import, mut after_blank) = (false, false, false);
        for (number, line) in (1..).zip(file.text.lines().map(str::trim)) {
            if line.is_empty() {
                after_blank = true;
                continue;
            }
            let starts_import = line.starts_with("use ");
            if starts_import && after_import && after_blank {
                errors.push(format!("{}:{number}: remove the blank line between the imports", file.path));
            }
            after_import = starts_import || in_import;
            in_import = after_import && !line.ends_with(';');
            after_blank = false;
        }
    }
    errors
}

/// Returns a sentence for each private function with a tuple parameter.
///
/// # Panics
/// When a file is not valid Rust.
#[must_use]
pub fn tuple_parameters(files: &[File]) -> Vec<String> {
    let in_file = |file: &File| {
        let mut found = TupleParameters::default();
        found.visit_file(&syn::parse_file(&file.text).unwrap_or_else(|error| panic!("{}: {error}", file.path)));
        let error = |name| format!("{}: `{name}` takes a tuple: use plain arguments or a struct", file.path);
        found.0.into_iter().map(error).collect::<Vec<_>>()
    };
    sources(files).flat_map(in_file).collect()
}

/// Names of the functions that take a tuple.
#[derive(Default)]
struct TupleParameters(Vec<String>);

impl TupleParameters {
    fn check(&mut self, visibility: &Visibility, signature: &Signature) {
        let is_tuple = |input: &FnArg| match input {
            FnArg::Typed(input) => matches!(&*input.ty, Type::Tuple(tuple) if !tuple.elems.is_empty()),
            FnArg::Receiver(_) => false,
        };
        if !matches!(visibility, Visibility::Public(_)) && signature.inputs.iter().any(is_tuple) {
            self.0.push(signature.ident.to_string());
        }
    }
}

impl Visit<'_> for TupleParameters {
    fn visit_item_fn(&mut self, item: &ItemFn) {
        self.check(&item.vis, &item.sig);
        visit::visit_item_fn(self, item);
    }

    fn visit_impl_item_fn(&mut self, item: &ImplItemFn) {
        self.check(&item.vis, &item.sig);
        visit::visit_impl_item_fn(self, item);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(text: &str) -> [File; 1] {
        [File { path: "a.rs".into(), text: text.into() }]
    }

    #[test]
    fn blank_lines_between_imports_are_found() {
        assert_eq!(
            split_imports(&file("use a::{\n    b,\n};\n\nuse c;\n")),
            ["a.rs:5: remove the blank line between the imports"]
        );
        assert!(split_imports(&file("mod m;\n\nuse a;\nuse b;\n\npub use c;\n")).is_empty());
    }

    #[test]
    fn tuple_parameters_of_private_functions_are_found() {
        assert_eq!(
            tuple_parameters(&file("fn a((x, y): (u8, u8)) {} impl T { pub(crate) fn b(p: (u8, u8)) {} }")).len(),
            2
        );
        assert!(tuple_parameters(&file("pub fn a(p: (u8, u8)) {} fn b((): ()) {}")).is_empty());
    }
}
