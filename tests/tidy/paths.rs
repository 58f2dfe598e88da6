//! Finds the Rust paths that code names, in imports and elsewhere.

use crate::source::ProductSource;

pub type Segments<'a> = Vec<&'a str>;

impl ProductSource {
    /// The path of its module, which begins with `crate`.
    pub fn module(&self) -> Segments<'_> {
        let file = self.path.split_once("src/").unwrap().1.trim_end_matches(".rs");
        let names = file.split('/').filter(|name| !["mod", "lib", "main"].contains(name));
        ["crate"].into_iter().chain(names).collect()
    }

    /// Paths that begin with `self` or `super` are resolved.
    pub fn paths(&self) -> Vec<Segments<'_>> {
        let module = self.module();
        let mut found = paths(self.code.iter().map(String::as_str));
        for path in found.iter_mut().filter(|path| ["self", "super"].contains(&path[0])) {
            let up = path.iter().take_while(|name| **name == "super").count();
            *path = [&module[..module.len().saturating_sub(up)], &path[up.max(1)..]].concat();
        }
        found
    }
}

/// Expands groups. A single name counts only in an import.
fn paths<'a>(lines: impl Iterator<Item = &'a str>) -> Vec<Segments<'a>> {
    let tokens: Vec<&str> = lines.flat_map(tokens).collect();
    let (mut rest, mut found) = (&tokens[..], vec![]);
    loop {
        rest = match rest {
            ["use", tree @ ..] => expand(tree, vec![], &mut found),
            [_, ":", ":", ..] => expand(rest, vec![], &mut found),
            [_, later @ ..] => later,
            [] => return found,
        };
    }
}

/// Returns the tokens after the path or group.
fn expand<'a, 'b>(
    tokens: &'b [&'a str],
    mut path: Segments<'a>,
    found: &mut Vec<Segments<'a>>,
) -> &'b [&'a str] {
    match tokens {
        ["{", items @ ..] => {
            let mut items = items;
            loop {
                items = match items {
                    ["}", rest @ ..] | rest @ [] => return rest,
                    [",", rest @ ..] | ["as", _, rest @ ..] => rest,
                    _ => expand(items, path.clone(), found),
                };
            }
        }
        [name, ":", ":", rest @ ..] => {
            path.push(name);
            expand(rest, path, found)
        }
        [name, rest @ ..] => {
            path.push(name);
            found.push(path);
            rest
        }
        [] => tokens,
    }
}

/// Names, and single signs.
fn tokens(line: &str) -> impl Iterator<Item = &str> {
    let is_sign = |c: char| !c.is_alphanumeric() && c != '_';
    let parts = line.trim().split_inclusive(is_sign);
    let pairs = parts.map(move |part| part.split_at(part.trim_end_matches(is_sign).len()));
    pairs.flat_map(|(name, sign)| [name, sign]).filter(|token| !matches!(*token, "" | " "))
}

#[test]
fn groups_and_relative_paths_are_resolved() {
    let code = ["use crate::{", "a::{b as c, *}, d,", "};", "use e as f;", "g(super::super::h::i, self::j)"];
    let source = ProductSource {
        path: "src/x/y/mod.rs".into(),
        text: String::new(),
        code: code.map(Into::into).into(),
    };
    let found: Vec<String> = source.paths().iter().map(|path| path.join("::")).collect();
    assert_eq!(found, ["crate::a::b", "crate::a::*", "crate::d", "e", "crate::h::i", "crate::x::y::j"]);
}
