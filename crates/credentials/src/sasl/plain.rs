//! PLAIN (RFC 4616): the client sends its name and password in one message.

use super::login::LoginFailure;
use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::digest::{Digest, SHA256, digest};
use config::Secret;
use std::collections::BTreeMap;

/// The users of PLAIN. Passwords are kept as digests, which all have the same length.
#[derive(Debug, Default)]
pub(super) struct PlainUsers(BTreeMap<String, Digest>);

impl PlainUsers {
    pub(crate) fn password_digest(&self, user: &str) -> Option<&[u8]> {
        self.0.get(user).map(Digest::as_ref)
    }

    pub fn new(users: &BTreeMap<String, Secret>) -> PlainUsers {
        let hashed = |(name, password): (&String, &Secret)| (name.clone(), hash(password.expose()));
        PlainUsers(users.iter().map(hashed).collect())
    }

    /// The user that has sent `message`: `[authorization id] NUL user NUL password`.
    pub fn authenticate(&self, message: &[u8]) -> Result<String, LoginFailure> {
        let [authorization_id, user, password] = parts(message)?;
        // An unknown user takes as long as a wrong password.
        let sent = hash(password);
        let known = self.0.get(user);
        let is_equal = verify_slices_are_equal(known.unwrap_or(&hash("")).as_ref(), sent.as_ref()).is_ok();
        if known.is_none() || !is_equal {
            Err(LoginFailure::WrongPassword)
        } else if !authorization_id.is_empty() && authorization_id != user {
            Err(LoginFailure::OtherAuthorizationId)
        } else {
            Ok(user.to_owned())
        }
    }
}

/// The authorization id, the user and the password.
pub(super) fn parts(message: &[u8]) -> Result<[&str; 3], LoginFailure> {
    let text = std::str::from_utf8(message).map_err(|_| LoginFailure::Malformed)?;
    match Vec::from_iter(text.splitn(4, '\0'))[..] {
        [authorization_id, user, password] if !user.is_empty() && !password.is_empty() => {
            Ok([authorization_id, user, password])
        }
        _ => Err(LoginFailure::Malformed),
    }
}

fn hash(password: &str) -> Digest {
    digest(&SHA256, password.as_bytes())
}

/// The message of a client.
pub(super) fn message(user: &str, password: &str) -> Vec<u8> {
    format!("\0{user}\0{password}").into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn users() -> PlainUsers {
        let users = [("alice", "secret"), ("bob", "b")];
        PlainUsers::new(&users.map(|(name, password)| (name.to_owned(), Secret::new(password))).into())
    }

    #[test]
    fn only_the_right_password_logs_in() {
        let cases = [
            ("\0alice\0secret", Ok("alice")),
            ("alice\0alice\0secret", Ok("alice")),
            ("bob\0alice\0secret", Err(LoginFailure::OtherAuthorizationId)),
            ("\0alice\0Secret", Err(LoginFailure::WrongPassword)),
            ("bob\0alice\0wrong", Err(LoginFailure::WrongPassword)),
            ("\0carol\0secret", Err(LoginFailure::WrongPassword)),
            ("\0alice\0", Err(LoginFailure::Malformed)),
            ("\0\0secret", Err(LoginFailure::Malformed)),
            ("\0alice\0secret\0", Err(LoginFailure::Malformed)),
            ("alice", Err(LoginFailure::Malformed)),
        ];
        for (message, expected) in cases {
            assert_eq!(users().authenticate(message.as_bytes()), expected.map(str::to_owned), "{message:?}");
        }
        assert_eq!(users().authenticate(&message("bob", "b")), Ok("bob".into()));
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn any_other_message_is_refused(message: Vec<u8>) {
            prop_assert!(users().authenticate(&message).is_err());
        }
    }
}
