//! Contexts: each is a file with the keys of `client.properties`, in `~/.config/drave/contexts`.

use crate::terminal::error::CommandError;
use std::fs;
use std::io::ErrorKind;
use std::path::PathBuf;

/// The name of the context that `drave context use` has chosen, unless it was removed.
pub fn current() -> Result<Option<String>, CommandError> {
    let Ok(folder) = folder() else { return Ok(None) };
    match fs::read_to_string(folder.join("context")) {
        Ok(name) => Ok(existing(name.trim()).is_ok().then(|| name.trim().to_owned())),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// The file of a context.
pub fn existing(name: &str) -> Result<PathBuf, CommandError> {
    let path = path_of(name)?;
    if path.is_file() {
        Ok(path)
    } else {
        Err(CommandError::NotFound(format!("context {name} does not exist: see drave context list")))
    }
}

pub(crate) fn path_of(name: &str) -> Result<PathBuf, CommandError> {
    let is_valid = !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
    if is_valid {
        Ok(folder()?.join("contexts").join(format!("{name}.properties")))
    } else {
        Err(CommandError::Usage(format!("{name}: a context name can contain only letters, digits, - and _")))
    }
}

/// The file in which `drave login` keeps the tokens of a context.
pub(crate) fn tokens_of(name: &str) -> Result<PathBuf, CommandError> {
    Ok(path_of(name)?.with_extension("tokens"))
}

pub fn folder() -> Result<PathBuf, CommandError> {
    let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let config = variable("XDG_CONFIG_HOME").or_else(|| Some(variable("HOME")?.join(".config")));
    config.map(|config| config.join("drave")).ok_or_else(|| CommandError::Usage("HOME is not set".into()))
}
