//! `sasl.kerberos.principal.to.local.rules`: user names from Kerberos principals.

use super::principal_rules::{Case, expand};
use crate::check::split_list;
use crate::configured_pattern;
use regex::{Captures, Regex};
use std::fmt;
use std::sync::Arc;

/// The rules, in order. The first one that matches applies.
#[derive(Clone)]
pub struct KerberosRules {
    text: String,
    rules: Arc<[Rule]>,
}

enum Rule {
    /// The first component of a principal in the default realm.
    Default,
    Mapping(Mapping),
}

/// `RULE:[components:format](filter)s/pattern/replacement/g/L`. Everything after the bracket is optional.
struct Mapping {
    components: usize,
    format: String,
    filter: Option<Regex>,
    substitution: Option<Substitution>,
    case: Case,
}

struct Substitution {
    pattern: Regex,
    replacement: String,
    is_global: bool,
}

impl PartialEq for KerberosRules {
    fn eq(&self, other: &KerberosRules) -> bool {
        self.text == other.text
    }
}

impl fmt::Debug for KerberosRules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl KerberosRules {
    /// The error is a message.
    pub fn parse(text: &str) -> Result<KerberosRules, String> {
        let parse = |rule: &String| match rule.as_str() {
            "DEFAULT" => Ok(Rule::Default),
            rule => Mapping::parse(rule).map(Rule::Mapping).map_err(|why| format!("{rule}: {why}")),
        };
        let rules = split_list(text).iter().map(parse).collect::<Result<Vec<_>, _>>()?;
        if rules.is_empty() {
            return Err("at least one rule is required, such as DEFAULT".into());
        }
        Ok(KerberosRules { text: text.to_owned(), rules: rules.into() })
    }

    /// Whether no principal has a user name unless there is a default realm.
    pub fn needs_default_realm(&self) -> bool {
        self.rules.iter().all(|rule| matches!(rule, Rule::Default))
    }

    /// The user name of `name@REALM` or `name/instance@REALM`. `None` if no rule matches, or if the first one that does
    /// leaves a `/` or an `@` in the name.
    pub fn apply(&self, principal: &str, default_realm: Option<&str>) -> Option<String> {
        let (name, realm) = principal.split_once('@')?;
        let parts = Vec::from_iter([realm].into_iter().chain(name.split('/')));
        // A backslash escapes a separator within a component, which must not pass for two components.
        if parts.len() > 3 || realm.contains(['/', '@']) || principal.contains('\\') {
            return None;
        }
        let user = self.rules.iter().find_map(|rule| match rule {
            Rule::Default => (Some(realm) == default_realm).then(|| parts[1].to_owned()),
            Rule::Mapping(mapping) => mapping.apply(&parts),
        });
        user.filter(|user| !user.is_empty() && !user.contains(['/', '@']))
    }
}

impl Mapping {
    fn parse(text: &str) -> Result<Mapping, String> {
        const EXPECTED: &str = "expected DEFAULT or RULE:[n:format](filter)s/pattern/replacement/[g][/L|/U]";
        let compile = |pattern: &str| {
            configured_pattern(pattern).map_err(|error| format!("the pattern is not supported: {error}"))
        };
        let (head, mut rest) =
            text.strip_prefix("RULE:[").and_then(|it| it.split_once(']')).ok_or(EXPECTED)?;
        let (components, format) = head.split_once(':').ok_or(EXPECTED)?;
        let components: usize = components.parse().map_err(|_| EXPECTED)?;
        if fill(format, |nth| (nth <= components).then_some("")).is_none() {
            return Err(format!("the format can only refer to $0 to ${components}"));
        }
        let (mut filter, mut substitution) = (None, None);
        if let Some(after) = rest.strip_prefix('(') {
            let (pattern, after) = after.split_once(')').ok_or(EXPECTED)?;
            (filter, rest) = (Some(compile(&format!("^(?:{pattern})$"))?), after);
        }
        if let Some(after) = rest.strip_prefix("s/") {
            let (pattern, after) = after.split_once('/').ok_or(EXPECTED)?;
            let (replacement, after) = after.split_once('/').ok_or(EXPECTED)?;
            let (pattern, replacement) = (compile(pattern)?, replacement.to_owned());
            substitution = Some(Substitution { pattern, replacement, is_global: after.starts_with('g') });
            rest = after.strip_prefix('g').unwrap_or(after);
        }
        let case = match rest.strip_prefix('/').unwrap_or(rest) {
            "" => Case::Kept,
            "L" => Case::Lower,
            "U" => Case::Upper,
            _ => return Err(EXPECTED.into()),
        };
        Ok(Mapping { components, format: format.to_owned(), filter, substitution, case })
    }

    /// `parts` are the realm and the components.
    fn apply(&self, parts: &[&str]) -> Option<String> {
        if parts.len() - 1 != self.components {
            return None;
        }
        let name = fill(&self.format, |nth| parts.get(nth).copied())?;
        if self.filter.as_ref().is_some_and(|filter| !filter.is_match(&name)) {
            return None;
        }
        let Some(Substitution { pattern, replacement, is_global }) = &self.substitution else {
            return Some(self.case.apply(&name));
        };
        // A limit of 0 replaces all matches.
        let limit = usize::from(!is_global);
        let replaced = pattern.replacen(&name, limit, |found: &Captures<'_>| expand(replacement, found));
        Some(self.case.apply(&replaced))
    }
}

/// Replaces `$0`, `$1` … `None` if a `$` names no part.
fn fill<'a>(format: &str, part: impl Fn(usize) -> Option<&'a str>) -> Option<String> {
    let mut pieces = format.split('$');
    let mut text = pieces.next()?.to_owned();
    for piece in pieces {
        let rest = piece.trim_start_matches(|c: char| c.is_ascii_digit());
        text += part(piece[..piece.len() - rest.len()].parse().ok()?)?;
        text += rest;
    }
    Some(text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn the_first_rule_that_matches_names_the_user() {
        for (rules, principal, expected) in [
            ("DEFAULT", "al@HOME", Some("al")),
            ("DEFAULT", "kafka/host@HOME", Some("kafka")),
            ("DEFAULT", "al@OTHER", None),
            ("DEFAULT", "a/b/c@HOME", None),
            ("DEFAULT", r"al\/x@HOME", None),
            ("DEFAULT", r"al\@HOME@OTHER", None),
            ("DEFAULT", "@HOME", None),
            ("RULE:[1:$1@$0](.*@OTHER)s/@.*//, DEFAULT", "al@OTHER", Some("al")),
            ("RULE:[1:$1@$0](.*@OTHER)s/@.*//, DEFAULT", "al@OTHERS", None),
            ("RULE:[1:$1@$0](.*@OTHER)s/@.*//, DEFAULT", "al/x@OTHER", None),
            (r"RULE:[1:$1@$0](.*@\QA.B\E$)s/@\QA.B\E$//", "al@A.B", Some("al")),
            ("RULE:[1:$1@$0],DEFAULT", "al@HOME", None),
            ("RULE:[2:$2-$1]/L", "Al/Admin@OTHER", Some("admin-al")),
            ("RULE:[1:$1]s/a/o/", "banana@HOME", Some("bonana")),
            ("RULE:[1:$1]s/a/o/g/U", "banana@HOME", Some("BONONO")),
            ("RULE:[1:$1](App-.*)s/App-(.*)/$1x/L", "App-Shop@HOME", Some("shopx")),
        ] {
            let user = KerberosRules::parse(rules).unwrap().apply(principal, Some("HOME"));
            assert_eq!(user.as_deref(), expected, "{rules} {principal}");
        }
        assert_eq!(KerberosRules::parse("DEFAULT").unwrap().apply("al@", None), None);
        for wrong in ["", "default", "RULE:[:$1]", "RULE:[1:$2]", "RULE:[1:$1]s/a/", "RULE:[1:$1] DEFAULT"] {
            assert!(KerberosRules::parse(wrong).is_err(), "{wrong}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn any_rule_yields_a_simple_name_or_none(
            rule in r"RULE:\[[0-2]:[$0-2@a]{0,4}\](\(|\)|s/|/|[.*gLé]){0,8}",
            principal in r"[aé/@\\]{0,6}",
        ) {
            let user = KerberosRules::parse(&rule).ok().and_then(|rules| rules.apply(&principal, Some("a")));
            prop_assert!(user.is_none_or(|user| !user.contains(['/', '@'])));
        }
    }
}
