//! Import cycles between the files of a crate.
//!
//! Two files may import each other; a cycle of more files is a subject without an order to read it
//! in. A module and the modules that it contains are one subject, so imports between them do not
//! count. Neither do tests.
//!
//! Folders can form a cycle although none of their files do. [`Imports::folder_cycles`] finds those at every depth.

use crate::tree::File;
use std::collections::{BTreeMap, BTreeSet};
use syn::punctuated::Punctuated;
use syn::visit::{self, Visit};
use syn::{Attribute, Expr, Item, ItemMod, ItemUse, Token, UseTree};

/// Largest cycle that is allowed.
const MAX_FILES: usize = 2;

/// Path of a module or item from the root of its crate.
type Path = Vec<String>;

/// The imports between the files of one crate. Parsing a crate is slow without optimization, so the rules share this.
#[derive(Debug)]
pub struct Imports {
    root: String,
    /// For each file, the other files whose items it uses.
    of_files: BTreeMap<Path, BTreeSet<Path>>,
}

impl Imports {
    /// Parses the crate with this root file, such as `adapters/http/src/lib.rs`.
    #[must_use]
    pub fn of(files: &[File], root: &str) -> Self {
        let texts = files.iter().map(|file| (file.path.as_str(), file.text.as_str())).collect();
        let dir = root.rsplit_once('/').map_or("", |(dir, _)| dir);
        let mut modules = Modules { texts, found: BTreeMap::new() };
        modules.add(Path::new(), root, dir);
        Imports { root: root.to_owned(), of_files: modules.imports() }
    }

    /// Returns a sentence for each cycle of more than two files.
    #[must_use]
    pub fn file_cycles(&self) -> Vec<String> {
        let root = &self.root;
        let mut errors = Vec::new();
        for cycle in cycles_in(&self.of_files) {
            if cycle.len() > MAX_FILES {
                errors.push(format!(
                    "{root}: {} files import each other in a cycle: {}",
                    cycle.len(),
                    cycle.join(", ")
                ));
            }
        }
        errors
    }

    /// Returns the members of each cycle of more than two modules with the same parent. A module's imports include those
    /// of all modules within it.
    #[must_use]
    pub fn folder_cycles(&self) -> Vec<Vec<String>> {
        cycles_in(&self.of_siblings()).into_iter().filter(|cycle| cycle.len() > MAX_FILES).collect()
    }

    /// Returns a sentence for each cycle between top-level modules. Here, even two modules must not import each other.
    #[must_use]
    pub fn top_level_cycles(&self) -> Vec<String> {
        let root = &self.root;
        let mut imports = self.of_siblings();
        imports.retain(|module, _| module.len() == 1);
        let mut errors = Vec::new();
        for cycle in cycles_in(&imports) {
            let names = cycle.join(", ");
            errors.push(format!("{root}: the modules {names} import each other: move what they share below them"));
        }
        errors
    }

    /// Returns a sentence for each import of one command by another. The commands are the children of the module
    /// `commands`.
    #[must_use]
    pub fn between_commands(&self) -> Vec<String> {
        let root = &self.root;
        let mut errors = Vec::new();
        for (module, targets) in &self.of_files {
            let Some(own) = command_of(module) else { continue };
            for target in targets.iter().filter(|target| command_of(target).is_some_and(|other| other != own)) {
                let [from, to] = [module, target].map(|path| path.join("::"));
                errors.push(format!("{root}: {from} imports {to}: move what they share out of `commands`"));
            }
        }
        errors
    }

    /// Returns the sibling modules that each module imports. For example, an import of `a::c::y` by `a::b::x` counts as an
    /// import of `a::c` by `a::b`.
    fn of_siblings(&self) -> BTreeMap<Path, BTreeSet<Path>> {
        let mut imports: BTreeMap<Path, BTreeSet<Path>> = BTreeMap::new();
        for (module, targets) in &self.of_files {
            for target in targets {
                // Neither contains the other, so both paths continue after their common parent.
                let depth = module.iter().zip(target).take_while(|(own, other)| own == other).count();
                imports.entry(module[..=depth].to_vec()).or_default().insert(target[..=depth].to_vec());
            }
        }
        imports
    }
}

fn command_of(module: &Path) -> Option<&str> {
    match module.as_slice() {
        [parent, command, ..] if parent == "commands" => Some(command),
        _ => None,
    }
}

/// Returns the names in each largest group of modules that all reach each other.
fn cycles_in(imports: &BTreeMap<Path, BTreeSet<Path>>) -> BTreeSet<Vec<String>> {
    let reached: BTreeMap<_, _> = imports.keys().map(|module| (module, reachable(imports, module))).collect();
    let mut cycles = BTreeSet::new();
    for (module, others) in &reached {
        let leads_back = |other: &&&Path| reached.get(*other).is_some_and(|further| further.contains(module));
        let cycle: Vec<String> = others.iter().filter(leads_back).map(|path| path.join("::")).collect();
        if !cycle.is_empty() {
            cycles.insert(cycle);
        }
    }
    cycles
}

/// Returns the modules that a module imports, also through others.
fn reachable<'a>(imports: &'a BTreeMap<Path, BTreeSet<Path>>, from: &Path) -> BTreeSet<&'a Path> {
    let mut found = BTreeSet::new();
    let mut pending: Vec<&Path> = imports.get(from).into_iter().flatten().collect();
    while let Some(next) = pending.pop() {
        if found.insert(next) {
            pending.extend(imports.get(next).into_iter().flatten());
        }
    }
    found
}

struct Modules<'a> {
    texts: BTreeMap<&'a str, &'a str>,
    found: BTreeMap<Path, syn::File>,
}

impl Modules<'_> {
    /// Adds a file and the files of the modules that it declares.
    fn add(&mut self, path: Path, file: &str, dir: &str) {
        let text = self.texts.get(file).unwrap_or_else(|| panic!("{file} does not exist"));
        let parsed = syn::parse_file(text).unwrap_or_else(|error| panic!("{file}: {error}"));
        for item in &parsed.items {
            let Item::Mod(ItemMod { ident, attrs, content: None, .. }) = item else { continue };
            let name = ident.to_string();
            if is_test(attrs) || name == "tests" || name == "testing" {
                continue;
            }
            let inner = format!("{dir}/{name}");
            let candidate = [format!("{inner}.rs"), format!("{inner}/mod.rs")];
            if let Some(candidate) = candidate.iter().find(|candidate| self.texts.contains_key(candidate.as_str())) {
                self.add([&path[..], &[name]].concat(), candidate, &inner);
            }
        }
        self.found.insert(path, parsed);
    }

    /// Returns for each module the other modules whose items it names.
    fn imports(&self) -> BTreeMap<Path, BTreeSet<Path>> {
        let references: BTreeMap<&Path, References<'_>> =
            self.found.iter().map(|(path, file)| (path, self.references(path, file))).collect();
        let exports: BTreeMap<Path, &Path> = references
            .values()
            .flat_map(|references| references.exports.iter().map(|(name, target)| (name.clone(), target)))
            .collect();
        let mut imports = BTreeMap::new();
        for (module, references) in &references {
            let targets = references.paths.iter().filter_map(|path| self.definition(&exports, path));
            let others = targets.filter(|target| !target.starts_with(module) && !module.starts_with(target));
            imports.insert((*module).clone(), others.collect());
        }
        imports
    }

    fn references(&self, module: &Path, file: &syn::File) -> References<'_> {
        let mut references =
            References { modules: &self.found, module: module.clone(), paths: Vec::new(), exports: Vec::new() };
        references.visit_file(file);
        references
    }

    /// Returns the module that defines an item, through re-exports.
    fn definition(&self, exports: &BTreeMap<Path, &Path>, item: &Path) -> Option<Path> {
        let mut item = item.clone();
        // Re-exports of re-exports are few.
        for _ in 0..8 {
            let length = (0..=item.len()).rev().find(|length| self.found.contains_key(&item[..*length]))?;
            match item.get(..=length).and_then(|name| exports.get(name)) {
                Some(target) if **target != item[..=length] => item = [&target[..], &item[length + 1..]].concat(),
                _ => return Some(item[..length].to_vec()),
            }
        }
        None
    }
}

/// Paths that a module names, from the root of the crate.
struct References<'a> {
    modules: &'a BTreeMap<Path, syn::File>,
    module: Path,
    paths: Vec<Path>,
    /// Names that `use` adds to the module, with their origin.
    exports: Vec<(Path, Path)>,
}

impl References<'_> {
    /// Returns a path from the root of the crate; `None` if it leads out of the crate.
    fn absolute(&self, path: &[String]) -> Option<Path> {
        let supers = path.iter().take_while(|segment| *segment == "super").count();
        let (first, rest) = path.split_first()?;
        match first.as_str() {
            "crate" => Some(rest.to_vec()),
            "self" => Some([&self.module[..], rest].concat()),
            "super" => Some([&self.module[..self.module.len().checked_sub(supers)?], &path[supers..]].concat()),
            _ => {
                let child = [&self.module[..], std::slice::from_ref(first)].concat();
                self.modules.contains_key(&child).then(|| [&child[..], rest].concat())
            }
        }
    }

    fn import(&mut self, tree: &UseTree, prefix: &Path) {
        let with = |name: &syn::Ident| [&prefix[..], &[name.to_string()]].concat();
        let (path, name) = match tree {
            UseTree::Path(path) => return self.import(&path.tree, &with(&path.ident)),
            UseTree::Group(group) => return group.items.iter().for_each(|tree| self.import(tree, prefix)),
            UseTree::Name(name) if name.ident == "self" => (prefix.clone(), prefix.last().cloned()),
            UseTree::Name(name) => (with(&name.ident), Some(name.ident.to_string())),
            UseTree::Rename(rename) => (with(&rename.ident), Some(rename.rename.to_string())),
            UseTree::Glob(_) => (prefix.clone(), None),
        };
        let Some(path) = self.absolute(&path) else { return };
        if let Some(name) = name {
            self.exports.push(([&self.module[..], &[name]].concat(), path.clone()));
        }
        self.paths.push(path);
    }
}

impl<'ast> Visit<'ast> for References<'_> {
    fn visit_item_mod(&mut self, module: &'ast ItemMod) {
        if !is_test(&module.attrs) {
            visit::visit_item_mod(self, module);
        }
    }

    fn visit_item_use(&mut self, item: &'ast ItemUse) {
        self.import(&item.tree, &Path::new());
    }

    /// Looks into the arguments of macros that take expressions, such as `vec!` and `format!`.
    fn visit_macro(&mut self, call: &'ast syn::Macro) {
        self.visit_path(&call.path);
        if let Ok(arguments) = call.parse_body_with(Punctuated::<Expr, Token![,]>::parse_terminated) {
            for argument in &arguments {
                self.visit_expr(argument);
            }
        }
    }

    fn visit_path(&mut self, path: &'ast syn::Path) {
        let segments: Path = path.segments.iter().map(|segment| segment.ident.to_string()).collect();
        if segments.len() > 1
            && let Some(path) = self.absolute(&segments)
        {
            self.paths.push(path);
        }
        visit::visit_path(self, path);
    }
}

/// Returns whether a `cfg` names `test`. The feature `testing` does not count: its code is part of the library.
fn is_test(attributes: &[Attribute]) -> bool {
    attributes.iter().any(|attribute| match &attribute.meta {
        syn::Meta::List(list) if list.path.is_ident("cfg") => {
            list.tokens.to_string().split(|ch: char| !ch.is_alphanumeric()).any(|word| word == "test")
        }
        _ => false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tree(files: &[(&str, &str)]) -> Vec<File> {
        files.iter().map(|(path, text)| File { path: format!("src/{path}"), text: (*text).to_owned() }).collect()
    }

    fn cycles(files: &[(&str, &str)]) -> Vec<String> {
        Imports::of(&tree(files), "src/lib.rs").file_cycles()
    }

    const LIB: (&str, &str) = ("lib.rs", "mod a; mod b; mod c;");

    #[test]
    fn a_cycle_of_three_files_is_found() {
        let errors = cycles(&[
            LIB,
            ("a.rs", "use crate::b::B; pub struct A(B);"),
            ("b.rs", "use super::c::{C, D}; pub struct B(C, D);"),
            ("c.rs", "pub fn c() { crate::a::A::new() }"),
        ]);
        assert_eq!(errors, ["src/lib.rs: 3 files import each other in a cycle: a, b, c"]);
    }

    #[test]
    fn two_files_may_import_each_other() {
        let errors =
            cycles(&[LIB, ("a.rs", "use crate::b::B;"), ("b.rs", "use crate::a::A;"), ("c.rs", "use crate::a::A;")]);
        assert!(errors.is_empty(), "{errors:?}");
    }

    #[test]
    fn imports_through_another_module_lead_to_the_definition() {
        let errors = cycles(&[
            ("lib.rs", "mod a; mod b; mod c; pub use a::A;"),
            ("a.rs", "use crate::b::B;"),
            ("b.rs", "use crate::c::C;"),
            ("c.rs", "use crate::A;"),
        ]);
        assert_eq!(errors.len(), 1, "{errors:?}");
    }

    #[test]
    fn folders_that_import_each_other_through_different_files_are_found() {
        let with_last_file = |text| {
            tree(&[
                LIB,
                ("a.rs", "mod one; mod two;"),
                ("a/one.rs", "use crate::b::B;"),
                ("a/two.rs", "use super::one::One;"),
                ("b.rs", "mod inner;"),
                ("c.rs", "use crate::a::A;"),
                ("b/inner.rs", text),
            ])
        };
        let circular = with_last_file("use crate::a::two::Two;");
        assert!(Imports::of(&circular, "src/lib.rs").file_cycles().is_empty());
        assert_eq!(
            Imports::of(&circular, "src/lib.rs").top_level_cycles(),
            ["src/lib.rs: the modules a, b import each other: move what they share below them"]
        );
        assert!(Imports::of(&with_last_file("use super::B;"), "src/lib.rs").top_level_cycles().is_empty());
    }

    #[test]
    fn a_cycle_through_a_nested_folder_is_found() {
        let with_ports = |text| {
            tree(&[
                ("lib.rs", "mod checks;"),
                ("checks.rs", "mod calls; mod inside; mod ports;"),
                ("checks/calls.rs", "use super::ports::Port;"),
                ("checks/inside.rs", "mod connections; mod files;"),
                ("checks/inside/connections.rs", "use crate::checks::calls::Call;"),
                ("checks/inside/files.rs", ""),
                ("checks/ports.rs", text),
            ])
        };
        let circular = with_ports("use super::inside::files::File;");
        assert!(Imports::of(&circular, "src/lib.rs").file_cycles().is_empty());
        assert_eq!(
            Imports::of(&circular, "src/lib.rs").folder_cycles(),
            [["checks::calls", "checks::inside", "checks::ports"]]
        );
        assert!(Imports::of(&with_ports(""), "src/lib.rs").folder_cycles().is_empty());
    }

    #[test]
    fn arguments_of_macros_and_the_feature_testing_count() {
        let errors = cycles(&[
            ("lib.rs", r#"mod a; mod b; #[cfg(feature = "testing")] mod c;"#),
            ("a.rs", "use crate::b::B;"),
            ("b.rs", "use crate::c::C;"),
            ("c.rs", "fn c() { vec![crate::a::one(), 2]; }"),
        ]);
        assert_eq!(errors.len(), 1, "{errors:?}");
    }

    #[test]
    fn tests_do_not_count() {
        let test = "pub struct C; #[cfg(test)] mod tests { use crate::a::A; }";
        let errors = cycles(&[LIB, ("a.rs", "use crate::b::B;"), ("b.rs", "use crate::c::C;"), ("c.rs", test)]);
        assert!(errors.is_empty(), "{errors:?}");
    }

    #[test]
    fn a_command_may_import_shared_modules_but_no_other_command() {
        let errors = |import: &str| {
            let files = [
                ("src/lib.rs", "mod commands; mod shared;"),
                ("src/shared.rs", ""),
                ("src/commands.rs", "mod get; mod logs;"),
                ("src/commands/get.rs", ""),
                ("src/commands/logs.rs", "mod history;"),
                ("src/commands/logs/history.rs", import),
            ];
            let files = files.map(|(path, text)| File { path: path.to_owned(), text: text.to_owned() });
            Imports::of(&files, "src/lib.rs").between_commands()
        };
        assert!(errors("use crate::shared::Select; use super::Logs;").is_empty());
        for import in ["use crate::commands::get::Select;", "fn f() { super::super::get::run() }"] {
            let expected =
                "src/lib.rs: commands::logs::history imports commands::get: move what they share out of `commands`";
            assert_eq!(errors(import), [expected]);
        }
    }
}
