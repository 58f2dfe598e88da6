//! The subjects of certificates as Java writes them, and when they need a renewal.

use common::types::Wall;
use std::time::Duration;
use x509_parser::prelude::*;

const MINUTE: u64 = 60;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;
const LONGEST_NOTICE: Duration = Duration::from_secs(30 * DAY);
/// The renewal is overdue in the last fifth of a lifetime. Automated CAs renew when a third is left.
const NOTICE_SHARE: u32 = 5;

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

/// The end of one certificate's validity. The earliest sorts first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CertificateExpiry {
    pub at: Wall,
    /// The time before the end from which a renewal is overdue.
    pub(crate) notice: Duration,
    /// The subject and the serial number, which are the same on all nodes that share the certificate.
    name: String,
}

impl CertificateExpiry {
    /// `None` if the certificate is malformed.
    pub fn of(certificate: &[u8]) -> Option<CertificateExpiry> {
        let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
        let wall = |time: ASN1Time| Wall::from_unix_ms(time.timestamp().saturating_mul(1000));
        let (start, at) = (wall(parsed.validity().not_before), wall(parsed.validity().not_after));
        let name = format!("{} with serial number {:X}", distinguished_name(certificate)?, parsed.serial);
        let notice = (at.since(start) / NOTICE_SHARE).min(LONGEST_NOTICE);
        Some(CertificateExpiry { at, notice, name: name.trim_start().to_owned() })
    }

    /// Names the certificate and the time that is left. `None` while its renewal is not overdue.
    pub fn overdue(&self, now: Wall) -> Option<String> {
        let (left, name) = (self.at.since(now), &self.name);
        if left.is_zero() {
            return Some(format!("certificate {name} has expired"));
        }
        if left >= self.notice {
            return None;
        }
        // One coarse unit, so that nodes that are asked at the same time agree.
        let seconds = left.as_secs().max(1);
        let units = [(DAY, 'd'), (HOUR, 'h')].into_iter().find(|(unit, _)| seconds > 2 * unit);
        let (unit, symbol) = units.unwrap_or((MINUTE, 'm'));
        Some(format!("certificate {name} expires in {}{symbol}", seconds.div_ceil(unit)))
    }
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
    fn a_renewal_is_overdue_for_the_last_fifth_of_a_lifetime_and_at_most_30_days() {
        for (lifetime, left, expected) in [
            (365 * DAY, 31 * DAY, None),
            (365 * DAY, 29 * DAY, Some("expires in 29d")),
            (90 * DAY, 29 * DAY, None),
            (90 * DAY, 17 * DAY, Some("expires in 17d")),
            (7 * DAY, 7 * DAY, None),
            (7 * DAY, 2 * DAY, None),
            (7 * DAY, 33 * HOUR, Some("expires in 33h")),
            (HOUR, 11 * MINUTE, Some("expires in 11m")),
            (HOUR, 0, Some("has expired")),
        ] {
            let mut params = rcgen::CertificateParams::default();
            params.serial_number = Some(0x4f3a.into());
            params.not_after = rcgen::date_time_ymd(2030, 1, 1);
            params.not_before = params.not_after - Duration::from_secs(lifetime);
            let certificate = params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap();
            let now = Wall::from_unix_ms(1_893_456_000_000).minus(Duration::from_secs(left));
            let text =
                |state| format!("certificate CN=rcgen self signed cert with serial number 4F3A {state}");
            assert_eq!(CertificateExpiry::of(certificate.der()).unwrap().overdue(now), expected.map(text));
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn any_bytes_are_read_or_refused(bytes: Vec<u8>) {
            let _ = (distinguished_name(&bytes), CertificateExpiry::of(&bytes));
        }
    }
}
