//! Prints declarations without the parts that callers cannot see: imports, aliases, lifetimes and the names of
//! parameters.

use super::names::{Id, Workspace, is_public, is_test, name, parent, segments};
use quote::{ToTokens, format_ident, quote};
use std::collections::{BTreeMap, BTreeSet};
use syn::punctuated::Punctuated;
use syn::visit_mut::{self, VisitMut};
use syn::{Fields, FnArg, GenericArgument, ImplItem, Item, PathArguments, TraitItem, Type, parse_quote};

/// The spaces that remain between tokens.
const SPACING: &[(&str, &str)] = &[
    ("& ", "&"),
    ("&'_ ", "&"),
    (" ,", ","),
    (" :: ", "::"),
    (" :", ":"),
    (" ;", ";"),
    (" <", "<"),
    ("< ", "<"),
    (" >", ">"),
    (" (", "("),
    ("->(", "-> ("),
    (",(", ", ("),
    (":(", ": ("),
    ("<'_>", ""),
    ("'_, ", ""),
    (",>", ">"),
    (",)", ")"),
];

pub struct Declaration {
    /// Such as `.field: u8`, `Variant(u8)`, `method: fn(&self)` or `impl Clone`.
    pub text: String,
    /// The types and traits of the workspace that the text names.
    pub names: BTreeSet<Id>,
}

pub struct Printer<'a> {
    workspace: &'a Workspace,
    module: &'a str,
    /// The type that is printed as `Self`.
    owner: &'a str,
    /// The types that replace the parameters of a generic function or alias.
    arguments: BTreeMap<String, Type>,
    names: BTreeSet<Id>,
    printed: Vec<Declaration>,
}

impl<'a> Printer<'a> {
    pub fn new(workspace: &'a Workspace, module: &'a str, owner: &'a str) -> Printer<'a> {
        Printer {
            workspace,
            module,
            owner,
            arguments: BTreeMap::new(),
            names: BTreeSet::new(),
            printed: vec![],
        }
    }

    pub fn item(mut self, item: &Item) -> Vec<Declaration> {
        match item {
            Item::Const(it) => self.typed("const: ", &it.ty),
            Item::Static(it) => self.typed("static: ", &it.ty),
            Item::Type(it) => self.typed("type: ", &it.ty),
            Item::Fn(it) => self.function("", &it.sig),
            Item::Struct(it) => {
                self.derives(&it.attrs);
                self.fields("", &it.fields, is_public);
            }
            Item::Enum(it) => {
                self.derives(&it.attrs);
                for variant in it.variants.iter().filter(|variant| !is_test(&variant.attrs)) {
                    let types = variant.fields.iter().map(|field| &field.ty);
                    match &variant.fields {
                        Fields::Unit => self.print(&variant.ident.to_string(), quote!()),
                        Fields::Named(_) => {
                            self.fields(&variant.ident.to_string(), &variant.fields, |_| true)
                        }
                        Fields::Unnamed(_) => {
                            self.typed(&variant.ident.to_string(), &parse_quote!((#(#types,)*)))
                        }
                    }
                }
            }
            Item::Trait(it) => {
                for mut bound in it.supertraits.clone() {
                    self.visit_type_param_bound_mut(&mut bound);
                    self.print("Self: ", bound);
                }
                it.items.iter().for_each(|item| self.trait_item(item));
            }
            _ => {}
        }
        self.printed
    }

    pub fn implementation(mut self, block: &syn::ItemImpl) -> Vec<Declaration> {
        let Some((_, mut path, _)) = block.trait_.clone() else {
            block.items.iter().for_each(|item| self.impl_item(item));
            return self.printed;
        };
        let mut target = (*block.self_ty).clone();
        self.visit_path_mut(&mut path);
        self.visit_type_mut(&mut target);
        let target = (target.to_token_stream().to_string() != "Self").then(|| quote!(for #target));
        let (head, names) = (quote!(#path #target), self.names.clone());
        self.print("impl ", &head);
        for item in &block.items {
            if let ImplItem::Type(syn::ImplItemType { ident, ty, .. }) = item {
                let mut ty = ty.clone();
                self.names = names.clone();
                self.visit_type_mut(&mut ty);
                self.print("impl ", quote!(#head, #ident = #ty));
            }
        }
        self.printed
    }

    fn impl_item(&mut self, item: &ImplItem) {
        match item {
            ImplItem::Fn(it) if is_public(&it.vis) && !is_test(&it.attrs) => {
                self.function(&format!("{}: ", it.sig.ident), &it.sig);
            }
            ImplItem::Const(it) if is_public(&it.vis) && !is_test(&it.attrs) => {
                self.typed(&format!("{}: const ", it.ident), &it.ty);
            }
            ImplItem::Macro(it) => {
                let items = self.workspace.expand(self.module, &it.mac).unwrap_or_default();
                let block: syn::ItemImpl = parse_quote!(impl Self { #items });
                block.items.iter().for_each(|item| self.impl_item(item));
            }
            _ => {}
        }
    }

    fn trait_item(&mut self, item: &TraitItem) {
        match item {
            TraitItem::Fn(it) if !is_test(&it.attrs) => {
                self.function(&format!("{}: ", it.sig.ident), &it.sig);
                if it.default.is_some() {
                    self.print(&format!("{}: provided", it.sig.ident), quote!());
                }
            }
            TraitItem::Const(it) => self.typed(&format!("{}: const ", it.ident), &it.ty),
            TraitItem::Type(it) => self.print(&format!("{}: type", it.ident), quote!()),
            _ => {}
        }
    }

    fn fields(&mut self, variant: &str, fields: &Fields, is_visible: fn(&syn::Visibility) -> bool) {
        for (member, field) in fields.members().zip(fields) {
            if is_visible(&field.vis) && !is_test(&field.attrs) {
                self.typed(&format!("{variant}.{}: ", member.to_token_stream()), &field.ty);
            }
        }
    }

    /// The derived `Error` of `thiserror` includes `Display`.
    fn derives(&mut self, attributes: &[syn::Attribute]) {
        for list in attributes.iter().filter(|attribute| attribute.path().is_ident("derive")) {
            for path in
                list.parse_args_with(Punctuated::<syn::Path, syn::Token![,]>::parse_terminated).unwrap()
            {
                let name = &path.segments.last().unwrap().ident;
                self.print("impl ", name);
                if name == "Error" {
                    self.print("impl Display", quote!());
                }
            }
        }
    }

    fn function(&mut self, label: &str, signature: &syn::Signature) {
        let mut signature = signature.clone();
        for (at, parameter) in signature.generics.type_params_mut().enumerate() {
            let name = format_ident!("T{at}");
            self.arguments.insert(parameter.ident.to_string(), parse_quote!(#name));
            parameter.ident = name;
        }
        self.visit_signature_mut(&mut signature);
        self.arguments.clear();
        let syn::Signature { constness, asyncness, unsafety, generics, inputs, output, .. } = &signature;
        let inputs = inputs.iter().map(|input| match input {
            FnArg::Typed(argument) => argument.ty.to_token_stream(),
            FnArg::Receiver(it) if it.reference.is_some() => it.to_token_stream(),
            FnArg::Receiver(syn::Receiver { ty, .. }) => quote!(self: #ty),
        });
        let parameters =
            Vec::from_iter(generics.params.iter().filter(|it| !matches!(it, syn::GenericParam::Lifetime(_))));
        let parameters = (!parameters.is_empty()).then(|| quote!(<#(#parameters),*>));
        let bounds = &generics.where_clause;
        self.print(
            label,
            quote!(#constness #asyncness #unsafety fn #parameters (#(#inputs),*) #output #bounds),
        );
    }

    fn typed(&mut self, label: &str, ty: &Type) {
        let mut ty = ty.clone();
        self.visit_type_mut(&mut ty);
        self.print(label, ty);
    }

    fn print(&mut self, label: &str, tokens: impl ToTokens) {
        let tokens = tokens.to_token_stream().to_string();
        let text = SPACING.iter().fold(tokens, |text, (from, to)| text.replace(from, to));
        self.printed
            .push(Declaration { text: format!("{label}{text}"), names: std::mem::take(&mut self.names) });
    }

    /// The type for which `path` stands, if it names an alias.
    fn expand_alias(&mut self, path: &syn::Path) -> Option<Type> {
        let (id, items) =
            self.workspace.items.get_key_value(&self.workspace.resolve(self.module, &segments(path)))?;
        let Item::Type(alias) = &items[0] else { return None };
        let mut inner = Printer::new(self.workspace, parent(id), self.owner);
        let mut given = match &path.segments.last()?.arguments {
            PathArguments::AngleBracketed(it) => Vec::from_iter(it.args.clone()),
            _ => vec![],
        };
        given.iter_mut().for_each(|argument| self.visit_generic_argument_mut(argument));
        let mut given = given
            .into_iter()
            .filter_map(|it| if let GenericArgument::Type(ty) = it { Some(ty) } else { None });
        for parameter in alias.generics.type_params() {
            let mut default = parameter.default.clone();
            default.iter_mut().for_each(|ty| inner.visit_type_mut(ty));
            inner.arguments.insert(parameter.ident.to_string(), given.next().or(default)?);
        }
        let mut ty = (*alias.ty).clone();
        inner.visit_type_mut(&mut ty);
        self.names.append(&mut inner.names);
        Some(ty)
    }
}

impl VisitMut for Printer<'_> {
    fn visit_type_mut(&mut self, ty: &mut Type) {
        if let Type::Path(syn::TypePath { path, .. }) = ty {
            let argument = path.get_ident().and_then(|name| self.arguments.get(&name.to_string())).cloned();
            if let Some(meant) = argument.or_else(|| self.expand_alias(path)) {
                *ty = meant;
                return;
            }
        }
        visit_mut::visit_type_mut(self, ty);
    }

    /// Leaves the name of the definition, wherever that is.
    fn visit_path_mut(&mut self, path: &mut syn::Path) {
        visit_mut::visit_path_mut(self, path);
        let id = self.workspace.resolve(self.module, &segments(path));
        let mut last = path.segments.last().unwrap().clone();
        last.ident = format_ident!("{}", name(&id));
        *path = if id == self.owner { parse_quote!(Self) } else { last.into() };
        if self.workspace.items.contains_key(&id) {
            self.names.insert(id);
        }
    }

    fn visit_type_path_mut(&mut self, ty: &mut syn::TypePath) {
        // The path of `<T as Trait>::Name` must keep its length.
        if ty.qself.is_none() {
            self.visit_path_mut(&mut ty.path);
        }
    }

    fn visit_lifetime_mut(&mut self, lifetime: &mut syn::Lifetime) {
        if lifetime.ident != "static" {
            *lifetime = parse_quote!('_);
        }
    }
}
