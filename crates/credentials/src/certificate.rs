//! The subjects of certificates as Java writes them, and the end of their validity.

use common::types::Wall;
use x509_parser::prelude::*;

/// Attributes that Java names in a distinguished name. Others appear by their object identifier.
const NAMED_ATTRIBUTES: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.25", "DC"),
    ("0.9.2342.19200300.100.1.1", "UID"),
];

/// The subject of a certificate in the form of RFC 2253 that Java's `X500Principal` returns. `None` if the certificate
/// is malformed.
pub fn distinguished_name(certificate: &[u8]) -> Option<String> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    let parts: Vec<String> = parsed.subject().iter().map(relative_name).collect();
    Some(parts.into_iter().rev().collect::<Vec<_>>().join(","))
}

/// The time after which a certificate is invalid. `None` if it is malformed.
pub fn valid_until(certificate: &[u8]) -> Option<Wall> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    Some(Wall::from_unix_ms(parsed.validity().not_after.timestamp().saturating_mul(1000)))
}

fn relative_name(part: &RelativeDistinguishedName<'_>) -> String {
    part.iter().map(attribute).collect::<Vec<_>>().join("+")
}

fn attribute(attribute: &AttributeTypeAndValue<'_>) -> String {
    let oid = attribute.attr_type().to_id_string();
    let value = attribute.attr_value();
    let name = NAMED_ATTRIBUTES.iter().find(|(known, _)| *known == oid);
    match (name, text(value)) {
        (Some((_, name)), Some(text)) => format!("{name}={}", escaped(&text)),
        (name, _) => {
            let hex = hex::encode(der(value));
            format!("{}=#{hex}", name.map_or(oid.as_str(), |(_, name)| name))
        }
    }
}

/// The value of a string type that Java shows as text.
fn text(value: &der_parser::asn1_rs::Any<'_>) -> Option<String> {
    use der_parser::asn1_rs::Tag;
    let is_shown = matches!(
        value.tag(),
        Tag::PrintableString
            | Tag::Utf8String
            | Tag::T61String
            | Tag::Ia5String
            | Tag::GeneralString
            | Tag::BmpString
            | Tag::UniversalString
    );
    is_shown.then(|| String::from_utf8_lossy(value.data).into_owned())
}

/// The encoded value with its tag and length.
fn der(value: &der_parser::asn1_rs::Any<'_>) -> Vec<u8> {
    let len = value.data.len();
    let tag = value.tag().0 as u8;
    let head = match len {
        0..0x80 => vec![tag, len as u8],
        0x80..0x100 => vec![tag, 0x81, len as u8],
        _ => vec![tag, 0x82, (len >> 8) as u8, len as u8],
    };
    [&head, value.data].concat()
}

fn escaped(text: &str) -> String {
    let is_space = |c: char| c == ' ' || c == '\r';
    let first = text.find(|c| !is_space(c)).unwrap_or(text.len());
    let last = text.rfind(|c| !is_space(c)).unwrap_or(0);
    let mut escaped = String::with_capacity(text.len());
    for (at, c) in text.char_indices() {
        match c {
            '\0' => escaped += "\\00",
            c if ",=+<>#;\"\\".contains(c) || at < first || at > last => escaped.extend(['\\', c]),
            c => escaped.push(c),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn special_characters_are_escaped_as_in_java() {
        let cases = [
            ("Alice", "Alice"),
            ("a,b+c", "a\\,b\\+c"),
            (" a b ", "\\ a b\\ "),
            ("#1=\"x\"", "\\#1\\=\\\"x\\\""),
            ("é\\<>;", "é\\\\\\<\\>\\;"),
            ("  ", "\\ \\ "),
        ];
        for (text, expected) in cases {
            assert_eq!(escaped(text), expected);
        }
    }

    #[test]
    fn the_end_of_the_validity_is_read() {
        let mut params = rcgen::CertificateParams::default();
        params.not_after = rcgen::date_time_ymd(2030, 1, 1);
        let certificate = params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap();
        assert_eq!(valid_until(certificate.der()), Some(Wall::from_unix_ms(1_893_456_000_000)));
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn any_bytes_are_read_or_refused(bytes: Vec<u8>) {
            let _ = (distinguished_name(&bytes), valid_until(&bytes));
        }
    }
}
