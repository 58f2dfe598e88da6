//! Private keys in PEM text, with all kinds of encryption that OpenSSL and Java use or have used by default.
//!
//! | section | encryption | key from the password |
//! |---|---|---|
//! | `ENCRYPTED PRIVATE KEY` | PBES2 | PBKDF2 or scrypt |
//! | | `PBE-SHA1-3DES`, `PBE-SHA1-2DES` | PKCS#12 |
//! | | `PBE-MD5-DES`, `PBE-SHA1-DES` | PBKDF1 |
//! | `RSA PRIVATE KEY`, `EC PRIVATE KEY` | with the header `DEK-Info` | MD5 |

use crate::pem::{PemEncryption, PemSection};
use aes::{Aes128, Aes192, Aes256};
use cbc::Decryptor;
use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt, KeyInit, KeyIvInit};
use config::Secret;
use des::{Des, TdesEde2, TdesEde3};
use md5::{Digest, Md5};
use pkcs8::der::asn1::OctetStringRef;
use pkcs8::der::{Decode, Reader, SliceReader};
use pkcs8::spki::AlgorithmIdentifierRef;
use pkcs8::{EncryptedPrivateKeyInfoRef, PrivateKeyInfoRef};
use pkcs12::kdf::{Pkcs12KeyType, derive_key_utf8};
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};
use sha1::Sha1;

const PBES2: &str = "1.2.840.113549.1.5.13";
/// Far more than any tool writes; bounds the time of the start.
const MAX_ITERATIONS: i32 = 10_000_000;

/// A private key that cannot be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum KeyError {
    /// The password is wrong or missing.
    Locked,
    /// The name or object identifier of an unsupported encryption.
    Encryption(String),
}

type Decrypted = Result<Vec<u8>, KeyError>;

/// `None` if the section is no private key.
pub(crate) fn private_key(
    section: &PemSection,
    password: Option<&Secret>,
) -> Option<Result<PrivateKeyDer<'static>, KeyError>> {
    let PemSection { label, der, encryption } = section;
    let password = password.map(Secret::expose).ok_or(KeyError::Locked);
    Some(match (label.as_str(), encryption) {
        ("PRIVATE KEY", _) => Ok(PrivatePkcs8KeyDer::from(der.clone()).into()),
        ("ENCRYPTED PRIVATE KEY", _) => {
            password.and_then(|password| pkcs8(der, password)).map(|key| PrivatePkcs8KeyDer::from(key).into())
        }
        ("RSA PRIVATE KEY" | "EC PRIVATE KEY", encryption) => {
            let der = match encryption {
                None => Ok(der.clone()),
                Some(encryption) => password.and_then(|password| traditional(encryption, der, password)),
            };
            der.and_then(|der| PrivateKeyDer::try_from(der).map_err(|_| KeyError::Locked))
        }
        _ => return None,
    })
}

/// The algorithm and the data of an `EncryptedPrivateKeyInfo`.
pub(crate) fn encrypted_parts(der: &[u8]) -> pkcs8::der::Result<(AlgorithmIdentifierRef<'_>, &[u8])> {
    SliceReader::new(der)?.sequence(|reader| {
        Ok((AlgorithmIdentifierRef::decode(reader)?, <&OctetStringRef>::decode(reader)?.as_bytes()))
    })
}

/// Decrypts an `EncryptedPrivateKeyInfo`.
fn pkcs8(der: &[u8], password: &str) -> Decrypted {
    let (algorithm, data) = encrypted_parts(der).map_err(|_| KeyError::Locked)?;
    let kind = algorithm.oid.to_string();
    if kind == PBES2 {
        let encrypted = EncryptedPrivateKeyInfoRef::try_from(der).map_err(|_| KeyError::Encryption(kind))?;
        let key = encrypted.decrypt(password).map_err(|_| KeyError::Locked)?;
        return Ok(key.as_bytes().to_vec());
    }
    let (salt, iterations) = pbe_parameters(&algorithm).ok_or_else(|| KeyError::Encryption(kind.clone()))?;
    let derive = |purpose: Pkcs12KeyType, len| -> Decrypted {
        derive_key_utf8::<Sha1>(password, salt, purpose, iterations, len).map_err(|_| KeyError::Locked)
    };
    let key = |len| derive(Pkcs12KeyType::EncryptionKey, len);
    let iv = || derive(Pkcs12KeyType::Iv, 8);
    let key = match &*kind {
        "1.2.840.113549.1.12.1.3" => decrypt::<TdesEde3>(&key(24)?, &iv()?, data),
        "1.2.840.113549.1.12.1.4" => decrypt::<TdesEde2>(&key(16)?, &iv()?, data),
        "1.2.840.113549.1.5.3" => des::<Md5>(password, salt, iterations, data),
        "1.2.840.113549.1.5.10" => des::<Sha1>(password, salt, iterations, data),
        _ => Err(KeyError::Encryption(kind)),
    }?;
    // With a wrong password, the padding is right once in 256 times.
    PrivateKeyInfoRef::try_from(&*key).map_err(|_| KeyError::Locked)?;
    Ok(key)
}

/// The salt and the number of iterations.
fn pbe_parameters<'a>(algorithm: &AlgorithmIdentifierRef<'a>) -> Option<(&'a [u8], i32)> {
    let parameters = algorithm.parameters?;
    let mut reader = SliceReader::new(parameters.value()).ok()?;
    let salt = <&OctetStringRef>::decode(&mut reader).ok()?.as_bytes();
    let iterations = i32::decode(&mut reader).ok()?;
    (1..=MAX_ITERATIONS).contains(&iterations).then_some((salt, iterations))
}

/// PBES1 (RFC 8018): DES with a key and an initialisation vector from PBKDF1.
fn des<D: Digest>(password: &str, salt: &[u8], iterations: i32, data: &[u8]) -> Decrypted {
    let first = D::new().chain_update(password).chain_update(salt).finalize();
    let derived = (1..iterations).fold(first, |derived, _| D::digest(derived));
    let derived: &[u8] = derived.as_ref();
    decrypt::<Des>(&derived[..8], &derived[8..16], data)
}

/// Decrypts a key in the format before PKCS#8.
fn traditional(PemEncryption { cipher, iv }: &PemEncryption, data: &[u8], password: &str) -> Decrypted {
    let key = |len| traditional_key(password, &iv[..8], len);
    match cipher.as_str() {
        "AES-128-CBC" => decrypt::<Aes128>(&key(16), iv, data),
        "AES-192-CBC" => decrypt::<Aes192>(&key(24), iv, data),
        "AES-256-CBC" => decrypt::<Aes256>(&key(32), iv, data),
        "DES-EDE3-CBC" => decrypt::<TdesEde3>(&key(24), iv, data),
        "DES-CBC" => decrypt::<Des>(&key(8), iv, data),
        _ => Err(KeyError::Encryption(cipher.clone())),
    }
}

/// Derives a key as OpenSSL does: each block is the MD5 sum of the last one, the password and the salt.
fn traditional_key(password: &str, salt: &[u8], len: usize) -> Vec<u8> {
    let mut key = vec![];
    while key.len() < len {
        let last = &key[key.len().saturating_sub(16)..];
        let next = Md5::new().chain_update(last).chain_update(password).chain_update(salt);
        key.extend(next.finalize());
    }
    key.truncate(len);
    key
}

fn decrypt<C: KeyInit + BlockCipherDecrypt>(key: &[u8], iv: &[u8], data: &[u8]) -> Decrypted {
    let cipher = Decryptor::<C>::new_from_slices(key, iv).map_err(|_| KeyError::Locked)?;
    cipher.decrypt_padded_vec::<Pkcs7>(data).map_err(|_| KeyError::Locked)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pem;
    use rustls::crypto::aws_lc_rs::sign::any_supported_type;

    const LOCKED: &str = include_str!("../../../tests/data/certificates/locked-keys.txt");
    const PLAIN: &str = include_str!("../../../tests/data/certificates/plain.pem");

    fn keys(text: &str, password: &str) -> Vec<Result<Vec<u8>, KeyError>> {
        let public = |key: PrivateKeyDer<'_>| {
            any_supported_type(&key).unwrap().public_key().unwrap().as_ref().to_vec()
        };
        let sections = pem::sections(text).unwrap();
        let keys = sections.iter().filter_map(|section| private_key(section, Some(&Secret::new(password))));
        keys.map(|key| key.map(public)).collect()
    }

    #[test]
    fn keys_are_decrypted_whatever_openssl_has_used() {
        let expected = vec![keys(PLAIN, "").remove(0); 12];
        assert_eq!(keys(LOCKED, "secret"), expected);
        let joined: String = LOCKED.lines().collect();
        assert_eq!(keys(&joined, "secret"), expected, "properties files join continued lines");
        assert_eq!(keys(LOCKED, "other"), vec![Err(KeyError::Locked); 12]);
    }

    #[test]
    fn an_unsupported_encryption_is_named() {
        let other = LOCKED.replace("DES-CBC", "DES-X");
        assert!(keys(&other, "secret").contains(&Err(KeyError::Encryption("DES-X".into()))));
    }
}
