//! `drave login` and `drave logout`

use crate::operations::target::{ClusterArgs, ClusterTarget};
use crate::terminal::error::CommandError;
use crate::terminal::output::{stdout, tell, tell_lines, visible, warn};
use clap::Args;
use client::ClientError;
use config::security::{PersonLogin, TokenSource};
use std::io::{self, IsTerminal, Write};
use transport::oauth::{
    DeviceLogin, ProviderEndpoints, ProviderError, TokenFile, TokenUnavailable, access_token,
};

#[derive(Clone, Debug, Args)]
pub struct LoginArgs {
    /// Print your current access token instead, for programs that use the schema registry or the catalog of tables
    #[arg(long)]
    print_token: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Clone, Debug, Args)]
pub struct LogoutArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl LoginArgs {
    pub async fn log_in(self) -> Result<(), CommandError> {
        if self.print_token {
            return print_token(self.cluster.target().await?).await;
        }
        let login = person(self.cluster.target().await?)?;
        let failed = |error: TokenUnavailable| failure(&login.issuer, error);
        let file = TokenFile::of(login).map_err(failed)?;
        if !io::stderr().is_terminal() {
            let why =
                "drave login needs a terminal; a script uses client credentials or a token file instead";
            return Err(CommandError::Usage(why.into()));
        }
        sign_in(login, &file).await.map_err(failed)?;
        // The cluster says now if it refuses the token.
        let user = match self.cluster.connect().await?.own_user().await.ok().flatten() {
            Some((principal, groups)) if groups.is_empty() => format!(" as {principal}, without groups"),
            Some((principal, groups)) => format!(" as {principal}, with the groups {}", groups.join(", ")),
            None => String::new(),
        };
        Ok(tell(&format!("signed in to context {}{user}", file.context()))?)
    }
}

impl LogoutArgs {
    pub async fn log_out(self) -> Result<(), CommandError> {
        let login = person(self.cluster.target().await?)?;
        let file = TokenFile::of(login).map_err(|error| failure(&login.issuer, error))?;
        match file.forget().await {
            Ok(false) => return Ok(tell(&format!("you were not signed in to context {}", file.context()))?),
            Ok(true) => {}
            Err(TokenUnavailable::Provider(why)) => warn(&format!(
                "warning: the tokens are deleted, but not revoked: {}",
                visible(&why.to_string())
            )),
            Err(error) => return Err(failure(&login.issuer, error)),
        }
        Ok(tell(&format!("signed out of context {}", file.context()))?)
    }
}

async fn print_token(target: &ClusterTarget) -> Result<(), CommandError> {
    let Some(login) = &target.config.security.token else {
        let why = "--print-token needs settings with sasl.mechanism=OAUTHBEARER: see drave context add";
        return Err(CommandError::Usage(why.into()));
    };
    let token = access_token(login).await.map_err(|error| match &login.source {
        TokenSource::Person(person) => failure(&person.issuer, error),
        TokenSource::ClientCredentials { endpoint, .. } => failure(endpoint, error),
        TokenSource::File(_) => CommandError::Refused(error.to_string()),
    })?;
    Ok(writeln!(stdout(), "{}", visible(&token))?)
}

async fn sign_in(login: &PersonLogin, file: &TokenFile<'_>) -> Result<(), TokenUnavailable> {
    let provider = ProviderEndpoints::discover(&login.issuer, &login.client).await?;
    let device = DeviceLogin::begin(&provider, &login.client).await?;
    let (url, verb) = match &device.verification_uri_complete {
        Some(url) => (url, "confirm"),
        None => (&device.verification_uri, "enter"),
    };
    // Nobody can sign in without these lines, so a failure to print them ends in an expired code.
    let _ = tell_lines(&format!(
        "To sign in, open this page in a browser, and {verb} the code {}:\n  {}\nWaiting for the provider…",
        visible(&device.user_code),
        visible(url)
    ));
    let tokens = device.tokens(&provider, &login.client).await?;
    file.save(provider, tokens).await
}

fn person(target: &ClusterTarget) -> Result<&PersonLogin, CommandError> {
    match target.config.security.token.as_ref().map(|login| &login.source) {
        Some(TokenSource::Person(login)) => Ok(login),
        _ => Err(CommandError::Usage(
            "this command needs a context whose settings have a SASL security.protocol, sasl.mechanism=OAUTHBEARER, \
             drave.login.issuer and drave.login.client.id: see drave context add"
                .into(),
        )),
    }
}

fn failure(provider: &str, error: TokenUnavailable) -> CommandError {
    match error {
        TokenUnavailable::Provider(ProviderError::Unavailable { at, why }) => {
            ClientError::Unreachable { address: format!("the identity provider at {at}"), why }.into()
        }
        TokenUnavailable::Provider(error) => {
            ClientError::Login { address: provider.into(), why: error.to_string() }.into()
        }
        error => CommandError::Refused(error.to_string()),
    }
}
