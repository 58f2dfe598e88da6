//! Expands calls of `macro_rules!` macros, which define settings, error codes and messages.

use proc_macro2::{Delimiter, Group, TokenStream, TokenTree};
use quote::{ToTokens, quote};
use std::collections::BTreeSet;
use syn::parse::discouraged::Speculative;
use syn::parse::{ParseStream, Parser};

/// A part of a rule's pattern or body.
enum Part {
    Token(TokenTree),
    Group(Delimiter, Vec<Part>),
    /// The name and, in a pattern, the kind of fragment.
    Variable(String, String),
    /// The repeated parts and their separator.
    Repetition(Vec<Part>, Option<TokenTree>),
}

/// A variable's name, its round in each enclosing repetition, and its value.
type Capture = (String, Vec<usize>, TokenStream);

/// Applies the first of `rules` that matches.
pub fn expand(rules: &TokenStream, input: &TokenStream) -> Option<TokenStream> {
    let rules = Vec::from_iter(rules.clone().into_iter().filter_map(|token| match token {
        TokenTree::Group(group) => Some(group.stream()),
        _ => None,
    }));
    rules.chunks(2).find_map(|rule| {
        let pattern = parts(rule[0].clone(), true);
        let captures = (|input: ParseStream| capture(&pattern, input, &[])).parse2(input.clone()).ok()?;
        Some(substitute(&parts(rule[1].clone(), false), &captures, &[]))
    })
}

fn parts(tokens: TokenStream, is_pattern: bool) -> Vec<Part> {
    let (mut tokens, mut found) = (tokens.into_iter(), vec![]);
    while let Some(token) = tokens.next() {
        found.push(match token {
            TokenTree::Group(group) => Part::Group(group.delimiter(), parts(group.stream(), is_pattern)),
            TokenTree::Punct(sign) if sign.as_char() == '$' => match tokens.next().unwrap() {
                TokenTree::Group(group) => {
                    let separator = tokens.next().filter(|next| !"*+?".contains(&next.to_string()));
                    if separator.is_some() {
                        tokens.next();
                    }
                    Part::Repetition(parts(group.stream(), is_pattern), separator)
                }
                name if is_pattern => Part::Variable(name.to_string(), tokens.nth(1).unwrap().to_string()),
                name => Part::Variable(name.to_string(), String::new()),
            },
            token => Part::Token(token),
        });
    }
    found
}

fn capture(pattern: &[Part], input: ParseStream, rounds: &[usize]) -> syn::Result<Vec<Capture>> {
    let mut found = vec![];
    for part in pattern {
        match part {
            Part::Variable(name, kind) => found.push((name.clone(), rounds.to_vec(), fragment(kind, input)?)),
            Part::Repetition(parts, separator) => {
                for round in (0..).take_while(|_| !input.is_empty()) {
                    let ahead = input.fork();
                    if round > 0 && separator.as_ref().is_some_and(|token| !skip(token, &ahead)) {
                        break;
                    }
                    let Ok(captures) = capture(parts, &ahead, &[rounds, &[round]].concat()) else { break };
                    found.extend(captures);
                    input.advance_to(&ahead);
                }
            }
            Part::Group(delimiter, parts) => match input.parse()? {
                TokenTree::Group(group) if group.delimiter() == *delimiter => {
                    found
                        .extend((|input: ParseStream| capture(parts, input, rounds)).parse2(group.stream())?);
                }
                _ => return Err(input.error("another group")),
            },
            Part::Token(token) if skip(token, input) => {}
            Part::Token(_) => return Err(input.error("another token")),
        }
    }
    Ok(found)
}

fn skip(token: &TokenTree, input: ParseStream) -> bool {
    input.parse().is_ok_and(|next: TokenTree| next.to_string() == token.to_string())
}

fn fragment(kind: &str, input: ParseStream) -> syn::Result<TokenStream> {
    Ok(match kind {
        "expr" => input.parse::<syn::Expr>()?.into_token_stream(),
        "ident" => input.parse::<syn::Ident>()?.into_token_stream(),
        "literal" => input.parse::<syn::Lit>()?.into_token_stream(),
        "meta" => input.parse::<syn::Meta>()?.into_token_stream(),
        "pat" => syn::Pat::parse_multi(input)?.into_token_stream(),
        "path" | "ty" => input.parse::<syn::Type>()?.into_token_stream(),
        "vis" => input.parse::<syn::Visibility>()?.into_token_stream(),
        _ => input.parse::<TokenTree>()?.into_token_stream(),
    })
}

fn substitute(body: &[Part], captures: &[Capture], rounds: &[usize]) -> TokenStream {
    let tokens = |part: &Part| match part {
        Part::Token(token) => token.to_token_stream(),
        Part::Group(delimiter, parts) => {
            Group::new(*delimiter, substitute(parts, captures, rounds)).into_token_stream()
        }
        Part::Variable(name, _) => {
            let capture = captures.iter().find(|(other, at, _)| other == name && rounds.starts_with(at));
            // `$crate` is the only variable without a value.
            capture.map_or(quote!(crate), |(.., value)| value.clone())
        }
        Part::Repetition(parts, separator) => {
            let used = captures.iter().filter(|(name, at, _)| at.starts_with(rounds) && uses(parts, name));
            let inner = BTreeSet::from_iter(used.filter_map(|(_, at, _)| at.get(..=rounds.len())));
            let mut copies = inner.into_iter().map(|rounds| substitute(parts, captures, rounds));
            let first = copies.next();
            quote!(#first #(#separator #copies)*)
        }
    };
    body.iter().map(tokens).collect()
}

fn uses(parts: &[Part], variable: &str) -> bool {
    parts.iter().any(|part| match part {
        Part::Token(_) => false,
        Part::Variable(name, _) => name == variable,
        Part::Group(_, parts) | Part::Repetition(parts, _) => uses(parts, variable),
    })
}
