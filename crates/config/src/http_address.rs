//! An address of an HTTP server.

use super::read::{ConfigReader, invalid};
use super::{HostPort, InvalidSetting};
use std::fmt;

/// `http://host:port/path`, or the same with `https`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpAddress {
    pub has_tls: bool,
    at: HostPort,
    path: String,
}

impl HttpAddress {
    /// Reads the setting `name`. `default_path` applies if the address has none.
    pub(super) fn read(
        read: &ConfigReader<'_>,
        name: &'static str,
        default_path: &str,
    ) -> Result<Option<HttpAddress>, InvalidSetting> {
        let Some(text) = read.optional_text(name) else { return Ok(None) };
        match HttpAddress::parse(&text, default_path) {
            Some(address) => Ok(Some(address)),
            None if text.contains('@') => Err(InvalidSetting::Security {
                name: name.into(),
                why: "remove the user and password from the URL, because clients can read this setting"
                    .into(),
            }),
            None => Err(invalid(name, &text, "http://host:port or https://host:port")),
        }
    }

    fn parse(text: &str, default_path: &str) -> Option<HttpAddress> {
        let (has_tls, default_port, rest) = match text.split_once("://")? {
            ("http", rest) => (false, 80, rest),
            ("https", rest) => (true, 443, rest),
            _ => return None,
        };
        let (at, path) = rest.find('/').map_or((rest, ""), |start| rest.split_at(start));
        let at = HostPort::parse(at).or_else(|| HostPort::parse(&format!("{at}:{default_port}")))?;
        let path = if path.len() > 1 { path } else { default_path };
        let is_valid = !at.host.is_empty() && path.bytes().all(|byte| byte.is_ascii_graphic());
        is_valid.then(|| HttpAddress { has_tls, at, path: path.to_owned() })
    }
}

impl fmt::Display for HttpAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}{}", if self.has_tls { "https" } else { "http" }, self.at, self.path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_have_a_host_a_port_and_a_path() {
        let parsed = |text| HttpAddress::parse(text, "/default").map(|address| address.to_string());
        for (text, expected) in [
            ("http://collector:4318", Some("http://collector:4318/default")),
            ("http://collector:4318/", Some("http://collector:4318/default")),
            ("http://[::1]:80/v1/x", Some("http://[::1]:80/v1/x")),
            ("https://collector", Some("https://collector:443/default")),
            ("collector:4318", None),
            ("http://", None),
            ("http://collector:port", None),
            ("https://al:secret@collector", None),
            ("http://collector:4318/a b", None),
        ] {
            assert_eq!(parsed(text).as_deref(), expected, "{text}");
        }
    }
}
