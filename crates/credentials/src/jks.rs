//! JKS, the format in which Java wrote key stores by default before version 9. Numbers are big-endian.
//!
//! ```text
//!   store        magic, version, count, entry …, SHA-1 of the password, a fixed text and all preceding bytes
//!   entry        tag, alias, date, and then for tag 1: key, count, certificate …; for tag 2: certificate
//!   certificate  type (from version 2 on), DER
//!   key          EncryptedPrivateKeyInfo with a salt, the ciphertext, and SHA-1 of the password and the plaintext
//! ```

use crate::private_key::encrypted_parts;
use rustls::pki_types::CertificateDer;
use sha1::{Digest, Sha1};

pub(crate) const MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];
const KEY_ENTRY: u32 = 1;
const CERTIFICATE_ENTRY: u32 = 2;
const DIGEST_LEN: usize = 20;
/// The fixed text in the digest of a store.
const WHITENER: &[u8] = b"Mighty Aphrodite";
/// The object identifier of the only key encryption.
const KEY_PROTECTOR: &str = "1.3.6.1.4.1.42.2.17.1.1";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JksError {
    Malformed,
    /// A digest differs: the password is wrong, or bytes have changed.
    Locked,
}

#[derive(Debug)]
pub(crate) struct JksEntry<'a> {
    pub alias: String,
    /// Encrypted. `None` for a trusted certificate.
    pub key: Option<&'a [u8]>,
    pub chain: Vec<CertificateDer<'static>>,
}

struct Input<'a>(&'a [u8]);

/// The entries in the order of their aliases. Without a password, the digest is not verified, as in Java.
pub(crate) fn entries<'a>(bytes: &'a [u8], password: Option<&str>) -> Result<Vec<JksEntry<'a>>, JksError> {
    let mut input = Input(bytes);
    let mut entries = input.store().ok_or(JksError::Malformed)?;
    let signed = &bytes[..bytes.len() - input.0.len()];
    let digest = input.take(DIGEST_LEN).ok_or(JksError::Malformed)?;
    if password.is_some_and(|password| hash(password, &[WHITENER, signed]) != digest) {
        return Err(JksError::Locked);
    }
    entries.sort_by(|a, b| a.alias.cmp(&b.alias));
    Ok(entries)
}

/// Returns the key in PKCS#8.
pub(crate) fn decrypt_key(key: &[u8], password: &str) -> Result<Vec<u8>, JksError> {
    let parts = encrypted_parts(key).ok().filter(|(algorithm, _)| algorithm.oid.to_string() == KEY_PROTECTOR);
    let (_, data) = parts.ok_or(JksError::Malformed)?;
    let (salt, rest) = data.split_first_chunk::<DIGEST_LEN>().ok_or(JksError::Malformed)?;
    let (encrypted, digest) = rest.split_last_chunk::<DIGEST_LEN>().ok_or(JksError::Malformed)?;
    let blocks = std::iter::successors(Some(*salt), |block| Some(hash(password, &[block]))).skip(1);
    let plain = Vec::from_iter(encrypted.iter().zip(blocks.flatten()).map(|(byte, mask)| byte ^ mask));
    if hash(password, &[&plain]) == *digest { Ok(plain) } else { Err(JksError::Locked) }
}

/// SHA-1 of the password in UTF-16, followed by `parts`.
fn hash(password: &str, parts: &[&[u8]]) -> [u8; DIGEST_LEN] {
    let mut hasher = Sha1::new();
    password.encode_utf16().for_each(|unit| hasher.update(unit.to_be_bytes()));
    parts.iter().for_each(|part| hasher.update(part));
    hasher.finalize().into()
}

impl<'a> Input<'a> {
    fn store(&mut self) -> Option<Vec<JksEntry<'a>>> {
        self.take(MAGIC.len()).filter(|magic| *magic == MAGIC)?;
        let version = self.number().filter(|version| (1..=2).contains(version))?;
        (0..self.number()?).map(|_| self.entry(version)).collect()
    }

    fn entry(&mut self, version: u32) -> Option<JksEntry<'a>> {
        let tag = self.number()?;
        // Java's modified UTF-8 differs only for NUL and beyond U+FFFF.
        let alias = String::from_utf8_lossy(self.text()?).into_owned();
        self.take(size_of::<i64>())?;
        let (key, count) = match tag {
            KEY_ENTRY => (Some(self.bytes()?), self.number()?),
            CERTIFICATE_ENTRY => (None, 1),
            _ => return None,
        };
        let chain = (0..count).map(|_| self.certificate(version)).collect::<Option<_>>()?;
        Some(JksEntry { alias, key, chain })
    }

    fn certificate(&mut self, version: u32) -> Option<CertificateDer<'static>> {
        if version > 1 {
            self.text()?;
        }
        Some(self.bytes()?.to_vec().into())
    }

    fn take(&mut self, len: usize) -> Option<&'a [u8]> {
        self.0.split_off(..len)
    }

    fn number(&mut self) -> Option<u32> {
        Some(u32::from_be_bytes(self.take(4)?.try_into().ok()?))
    }

    fn bytes(&mut self) -> Option<&'a [u8]> {
        let len = self.number()?;
        self.take(len as usize)
    }

    fn text(&mut self) -> Option<&'a [u8]> {
        let len = u16::from_be_bytes(self.take(2)?.try_into().ok()?);
        self.take(len.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::sample::Index;

    const STORE: &[u8] = include_bytes!("../../../tests/data/certificates/old.jks");

    fn key(store: &[u8]) -> Option<Vec<u8>> {
        decrypt_key(entries(store, None).ok()?.iter().find_map(|entry| entry.key)?, "secret").ok()
    }

    #[test]
    fn a_truncated_store_is_malformed_with_any_password() {
        assert_eq!(entries(STORE, Some("secret")).unwrap().len(), 2);
        for len in 0..STORE.len() {
            for password in [None, Some("secret")] {
                assert_eq!(entries(&STORE[..len], password).err(), Some(JksError::Malformed), "{len}");
            }
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn damage_is_detected_and_never_yields_another_key(
            changes in prop::collection::vec((any::<Index>(), any::<u8>()), 1..4),
        ) {
            let mut damaged = STORE.to_vec();
            changes.iter().for_each(|(at, byte)| damaged[at.index(STORE.len())] = *byte);
            prop_assert_eq!(entries(&damaged, Some("secret")).is_ok(), damaged == STORE);
            prop_assert!(key(&damaged).is_none_or(|found| Some(found) == key(STORE)));
        }
    }
}
