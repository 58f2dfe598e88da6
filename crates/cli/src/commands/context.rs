//! `drave context`

use crate::operations::contexts::{current, existing, folder, path_of, tokens_of};
use crate::operations::target::{BOOTSTRAP_VARIABLE, CONTEXT_VARIABLE, ClusterArgs, variable};
use crate::terminal::error::CommandError;
use crate::terminal::output::{Table, tell, warn};
use clap::{Args, Subcommand};
use common::private_file::write_private;
use config::ClientConfig;
use std::fs;
use std::io::ErrorKind;
use std::path::PathBuf;

#[derive(Clone, Debug, Args)]
pub struct ContextArgs {
    #[command(subcommand)]
    action: ContextAction,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Clone, Debug, Subcommand)]
enum ContextAction {
    /// Saves --bootstrap and the contents of --command-config as a named context, and switches to it
    Add {
        /// The name of the context
        name: String,
    },
    /// Switches to a context
    Use {
        /// The name of the context
        name: String,
    },
    /// Lists the contexts
    List,
    /// Removes a context
    Remove {
        /// The name of the context
        name: String,
    },
}

impl ContextArgs {
    pub fn run(self) -> Result<(), CommandError> {
        match &self.action {
            ContextAction::Add { name } => add(name, &self.cluster),
            ContextAction::Use { name } => existing(name).and_then(|_| choose(name)),
            ContextAction::List => list(&self.cluster),
            ContextAction::Remove { name } => remove(name),
        }
    }
}

fn add(name: &str, cluster: &ClusterArgs) -> Result<(), CommandError> {
    let path = path_of(name)?;
    if cluster.command_config.is_none() && cluster.bootstrap.is_none() {
        return Err(CommandError::Usage("a context requires --bootstrap or --command-config".into()));
    }
    if let Some(file) = &cluster.command_config {
        ClientConfig::from_file(file).map_err(CommandError::Usage)?;
    }
    if let Some(addresses) = &cluster.bootstrap {
        ClientConfig::addresses(addresses).map_err(CommandError::Usage)?;
    }
    let content = ClientConfig::portable(cluster.command_config.as_deref(), cluster.bootstrap.as_deref());
    write_private(&path, content.map_err(CommandError::Usage)?.as_bytes())?;
    choose(name)
}

fn remove(name: &str) -> Result<(), CommandError> {
    let path = existing(name)?;
    match fs::remove_file(tokens_of(name)?) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error.into()),
        _ => Ok(fs::remove_file(path)?),
    }
}

fn choose(name: &str) -> Result<(), CommandError> {
    write_private(&folder()?.join("context"), name.as_bytes())?;
    match overriding_variable(Some(name)) {
        Some((variable, value)) => warn(&format!(
            "warning: context {name} is now the current one, but commands in this shell use {variable}={value}; \
             to use the context, run: unset {variable}"
        )),
        None => tell(&format!("commands without --bootstrap now use context {name}"))?,
    }
    Ok(())
}

/// The environment variable that takes precedence over the current context, with its value.
fn overriding_variable(current: Option<&str>) -> Option<(&'static str, String)> {
    let set =
        [CONTEXT_VARIABLE, BOOTSTRAP_VARIABLE].into_iter().find_map(|name| Some((name, variable(name)?)));
    set.filter(|(name, value)| *name != CONTEXT_VARIABLE || Some(value.as_str()) != current)
}

fn list(cluster: &ClusterArgs) -> Result<(), CommandError> {
    let used = current()?;
    if let Some((variable, value)) = overriding_variable(used.as_deref()) {
        warn(&format!(
            "warning: commands in this shell use {variable}={value} instead of the current context"
        ));
    }
    let files = match fs::read_dir(folder()?.join("contexts")) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        files => files?.map(|file| file.map(|file| file.path())).collect::<Result<Vec<_>, _>>()?,
    };
    let mut files: Vec<PathBuf> =
        files.into_iter().filter(|path| path.extension().is_some_and(|end| end == "properties")).collect();
    files.sort();
    let mut table = Table::new(&["context", "current", "bootstrap"]);
    for path in files {
        let name = path.file_stem().map(|name| name.to_string_lossy().into_owned());
        // One context that cannot be used does not hide the others.
        let addresses: Vec<String> = match ClientConfig::from_file(&path) {
            Ok(config) => config.bootstrap.iter().map(ToString::to_string).collect(),
            Err(why) => vec![why],
        };
        table.push([name.clone().into(), (used == name).into(), addresses.into()]);
    }
    Ok(table.print(cluster.output)?)
}
