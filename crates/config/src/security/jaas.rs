//! JAAS text, as in `sasl.jaas.config` and in files for `java.security.auth.login.config`.
//!
//! ```text
//!   text    module …                                             module  class control-flag key="value" … ;
//!   file    KafkaServer { module … }; listener.KafkaServer { module … };
//! ```
//! Tokens follow Java's `StreamTokenizer`: a slash begins a comment, and a bare number is not a value.

use super::refused;
use crate::check::InvalidSetting;
use crate::layers::Layers;
use std::collections::BTreeMap;
use std::iter::Peekable;
use std::str::Chars;

/// The key under which the loader stores the text of the JAAS file.
pub(crate) const FILE_KEY: &str = "java.security.auth.login.config";
/// The section for a broker. A listener's own section has its name in front.
const SECTION: &str = "KafkaServer";
const CLIENT_SECTION: &str = "KafkaClient";
const CONTROL_FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];

/// Malformed text. Never quotes it: it contains passwords.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum JaasError {
    #[error("expected a login module class")]
    ModuleClass,
    #[error("expected required, requisite, sufficient or optional after the login module class")]
    ControlFlag,
    #[error("expected key=\"value\"; numbers must be quoted")]
    Option,
    #[error("a semicolon is missing at the end of a login module")]
    Unterminated,
    #[error("expected a section: KafkaServer {{ … }};")]
    Section,
}

/// A login module with its options.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct LoginModule {
    pub class: String,
    pub options: BTreeMap<String, String>,
}

impl std::fmt::Debug for LoginModule {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.class)
    }
}

/// The sections of a JAAS file, by name.
#[derive(Debug, Default)]
pub(super) struct JaasFile(BTreeMap<String, Vec<LoginModule>>);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Token {
    /// A word or a quoted string.
    Text(String),
    Number,
    Sign(char),
}

struct Tokens<'a>(Peekable<Chars<'a>>);

impl JaasFile {
    pub fn read(layers: &Layers) -> Result<JaasFile, InvalidSetting> {
        let text = layers.fixed.get(FILE_KEY).map_or("", String::as_str);
        parse_file(text).map(JaasFile).map_err(|error| refused(FILE_KEY, error.to_string()))
    }

    /// The module of this class for a listener, whose name is in lower case.
    pub fn module(&self, listener: &str, class: &str) -> Option<LoginModule> {
        let own = self.0.get(&format!("{listener}.{SECTION}"));
        own.or(self.0.get(SECTION))?.iter().find(|module| module.class == class).cloned()
    }
}

/// The first module for clients in the text of a JAAS file, as a value of `sasl.jaas.config`. The error is a message.
pub(crate) fn client_module(file: &str) -> Result<Option<String>, String> {
    let sections = parse_file(file).map_err(|error| format!("{FILE_KEY}: {error}"))?;
    let option = |(key, value): (&String, &String)| format!(" {key}={}", in_quotes(value));
    let module = sections.get(CLIENT_SECTION).and_then(|modules| modules.first());
    Ok(module.map(|it| format!("{} required{};", it.class, String::from_iter(it.options.iter().map(option)))))
}

fn in_quotes(text: &str) -> String {
    let escaped = text.replace('\\', r"\\").replace('"', r#"\""#).replace('\n', r"\n").replace('\r', r"\r");
    format!("\"{escaped}\"")
}

/// The text of a JAAS file with each `${name}` in the value of an option replaced by that system property, as Java does
/// it. The error is a name for which `property` has no value. References with a colon are left to the providers.
pub(crate) fn expand_properties<'a>(
    file: &str,
    property: impl Fn(&str) -> Option<&'a str>,
) -> Result<String, String> {
    if !file.contains("${") {
        return Ok(file.into());
    }
    let (mut expanded, mut is_value) = (String::new(), false);
    for token in Tokens(file.chars().peekable()) {
        expanded += &match &token {
            Token::Text(text) if is_value => in_quotes(&expand(text, &property)?),
            Token::Text(text) => in_quotes(text),
            Token::Number => "0".into(),
            Token::Sign(sign) => sign.to_string(),
        };
        expanded.push(' ');
        is_value = token == Token::Sign('=');
    }
    Ok(expanded)
}

fn expand<'a>(mut rest: &str, property: impl Fn(&str) -> Option<&'a str>) -> Result<String, String> {
    let mut expanded = String::new();
    while let Some((before, after)) = rest.split_once("${")
        && let Some((name, after)) = after.split_once('}')
    {
        expanded += before;
        if name.contains(':') || name.starts_with('{') {
            expanded += &format!("${{{name}}}");
        } else {
            expanded += property(name).filter(|value| !value.is_empty()).ok_or(name)?;
        }
        rest = after;
    }
    Ok(expanded + rest)
}

/// Whether `sasl.jaas.config` may have this text.
pub(crate) fn is_jaas(text: &str) -> bool {
    parse_modules(text).is_ok()
}

/// Parses the modules of `sasl.jaas.config`.
pub(super) fn parse_modules(text: &str) -> Result<Vec<LoginModule>, JaasError> {
    let mut tokens = Tokens(text.chars().peekable());
    let mut modules = vec![];
    while let Some(first) = tokens.next() {
        modules.push(module(first, &mut tokens)?);
    }
    Ok(modules)
}

fn parse_file(text: &str) -> Result<BTreeMap<String, Vec<LoginModule>>, JaasError> {
    let mut tokens = Tokens(text.chars().peekable());
    let mut sections = BTreeMap::new();
    while let Some(name) = tokens.next() {
        let (Token::Text(name), Some(Token::Sign('{'))) = (name, tokens.next()) else {
            return Err(JaasError::Section);
        };
        let mut modules = vec![];
        loop {
            match tokens.next().ok_or(JaasError::Section)? {
                Token::Sign('}') => break,
                first => modules.push(module(first, &mut tokens)?),
            }
        }
        if tokens.next() != Some(Token::Sign(';')) {
            return Err(JaasError::Section);
        }
        sections.insert(name, modules);
    }
    Ok(sections)
}

fn module(first: Token, tokens: &mut Tokens<'_>) -> Result<LoginModule, JaasError> {
    let Token::Text(class) = first else { return Err(JaasError::ModuleClass) };
    match tokens.next() {
        Some(Token::Text(flag)) if CONTROL_FLAGS.contains(&flag.to_lowercase().as_str()) => {}
        _ => return Err(JaasError::ControlFlag),
    }
    let mut options = BTreeMap::new();
    loop {
        match tokens.next() {
            Some(Token::Sign(';')) => return Ok(LoginModule { class, options }),
            Some(Token::Text(key)) => match (tokens.next(), tokens.next()) {
                (Some(Token::Sign('=')), Some(Token::Text(value))) => _ = options.insert(key, value),
                _ => return Err(JaasError::Option),
            },
            Some(_) => return Err(JaasError::Option),
            None => return Err(JaasError::Unterminated),
        }
    }
}

impl Iterator for Tokens<'_> {
    type Item = Token;

    fn next(&mut self) -> Option<Token> {
        loop {
            match self.0.next()? {
                c if c <= ' ' => {}
                '/' => self.skip_comment(),
                quote @ ('"' | '\'') => return Some(Token::Text(self.quoted(quote))),
                c if c.is_ascii_digit() || c == '.' => {
                    while self.0.next_if(|c| c.is_ascii_digit() || *c == '.').is_some() {}
                    return Some(Token::Number);
                }
                '-' if self.0.next_if(|c| c.is_ascii_digit() || *c == '.').is_some() => {
                    while self.0.next_if(|c| c.is_ascii_digit() || *c == '.').is_some() {}
                    return Some(Token::Number);
                }
                c if begins_word(c) => {
                    let mut word = String::from(c);
                    let is_part = |c: &char| begins_word(*c) || c.is_ascii_digit() || ['.', '-'].contains(c);
                    while let Some(c) = self.0.next_if(is_part) {
                        word.push(c);
                    }
                    return Some(Token::Text(word));
                }
                c => return Some(Token::Sign(c)),
            }
        }
    }
}

fn begins_word(c: char) -> bool {
    c.is_ascii_alphabetic() || ['_', '$'].contains(&c) || c >= '\u{a0}'
}

impl Tokens<'_> {
    /// Skips the rest of a comment that began with a slash: `/* … */`, or up to the end of the line.
    fn skip_comment(&mut self) {
        if self.0.next_if_eq(&'*').is_none() {
            while self.0.next_if(|c| !['\n', '\r'].contains(c)).is_some() {}
            return;
        }
        let mut last = ' ';
        for c in self.0.by_ref() {
            if (last, c) == ('*', '/') {
                return;
            }
            last = c;
        }
    }

    /// The text up to the closing quote or the end of the line.
    fn quoted(&mut self, quote: char) -> String {
        let mut text = String::new();
        while let Some(c) = self.0.next_if(|c| !['\n', '\r'].contains(c)) {
            match c {
                c if c == quote => break,
                '\\' => text.extend(self.escaped()),
                c => text.push(c),
            }
        }
        text
    }

    fn escaped(&mut self) -> Option<char> {
        let c = self.0.next_if(|c| !['\n', '\r'].contains(c))?;
        Some(match c {
            'a' => '\u{7}',
            'b' => '\u{8}',
            'f' => '\u{c}',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\u{b}',
            '0'..='7' => {
                // Up to three digits, and a value of at most one byte.
                let mut value = c as u32 - '0' as u32;
                let most = if c <= '3' { 2 } else { 1 };
                for _ in 0..most {
                    let Some(digit) = self.0.next_if(|c| ('0'..='7').contains(c)) else { break };
                    value = value * 8 + (digit as u32 - '0' as u32);
                }
                char::from_u32(value)?
            }
            other => other,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn options(text: &str) -> Result<Vec<(String, String)>, JaasError> {
        let modules = parse_modules(text)?;
        Ok(modules.into_iter().flat_map(|module| module.options).collect())
    }

    /// As `JaasConfig` of Kafka 4.3.1 reads these texts.
    type Options = &'static [(&'static str, &'static str)];

    #[test]
    fn texts_are_read_as_in_java() {
        let cases: [(&str, Result<Options, JaasError>); 13] = [
            (r#"a.B required username="al" password="x y";"#, Ok(&[("password", "x y"), ("username", "al")])),
            ("a.B REQUIRED\n  user_al='it''s';", Err(JaasError::Option)),
            (r#"a.B required k="a\"b\\c\n\101";"#, Ok(&[("k", "a\"b\\c\nA")])),
            ("a.B required password=secret-word_1;", Ok(&[("password", "secret-word_1")])),
            ("a.B required password=1234;", Err(JaasError::Option)),
            ("a.B required password=-5;", Err(JaasError::Option)),
            ("a.B required password=;", Err(JaasError::Option)),
            ("a.B required k=\"v\"", Err(JaasError::Unterminated)),
            ("a.B k=\"v\";", Err(JaasError::ControlFlag)),
            ("a.B required // note\n k=v /* more\n */;", Ok(&[("k", "v")])),
            ("a.B required k=a/b;\n;", Ok(&[("k", "a")])),
            ("", Ok(&[])),
            ("\"a.B\" optional;", Ok(&[])),
        ];
        for (text, expected) in cases {
            let owned = |pairs: &[(&str, &str)]| {
                pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect::<Vec<_>>()
            };
            assert_eq!(options(text), expected.map(owned), "{text}");
        }
    }

    #[test]
    fn a_listener_has_a_section_of_its_own_or_the_common_one() {
        let text = "KafkaServer { a.Plain required user_x=\"1\"; a.Scram required; };\n\
                    inside.KafkaServer { a.Plain required user_y='2'; };";
        let file = JaasFile(parse_file(text).unwrap());
        let users = |listener, class| file.module(listener, class).map(|module| module.options);
        assert!(users("inside", "a.Plain").unwrap().contains_key("user_y"));
        assert!(users("outside", "a.Plain").unwrap().contains_key("user_x"));
        assert_eq!(users("inside", "a.Scram"), None);
        for wrong in ["KafkaServer", "KafkaServer {", "KafkaServer { a.B required; }", "{ };", "x { a.B; };"]
        {
            assert!(parse_file(wrong).is_err(), "{wrong}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn any_text_is_parsed_or_refused(text in "([a-c.=;{}'\"\\\\/*0-9 \n-]|required |\\PC){0,60}") {
            let _ = (parse_modules(&text), parse_file(&text));
        }

        #[test]
        fn a_quoted_password_is_read_back(password in "[^\n\r]{0,40}") {
            let escaped = password.replace('\\', "\\\\").replace('"', "\\\"");
            let read = options(&format!("a.B required password=\"{escaped}\";"));
            prop_assert_eq!(read, Ok(vec![("password".to_owned(), password)]));
        }
    }

    #[test]
    fn system_properties_are_expanded_in_the_values_of_a_file() {
        let value = |value: &str| {
            let file = format!("// ${{unset}}\nKafkaServer {{ a.Module required user_al=\"{value}\"; }};");
            let expanded = expand_properties(&file, |name| (name == "al.password").then_some("se\"cret\\"))?;
            Ok::<_, String>(parse_file(&expanded).unwrap()[SECTION][0].options["user_al"].clone())
        };
        for (text, expected) in [
            ("a${al.password}b", Ok("ase\"cret\\b")),
            ("${file:/secrets:al}", Ok("${file:/secrets:al}")),
            ("a${b", Ok("a${b")),
            ("${al.pasword}", Err("al.pasword")),
        ] {
            assert_eq!(value(text), expected.map(Into::into).map_err(Into::into));
        }
    }
}
