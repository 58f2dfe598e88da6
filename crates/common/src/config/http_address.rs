//! An address of an HTTP server.

use super::HostPort;
use std::fmt;

/// `http://host:port/path`
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpAddress {
    pub at: HostPort,
    pub path: String,
}

impl HttpAddress {
    /// `default_path` applies if the address has none.
    pub fn parse(text: &str, default_path: &str) -> Option<HttpAddress> {
        let rest = text.strip_prefix("http://")?;
        let (at, path) = rest.find('/').map_or((rest, ""), |start| rest.split_at(start));
        let path = if path.len() > 1 { path } else { default_path };
        let is_path = path.bytes().all(|byte| byte.is_ascii_graphic());
        Some(HttpAddress { at: HostPort::parse(at)?, path: path.to_owned() }).filter(|_| is_path)
    }
}

impl fmt::Display for HttpAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "http://{}{}", self.at, self.path)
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
            ("https://collector:4318", None),
            ("collector:4318", None),
            ("http://collector", None),
            ("http://collector:4318/a b", None),
        ] {
            assert_eq!(parsed(text).as_deref(), expected, "{text}");
        }
    }
}
