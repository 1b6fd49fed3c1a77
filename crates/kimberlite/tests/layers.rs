//! The modules of every crate can be read from the bottom up: no files or folders that lie side by
//! side import each other in a circle.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use syn::{Item, UseTree};

/// The names that lead to a module or an item.
type Names = Vec<String>;
/// What each module of a crate imports, as it is written there.
type Imports = BTreeMap<Names, Vec<Names>>;

fn join(names: &[String], last: impl ToString) -> Names {
    [names, &[last.to_string()]].concat()
}

fn paths(tree: &UseTree, before: &[String]) -> Vec<Names> {
    match tree {
        UseTree::Path(path) => paths(&path.tree, &join(before, &path.ident)),
        UseTree::Name(name) => vec![join(before, &name.ident)],
        UseTree::Rename(rename) => vec![join(before, &rename.ident)],
        UseTree::Glob(_) => vec![before.to_vec()],
        UseTree::Group(group) => group.items.iter().flat_map(|tree| paths(tree, before)).collect(),
    }
}

fn imports_of(source: &str) -> Vec<Names> {
    let of_item = |item: &Item| match item {
        Item::Use(import) => paths(&import.tree, &[]),
        _ => Vec::new(),
    };
    syn::parse_file(source).unwrap().items.iter().flat_map(of_item).collect()
}

/// Reads a folder's modules, except for tests, which may use anything.
fn read_modules(folder: &Path, parent: &[String], imports: &mut Imports) {
    for entry in folder.read_dir().unwrap() {
        let path = entry.unwrap().path();
        let module = match path.file_stem().unwrap().to_str().unwrap() {
            name if name.ends_with("tests") || name.ends_with("schedules") => continue,
            "mod" | "lib" | "main" => parent.to_vec(),
            name => join(parent, name),
        };
        if path.is_dir() {
            read_modules(&path, &module, imports);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let source = std::fs::read_to_string(&path).unwrap();
            imports.entry(module).or_default().extend(imports_of(&source));
        }
    }
}

/// The module that defines what `from` imports, behind any re-exports. For an item of another crate
/// it is the module that imports it.
fn origin(imports: &Imports, from: &Names, path: &Names) -> Names {
    let mut module = from.clone();
    for name in path {
        match name.as_str() {
            "crate" => module.clear(),
            "super" => drop(module.pop()),
            "self" => {}
            _ if imports.contains_key(&join(&module, name)) => module.push(name.clone()),
            _ => {
                return match imports[&module].iter().find(|path| path.last() == Some(name)) {
                    Some(export) if module != *from => origin(imports, &module, export),
                    _ => module,
                };
            }
        }
    }
    module
}

/// The imports between neighbours that form circles, or lead from one circle to another.
fn circles(imports: &Imports) -> Vec<String> {
    let mut edges = BTreeSet::new();
    for (module, paths) in imports {
        for used in paths.iter().map(|path| origin(imports, module, path)) {
            if let Some(depth) = module.iter().zip(&used).position(|(a, b)| a != b) {
                edges.insert((module[..=depth].join("::"), used[..=depth].join("::")));
            }
        }
    }
    // A module that uses nothing, or that nothing uses, is in no circle.
    loop {
        let (users, used): (BTreeSet<_>, BTreeSet<_>) = edges.iter().cloned().unzip();
        if users == used {
            return edges.iter().map(|(from, to)| format!("{from} uses {to}")).collect();
        }
        edges.retain(|(from, to)| used.contains(from) && users.contains(to));
    }
}

#[test]
fn no_modules_import_each_other() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let inside = |folder| root.join(folder).read_dir().unwrap().map(|entry| entry.unwrap().path());
    let bindings = inside("sdks").map(|sdk| sdk.join("native"));
    let folders = inside(".").chain(inside("crates")).chain(bindings);
    let sources: Vec<_> = folders.map(|f| f.join("src")).filter(|src| src.is_dir()).collect();
    assert!(sources.iter().any(|src| src.ends_with("kimberlite-engine/src")));
    let mut found = Vec::new();
    for source in sources {
        let mut imports = Imports::new();
        read_modules(&source, &[], &mut imports);
        found.extend(circles(&imports).iter().map(|edge| format!("{}: {edge}", source.display())));
    }
    assert!(found.is_empty(), "move what these share below them: {found:#?}");
}

/// A circle shows although it passes through a folder and a re-export.
#[test]
fn a_hidden_circle_is_found() {
    let modules = [
        ("", "pub use a::A;"),
        ("a", "use crate::b::{self, B};"),
        ("b", "pub use self::inner::B;"),
        ("b inner", "use crate::A; use crate::low::*;"),
        ("low", "use std::fmt;"),
        ("high", "use super::a::A as First;"),
    ];
    let names = |module: &str| module.split_whitespace().map(String::from).collect();
    let imports = modules.map(|(module, source)| (names(module), imports_of(source)));
    assert_eq!(circles(&imports.into()), ["a uses b", "b uses a"]);
}
