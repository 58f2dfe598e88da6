//! `ssl.principal.mapping.rules`: names of principals from the distinguished names of certificates (KIP-371).

use crate::configured_pattern;
use regex::Regex;
use std::fmt;
use std::iter::Peekable;
use std::str::Chars;
use std::sync::Arc;

/// The rules, in order. The first one that matches the whole name applies.
#[derive(Clone, Default)]
pub struct PrincipalRules {
    text: String,
    rules: Arc<[Rule]>,
}

enum Rule {
    /// The name itself.
    Default,
    Mapping {
        whole: Regex,
        pattern: Regex,
        replacement: String,
        case: Case,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Case {
    Kept,
    Lower,
    Upper,
}

impl PartialEq for PrincipalRules {
    fn eq(&self, other: &PrincipalRules) -> bool {
        self.text == other.text
    }
}

impl fmt::Debug for PrincipalRules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl PrincipalRules {
    /// Parses a list of `DEFAULT` and `RULE:pattern/replacement/`, the latter with an optional `L` or `U`. The error is
    /// a message.
    pub fn parse(text: &str) -> Result<PrincipalRules, String> {
        let mut rules = vec![];
        let mut rest = text.trim();
        while !rest.is_empty() {
            let (rule, after) = match rest.strip_prefix("DEFAULT") {
                Some(after) => (Rule::Default, after),
                None => mapping(rest)?,
            };
            rules.push(rule);
            let after = after.trim_start();
            rest = match after.strip_prefix(',') {
                Some(next) => next.trim_start(),
                None if after.is_empty() => after,
                None => return Err(format!("expected a comma before {after:?}")),
            };
        }
        Ok(PrincipalRules { text: text.to_owned(), rules: rules.into() })
    }

    /// The name of the principal with this distinguished name. `None` if no rule matches.
    pub fn apply(&self, name: &str) -> Option<String> {
        if self.rules.is_empty() {
            return Some(name.to_owned());
        }
        self.rules.iter().find_map(|rule| rule.apply(name))
    }
}

impl Rule {
    fn apply(&self, name: &str) -> Option<String> {
        let Rule::Mapping { whole, pattern, replacement, case } = self else { return Some(name.to_owned()) };
        if !whole.is_match(name) {
            return None;
        }
        // Java replaces every match of the pattern, which may be shorter than the whole name.
        let replaced = pattern.replace_all(name, |found: &regex::Captures<'_>| expand(replacement, found));
        Some(case.apply(&replaced))
    }
}

impl Case {
    pub fn apply(self, name: &str) -> String {
        match self {
            Case::Kept => name.to_owned(),
            Case::Lower => name.to_lowercase(),
            Case::Upper => name.to_uppercase(),
        }
    }
}

fn mapping(text: &str) -> Result<(Rule, &str), String> {
    let malformed = || format!("expected DEFAULT or RULE:pattern/replacement/[LU] at {text:?}");
    let rest = text.strip_prefix("RULE:").ok_or_else(malformed)?;
    let (pattern, rest) = until_slash(rest).ok_or_else(malformed)?;
    let (replacement, rest) = until_slash(rest).ok_or_else(malformed)?;
    let (case, rest) = match rest.split_at_checked(1) {
        Some(("L", rest)) => (Case::Lower, rest),
        Some(("U", rest)) => (Case::Upper, rest),
        _ => (Case::Kept, rest),
    };
    let compile = |pattern: String| {
        configured_pattern(&pattern).map_err(|error| format!("the pattern is not supported: {error}"))
    };
    let whole = compile(format!("^(?:{pattern})$"))?;
    let pattern = compile(pattern.to_owned())?;
    Ok((Rule::Mapping { whole, pattern, replacement: replacement.to_owned(), case }, rest))
}

/// Splits at the first slash without a backslash before it.
fn until_slash(text: &str) -> Option<(&str, &str)> {
    let mut is_escaped = false;
    let end = text.find(|c| {
        let is_end = c == '/' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        is_end
    })?;
    Some((&text[..end], &text[end + 1..]))
}

/// Fills in the groups `$1`, `$2` … A number without a group stays as it is.
pub(super) fn expand(replacement: &str, found: &regex::Captures<'_>) -> String {
    let mut text = String::new();
    let mut rest = replacement.chars().peekable();
    while let Some(c) = rest.next() {
        match c {
            '\\' => text.extend(rest.next()),
            '$' => match group(&mut rest, found.len()) {
                Some(group) => text += found.get(group).map_or("", |group| group.as_str()),
                None => text.push('$'),
            },
            c => text.push(c),
        }
    }
    text
}

/// The number of a group, with as many digits as still name one.
fn group(rest: &mut Peekable<Chars<'_>>, groups: usize) -> Option<usize> {
    let digit = |c: &char| c.to_digit(10).map(|digit| digit as usize);
    let mut group = rest.peek().and_then(digit).filter(|group| *group < groups)?;
    rest.next();
    while let Some(longer) = rest.peek().and_then(digit).map(|digit| group * 10 + digit)
        && longer < groups
    {
        group = longer;
        rest.next();
    }
    Some(group)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn the_first_rule_that_matches_the_whole_name_applies() {
        let name = "CN=Alice,OU=Dev,O=Example";
        let cases = [
            ("DEFAULT", Some(name)),
            ("", Some(name)),
            ("RULE:^CN=(.*?),OU=(.*?),.*$/$1@$2/L,DEFAULT", Some("alice@dev")),
            ("RULE:^CN=(.*?),OU=(.*?),.*$/$1@$2/U", Some("ALICE@DEV")),
            ("RULE:^CN=Bob,.*$/bob/, RULE:CN=(.*?),.*/$1/", Some("Alice")),
            ("RULE:^CN=Bob,.*$/bob/", None),
            ("RULE:^CN=(.*?),.*$/$12 \\$1 $3/", Some("Alice2 $1 $3")),
            ("RULE:^CN=(.*?),.*$/a\\/b/,DEFAULT", Some("a/b")),
            (r"RULE:^CN=([\w-.]+),.*$/$1/", Some("Alice")),
            // Only a part of the name.
            ("RULE:Alice/a/,DEFAULT", Some(name)),
        ];
        for (rules, expected) in cases {
            assert_eq!(PrincipalRules::parse(rules).unwrap().apply(name).as_deref(), expected, "{rules}");
        }
        for wrong in ["RULE:a", "RULE:a/b", "RULE:(/b/", "OTHER", "DEFAULT DEFAULT", "RULE:(?=a)/b/"] {
            assert!(PrincipalRules::parse(wrong).is_err(), "{wrong}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn any_rules_are_applied_or_refused(rules in "(DEFAULT|RULE:|[a(.*)/$1\\\\LU,^]|\\PC){0,30}", name: String) {
            if let Ok(rules) = PrincipalRules::parse(&rules) {
                let _ = rules.apply(&name);
            }
        }
    }
}
