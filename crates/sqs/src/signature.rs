//! AWS Signature Version 4, in the header `Authorization`.

use crate::error::{SqsCode, SqsResult};
use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::hmac::{self, HMAC_SHA256};
use chrono::NaiveDateTime;
use common::types::Wall;
use hyper::http::request::Parts;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const MAX_SKEW_MS: u64 = 15 * 60 * 1000;
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

pub(crate) struct RequestSignature<'a> {
    /// The access key id.
    pub user: &'a str,
    /// `DAY/REGION/sqs/aws4_request`
    scope: &'a str,
    signed_headers: &'a str,
    signature: [u8; 32],
    head: &'a Parts,
}

/// The first value of a header. Empty if it is missing or no text.
pub fn header<'a>(head: &'a Parts, name: &str) -> &'a str {
    head.headers.get(name).and_then(|value| str::from_utf8(value.as_bytes()).ok()).unwrap_or_default()
}

impl<'a> RequestSignature<'a> {
    pub fn of(head: &'a Parts) -> SqsResult<RequestSignature<'a>> {
        if header(head, "authorization").is_empty() {
            let why = "this cluster requires a signed request: get the keys with drave user sqs-secret";
            return Err(SqsCode::MissingAuthenticationToken.because(why));
        }
        let why = "expected a Signature Version 4 for the service sqs that covers the headers Host and X-Amz-Target";
        RequestSignature::parse(head).ok_or_else(|| SqsCode::IncompleteSignature.because(why))
    }

    /// Reads from the end, because a user's name can contain any separator.
    fn parse(head: &'a Parts) -> Option<RequestSignature<'a>> {
        let last_field = |text: &'a str, name| {
            let (rest, field) = text.rsplit_once(',')?;
            Some((rest, field.trim().strip_prefix(name)?))
        };
        let (rest, signature) =
            last_field(header(head, "authorization").strip_prefix(ALGORITHM)?, "Signature=")?;
        let (rest, signed_headers) = last_field(rest, "SignedHeaders=")?;
        let credential = rest.trim().strip_prefix("Credential=")?;
        let user = credential.strip_suffix("/sqs/aws4_request")?.rsplitn(3, '/').nth(2)?;
        let names = || signed_headers.split(';');
        // A repeated name would multiply the text to hash.
        let is_complete = names().is_sorted_by(|a, b| a < b)
            && !signed_headers.bytes().any(|byte| byte.is_ascii_uppercase())
            && ["host", "x-amz-target"].iter().all(|wanted| names().any(|name| name == *wanted));
        let (scope, signature) = (&credential[user.len() + 1..], hex::FromHex::from_hex(signature).ok()?);
        is_complete.then_some(RequestSignature { user, scope, signed_headers, signature, head })
    }

    /// `secret` is `None` for an unknown user, who gets the same error as a wrong secret.
    pub fn verify(&self, secret: Option<&str>, body: &[u8], now: Wall) -> SqsResult<()> {
        let time = header(self.head, "x-amz-date");
        let signed_at = NaiveDateTime::parse_from_str(time, "%Y%m%dT%H%M%SZ").ok();
        let Some(signed_at) = signed_at.filter(|_| self.scope.split('/').next() == time.split('T').next())
        else {
            return Err(SqsCode::IncompleteSignature
                .because("X-Amz-Date must be a time on the day of the credential"));
        };
        if signed_at.and_utc().timestamp_millis().abs_diff(now.unix_ms()) > MAX_SKEW_MS {
            let why = "X-Amz-Date is more than 15 minutes from the broker's time: check both clocks";
            return Err(SqsCode::RequestExpired.because(why));
        }
        let first = hmac::Key::new(HMAC_SHA256, format!("AWS4{}", secret.unwrap_or_default()).as_bytes());
        let derive =
            |key, part: &str| hmac::Key::new(HMAC_SHA256, hmac::sign(&key, part.as_bytes()).as_ref());
        let key = self.scope.split('/').fold(first, derive);
        let signed =
            [ALGORITHM, time, self.scope, &sha256(self.canonical_request(body).as_bytes())].join("\n");
        if hmac::verify(&key, signed.as_bytes(), &self.signature).is_ok() && secret.is_some() {
            return Ok(());
        }
        Err(SqsCode::SignatureDoesNotMatch.because(
            "unknown access key or wrong signature: drave user sqs-secret prints the keys, which change with the \
             user's password",
        ))
    }

    fn canonical_request(&self, body: &[u8]) -> String {
        let Parts { method, uri, headers, .. } = self.head;
        let mut text = format!("{method}\n");
        for segment in uri.path().split('/').filter(|segment| !segment.is_empty()) {
            text.push('/');
            text.extend(utf8_percent_encode(segment, RESERVED));
        }
        text.push_str(if uri.path().ends_with('/') { "/\n" } else { "\n" });
        let query = uri.query().unwrap_or_default().split_terminator('&');
        let mut query = Vec::from_iter(query.map(|pair| pair.split_once('=').unwrap_or((pair, ""))));
        query.sort_unstable();
        text += &Vec::from_iter(query.iter().map(|(name, value)| format!("{name}={value}"))).join("&");
        for name in self.signed_headers.split(';') {
            let values = headers.get_all(name).into_iter().map(|value| {
                Vec::from_iter(String::from_utf8_lossy(value.as_bytes()).split_ascii_whitespace()).join(" ")
            });
            text.extend(["\n", name, ":", &Vec::from_iter(values).join(",")]);
        }
        text.extend(["\n\n", self.signed_headers, "\n", &sha256(body)]);
        text
    }
}

fn sha256(bytes: &[u8]) -> String {
    hex::encode(digest(&SHA256, bytes))
}
