//! `kafka-delegation-tokens.sh`

use super::{ConnectionOptions, ToolOptions};
use crate::terminal::error::CommandError;
use crate::terminal::output::stdout;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use chrono::DateTime;
use clap::{ArgGroup, Parser};
use client::{ListedToken, PrincipalName};
use std::io::{self, Write};

#[derive(Clone, Debug, Parser)]
#[command(name = "kafka-delegation-tokens.sh", about = "Manages delegation tokens")]
#[command(group(ArgGroup::new("action").required(true)))]
pub(crate) struct TokensOptions {
    #[command(flatten)]
    connection: ConnectionOptions,
    #[arg(long, group = "action")]
    create: bool,
    #[arg(long, group = "action", requires = "hmac")]
    renew: bool,
    #[arg(long, group = "action", requires = "hmac")]
    expire: bool,
    #[arg(long, group = "action")]
    describe: bool,
    /// The token owner, such as User:alice; may be repeated
    #[arg(long, value_parser = principal)]
    owner_principal: Vec<PrincipalName>,
    #[arg(long, value_parser = principal)]
    renewer_principal: Vec<PrincipalName>,
    /// In milliseconds; -1 uses the broker's default
    #[arg(long, default_value_t = -1, allow_negative_numbers = true)]
    max_life_time_period: i64,
    /// In milliseconds; -1 uses the broker's default
    #[arg(long, default_value_t = -1, allow_negative_numbers = true)]
    renew_time_period: i64,
    /// In milliseconds; -1 expires the token immediately
    #[arg(long, default_value_t = -1, allow_negative_numbers = true)]
    expiry_time_period: i64,
    /// The HMAC of the token
    #[arg(long, value_parser = hmac)]
    hmac: Option<Hmac>,
}

type Hmac = std::sync::Arc<[u8]>;

fn principal(text: &str) -> Result<PrincipalName, String> {
    let parts = text.split_once(':').filter(|(kind, name)| !kind.is_empty() && !name.is_empty());
    let (kind, name) = parts.ok_or("expected principalType:name, such as User:alice")?;
    Ok((kind.to_owned(), name.to_owned()))
}

fn hmac(text: &str) -> Result<Hmac, String> {
    BASE64.decode(text).map(Into::into).map_err(|error| error.to_string())
}

impl ToolOptions for TokensOptions {
    const FAILURE: &'static str = "Error while executing delegation token command : ";

    async fn run(self) -> Result<(), CommandError> {
        let mut cluster = self.connection.connect().await?;
        let mut out = stdout();
        let hmac = self.hmac.unwrap_or_default();
        if self.create {
            let renewers = &self.renewer_principal;
            let period = self.max_life_time_period;
            let shown = names(renewers);
            writeln!(
                out,
                "Calling create token operation with renewers :[{shown}] , max-life-time-period :{period}"
            )?;
            let token = cluster.create_token(self.owner_principal.first(), renewers, period).await?;
            writeln!(out, "Created delegation token with tokenId : {}", token.id)?;
            return print(&mut out, &[token]);
        }
        if self.renew {
            let shown = BASE64.encode(&hmac);
            let period = self.renew_time_period;
            writeln!(out, "Calling renew token operation with hmac :{shown} , renew-time-period :{period}")?;
            let until = cluster.renew_token(&hmac, period).await?;
            return Ok(writeln!(out, "Completed renew operation. New expiry date : {}", minute(until))?);
        }
        if self.expire {
            let shown = BASE64.encode(&hmac);
            let period = self.expiry_time_period;
            writeln!(
                out,
                "Calling expire token operation with hmac :{shown} , expire-time-period :{period}"
            )?;
            let until = cluster.expire_token(&hmac, period).await?;
            return Ok(writeln!(out, "Completed expire operation. New expiry date : {}", minute(until))?);
        }
        let owners = names(&self.owner_principal);
        if owners.is_empty() {
            writeln!(out, "Calling describe token operation for current user.")?
        } else {
            writeln!(out, "Calling describe token operation for owners: [{owners}]")?
        }
        let tokens = cluster.tokens(&self.owner_principal).await?;
        write!(out, "Total number of tokens : {}", tokens.len())?;
        print(&mut out, &tokens)
    }
}

fn names(principals: &[PrincipalName]) -> String {
    principals.iter().map(|(kind, name)| format!("{kind}:{name}")).collect::<Vec<_>>().join(", ")
}

/// A time in UTC.
fn minute(ms: i64) -> String {
    DateTime::from_timestamp_millis(ms)
        .map_or_else(|| ms.to_string(), |time| time.format("%FT%R").to_string())
}

fn print(out: &mut impl Write, tokens: &[ListedToken]) -> Result<(), CommandError> {
    let header = ["TOKENID", "HMAC", "OWNER", "REQUESTER", "RENEWERS", "ISSUEDATE", "EXPIRYDATE", "MAXDATE"];
    print_row(out, header)?;
    for token in tokens {
        let [owner, requester] =
            [&token.owner, &token.requester].map(|principal| names(std::slice::from_ref(principal)));
        let [issued, expires, max] = [token.issued_at, token.expires_at, token.max_time].map(minute);
        let hmac = BASE64.encode(&token.hmac);
        let renewers = format!("[{}]", names(&token.renewers));
        print_row(out, [&token.id, &hmac, &owner, &requester, &renewers, &issued, &expires, &max])?;
    }
    Ok(())
}

fn print_row(out: &mut impl Write, cells: [&str; 8]) -> io::Result<()> {
    let [id, hmac, owner, requester, renewers, issued, expires, max] = cells;
    writeln!(
        out,
        "\n{id:<15} {hmac:<30} {owner:<15} {requester:<15} {renewers:<25} {issued:<15} {expires:<15} {max:<15}"
    )
}
