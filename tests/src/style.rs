//! Rules of style that neither rustfmt nor clippy checks.

use crate::tree::File;
use syn::visit::{self, Visit};
use syn::{
    Expr, FnArg, ImplItemFn, ItemFn, ItemMod, ItemUse, Local, LocalInit, Pat, Signature, Type, UseTree, Visibility,
};

/// The programs in the current release's manual. They are verbatim copies, so their style cannot change.
const RELEASED_PROGRAMS: &str = "tests/released/programs.rs";

/// Returns the Rust files that the rules apply to.
fn sources(files: &[File]) -> impl Iterator<Item = &File> {
    files.iter().filter(|file| file.path.ends_with(".rs") && file.path != RELEASED_PROGRAMS)
}

/// Returns a sentence for each blank line between imports. rustfmt sorts each block separately, so
/// one block means one order in all files.
#[must_use]
pub fn split_imports(files: &[File]) -> Vec<String> {
    let mut errors = Vec::new();
    for file in sources(files) {
        let mut in_import = false;
        let mut after_import = false;
        let mut after_blank = false;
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
        found.visit_file(&parse(file));
        let error = |name| format!("{}: `{name}` takes a tuple: use plain arguments or a struct", file.path);
        found.0.into_iter().map(error).collect::<Vec<_>>()
    };
    // Parsing is slow without optimization, and most files cannot have such a parameter.
    sources(files).filter(|file| file.text.contains(": (")).flat_map(in_file).collect()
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

/// Returns a sentence for each statement that binds the elements of a tuple that it builds itself.
///
/// # Panics
/// When a file is not valid Rust.
#[must_use]
pub fn tuple_bindings(files: &[File]) -> Vec<String> {
    let in_file = |file: &File| {
        let mut found = TupleBindings::default();
        found.visit_file(&parse(file));
        let error = |name| format!("{}: `{name}` has a `let (a, b) = (x, y)`: bind one value per statement", file.path);
        found.functions.into_iter().map(error).collect::<Vec<_>>()
    };
    // Parsing is slow without optimization, and most files cannot have such a statement.
    sources(files).filter(|file| file.text.contains("let (")).flat_map(in_file).collect()
}

#[derive(Default)]
struct TupleBindings {
    /// Name of the function that began last.
    current: String,
    functions: Vec<String>,
}

impl Visit<'_> for TupleBindings {
    fn visit_signature(&mut self, signature: &Signature) {
        self.current = signature.ident.to_string();
    }

    fn visit_local(&mut self, local: &Local) {
        let pattern = if let Pat::Type(typed) = &local.pat { &typed.pat } else { &local.pat };
        let builds_tuple = |init: &LocalInit| init.diverge.is_none() && matches!(*init.expr, Expr::Tuple(_));
        if matches!(pattern, Pat::Tuple(_)) && local.init.as_ref().is_some_and(builds_tuple) {
            self.functions.push(self.current.clone());
        }
        visit::visit_local(self, local);
    }
}

/// The permitted globs, with their files. The comment beside each gives the reason.
const PERMITTED_GLOBS: [(&str, &str); 1] = [("facade/src/lib.rs", "steersman_core")];

/// Returns a sentence for each `pub use …::*` in the facade, unless the glob names a module that the same file
/// declares. Any other glob can lead to another crate, and would release each name that the crate gains.
///
/// # Panics
/// When a file is not valid Rust.
#[must_use]
pub fn glob_exports(files: &[File]) -> Vec<String> {
    let mut errors = Vec::new();
    for file in sources(files).filter(|file| file.path.starts_with("facade/")) {
        let mut found = GlobExports::default();
        found.visit_file(&parse(file));
        for path in found.globs {
            let is_own = found.modules.iter().any(|module| module == path.trim_start_matches("self::"));
            if !is_own && !PERMITTED_GLOBS.contains(&(file.path.as_str(), path.as_str())) {
                errors.push(format!("{}: `pub use {path}::*` releases every later name: list the names", file.path));
            }
        }
    }
    errors
}

#[derive(Default)]
struct GlobExports {
    /// The paths before the `*` of public imports.
    globs: Vec<String>,
    /// The names of the modules that the file declares.
    modules: Vec<String>,
}

impl GlobExports {
    fn add(&mut self, tree: &UseTree, prefix: &[String]) {
        match tree {
            UseTree::Path(path) => self.add(&path.tree, &[prefix, &[path.ident.to_string()]].concat()),
            UseTree::Group(group) => {
                for item in &group.items {
                    self.add(item, prefix);
                }
            }
            UseTree::Glob(_) => self.globs.push(prefix.join("::")),
            UseTree::Name(_) | UseTree::Rename(_) => {}
        }
    }
}

impl Visit<'_> for GlobExports {
    fn visit_item_mod(&mut self, module: &ItemMod) {
        self.modules.push(module.ident.to_string());
        visit::visit_item_mod(self, module);
    }

    fn visit_item_use(&mut self, item: &ItemUse) {
        if matches!(item.vis, Visibility::Public(_)) {
            self.add(&item.tree, &[]);
        }
    }
}

fn parse(file: &File) -> syn::File {
    syn::parse_file(&file.text).unwrap_or_else(|error| panic!("{}: {error}", file.path))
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
    fn public_globs_of_other_crates_are_found_in_the_facade() {
        let in_facade = |text: &str| glob_exports(&[File { path: "facade/src/a.rs".into(), text: text.into() }]);
        assert_eq!(
            in_facade("#[doc(hidden)] pub use steersman_domain::*;"),
            ["facade/src/a.rs: `pub use steersman_domain::*` releases every later name: list the names"]
        );
        assert_eq!(in_facade("pub mod old { pub use other::{A, api::*}; } pub use crate::alias::*;").len(), 2);
        assert!(in_facade("use other::*; pub(crate) use other::*; pub use other::{A, api};").is_empty());
        assert!(in_facade("mod own; pub use own::*; pub use self::own::*;").is_empty());
        assert!(glob_exports(&file("pub use other::*;")).is_empty());
    }

    #[test]
    fn statements_with_several_bindings_are_found() {
        assert_eq!(tuple_bindings(&file("fn a() { let (x, y) = (1, 2); let (z, _): (u8, u8) = (3, 4); }")).len(), 2);
        assert!(tuple_bindings(&file("fn a() { let (x, y) = b(); let (1, z) = (x, y) else { return }; }")).is_empty());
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
