//! The login of this node at another one.

use super::plain;
use super::scram::{ScramClient, ScramHash};
use config::security::{Mechanism, NodeLogin};
use storage::sync::Mutex;
use uuid::Uuid;

/// The salted password for a salt and a number of iterations.
type Salted = (Vec<u8>, i32, Vec<u8>);

/// The credentials of this node, for any number of logins.
#[derive(Debug)]
pub struct ClientExchange {
    login: NodeLogin,
    /// The last one: it takes a millisecond to compute, and all nodes have the same salt.
    salted: Mutex<Option<Salted>>,
}

/// One login in progress.
#[derive(Debug)]
pub struct ClientLogin<'a> {
    exchange: &'a ClientExchange,
    scram: Option<ScramClient>,
    sent: u8,
}

impl ClientExchange {
    pub fn new(login: NodeLogin) -> ClientExchange {
        ClientExchange { login, salted: Mutex::default() }
    }

    pub fn mechanism(&self) -> Mechanism {
        self.login.mechanism
    }

    pub fn begin(&self) -> ClientLogin<'_> {
        let scram = ScramHash::of(self.login.mechanism);
        let scram = scram.map(|hash| ScramClient::new(hash, &self.login.user, nonce()));
        ClientLogin { exchange: self, scram, sent: 0 }
    }

    fn salted(&self, hash: ScramHash, salt: &[u8], iterations: i32) -> Vec<u8> {
        let mut cached = self.salted.lock();
        match &*cached {
            Some((known, count, salted)) if known == salt && *count == iterations => salted.clone(),
            _ => {
                let salted = hash.salted_password(self.login.password.expose(), salt, iterations);
                *cached = Some((salt.to_vec(), iterations, salted.clone()));
                salted
            }
        }
    }
}

impl ClientLogin<'_> {
    /// The next message, after `received` from the server. `Ok(None)` once the login is complete. The error is a
    /// message.
    pub fn next(&mut self, received: &[u8]) -> Result<Option<Vec<u8>>, &'static str> {
        self.sent += 1;
        let NodeLogin { user, password, .. } = &self.exchange.login;
        match (&mut self.scram, self.sent) {
            (None, 1) => Ok(Some(plain::message(user, password.expose()))),
            (None, _) => Ok(None),
            (Some(scram), 1) => Ok(Some(scram.first())),
            (Some(scram), 2) => {
                let hash = scram.hash;
                let salted = |salt: &[u8], iterations| self.exchange.salted(hash, salt, iterations);
                scram.second(received, salted).map(Some).ok_or("the node sent a malformed SCRAM message")
            }
            (Some(scram), _) if scram.is_authentic(received) => Ok(None),
            (Some(_), _) => Err("the node could not prove that it knows this user's SCRAM credentials"),
        }
    }
}

/// 244 random bits as text.
pub fn nonce() -> String {
    format!("{}{}", Uuid::new_v4().simple(), Uuid::new_v4().simple())
}
