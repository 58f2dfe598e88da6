//! SCRAM (RFC 5802, RFC 7677), without channel binding.
//!
//! ```text
//!   client   n,,n=user,r=nonce                                    server   r=nonce+more,s=salt,i=iterations
//!   client   c=biws,r=nonce+more,p=proof                          server   v=signature
//! ```

use super::login::LoginFailure;
use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::{digest, hmac, pbkdf2};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use config::security::Mechanism;
use serde::{Deserialize, Serialize};
use std::num::NonZeroU32;

/// The fewest iterations, as in Kafka.
pub const MIN_ITERATIONS: i32 = 4_096;
/// The most iterations, as in Kafka: a client must not make others compute for long.
pub const MAX_ITERATIONS: i32 = 16_384;

/// The hash function of a mechanism, with its number in the protocol and in the metadata log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ScramHash {
    Sha256 = 1,
    Sha512 = 2,
}

/// The credential of a user. It verifies a password, but does not contain it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScramCredential {
    pub salt: Vec<u8>,
    pub stored_key: Vec<u8>,
    pub server_key: Vec<u8>,
    pub iterations: i32,
}

impl std::fmt::Debug for ScramCredential {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "[hidden, {} iterations]", self.iterations)
    }
}

impl ScramHash {
    pub fn of(mechanism: Mechanism) -> Option<ScramHash> {
        match mechanism {
            Mechanism::ScramSha256 => Some(ScramHash::Sha256),
            Mechanism::ScramSha512 => Some(ScramHash::Sha512),
            Mechanism::Plain | Mechanism::OauthBearer | Mechanism::Gssapi => None,
        }
    }

    pub fn mechanism(self) -> Mechanism {
        match self {
            ScramHash::Sha256 => Mechanism::ScramSha256,
            ScramHash::Sha512 => Mechanism::ScramSha512,
        }
    }

    pub fn from_number(number: i8) -> Option<ScramHash> {
        [ScramHash::Sha256, ScramHash::Sha512].into_iter().find(|hash| *hash as i8 == number)
    }

    fn hmac(self, key: &[u8], message: &[u8]) -> Vec<u8> {
        let algorithm = match self {
            ScramHash::Sha256 => hmac::HMAC_SHA256,
            ScramHash::Sha512 => hmac::HMAC_SHA512,
        };
        hmac::sign(&hmac::Key::new(algorithm, key), message).as_ref().to_vec()
    }

    fn digest(self, message: &[u8]) -> Vec<u8> {
        let algorithm = match self {
            ScramHash::Sha256 => &digest::SHA256,
            ScramHash::Sha512 => &digest::SHA512,
        };
        digest::digest(algorithm, message).as_ref().to_vec()
    }

    /// The salted password. Takes about a millisecond: only clients compute it.
    pub fn salted_password(self, password: &str, salt: &[u8], iterations: i32) -> Vec<u8> {
        let (algorithm, len) = match self {
            ScramHash::Sha256 => (pbkdf2::PBKDF2_HMAC_SHA256, digest::SHA256_OUTPUT_LEN),
            ScramHash::Sha512 => (pbkdf2::PBKDF2_HMAC_SHA512, digest::SHA512_OUTPUT_LEN),
        };
        let iterations = NonZeroU32::new(iterations.max(1) as u32).unwrap_or(NonZeroU32::MIN);
        let mut salted = vec![0; len];
        pbkdf2::derive(algorithm, iterations, salt, password.as_bytes(), &mut salted);
        salted
    }

    /// The credential that belongs to a salted password.
    pub fn credential(self, salted_password: &[u8], salt: Vec<u8>, iterations: i32) -> ScramCredential {
        ScramCredential {
            salt,
            stored_key: self.digest(&self.hmac(salted_password, b"Client Key")),
            server_key: self.hmac(salted_password, b"Server Key"),
            iterations,
        }
    }

    /// The credential of a user that does not exist: always the same for a name, and without a password. A client
    /// cannot tell it from a real one.
    pub(super) fn invented(self, user: &str, secret: &[u8]) -> ScramCredential {
        let salt = self.hmac(secret, user.as_bytes());
        // A key that is no digest cannot be matched.
        let stored_key = vec![];
        let server_key = self.hmac(&salt, secret);
        ScramCredential { salt: salt[..24].to_vec(), stored_key, server_key, iterations: MIN_ITERATIONS }
    }
}

/// The first message of a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ClientFirst {
    /// The name of the user, or the id of a delegation token.
    pub user: String,
    pub is_token: bool,
    nonce: String,
    /// The beginning of the message, which the client's last message repeats.
    header: String,
    /// The rest of the message.
    bare: String,
}

impl ClientFirst {
    pub fn parse(message: &[u8]) -> Result<ClientFirst, LoginFailure> {
        let text = std::str::from_utf8(message).map_err(|_| LoginFailure::Malformed)?;
        // `y` and `p` stand for channel binding.
        let (authorization_id, bare) =
            text.strip_prefix("n,").and_then(|rest| rest.split_once(',')).ok_or(LoginFailure::Malformed)?;
        let mut fields = bare.split(',');
        let user = fields.next().and_then(|field| field.strip_prefix("n="));
        let nonce = fields.next().and_then(|field| field.strip_prefix("r="));
        let (Some(user), Some(nonce)) = (user.and_then(unescaped), nonce) else {
            return Err(LoginFailure::Malformed);
        };
        let is_token = fields.any(|field| field.eq_ignore_ascii_case("tokenauth=true"));
        let is_printable = nonce.bytes().all(|byte| (0x21..=0x7e).contains(&byte)) && !nonce.is_empty();
        let acts_as = authorization_id.strip_prefix("a=").and_then(unescaped);
        let is_self = authorization_id.is_empty() || acts_as.is_some_and(|other| other == user);
        if user.is_empty() || !is_printable || !is_self {
            return Err(LoginFailure::Malformed);
        }
        let header = text[..text.len() - bare.len()].to_owned();
        Ok(ClientFirst { user, is_token, nonce: nonce.to_owned(), header, bare: bare.to_owned() })
    }
}

/// Replaces `=2C` and `=3D`. `None` for any other use of `=`.
pub(super) fn unescaped(name: &str) -> Option<String> {
    let plain = name.replace("=2C", ",").replace("=3D", "\0");
    (!plain.contains('=')).then(|| plain.replace('\0', "="))
}

fn escaped(name: &str) -> String {
    name.replace('=', "=3D").replace(',', "=2C")
}

/// The server's side after its first message.
#[derive(Debug)]
pub(super) struct ServerExchange {
    hash: ScramHash,
    credential: ScramCredential,
    first: ClientFirst,
    /// The client's nonce and the server's own.
    nonce: String,
    server_first: String,
}

impl ServerExchange {
    /// Returns the server's first message too. `own_nonce` must be unpredictable, and must not contain a comma.
    pub fn begin(
        hash: ScramHash,
        credential: ScramCredential,
        first: ClientFirst,
        own_nonce: &str,
    ) -> (ServerExchange, Vec<u8>) {
        let nonce = first.nonce.clone() + own_nonce;
        let salt = BASE64.encode(&credential.salt);
        let server_first = format!("r={nonce},s={salt},i={}", credential.iterations);
        let message = server_first.clone().into_bytes();
        (ServerExchange { hash, credential, first, nonce, server_first }, message)
    }

    /// Verifies the client's last message. Returns the name of the user and the server's last message.
    pub fn finish(&self, message: &[u8]) -> Result<(String, Vec<u8>), LoginFailure> {
        let text = std::str::from_utf8(message).map_err(|_| LoginFailure::Malformed)?;
        let (without_proof, proof) = text.rsplit_once(",p=").ok_or(LoginFailure::Malformed)?;
        let proof = BASE64.decode(proof).map_err(|_| LoginFailure::Malformed)?;
        let mut fields = without_proof.split(',');
        let binding = fields.next().and_then(|field| field.strip_prefix("c="));
        let binding =
            binding.and_then(|binding| BASE64.decode(binding).ok()).ok_or(LoginFailure::Malformed)?;
        let nonce =
            fields.next().and_then(|field| field.strip_prefix("r=")).ok_or(LoginFailure::Malformed)?;
        // librdkafka before 2.6.1 repeats its own nonce before the whole one. The end proves that the message is fresh.
        let is_fresh = nonce.ends_with(&self.nonce);
        if !is_fresh || binding != b"n,," && binding != self.first.header.as_bytes() {
            return Err(LoginFailure::Malformed);
        }
        let signed = format!("{},{},{without_proof}", self.first.bare, self.server_first);
        let signature = self.hash.hmac(&self.credential.stored_key, signed.as_bytes());
        if proof.len() != signature.len() {
            return Err(LoginFailure::Malformed);
        }
        let client_key: Vec<u8> = proof.iter().zip(&signature).map(|(a, b)| a ^ b).collect();
        verify_slices_are_equal(&self.hash.digest(&client_key), &self.credential.stored_key)
            .map_err(|_| LoginFailure::Malformed)?;
        let verifier = self.hash.hmac(&self.credential.server_key, signed.as_bytes());
        Ok((self.first.user.clone(), format!("v={}", BASE64.encode(verifier)).into_bytes()))
    }
}

/// The client's side.
#[derive(Debug)]
pub(super) struct ScramClient {
    pub hash: ScramHash,
    user: String,
    nonce: String,
    /// The server's last message, once it is known.
    expected: Option<String>,
}

impl ScramClient {
    pub fn new(hash: ScramHash, user: &str, nonce: String) -> ScramClient {
        ScramClient { hash, user: escaped(user), nonce, expected: None }
    }

    fn bare(&self) -> String {
        format!("n={},r={}", self.user, self.nonce)
    }

    pub fn first(&self) -> Vec<u8> {
        format!("n,,{}", self.bare()).into_bytes()
    }

    /// Answers the server's first message. `salted` returns the salted password. `None` if the message is not valid.
    pub fn second(
        &mut self,
        server_first: &[u8],
        salted: impl FnOnce(&[u8], i32) -> Vec<u8>,
    ) -> Option<Vec<u8>> {
        let server_first = std::str::from_utf8(server_first).ok()?;
        let mut fields = server_first.split(',');
        let nonce = fields.next()?.strip_prefix("r=")?;
        let salt = BASE64.decode(fields.next()?.strip_prefix("s=")?).ok()?;
        let iterations: i32 = fields.next()?.strip_prefix("i=")?.parse().ok()?;
        if !nonce.starts_with(&self.nonce) || !(MIN_ITERATIONS..=1_000_000).contains(&iterations) {
            return None;
        }
        let salted = salted(&salt, iterations);
        let client_key = self.hash.hmac(&salted, b"Client Key");
        let without_proof = format!("c=biws,r={nonce}");
        let signed = format!("{},{server_first},{without_proof}", self.bare());
        let signature = self.hash.hmac(&self.hash.digest(&client_key), signed.as_bytes());
        let proof: Vec<u8> = client_key.iter().zip(&signature).map(|(a, b)| a ^ b).collect();
        let verifier = self.hash.hmac(&self.hash.hmac(&salted, b"Server Key"), signed.as_bytes());
        self.expected = Some(format!("v={}", BASE64.encode(verifier)));
        Some(format!("{without_proof},p={}", BASE64.encode(proof)).into_bytes())
    }

    /// Whether the server's last message proves that it knows the credential.
    pub(crate) fn is_authentic(&self, server_last: &[u8]) -> bool {
        let expected = self.expected.as_deref().unwrap_or_default().as_bytes();
        !expected.is_empty() && verify_slices_are_equal(expected, server_last).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const SALT: &str = "W22ZaJ0SNY7soEsUEjb6gQ==";

    /// The user of the example in RFC 7677.
    fn user() -> ScramCredential {
        let salt = BASE64.decode(SALT).unwrap();
        let salted = ScramHash::Sha256.salted_password("pencil", &salt, 4096);
        ScramHash::Sha256.credential(&salted, salt, 4096)
    }

    fn begin(first: &str) -> (ServerExchange, Vec<u8>) {
        let first = ClientFirst::parse(first.as_bytes()).unwrap();
        ServerExchange::begin(ScramHash::Sha256, user(), first, "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0")
    }

    #[test]
    fn the_example_of_rfc_7677_logs_in() {
        let (exchange, challenge) = begin("n,,n=user,r=rOprNGfwEbeRWgbNEkqO");
        let expected = format!("r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s={SALT},i=4096");
        assert_eq!(String::from_utf8(challenge).unwrap(), expected);
        let nonce = "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
        let last = format!("c=biws,r={nonce},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=");
        let (name, answer) = exchange.finish(last.as_bytes()).unwrap();
        assert_eq!(
            (name.as_str(), &answer[..]),
            ("user", &b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="[..])
        );
        for wrong in
            [last.replace("dHzb", "eHzb"), last.replace("c=biws", "c=eSws"), last.replace("%hv", "%hw")]
        {
            assert_eq!(exchange.finish(wrong.as_bytes()), Err(LoginFailure::Malformed), "{wrong}");
        }
    }

    fn log_in(hash: ScramHash, password: &str, credential: ScramCredential, repeats_nonce: bool) -> bool {
        let mut client = ScramClient::new(hash, "a,b=c", "mine".into());
        let first = ClientFirst::parse(&client.first()).unwrap();
        assert_eq!(first.user, "a,b=c");
        let (server, challenge) = ServerExchange::begin(hash, credential, first, "yours");
        if repeats_nonce {
            // The client signs what it received, and so does the server.
            return librdkafka(&server, hash, password);
        }
        let last = client.second(&challenge, |salt, count| hash.salted_password(password, salt, count));
        server.finish(&last.unwrap()).is_ok_and(|(_, answer)| client.is_authentic(&answer))
    }

    /// librdkafka 2.6.0 sends its nonce twice.
    fn librdkafka(server: &ServerExchange, hash: ScramHash, password: &str) -> bool {
        let salted = hash.salted_password(password, &server.credential.salt, server.credential.iterations);
        let client_key = hash.hmac(&salted, b"Client Key");
        let without_proof = format!("c=biws,r=mine{}", server.nonce);
        let signed = format!("{},{},{without_proof}", server.first.bare, server.server_first);
        let signature = hash.hmac(&hash.digest(&client_key), signed.as_bytes());
        let proof: Vec<u8> = client_key.iter().zip(&signature).map(|(a, b)| a ^ b).collect();
        server.finish(format!("{without_proof},p={}", BASE64.encode(proof)).as_bytes()).is_ok()
    }

    #[test]
    fn only_the_right_password_logs_in() {
        for hash in [ScramHash::Sha256, ScramHash::Sha512] {
            let salted = hash.salted_password("right", b"salt", 4096);
            let known = hash.credential(&salted, b"salt".to_vec(), 4096);
            for repeats_nonce in [false, true] {
                assert!(log_in(hash, "right", known.clone(), repeats_nonce));
                assert!(!log_in(hash, "wrong", known.clone(), repeats_nonce));
                assert!(!log_in(hash, "right", hash.invented("a,b=c", b"secret"), repeats_nonce));
            }
        }
    }

    #[test]
    fn first_messages_are_read_as_in_kafka() {
        let accepted = [
            "n,,n=a,r=x",
            "n,a=a,n=a,r=x",
            "n,,n=a,r=x,tokenauth=false",
            "n,,n=a=2Cb=3D,r=x,ext=1",
            "n,,n=a,r=x,tokenauth=true",
        ];
        for first in accepted {
            assert!(ClientFirst::parse(first.as_bytes()).is_ok(), "{first}");
        }
        let refused = [
            "y,,n=a,r=x",
            "p=tls-unique,,n=a,r=x",
            "n,,n=,r=x",
            "n,,n=a,r=",
            "n,,r=x",
            "n,,n=a=,r=x",
            "n,a=b,n=a,r=x",
            "",
            "n",
        ];
        for first in refused {
            assert_eq!(ClientFirst::parse(first.as_bytes()), Err(LoginFailure::Malformed), "{first}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn any_message_is_read_or_refused(first in "(n,,n=|r=|[a-z=,]|\\PC){0,20}", last in "(c=biws,|r=|,p=|[A-Za-z=,]|\\PC){0,20}") {
            let _ = ClientFirst::parse(first.as_bytes());
            prop_assert!(begin("n,,n=user,r=x").0.finish(last.as_bytes()).is_err());
        }
    }
}
