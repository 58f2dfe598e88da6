//! PEM text. As in Kafka, white space may stand anywhere in it, or be missing: properties files join continued lines.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

/// A section of PEM text.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct PemSection {
    /// For example `CERTIFICATE`.
    pub label: String,
    pub der: Vec<u8>,
    /// `None` if the section has no header `DEK-Info`.
    pub encryption: Option<PemEncryption>,
}

/// The encryption of a private key in the format that OpenSSL had before PKCS#8 (RFC 1421).
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct PemEncryption {
    /// For example `AES-256-CBC`.
    pub cipher: String,
    pub iv: Vec<u8>,
}

/// The headers of an encrypted key, without white space.
const ENCRYPTED: &str = "Proc-Type:4,ENCRYPTEDDEK-Info:";

/// The sections in order. `None` if one is malformed.
pub(crate) fn sections(text: &str) -> Option<Vec<PemSection>> {
    const DASHES: &str = "-----";
    let mut sections = vec![];
    for part in text.split("-----BEGIN ").skip(1) {
        let (label, rest) = part.split_once(DASHES)?;
        let (body, _) = rest.split_once(&format!("-----END {label}{DASHES}"))?;
        let body: String = body.split_whitespace().collect();
        let (encryption, body) = match body.split_once(ENCRYPTED) {
            Some(("", rest)) => encryption(rest).map(|(found, body)| (Some(found), body))?,
            _ => (None, &*body),
        };
        sections.push(PemSection { label: label.to_owned(), der: STANDARD.decode(body).ok()?, encryption });
    }
    Some(sections)
}

/// Reads `AES-256-CBC,` and the initialisation vector. Without line ends, only its length tells where the key begins.
fn encryption(text: &str) -> Option<(PemEncryption, &str)> {
    let (cipher, rest) = text.split_once(',')?;
    let digits = if cipher.starts_with("DES") { 16 } else { 32 };
    let (iv, body) = rest.split_at_checked(digits)?;
    let iv = hex::decode(iv).ok()?;
    Some((PemEncryption { cipher: cipher.to_owned(), iv }, body))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn white_space_is_optional() {
        let expected = [
            PemSection { label: "CERTIFICATE".into(), der: b"one two three".to_vec(), encryption: None },
            PemSection { label: "PRIVATE KEY".into(), der: b"4".to_vec(), encryption: None },
        ];
        let lines = "Bag: x\n-----BEGIN CERTIFICATE-----\nb25lIHR3\nbyB0aHJlZQ==\n-----END CERTIFICATE-----\n\
                     -----BEGIN PRIVATE KEY-----\nNA==\n-----END PRIVATE KEY-----\n";
        for text in [lines.to_owned(), lines.replace('\n', ""), lines.replace('\n', " \r\n ")] {
            assert_eq!(sections(&text).unwrap(), expected, "{text}");
        }
        assert_eq!(sections("nothing"), Some(vec![]));
        for wrong in ["-----BEGIN A-----\nNA==", "-----BEGIN A-----\n!\n-----END A-----", "-----BEGIN "] {
            assert_eq!(sections(wrong), None, "{wrong}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn any_text_is_read_or_refused(text in "(-----BEGIN A-----|-----END A-----|[A-Za-z=\n -]|\\PC){0,40}") {
            let _ = sections(&text);
        }
    }
}
