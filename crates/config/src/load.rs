//! Loads the configuration, with one error message for each problem.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fmt;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use super::broker::{BrokerConfig, HostEnvironment};
use super::check::{InvalidSetting, check, split_list};
use super::key::{Scope, ValueType};
use super::layers::{Layers, Overrides};
use super::sources::{
    Origin, PROVIDERS, Providers, Setting, add_image_defaults, cluster_id, from_command_line,
    from_environment, from_file, ignored_java_properties, jaas_file,
};
use super::{Args, host, keys, unenforced};

/// Maximum size of the properties file, in bytes.
pub(crate) const MAX_FILE_LEN: u64 = 16 << 20;

/// A valid configuration.
#[derive(Clone, Debug, PartialEq)]
pub struct Loaded {
    pub config: BrokerConfig,
    /// The id of the cluster, from the environment. A new cluster gets it, and an existing one must have it.
    pub cluster_id: Option<String>,
    /// One log line for each warning.
    pub warnings: Vec<String>,
}

/// The configuration is invalid. One line for each problem.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigError(pub Vec<String>);

impl std::error::Error for ConfigError {}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.join("\n"))
    }
}

/// Reads the file, `variables` and the command line, and checks them.
pub fn load(
    args: &Args,
    variables: impl IntoIterator<Item = (OsString, OsString)>,
) -> Result<Loaded, ConfigError> {
    let file =
        args.file.as_deref().map_or(Ok(Vec::new()), read_file).map_err(|why| ConfigError(vec![why]))?;
    // Values that are not UTF-8 become invalid text, which later checks refuse.
    let text = |(name, value): (OsString, OsString)| {
        (name.to_string_lossy().into_owned(), value.to_string_lossy().into_owned())
    };
    load_with(file, variables.into_iter().map(text).collect(), &args.overrides, host_environment())
}

pub(super) fn load_with(
    file: Vec<Setting>,
    variables: Vec<(String, String)>,
    overrides: &[(String, String)],
    host_environment: HostEnvironment,
) -> Result<Loaded, ConfigError> {
    let cluster_id = cluster_id(&variables).map_err(|why| ConfigError(vec![why]))?;
    let environment = from_environment(&variables).map_err(ConfigError)?;
    let logins = jaas_file(&variables).map_err(|why| ConfigError(vec![why]))?;
    let logins = logins.into_iter().collect();
    let mut settings = [file, environment, logins, from_command_line(overrides)].concat();
    let warning = add_image_defaults(&mut settings, &variables);
    let mut loaded = resolve_settings(settings, &variables, host_environment)?;
    loaded.warnings.extend(warning);
    Ok(Loaded { cluster_id, ..loaded })
}

fn read_file(path: &Path) -> Result<Vec<Setting>, String> {
    let content =
        read_limited(path, MAX_FILE_LEN).map_err(|why| format!("cannot read {}: {why}", path.display()))?;
    from_file(path, &content)
}

/// The content of a file that a user has named. It may be a pipe, so its size is not known before.
pub fn read_limited(path: &Path, max_bytes: u64) -> io::Result<Vec<u8>> {
    let mut content = Vec::new();
    if File::open(path)?.take(max_bytes + 1).read_to_end(&mut content)? as u64 > max_bytes {
        return Err(io::Error::other(format!("the file is larger than {max_bytes} bytes")));
    }
    Ok(content)
}

fn host_environment() -> HostEnvironment {
    HostEnvironment { host_name: host::name(), working_dir: std::env::current_dir().unwrap_or_default() }
}

/// Resolves and checks the settings, which are sorted from the weakest source to the strongest. The last one of a key
/// takes effect.
fn resolve_settings(
    settings: Vec<Setting>,
    variables: &[(String, String)],
    host_environment: HostEnvironment,
) -> Result<Loaded, ConfigError> {
    let raw: BTreeMap<_, _> = settings.into_iter().map(|setting| (setting.key.clone(), setting)).collect();
    let settings = resolve(&raw, variables).map_err(ConfigError)?;
    let misplaced = |name| misplaced_data(raw.get(name)?, settings.get(name)?, &host_environment.working_dir);
    let misplaced = ["log.dir", "log.dirs", "metadata.log.dir"].into_iter().filter_map(misplaced);
    let wrong: Vec<_> = settings.values().filter_map(malformed).chain(misplaced).collect();
    if !wrong.is_empty() {
        return Err(ConfigError(wrong));
    }
    let fixed = settings.values().map(|setting| (setting.key.clone(), setting.value.clone())).collect();
    let layers = Layers { fixed: with_both_ids(fixed), ..Layers::default() };
    let config = BrokerConfig::new(layers, host_environment).map_err(|why| explain(&settings, &why))?;
    let warnings = warnings(&settings, variables).into_iter().chain(temporary_dirs(&settings)).collect();
    Ok(Loaded { config, cluster_id: None, warnings })
}

/// Warns about directories that the system empties, as Kafka's own `server.properties` has them. A relative path
/// belongs to somebody who works in such a directory.
fn temporary_dirs(settings: &BTreeMap<String, Setting>) -> Option<String> {
    let keys = ["log.dir", "log.dirs", "metadata.log.dir"];
    let dirs =
        keys.iter().filter_map(|key| settings.get(*key)).flat_map(|setting| split_list(&setting.value));
    let is_temporary =
        |dir: &String| ["/tmp", "/var/tmp"].iter().any(|temporary| Path::new(dir).starts_with(temporary));
    let found: BTreeSet<String> = dirs.filter(is_temporary).collect();
    let names = found.into_iter().collect::<Vec<_>>().join(", ");
    let text = "records may be lost, because the operating system can delete files in temporary directories:";
    (!names.is_empty()).then(|| format!("{text} {names}"))
}

/// Replaces the references in dynamic passwords. Only the providers of the static configuration are used, so that an
/// administrator of the cluster reads no more of a node's files than its operator has allowed.
pub(crate) fn with_resolved_secrets(
    fixed: &Overrides,
    dynamic: &Overrides,
) -> Result<Overrides, InvalidSetting> {
    let mut resolved = dynamic.clone();
    for (name, value) in resolved.iter_mut().filter(|(name, value)| is_password(name) && value.contains("${"))
    {
        let setting = |key: &String, value: &String| Setting {
            key: key.clone(),
            value: value.clone(),
            origin: Origin::Dynamic,
        };
        let providers = fixed.iter().filter(|(key, _)| key.starts_with(PROVIDERS));
        let providers = providers.map(|(key, value)| (key.clone(), setting(key, value))).collect();
        let text =
            |(name, value): (OsString, OsString)| Some((name.into_string().ok()?, value.into_string().ok()?));
        let variables = Vec::from_iter(std::env::vars_os().filter_map(text));
        let providers = Providers::new(&providers, &variables).map_err(|wrong| wrong.join("; "));
        let outcome = providers.and_then(|providers| providers.resolve(&setting(name, value)));
        let without_name = |why: String| why.strip_prefix(&format!("{name}: ")).unwrap_or(&why).to_owned();
        *value =
            outcome.map_err(|why| InvalidSetting::Security { name: name.clone(), why: without_name(why) })?;
    }
    Ok(resolved)
}

pub(crate) fn is_password(name: &str) -> bool {
    keys::broker_key(name).is_some_and(|key| key.kind == ValueType::Password)
}

/// Replaces the variables in the values of known keys.
fn resolve(
    raw: &BTreeMap<String, Setting>,
    variables: &[(String, String)],
) -> Result<BTreeMap<String, Setting>, Vec<String>> {
    let providers = Providers::new(raw, variables)?;
    let mut settings = raw.clone();
    let mut wrong = Vec::new();
    for setting in settings.values_mut().filter(|setting| is_known(&setting.key)) {
        match providers.resolve(setting) {
            Ok(value) => setting.value = value,
            Err(why) => wrong.push(why),
        }
    }
    if wrong.is_empty() { Ok(settings) } else { Err(wrong) }
}

pub(super) fn is_known(key: &str) -> bool {
    unenforced::listener_key(key).is_some()
        || unenforced::is_outside_table(key)
        || keys::find(Scope::Broker, key).is_some()
}

/// Refuses to start with an empty directory if the data is in another one. 0.1.0 read UTF-8 as ISO-8859-1
/// and did not replace variables, so its directories have other names.
fn misplaced_data(raw: &Setting, now: &Setting, working_dir: &Path) -> Option<String> {
    let dirs = split_list(&now.value);
    let before: String = raw.value.bytes().map(char::from).collect();
    let mut others = split_list(&before).into_iter().filter(|dir| !dirs.contains(dir));
    let old = others.find(|dir| working_dir.join(dir).join("meta.properties").exists())?;
    let Setting { key, value, origin } = now;
    Some(format!(
        "{key} is {value}, but an earlier release stored its data in {old}: move the data there ({origin})"
    ))
}

/// Sets both `node.id` and its older name `broker.id`, as tools read either of them.
fn with_both_ids(mut fixed: Overrides) -> Overrides {
    if let Some(id) = fixed.get("node.id").or(fixed.get("broker.id")).cloned() {
        for name in ["node.id", "broker.id"] {
            fixed.entry(name.into()).or_insert_with(|| id.clone());
        }
    }
    fixed
}

fn malformed(setting: &Setting) -> Option<String> {
    let key = keys::find(Scope::Broker, &setting.key)?;
    let why = check(key, &setting.value).err()?;
    Some(format!("{why} ({})", setting.origin))
}

fn explain(settings: &BTreeMap<String, Setting>, why: &InvalidSetting) -> ConfigError {
    let name = match why {
        InvalidSetting::Conflict { name, .. } => name,
        InvalidSetting::Security { name, .. }
        | InvalidSetting::Unknown { name, .. }
        | InvalidSetting::Value { name, .. }
        | InvalidSetting::Unsupported { name }
        | InvalidSetting::ReadOnly { name }
        | InvalidSetting::PerBroker { name }
        | InvalidSetting::PerListener { name }
        | InvalidSetting::NotAList { name } => name.as_str(),
    };
    let origin = settings.get(name).map_or(String::new(), |setting| format!(" ({})", setting.origin));
    ConfigError(vec![format!("{why}{origin}")])
}

fn warnings(settings: &BTreeMap<String, Setting>, variables: &[(String, String)]) -> Vec<String> {
    let without_effect = settings.keys().filter(|name| has_no_effect(name)).cloned();
    let without_effect: Vec<_> = without_effect.chain(ignored_java_properties(variables)).collect();
    let is_unknown = |s: &&Setting| {
        let is_in_table = keys::find(Scope::Broker, &s.key).is_some();
        !is_in_table && !keys::is_prefixed(&s.key) && !unenforced::is_outside_table(&s.key)
    };
    let unknown = settings.values().filter(is_unknown);
    let unknown = unknown.map(|s| format!("unknown setting, ignored: {} ({})", s.key, s.origin));
    let without_effect = (!without_effect.is_empty())
        .then(|| format!("settings that have no effect in Drave: {}", without_effect.join(", ")));
    unknown.chain(without_effect).collect()
}

pub(super) fn has_no_effect(name: &str) -> bool {
    keys::broker_key(name).map_or(keys::is_prefixed(name), |key| !key.has_effect())
        && !name.starts_with(PROVIDERS)
}
