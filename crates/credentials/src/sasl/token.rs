//! The passwords of delegation tokens (KIP-48). No node stores them: each derives them from the ids.

use super::scram::{MIN_ITERATIONS, ScramCredential, ScramHash};
use aws_lc_rs::hmac;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use config::Secret;
use std::collections::HashMap;
use storage::sync::Mutex;

/// The most credentials that are kept, at about 300 bytes each.
const MAX_CREDENTIALS: usize = 10_000;

/// `delegation.token.secret.key`
#[derive(Debug)]
pub struct DelegationTokenKey {
    key: hmac::Key,
    /// The credentials of tokens that were used: a new one takes a millisecond.
    credentials: Mutex<HashMap<(String, ScramHash), ScramCredential>>,
}

impl DelegationTokenKey {
    pub fn new(secret: &Secret) -> DelegationTokenKey {
        let key = hmac::Key::new(hmac::HMAC_SHA512, secret.expose().as_bytes());
        DelegationTokenKey { key, credentials: Mutex::default() }
    }

    /// The HMAC of a token. Its Base64 text is the password.
    pub fn hmac(&self, id: &str) -> Vec<u8> {
        hmac::sign(&self.key, id.as_bytes()).as_ref().to_vec()
    }

    /// Whether `hmac` is that of the token. Takes the same time for every wrong one.
    pub fn is_hmac_of(&self, id: &str, hmac: &[u8]) -> bool {
        hmac::verify(&self.key, id.as_bytes(), hmac).is_ok()
    }

    /// The SCRAM credential for the password of a token.
    pub fn credential(&self, id: &str, hash: ScramHash) -> ScramCredential {
        let at = (id.to_owned(), hash);
        if let Some(known) = self.credentials.lock().get(&at) {
            return known.clone();
        }
        let salt = uuid::Uuid::new_v4().into_bytes().to_vec();
        let salted = hash.salted_password(&BASE64.encode(self.hmac(id)), &salt, MIN_ITERATIONS);
        let credential = hash.credential(&salted, salt, MIN_ITERATIONS);
        let mut credentials = self.credentials.lock();
        if credentials.len() >= MAX_CREDENTIALS {
            credentials.clear();
        }
        credentials.insert(at, credential.clone());
        credential
    }
}
