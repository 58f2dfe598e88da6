//! The cluster that a command is for: its servers, credentials and schema registry, and where they come from.

use super::contexts;
use crate::terminal::error::CommandError;
use crate::terminal::output::{OutputFormat, tell, warn};
use crate::terminal::screen::name_cluster;
use clap::Args;
use client::{ClientError, ClusterClient};
use common::retries::RetryBackoff;
use config::security::{TokenFileLocation, TokenSource};
use config::{ClientConfig, HostPort};
use futures_util::future::select_ok;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::OnceLock;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};
use transport::oauth::TokenUnavailable;

pub(crate) const CONTEXT_VARIABLE: &str = "DRAVE_CONTEXT";
pub(crate) const BOOTSTRAP_VARIABLE: &str = "DRAVE_BOOTSTRAP";
pub(crate) const REGISTRY_URL: &str = "schema.registry.url";
const DEFAULT: &str = "localhost:9092";
/// A command for one cluster has to work while another one is unreachable.
const IDENTIFICATION_TIME: Duration = Duration::from_secs(5);
/// The longest time until a node listens. A busy machine needs seconds.
const START_TIME: Duration = Duration::from_secs(15);
/// The user learns the reason of a longer wait.
pub(crate) const SILENT_TIME: Duration = Duration::from_secs(1);
/// How long a bootstrap server has for itself, as in RFC 8305.
const HEAD_START: Duration = Duration::from_millis(250);
/// The user learns that no bootstrap server has answered.
const NOTICE_TIME: Duration = Duration::from_secs(4);

static FIRST_CLUSTER: OnceLock<ClientConfig> = OnceLock::new();

#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Cluster and output")]
pub(crate) struct ClusterArgs {
    /// Bootstrap servers. Defaults to the context's servers, or localhost:9092
    #[arg(short, long, alias = "bootstrap-server", value_name = "host:port,…", global = true)]
    pub bootstrap: Option<String>,
    /// Java client properties file with the TLS and SASL settings
    #[arg(long, value_name = "client.properties", global = true)]
    pub command_config: Option<PathBuf>,
    /// The saved context to use; see `drave context`
    #[arg(long, value_name = "name", global = true)]
    pub context: Option<String>,
    /// Output format. Defaults to table on a terminal, and to tabs otherwise
    #[arg(short, long, value_enum, value_name = "format", global = true)]
    pub output: Option<OutputFormat>,
    #[arg(skip)]
    pub target: OnceLock<Box<ClusterTarget>>,
}

/// The result of the options, the environment variables and the current context.
#[derive(Clone, Debug)]
pub(crate) struct ClusterTarget {
    pub config: ClientConfig,
    /// The client properties, for the schema registry.
    pub properties: BTreeMap<String, String>,
    /// The context that supplies them, with its origin.
    pub context: Option<String>,
    /// The servers and their origin, for plans and prompts.
    name: String,
    /// The sources that the user may expect to apply, but that are overridden or mixed.
    warnings: Vec<String>,
    bypassed: Option<BypassedContext>,
}

/// The context of DRAVE_CONTEXT, if `--bootstrap` names none of its servers.
#[derive(Clone, Debug)]
struct BypassedContext {
    name: String,
    config: ClientConfig,
}

/// The context that applies unless an option overrides it.
struct ChosenContext {
    name: String,
    /// Empty for the option `--context`.
    origin: &'static str,
}

impl ChosenContext {
    fn text(&self) -> String {
        format!("context {}{}", self.name, self.origin)
    }
}

impl ClusterArgs {
    /// The options in a command line that is not complete yet.
    pub(crate) fn in_line(words: &[String]) -> ClusterArgs {
        ClusterArgs {
            bootstrap: option_value(words, &["-b", "--bootstrap", "--bootstrap-server"]),
            command_config: option_value(words, &["--command-config"]).map(PathBuf::from),
            context: option_value(words, &["--context"]),
            ..ClusterArgs::default()
        }
    }

    pub async fn connect(&self) -> Result<ClusterClient, CommandError> {
        Ok(ClusterClient::connect(self.config().await?).await?)
    }

    /// For commands that report outages: a bootstrap server that hangs does not delay the others.
    pub(crate) async fn connect_promptly(&self) -> Result<ClusterClient, CommandError> {
        let config = self.config().await?;
        let mut connecting = pin!(connect_in_parallel(config));
        if let Ok(outcome) = timeout(NOTICE_TIME, &mut connecting).await {
            return Ok(outcome?);
        }
        warn(&format!(
            "no answer yet from {}, seen from this machine; still waiting",
            self.target().await?.name
        ));
        Ok(connecting.await?)
    }

    /// Waits for a node that was started just before this command.
    pub(crate) async fn connect_after_start(&self) -> Result<ClusterClient, CommandError> {
        let config = self.config().await?;
        let begun = Instant::now();
        let mut is_told = false;
        let backoff = RetryBackoff::between(Duration::from_millis(50), Duration::from_millis(200));
        loop {
            match ClusterClient::connect(config).await {
                Err(error @ ClientError::NotListening { .. }) if begun.elapsed() < START_TIME => {
                    if !is_told && begun.elapsed() > SILENT_TIME {
                        tell(&format!("drave: {error}; waiting in case the server is starting"))?;
                        is_told = true;
                    }
                    backoff.wait().await;
                }
                outcome => return Ok(outcome?),
            }
        }
    }

    pub async fn config(&self) -> Result<&ClientConfig, CommandError> {
        Ok(&self.target().await?.config)
    }

    /// The first call resolves the target, prints its warnings, and names it in later prompts.
    pub async fn target(&self) -> Result<&ClusterTarget, CommandError> {
        if let Some(known) = self.target.get() {
            return Ok(known);
        }
        let mut target = self.resolve()?;
        if let Some(context) = target.bypassed.take() {
            Box::pin(target.leave_context(context)).await;
        }
        target.warnings.iter().for_each(|warning| warn(&format!("warning: {warning}")));
        FIRST_CLUSTER.get_or_init(|| target.config.clone());
        name_cluster(format!("cluster: {}", target.name));
        Ok(self.target.get_or_init(|| Box::new(target)))
    }

    /// Options come first, then DRAVE_CONTEXT and DRAVE_BOOTSTRAP, then the current context.
    fn chosen_context(&self) -> Result<Option<ChosenContext>, CommandError> {
        let chosen = |origin| move |name| ChosenContext { name, origin };
        let named = self.context.clone().map(chosen(""));
        let named = named.or_else(|| variable(CONTEXT_VARIABLE).map(chosen(", from DRAVE_CONTEXT")));
        if named.is_some() || self.bootstrap.is_some() || variable(BOOTSTRAP_VARIABLE).is_some() {
            return Ok(named);
        }
        // Beside a file, the current context only leads to a warning, so it need not be readable.
        let current =
            contexts::current().or_else(|error| self.command_config.as_ref().map(|_| None).ok_or(error))?;
        Ok(current.map(chosen(", the current one")))
    }

    pub fn resolve(&self) -> Result<ClusterTarget, CommandError> {
        let context = self.chosen_context()?;
        let file = match (&self.command_config, &context) {
            (None, Some(context)) => Some(contexts::existing(&context.name)?),
            (file, _) => file.clone(),
        };
        let (config, properties) =
            file.as_deref().map(read_once).transpose().map_err(CommandError::Usage)?.unwrap_or_default();
        let supplier = context.as_ref().filter(|_| self.command_config.is_none()).map(ChosenContext::text);
        let mut target = ClusterTarget {
            config,
            properties,
            context: supplier,
            name: String::new(),
            warnings: vec![],
            bypassed: None,
        };
        let own_servers = target.config.bootstrap.clone();
        let origin = self.choose_servers(context.as_ref(), &mut target)?;
        target.find_tokens(context.as_ref().filter(|_| self.command_config.is_none()), &own_servers)?;
        let servers = Vec::from_iter(target.config.bootstrap.iter().map(ToString::to_string)).join(",");
        target.name = origin.map_or_else(|| servers.clone(), |origin| format!("{servers} ({origin})"));
        Ok(target)
    }

    /// Replaces the servers of the properties if another source takes precedence. Returns the origin of the servers,
    /// unless the command line shows it.
    fn choose_servers(
        &self,
        context: Option<&ChosenContext>,
        target: &mut ClusterTarget,
    ) -> Result<Option<String>, CommandError> {
        let addresses = |text: &str| ClientConfig::addresses(text).map_err(CommandError::Usage);
        let described = ChosenContext::text;
        let of_file = context.filter(|_| self.command_config.is_none());
        let file = self.command_config.as_ref().map(|path| path.display().to_string());
        if let Some(given) = &self.bootstrap {
            let own = std::mem::replace(&mut target.config.bootstrap, addresses(given)?);
            let is_other = !own.is_empty() && !own.iter().any(|it| target.config.bootstrap.contains(it));
            if let Some(context) = of_file.filter(|_| is_other && self.context.is_none()) {
                let config = ClientConfig { bootstrap: own, ..target.config.clone() };
                target.bypassed = Some(BypassedContext { name: context.name.clone(), config });
            } else if is_other && target.properties.contains_key(REGISTRY_URL) {
                // The command line names both, and clusters can share a registry.
                let source = file.or(context.map(described)).unwrap_or_default();
                target.warnings.push(format!(
                    "--bootstrap replaces the servers of {source}, but its schema registry still applies"
                ));
            }
            return Ok(None);
        }
        if !target.config.bootstrap.is_empty() {
            if of_file.is_some() && self.context.is_none() && variable(BOOTSTRAP_VARIABLE).is_some() {
                target
                    .warnings
                    .push(format!("{BOOTSTRAP_VARIABLE} is ignored, because {CONTEXT_VARIABLE} is set"));
            }
            if let (Some(file), Some(name)) =
                (&file, self.context.clone().or_else(|| variable(CONTEXT_VARIABLE)))
            {
                target.warnings.push(format!("context {name} is ignored, because {file} names servers"));
            }
            return Ok(of_file.map(described).or(file.map(|file| format!("from {file}"))));
        }
        // `--command-config` replaces the context's file, but must not redirect the command to another cluster.
        if let Some(name) = &self.context {
            let own =
                ClientConfig::from_file(&contexts::existing(name)?).map_err(CommandError::Usage)?.bootstrap;
            if !own.is_empty() {
                target.config.bootstrap = own;
                return Ok(context.map(described));
            }
        }
        let given = variable(BOOTSTRAP_VARIABLE);
        target.config.bootstrap = addresses(given.as_deref().unwrap_or(DEFAULT))?;
        if let Some(ChosenContext { name, .. }) = context.filter(|_| of_file.is_none() && given.is_none()) {
            target.warnings.push(format!(
                "--command-config replaces context {name}, but names no servers, so this command uses {DEFAULT}; \
                 to use the context's servers, add --context {name}"
            ));
        }
        Ok(given.map(|_| format!("from {BOOTSTRAP_VARIABLE}")))
    }
}

impl ClusterTarget {
    /// Gives the login of a person the tokens of its context, if the command uses only that context's `own` servers.
    fn find_tokens(&mut self, context: Option<&ChosenContext>, own: &[HostPort]) -> Result<(), CommandError> {
        let ClientConfig { bootstrap, security } = &mut self.config;
        let Some(TokenSource::Person(login)) = security.token.as_mut().map(|login| &mut login.source) else {
            return Ok(());
        };
        let Some(context) = context.filter(|_| bootstrap.iter().all(|server| own.contains(server))) else {
            return Err(CommandError::Usage(TokenUnavailable::NoContext.to_string()));
        };
        let protocol = if security.tls.is_some() { "SASL_SSL" } else { "SASL_PLAINTEXT" };
        let cluster =
            format!("{protocol}://{}", Vec::from_iter(own.iter().map(ToString::to_string)).join(","));
        let (path, context) = (contexts::tokens_of(&context.name)?, context.name.clone());
        login.store = Some(TokenFileLocation { path, context, cluster });
        Ok(())
    }

    /// The servers may be those of another cluster, to which the context's registry does not belong.
    async fn leave_context(&mut self, BypassedContext { name, config }: BypassedContext) {
        let mut registry = "";
        if self.properties.contains_key(REGISTRY_URL) {
            let (own, given) = tokio::join!(cluster_id(&config), cluster_id(&self.config));
            if own.is_some() && own == given {
                return;
            }
            self.properties.retain(|key, _| key.contains(".truststore."));
            registry = ", but not its schema registry";
        }
        self.warnings.push(format!(
            "{} is not among the servers of context {name}, which {CONTEXT_VARIABLE} names; this command uses the \
             context's credentials there{registry}",
            self.name
        ));
    }
}

/// The cluster that the command of this process is for, once it is resolved.
pub(crate) fn first_cluster() -> Option<&'static ClientConfig> {
    FIRST_CLUSTER.get()
}

/// Takes the bootstrap server that responds first.
pub(crate) async fn connect_in_parallel(config: &ClientConfig) -> Result<ClusterClient, ClientError> {
    if config.bootstrap.len() < 2 {
        return ClusterClient::connect(config).await;
    }
    let attempts = config.bootstrap.iter().zip(0..).map(|(address, nth)| {
        Box::pin(async move {
            sleep(HEAD_START * nth.min(2)).await;
            ClusterClient::connect(&ClientConfig { bootstrap: vec![address.clone()], ..config.clone() }).await
        })
    });
    select_ok(attempts).await.map(|(cluster, _)| cluster)
}

/// The file can be a pipe.
fn read_once(file: &Path) -> Result<(ClientConfig, BTreeMap<String, String>), String> {
    let properties = ClientConfig::properties(file)?;
    let config = ClientConfig::read(&properties).map_err(|why| format!("{}: {why}", file.display()))?;
    Ok((config, properties))
}

async fn cluster_id(config: &ClientConfig) -> Option<String> {
    Some(timeout(IDENTIFICATION_TIME, ClusterClient::connect(config)).await.ok()?.ok()?.cluster_id.clone())
}

pub fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// The value of an option with these names. It follows `=` or is the next word.
fn option_value(words: &[String], names: &[&str]) -> Option<String> {
    words.iter().enumerate().find_map(|(at, word)| match word.split_once('=') {
        Some((name, value)) if names.contains(&name) => Some(value.to_owned()),
        _ if names.contains(&word.as_str()) => words.get(at + 1).cloned(),
        _ => None,
    })
}
