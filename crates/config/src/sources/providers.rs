//! Kafka's configuration providers (KIP-297), which replace variables in values: `${provider:path:key}`.
//!
//! ```text
//!   config.providers=env,file
//!   config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
//!   config.providers.env.param.allowlist.pattern=SHOP_.*
//!   log.dirs=${env:SHOP_DATA}
//! ```
//!
//! Text for which no provider is configured stays as it is, as in Kafka: a password may contain `${a:b}`. If a
//! configured provider has no value for a variable, Kafka keeps its text too. Here this is an error, so that the text
//! does not become a path or a name.

use crate::decode_text;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::path::{Component, Path, PathBuf};

use super::{Setting, properties};
use crate::check::split_list;

/// The key that lists the providers, and the prefix of their settings.
pub(crate) const PROVIDERS: &str = "config.providers";
/// Maximum size of a file, in bytes.
const MAX_LEN: u64 = 1 << 20;

/// The source that a provider reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Environment,
    /// A properties file.
    File,
    /// A directory with a file for each value.
    Directory,
}

const CLASSES: [(&str, Kind); 3] = [
    ("org.apache.kafka.common.config.provider.EnvVarConfigProvider", Kind::Environment),
    ("org.apache.kafka.common.config.provider.FileConfigProvider", Kind::File),
    ("org.apache.kafka.common.config.provider.DirectoryConfigProvider", Kind::Directory),
];

/// A configured provider.
struct Provider {
    kind: Kind,
    /// `allowlist.pattern` for names of variables.
    names: Option<Pattern>,
    /// `allowed.paths`: directories or files.
    paths: Option<Vec<PathBuf>>,
}

/// The providers by name, and the environment variables.
pub(crate) struct Providers<'a> {
    /// `None` if the class is missing: an error only where a value uses the provider.
    named: BTreeMap<String, Option<Provider>>,
    variables: &'a [(String, String)],
}

impl<'a> Providers<'a> {
    /// Returns one error message for each invalid provider.
    pub fn new(
        settings: &BTreeMap<String, Setting>,
        variables: &'a [(String, String)],
    ) -> Result<Providers<'a>, Vec<String>> {
        let names = settings.get(PROVIDERS).map_or(Vec::new(), |names| split_list(&names.value));
        let mut named = BTreeMap::new();
        let mut wrong = Vec::new();
        for name in names {
            let own = |what: &str| settings.get(&format!("{PROVIDERS}.{name}.{what}"));
            let names = own("param.allowlist.pattern");
            let paths = own("param.allowed.paths");
            match own("class").map(|class| Provider::new(class, names, paths)).transpose() {
                Ok(provider) => drop(named.insert(name, provider)),
                Err(why) => wrong.push(why),
            }
        }
        if wrong.is_empty() { Ok(Providers { named, variables }) } else { Err(wrong) }
    }

    /// Replaces the variables in a value. A replaced value may itself contain `${`, which is kept.
    pub fn resolve(&self, setting: &Setting) -> Result<String, String> {
        let mut resolved = String::new();
        let mut rest = &*setting.value;
        while let Some(begin) = rest.find("${") {
            let (before, variable) = rest.split_at(begin);
            resolved += before;
            let inside = variable.find('}').map(|end| &variable[2..end]);
            let parts = inside.and_then(|inside| inside.split_once(':'));
            let Some((name, provider, place)) =
                parts.and_then(|(name, place)| Some((name, self.named.get(name)?, place)))
            else {
                resolved += "${";
                rest = &variable[2..];
                continue;
            };
            let (whole, after) = variable.split_at(name.len() + place.len() + "${:}".len());
            let found = match provider {
                Some(provider) => self.get(provider, place),
                None => Err(format!("{PROVIDERS}.{name}.class is missing")),
            };
            resolved +=
                &found.map_err(|why| format!("{}: {whole}: {why} ({})", setting.key, setting.origin))?;
            rest = after;
        }
        Ok(resolved + rest)
    }

    fn get(&self, provider: &Provider, place: &str) -> Result<String, String> {
        match (provider.kind, place.split_once(':')) {
            (Kind::Environment, None) => self.variable(provider, place),
            (Kind::Environment, Some(_)) => Err("expected only an environment variable name".into()),
            (Kind::File, Some((path, key))) => provider.property(Path::new(path), key),
            (Kind::Directory, Some((path, file))) => provider.file(Path::new(path), file),
            (Kind::File, None) => Err("expected a file and a key, separated by a colon".into()),
            (Kind::Directory, None) => Err("expected a directory and a file, separated by a colon".into()),
        }
    }

    fn variable(&self, provider: &Provider, name: &str) -> Result<String, String> {
        if !provider.names.as_ref().is_none_or(|pattern| pattern.matches(name)) {
            return Err("allowlist.pattern does not allow this name".into());
        }
        let found = self.variables.iter().find(|(known, _)| known == name);
        found.map(|(_, value)| value.clone()).ok_or_else(|| "the environment variable is not set".into())
    }
}

impl Provider {
    fn new(class: &Setting, names: Option<&Setting>, paths: Option<&Setting>) -> Result<Provider, String> {
        let kind = CLASSES.iter().find(|(known, _)| *known == class.value.trim()).map(|(_, kind)| *kind);
        let known = CLASSES.map(|(known, _)| known).join(", ");
        let kind = kind.ok_or_else(|| invalid(class, &format!("one of {known}")))?;
        let pattern = |names: &Setting| {
            let expected = "environment variable names separated by |, with .* as a wildcard";
            Pattern::new(names.value.trim()).ok_or_else(|| invalid(names, expected))
        };
        let absolute = |paths: &Setting| {
            let list: Vec<_> = split_list(&paths.value).iter().map(|path| normal(Path::new(path))).collect();
            let all_absolute = list.iter().all(|path| path.is_absolute());
            if all_absolute { Ok(list) } else { Err(invalid(paths, "a list of absolute paths")) }
        };
        let paths = paths.filter(|paths| !paths.value.trim().is_empty());
        Ok(Provider { kind, names: names.map(pattern).transpose()?, paths: paths.map(absolute).transpose()? })
    }

    fn property(&self, path: &Path, key: &str) -> Result<String, String> {
        let malformed = |bad: properties::Malformed| format!("line {} of the file: {}", bad.line, bad.why);
        let found = properties::parse(&self.read(path)?).map_err(malformed)?;
        // The last line of a key takes effect.
        let found = found.into_iter().rfind(|property| property.key == key);
        found.map(|property| property.value).ok_or_else(|| "the file does not contain this key".into())
    }

    fn file(&self, directory: &Path, name: &str) -> Result<String, String> {
        if name.contains('/') || name == ".." {
            return Err("expected the name of a file in the directory".into());
        }
        let text = decode_text(&self.read(&directory.join(name))?)?;
        // Editors end the last line, which would spoil a password.
        Ok(text.trim_end_matches(['\r', '\n']).to_owned())
    }

    fn read(&self, path: &Path) -> Result<Vec<u8>, String> {
        let path = normal(path);
        let allows = |paths: &Vec<PathBuf>| paths.iter().any(|allowed| path.starts_with(allowed));
        if !self.paths.as_ref().is_none_or(allows) {
            return Err("allowed.paths does not allow this path".into());
        }
        let mut bytes = Vec::new();
        let read = File::open(&path).and_then(|file| file.take(MAX_LEN + 1).read_to_end(&mut bytes));
        match read {
            Ok(len) if len as u64 > MAX_LEN => Err(format!("the file is larger than {MAX_LEN} bytes")),
            Ok(_) => Ok(bytes),
            Err(why) => Err(format!("cannot read the file: {why}")),
        }
    }
}

fn invalid(setting: &Setting, expected: &str) -> String {
    format!("invalid value {:?} for {}: expected {expected} ({})", setting.value, setting.key, setting.origin)
}

/// Removes `.` and `..` from the path, without following links.
fn normal(path: &Path) -> PathBuf {
    let mut normal = PathBuf::new();
    for part in path.components() {
        match part {
            Component::CurDir => {}
            Component::ParentDir => drop(normal.pop()),
            part => normal.push(part),
        }
    }
    normal
}

/// The supported subset of regular expressions: names with `.*` for any text, separated by `|`.
struct Pattern(Vec<Vec<String>>);

impl Pattern {
    fn new(text: &str) -> Option<Pattern> {
        let text = text.strip_prefix('^').unwrap_or(text);
        let text = text.strip_suffix('$').unwrap_or(text);
        let parts = |name: &str| name.split(".*").map(str::to_owned).collect();
        let names: Vec<Vec<String>> = text.split('|').map(parts).collect();
        let is_plain = |part: &String| part.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
        names.iter().flatten().all(is_plain).then_some(Pattern(names))
    }

    fn matches(&self, name: &str) -> bool {
        self.0.iter().any(|parts| fits(parts, name))
    }
}

/// Whether `name` contains the parts in order, with the first at its start and the last at its end.
fn fits(parts: &[String], name: &str) -> bool {
    let [first, between @ .., last] = parts else { return parts.iter().all(|only| only == name) };
    let inner = name.strip_prefix(&**first).and_then(|rest| rest.strip_suffix(&**last));
    let Some(mut rest) = inner else { return false };
    between.iter().all(|part| {
        let after = rest.split_once(&**part).map(|(_, after)| after);
        rest = after.unwrap_or_default();
        after.is_some()
    })
}
