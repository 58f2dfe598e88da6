//! The cookie with the session token. Pages of other sites cannot use it, and scripts cannot read it.

use hyper::header::COOKIE;
use hyper::{HeaderMap, Uri};

pub struct SessionCookie {
    name: String,
    attributes: String,
}

impl SessionCookie {
    /// Cookies belong to a host, whatever the port, and several nodes may run on one machine. With a path prefix, other
    /// applications on the host do not receive the cookie.
    pub fn new(host: &Uri, path_prefix: &str, is_encrypted: bool) -> SessionCookie {
        let (name_prefix, secure) = match (is_encrypted, path_prefix) {
            (false, _) => ("", ""),
            (true, "") => ("__Host-", "; Secure"),
            (true, _) => ("__Secure-", "; Secure"),
        };
        SessionCookie {
            name: format!("{name_prefix}drave-{}", host.port_u16().unwrap_or_default()),
            attributes: format!("Path={path_prefix}/; HttpOnly{secure}; SameSite=Strict"),
        }
    }

    /// The cookie of a login at the identity provider, which comes along when the provider sends the browser back.
    pub fn for_sign_in(&self) -> SessionCookie {
        let attributes = self.attributes.replace("SameSite=Strict", "SameSite=Lax");
        SessionCookie { name: format!("{}-sign-in", self.name), attributes }
    }

    /// The cookies of other applications may contain any bytes (RFC 9110, 5.5).
    pub fn token<'a>(&self, headers: &'a HeaderMap) -> Option<&'a str> {
        let mut cookies =
            headers.get_all(COOKIE).iter().flat_map(|all| all.as_bytes().split(|byte| *byte == b';'));
        cookies.find_map(|cookie| {
            str::from_utf8(cookie).ok()?.trim().strip_prefix(&self.name)?.strip_prefix('=')
        })
    }

    /// The value of `Set-Cookie`. Without a token, it deletes the cookie.
    pub fn header(&self, token: Option<&str>) -> String {
        format!("{}={}; {}", self.name, token.unwrap_or("; Max-Age=0"), self.attributes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hyper::header::HeaderValue;

    #[test]
    fn other_cookies_do_not_hide_the_token() {
        let cookie = SessionCookie::new(&Uri::from_static("localhost:94"), "", false);
        let mut headers = HeaderMap::new();
        for line in [&b"a=b"[..], b"city=K\xf6ln; drave-9404=other;drave-94=token"] {
            headers.append(COOKIE, HeaderValue::from_bytes(line).unwrap());
        }
        assert_eq!(cookie.token(&headers), Some("token"));
    }
}
