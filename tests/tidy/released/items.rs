//! Lists the public items of a workspace with their signatures.

use super::declarations::{Declaration, Printer};
use super::names::{Id, Workspace, name, parent, segments};
use std::collections::{BTreeMap, BTreeSet};
use syn::Type;

/// A path, and the item there or one of its members. A type that only signatures expose has the path `_::Name`.
pub type Row = (String, String);

/// A released text, and a replacement that accepts the same calls. A method call borrows or dereferences its receiver.
const WIDENINGS: &[(&str, &str)] = &[
    ("(self: &Arc<Self>", "(&self"),
    ("(self: Self", "(&self"),
    ("(&mut self", "(&self"),
    (", impl Fn(", ", impl FnMut("),
    (", fn(i32) -> BackupStep)", ", impl Fn(i32) -> BackupStep + Copy)"),
    ("<const N: usize>(&mut self, [Value; N])", "(&mut self, impl IntoIterator<Item = Value>)"),
];

/// The results that can replace `async`. The last one suits only a future that was not `Send`.
const BOXED_FUTURES: [&str; 3] = ["BoxFuture<'static, ", "BoxFuture<", "LocalBoxFuture<"];

/// The old and new names of types that no release exported. A caller sees only their members.
const RENAMED: &[(&str, &str)] = &[("Mirrors", "MirrorServices"), ("Watch", "SessionChanges")];

#[derive(Default)]
pub struct PublicItems {
    /// The items at each public path.
    paths: BTreeMap<String, BTreeSet<Id>>,
    /// The first of an item's shortest paths, under which its members are listed.
    homes: BTreeMap<Id, String>,
    declarations: BTreeMap<Id, Vec<Declaration>>,
    /// The other names of types, with the names of their definitions.
    aliases: BTreeSet<(String, String)>,
}

impl PublicItems {
    pub fn of(workspace: &Workspace) -> PublicItems {
        let mut all = PublicItems::default();
        for (id, items) in &workspace.items {
            let printed = items.iter().flat_map(|item| Printer::new(workspace, parent(id), id).item(item));
            all.declarations.insert(id.clone(), printed.collect());
        }
        for (module, block) in &workspace.impls {
            all.add_impl(workspace, module, block);
        }
        let exports =
            BTreeMap::from_iter(workspace.modules.keys().map(|id| (id, workspace.exports(id, &[]))));
        all.aliases =
            exports.values().flatten().map(|(alias, id)| (alias.clone(), name(id).into())).collect();
        all.aliases.extend(RENAMED.iter().map(|&(old, new)| (old.to_owned(), new.to_owned())));
        let mut level = Vec::from_iter(workspace.crates.values().map(|id| (id.clone(), vec![id])));
        // The server exports packages under their earlier paths.
        level.sort_by_key(|(path, _)| path == "drave");
        while !level.is_empty() {
            for (path, route) in std::mem::take(&mut level) {
                let id = route[route.len() - 1];
                all.expose(path.clone(), id);
                let inner = exports.get(id).into_iter().flatten().filter(|(_, id)| !route.contains(&id));
                level.extend(
                    inner.map(|(name, id)| (format!("{path}::{name}"), [&route[..], &[id]].concat())),
                );
            }
        }
        all.expose_types_in_signatures();
        all
    }

    /// An implementation of one of the workspace's traits belongs to that trait.
    fn add_impl(&mut self, workspace: &Workspace, module: &str, block: &syn::ItemImpl) {
        let id = |path: &syn::Path| Some(workspace.resolve(module, &segments(path)));
        let own_type = if let Type::Path(it) = &*block.self_ty { id(&it.path) } else { None };
        let own_trait = block.trait_.as_ref().and_then(|(_, path, _)| id(path));
        if let Some(owner) = own_trait.iter().chain(&own_type).find(|id| workspace.items.contains_key(*id)) {
            let declarations = Printer::new(workspace, module, owner).implementation(block);
            self.declarations.entry(owner.clone()).or_default().extend(declarations);
        }
    }

    fn expose(&mut self, path: String, id: &Id) {
        self.homes.entry(id.clone()).or_insert(path.clone());
        self.paths.entry(path).or_default().insert(id.clone());
    }

    fn expose_types_in_signatures(&mut self) {
        let mut pending = Vec::from_iter(self.homes.keys().cloned());
        while let Some(id) = pending.pop() {
            let names =
                self.usable(&id).filter(|it| !it.text.starts_with("impl ")).flat_map(|it| it.names.clone());
            for new in BTreeSet::from_iter(names.filter(|id| !self.homes.contains_key(id))) {
                self.expose(format!("_::{}", name(&new)), &new);
                pending.push(new);
            }
        }
    }

    pub fn rows(&self) -> BTreeSet<Row> {
        let mut rows = BTreeSet::new();
        for (path, id) in self.paths.iter().flat_map(|(path, ids)| ids.iter().map(move |id| (path, id))) {
            let is_listed = |_: &&str| self.homes[id] == *path || id.ends_with("()");
            let texts = self.texts(id).filter(is_listed).chain([""]);
            rows.extend(texts.map(|text| (path.clone(), text.to_owned())));
        }
        rows
    }

    /// The variants, constants and constructors of a type are of no use to a caller who cannot name it.
    fn usable(&self, id: &Id) -> impl Iterator<Item = &Declaration> {
        let has_name = !self.homes[id].starts_with("_::");
        let needs_no_name = |text: &str| {
            text.starts_with('.') || text.starts_with("impl ") || words(text).any(|word| word == "self")
        };
        self.declarations.get(id).into_iter().flatten().filter(move |it| has_name || needs_no_name(&it.text))
    }

    /// Leaves out the implementations that name a private type.
    fn texts(&self, id: &Id) -> impl Iterator<Item = &str> {
        let public = self.usable(id).filter(|it| it.names.iter().all(|id| self.homes.contains_key(id)));
        public.map(|it| it.text.as_str())
    }

    /// The released rows that no longer hold, each with the present declarations of its name. A missing path stands
    /// for its members.
    pub fn differences(&self, released: &BTreeSet<Row>) -> BTreeMap<Row, Vec<&str>> {
        let mut found = BTreeMap::new();
        for rows in Vec::from_iter(released).chunk_by(|a, b| a.0 == b.0) {
            let path = &rows[0].0;
            let ids = match path.strip_prefix("_::") {
                Some(old) => self.homes.keys().filter(|id| self.is_same_name(old, name(id))).collect(),
                None => Vec::from_iter(self.paths.get(path).into_iter().flatten()),
            };
            if ids.is_empty() {
                found.insert((path.clone(), String::new()), vec![]);
                continue;
            }
            let texts = BTreeSet::from_iter(ids.into_iter().flat_map(|id| self.texts(id)).chain([""]));
            for (_, old) in rows.iter().filter(|(_, old)| !texts.contains(old.as_str())) {
                if !texts.iter().any(|new| self.accepts(old, new)) {
                    let namesakes = texts.iter().filter(|new| label(new) == label(old));
                    found.insert((path.clone(), old.clone()), namesakes.copied().collect());
                }
            }
        }
        found
    }

    /// Whether code that uses the released declaration `old` compiles with `new`.
    fn accepts(&self, old: &str, new: &str) -> bool {
        let is_same = |old: &str, new: &str| {
            let (mut old, mut new) = (words(old), words(new));
            old.by_ref().all(|old| new.next().is_some_and(|new| self.is_same_name(old, new)))
                && new.next().is_none()
        };
        let widened = WIDENINGS.iter().map(|(from, to)| old.replacen(from, to, 1));
        let boxed = old.split_once("async fn").into_iter().flat_map(|(name, rest)| {
            let (inputs, output) = rest.rsplit_once(" -> ").unwrap_or((rest, "()"));
            BOXED_FUTURES.map(|future| format!("{name}fn{inputs} -> {future}{output}>"))
        });
        let new = [new, &new.replacen("const fn", "fn", 1)];
        widened.chain(boxed).chain([old.to_owned()]).any(|old| new.iter().any(|new| is_same(&old, new)))
    }

    fn is_same_name(&self, old: &str, new: &str) -> bool {
        let is_type = || [old, new].iter().all(|name| name.starts_with(char::is_uppercase));
        old == new || is_type() && self.aliases.contains(&(old.to_owned(), new.to_owned()))
    }
}

/// The name of a member, or the keyword of a free item.
fn label(text: &str) -> &str {
    text.split([':', '(', '<']).next().unwrap()
}

/// Splits a text into names and single other characters.
fn words(mut text: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let end = text.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(text.len());
        let (word, rest) = text.split_at_checked(end.max(1))?;
        text = rest;
        Some(word)
    })
}
