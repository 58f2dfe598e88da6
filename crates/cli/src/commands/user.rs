//! `drave user`

use crate::operations::acls::warn_of_user_name;
use crate::operations::target::ClusterArgs;
use crate::terminal::error::CommandError;
use crate::terminal::output::Table;
use crate::terminal::screen::Screen;
use clap::{Args, Subcommand};
use client::{ClusterClient, ItemOutcomes};
use common::types::{ErrorCode, decode_text};
use config::has_utf16_mark;
use std::io::{BufRead, IsTerminal, stdin};
use transport::sasl::ScramHash;

/// The number that RFC 7677 asks for.
const ITERATIONS: i32 = 4096;

#[derive(Clone, Debug, Args)]
pub struct UserArgs {
    #[command(subcommand)]
    action: UserAction,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Clone, Debug, Subcommand)]
enum UserAction {
    /// Lists the users with SCRAM credentials
    List,
    /// Creates a SCRAM user or changes a password. Prompts for the password, or reads one line from standard input
    Set {
        /// The name of the user, without User:
        name: String,
    },
    /// Prints the secret access key with which a user signs SQS requests. A new password revokes it
    SqsSecret {
        /// The name of the user, without User:
        name: String,
    },
    /// Deletes a user's SCRAM credentials
    Delete {
        /// The name of the user, without User:
        name: String,
    },
}

impl UserArgs {
    pub async fn run(self) -> Result<(), CommandError> {
        let mut cluster = self.cluster.connect().await?;
        let mut screen = Screen::Terminal(self.cluster.output);
        self.perform(&mut cluster, &mut screen).await
    }

    pub(crate) async fn perform(
        self,
        cluster: &mut ClusterClient,
        screen: &mut Screen,
    ) -> Result<(), CommandError> {
        match self.action {
            UserAction::List => {
                let mut table = Table::new(&["user", "mechanisms"]);
                for user in cluster.scram_users(None).await? {
                    let mechanisms = user.credentials.iter().map(|(hash, _)| hash.mechanism().name());
                    table.push([user.name.into(), mechanisms.collect()]);
                }
                screen.show(table)?;
            }
            UserAction::Set { name } => {
                warn_of_user_name(screen, &name)?;
                let password = password(screen, &name)?;
                if screen.wants_plan() && !cluster.scram_users(Some(&name)).await?.is_empty() {
                    screen.tell(format!("User {name} already exists. The password will be replaced."))?;
                }
                screen.announce(&format!("Set the password for user {name}?"))?;
                // Clients choose between both mechanisms.
                let mut outcomes = ItemOutcomes::default();
                for hash in [ScramHash::Sha256, ScramHash::Sha512] {
                    let outcome = cluster.set_password(&name, hash, &password, ITERATIONS).await;
                    outcomes.add(hash.mechanism().name().into(), outcome);
                }
                outcomes.finish("password set")?;
            }
            UserAction::SqsSecret { name } => {
                let secret = match cluster.sqs_secret(&name).await {
                    Err(error) if error.code() == Some(ErrorCode::ResourceNotFound) => {
                        return Err(CommandError::NotFound(error.reason()));
                    }
                    secret => secret?,
                };
                let mut table = Table::new(&["access_key_id", "secret_access_key"]);
                table.push([name.into(), secret.into()]);
                screen.show(table)?;
            }
            UserAction::Delete { name } => {
                let users = cluster.scram_users(Some(&name)).await?;
                let credentials: Vec<_> = users.into_iter().flat_map(|user| user.credentials).collect();
                if credentials.is_empty() {
                    return Err(CommandError::NotFound(format!("user {name} does not exist")));
                }
                screen
                    .announce(&format!("Delete user {name}? Existing connections remain authenticated."))?;
                for (hash, _) in credentials {
                    cluster.delete_password(&name, hash).await?;
                }
            }
        }
        Ok(())
    }
}

const NOT_UTF8: &str =
    "the password is not valid UTF-8: convert it, for example with iconv -f UTF-16 -t UTF-8";

/// A terminal does not show the password.
fn password(screen: &Screen, user: &str) -> Result<String, CommandError> {
    let password = if let Screen::Page(page) = screen {
        page.input.clone()
    } else if stdin().is_terminal() {
        rpassword::prompt_password(format!("Password for {user}: "))?
    } else {
        first_line(stdin().lock())?
    };
    // Text in UTF-16 without a byte order mark has zeros.
    if password.contains('\0') {
        return Err(CommandError::Usage(NOT_UTF8.into()));
    }
    if password.is_empty() {
        return Err(CommandError::Usage("expected a password on standard input".into()));
    }
    Ok(password)
}

/// Does not wait for the end of input in UTF-8, because the caller may keep its pipe open.
fn first_line(mut input: impl BufRead) -> Result<String, CommandError> {
    let mut bytes = vec![];
    input.read_until(b'\n', &mut bytes)?;
    if has_utf16_mark(&bytes) {
        input.read_to_end(&mut bytes)?;
    }
    let text =
        decode_text(&bytes).map_err(|why| CommandError::Usage(format!("cannot read the password: {why}")))?;
    let line = text.lines().next().unwrap_or_default();
    Ok(line.trim_end_matches('\r').to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_the_same_in_every_encoding() {
        // In UTF-16, this character contains the byte of a line feed.
        let file = "\u{feff}a上b\r\nrest";
        for bytes in [
            file.as_bytes().to_vec(),
            file.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            file.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        ] {
            assert_eq!(first_line(&bytes[..]).unwrap(), "a上b", "{bytes:x?}");
        }
        assert!(first_line(&b"gr\xfcn\n"[..]).unwrap_err().to_string().contains("UTF-8"));
    }
}
