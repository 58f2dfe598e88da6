//! Reads the libraries of a workspace, and resolves their names as the compiler does.

use super::macros::expand;
use proc_macro2::{Delimiter, Group, TokenStream, TokenTree};
use quote::ToTokens;
use std::collections::{BTreeMap, BTreeSet};
use syn::{Attribute, Item, UseTree, Visibility};

/// The path at which an item is defined. It ends with `()` for a function or constant, which may share its name with a
/// module, and begins with `::` outside the workspace.
pub type Id = String;

/// Returns the text of a file, by its path from the root of the workspace.
pub type Files<'a> = &'a dyn Fn(&str) -> Option<String>;

#[derive(Default)]
pub struct Workspace {
    /// The root modules, by the names under which the packages import each other.
    pub crates: BTreeMap<String, Id>,
    /// Several items have the same id if features choose between them.
    pub items: BTreeMap<Id, Vec<Item>>,
    /// Each `impl` block with its module.
    pub impls: Vec<(Id, syn::ItemImpl)>,
    /// The names in each module. Globs have the name `*`.
    pub modules: BTreeMap<Id, BTreeMap<String, Vec<Binding>>>,
    /// The module, name and rules of each macro.
    macros: Vec<(Id, syn::Ident, TokenStream)>,
    calls: Vec<(Id, syn::Macro)>,
}

pub struct Binding {
    pub is_public: bool,
    target: Target,
}

enum Target {
    Item(Id),
    /// The first name is empty if the path begins with `::`.
    Import(Vec<String>),
}

impl Workspace {
    pub fn read(files: Files) -> Workspace {
        let mut workspace = Workspace::default();
        let manifest = files("Cargo.toml").unwrap();
        let packages = manifest.lines().filter_map(|line| {
            let value = |key: &str| line.split_once(key)?.1.split('"').next();
            Some((line.split(' ').next()?, value("package = \"drave-")?, value("path = \"")?))
        });
        for (alias, name, folder) in BTreeSet::from_iter(packages.chain([("drave", "drave", ".")])) {
            workspace.crates.insert(alias.replace('-', "_"), name.replace('-', "_"));
            let items = parse(&files(&format!("{folder}/src/lib.rs")).expect(folder));
            workspace.add(&name.replace('-', "_"), items, &format!("{folder}/src"), files);
        }
        // A macro may be defined in a later file than its call.
        while let Some((module, call)) = workspace.calls.pop() {
            let file: syn::File = syn::parse2(workspace.expand(&module, &call).unwrap_or_default()).unwrap();
            workspace.add(&module, file.items, "", files);
        }
        workspace
    }

    /// Uses the nearest macro of that name. `None` for a macro from outside the workspace.
    pub fn expand(&self, module: &str, call: &syn::Macro) -> Option<TokenStream> {
        let name = &call.path.segments.last()?.ident;
        let nearness =
            |other: &str| other.split("::").zip(module.split("::")).take_while(|(a, b)| a == b).count();
        let (.., rules) = self.macros.iter().filter(|it| it.1 == *name).max_by_key(|it| nearness(&it.0))?;
        Some(
            expand(rules, &call.tokens)
                .unwrap_or_else(|| panic!("macros.rs cannot expand {name}! in {module}")),
        )
    }

    fn add(&mut self, module: &str, items: Vec<Item>, folder: &str, files: Files) {
        self.modules.entry(module.to_owned()).or_default();
        for item in items {
            match item {
                Item::Mod(it) if !is_test(&it.attrs) => {
                    let (id, folder) = (format!("{module}::{}", it.ident), format!("{folder}/{}", it.ident));
                    let file =
                        || files(&format!("{folder}.rs")).or_else(|| files(&format!("{folder}/mod.rs")));
                    let items = it.content.map_or_else(|| parse(&file().expect(&folder)), |(_, items)| items);
                    self.add(&id, items, &folder, files);
                    self.bind(module, &it.ident, &it.vis, Target::Item(id));
                }
                Item::Use(it) if !is_test(&it.attrs) => {
                    let root = it.leading_colon.map(|_| String::new());
                    self.import(module, &it.vis, &it.tree, Vec::from_iter(root));
                }
                Item::ExternCrate(it) => {
                    let name = it.rename.as_ref().map_or(&it.ident, |(_, name)| name);
                    self.bind(module, name, &it.vis, Target::Import(vec![it.ident.to_string()]));
                }
                Item::Impl(it) if !is_test(&it.attrs) => self.impls.push((module.to_owned(), it)),
                Item::Macro(it) if !is_test(&it.attrs) => match it.ident {
                    Some(name) => self.macros.push((module.to_owned(), name, it.mac.tokens)),
                    None => self.calls.push((module.to_owned(), it.mac)),
                },
                item => self.define(module, item),
            }
        }
    }

    fn define(&mut self, module: &str, item: Item) {
        let (attributes, visibility, name, suffix) = match &item {
            Item::Const(it) => (&it.attrs, &it.vis, &it.ident, "()"),
            Item::Enum(it) => (&it.attrs, &it.vis, &it.ident, ""),
            Item::Fn(it) => (&it.attrs, &it.vis, &it.sig.ident, "()"),
            Item::Static(it) => (&it.attrs, &it.vis, &it.ident, "()"),
            Item::Struct(it) => (&it.attrs, &it.vis, &it.ident, ""),
            Item::Trait(it) => (&it.attrs, &it.vis, &it.ident, ""),
            Item::Type(it) => (&it.attrs, &it.vis, &it.ident, ""),
            _ => return,
        };
        if is_test(attributes) {
            return;
        }
        if let Item::Type(alias) = &item
            && let syn::Type::Path(other) = &*alias.ty
            && other.path.segments.last().is_some_and(|last| text(&last.arguments) == text(&alias.generics))
        {
            return self.bind(module, name, visibility, Target::Import(segments(&other.path)));
        }
        let id = format!("{module}::{name}{suffix}");
        self.bind(module, name, visibility, Target::Item(id.clone()));
        self.items.entry(id).or_default().push(item);
    }

    fn import(&mut self, module: &str, visibility: &Visibility, tree: &UseTree, path: Vec<String>) {
        let with = |name: &syn::Ident| path.iter().cloned().chain([name.to_string()]).collect();
        let (name, path) = match tree {
            UseTree::Path(it) => return self.import(module, visibility, &it.tree, with(&it.ident)),
            UseTree::Group(it) => {
                return it.items.iter().for_each(|tree| self.import(module, visibility, tree, path.clone()));
            }
            UseTree::Name(it) if it.ident == "self" => (path[path.len() - 1].clone(), path),
            UseTree::Name(it) => (it.ident.to_string(), with(&it.ident)),
            UseTree::Rename(it) => (it.rename.to_string(), with(&it.ident)),
            UseTree::Glob(_) => ("*".to_owned(), path),
        };
        self.bind(module, &name, visibility, Target::Import(path));
    }

    fn bind(&mut self, module: &str, name: &impl ToString, visibility: &Visibility, target: Target) {
        let bindings = self.modules.get_mut(module).unwrap().entry(name.to_string()).or_default();
        bindings.push(Binding { is_public: is_public(visibility), target });
    }

    /// The type, trait or module that a path means in `module`.
    pub fn resolve(&self, module: &str, path: &[String]) -> Id {
        let found = self.follow(module, path, &[]).into_iter().find(|id| !id.ends_with("()"));
        found.unwrap_or_else(|| format!("::{}", path.join("::")))
    }

    /// The public names of a module, with their items. `open` has the modules whose globs lead here.
    pub fn exports(&self, module: &str, open: &[&str]) -> BTreeSet<(String, Id)> {
        let mut names = BTreeSet::from_iter(self.modules[module].keys().cloned());
        let mut found = BTreeSet::new();
        for glob in self.modules[module].get("*").into_iter().flatten().filter(|glob| glob.is_public) {
            for id in self.targets(module, glob, &[]).into_iter().filter(|id| !open.contains(&id.as_str())) {
                if self.modules.contains_key(&id) {
                    names.extend(self.exports(&id, &[open, &[module]].concat()).into_iter().map(|it| it.0));
                } else {
                    found.insert(("*".to_owned(), id));
                }
            }
        }
        for name in names.iter().filter(|name| *name != "*") {
            let public = self.look_up(module, name, &[]).into_iter().filter(|(_, is_public)| *is_public);
            found.extend(public.map(|(id, _)| (name.clone(), id)));
        }
        found
    }

    /// `open` has the imports that are being followed, since `use a::a` and globs lead back to themselves.
    fn follow(&self, module: &str, path: &[String], open: &[&Binding]) -> Vec<Id> {
        let mut found = vec![module.to_owned()];
        for (at, name) in path.iter().enumerate() {
            let scopes = found.iter().filter(|id| !id.ends_with("()"));
            let step = |scope: &Id| match name.as_str() {
                "self" => vec![scope.clone()],
                "super" => vec![parent(scope).to_owned()],
                "crate" => vec![scope.split("::").next().unwrap().to_owned()],
                _ => self.look_up(scope, name, open).into_iter().map(|(id, _)| id).collect(),
            };
            found = scopes.flat_map(step).collect();
            if path[..at].concat().is_empty() && found.iter().all(|id| id.ends_with("()")) {
                found.extend(self.crates.get(name).cloned());
            }
        }
        if found.is_empty() { vec![format!("::{}", path.join("::"))] } else { found }
    }

    /// The items of a name in a module, and whether the module exports them.
    fn look_up(&self, module: &str, name: &str, open: &[&Binding]) -> Vec<(Id, bool)> {
        let bindings = |name: &str| {
            let all = self.modules.get(module).and_then(|names| names.get(name)).into_iter().flatten();
            all.filter(|binding| !open.iter().any(|other| std::ptr::eq(*binding, *other)))
        };
        let mut found = vec![];
        for binding in bindings(name) {
            found.extend(self.targets(module, binding, open).into_iter().map(|id| (id, binding.is_public)));
        }
        let hidden = Vec::from_iter(found.iter().map(|(id, _)| id.ends_with("()")));
        for glob in bindings("*") {
            for scope in self.targets(module, glob, open) {
                let inner = self.look_up(&scope, name, &[open, &[glob]].concat()).into_iter();
                let visible = inner.filter(|(id, _)| !hidden.contains(&id.ends_with("()")));
                found.extend(visible.map(|(id, is_public)| (id, is_public && glob.is_public)));
            }
        }
        found
    }

    fn targets(&self, module: &str, binding: &Binding, open: &[&Binding]) -> Vec<Id> {
        match &binding.target {
            Target::Item(id) => vec![id.clone()],
            Target::Import(path) => self.follow(module, path, &[open, &[binding]].concat()),
        }
    }
}

fn parse(text: &str) -> Vec<Item> {
    syn::parse2::<syn::File>(without_bodies(text.parse().unwrap())).unwrap().items
}

/// Empties the functions, whose statements take most of the time to parse.
fn without_bodies(tokens: TokenStream) -> TokenStream {
    let (mut follows_fn, mut is_function) = (false, false);
    let shorten = |token: TokenTree| {
        is_function |= follows_fn && matches!(token, TokenTree::Ident(_));
        is_function &= !matches!(&token, TokenTree::Punct(sign) if sign.as_char() == ';');
        follows_fn = matches!(&token, TokenTree::Ident(word) if word == "fn");
        match token {
            TokenTree::Group(group) if group.delimiter() == Delimiter::Brace => {
                let is_body = std::mem::take(&mut is_function);
                let kept = if is_body { TokenStream::new() } else { without_bodies(group.stream()) };
                Group::new(Delimiter::Brace, kept).into()
            }
            token => token,
        }
    };
    tokens.into_iter().map(shorten).collect()
}

pub fn parent(id: &str) -> &str {
    id.rsplit_once("::").map_or("", |(parent, _)| parent)
}

pub fn name(id: &str) -> &str {
    id.rsplit("::").next().unwrap()
}

fn text(tokens: &impl ToTokens) -> String {
    tokens.to_token_stream().to_string().replace(' ', "")
}

pub fn segments(path: &syn::Path) -> Vec<String> {
    path.segments.iter().map(|segment| segment.ident.to_string()).collect()
}

pub fn is_public(visibility: &Visibility) -> bool {
    matches!(visibility, Visibility::Public(_))
}

/// Items behind a feature count, because another package can enable it.
pub fn is_test(attributes: &[Attribute]) -> bool {
    let mut conditions = attributes.iter().filter(|it| it.path().is_ident("cfg")).map(|it| text(&it.meta));
    conditions.any(|text| text == "cfg(test)" || text.starts_with("cfg(all(test,"))
}
