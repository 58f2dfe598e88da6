use super::*;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

const LIMITS: HttpLimits = HttpLimits { timeout: Duration::from_mins(5), max_response_bytes: 4 };
const OK: &str = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";

/// A server that sends one list of responses on each connection, and closes it then. Returns its URL and the requests.
async fn server(connections: &[&[&str]]) -> (String, JoinHandle<Vec<String>>) {
    let owned = |responses: &&[&str]| responses.iter().map(ToString::to_string).collect();
    let connections: Vec<Vec<String>> = connections.iter().map(owned).collect();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/base/", listener.local_addr().unwrap());
    let serve = async move {
        let mut requests = vec![];
        for responses in connections {
            let (mut stream, _) = listener.accept().await.unwrap();
            for response in responses {
                let mut request = String::new();
                while !request.ends_with("\r\n\r\n") {
                    request.push(stream.read_u8().await.unwrap().into());
                }
                requests.push(request);
                stream.write_all(response.as_bytes()).await.unwrap();
            }
        }
        requests
    };
    (url, tokio::spawn(serve))
}

fn client(url: &str) -> HttpClient {
    HttpClient::new(url, None, LIMITS).unwrap()
}

fn redirect(to: &str) -> String {
    format!("HTTP/1.1 307 Temporary Redirect\r\nLocation: {to}\r\nContent-Length: 0\r\n\r\n")
}

#[tokio::test]
async fn a_connection_is_reused_until_the_server_closes_it() {
    let (url, requests) = server(&[&[OK, OK, ""], &[OK]]).await;
    let client = client(&url);
    for _ in 0..3 {
        assert_eq!(client.call("GET", "/a%2Fb/c", &[], Bytes::new()).await.unwrap().body(), "ok");
    }
    assert!(requests.await.unwrap().iter().all(|request| request.starts_with("GET /base/a%2Fb/c ")));
}

#[tokio::test]
async fn a_login_is_sent_only_to_its_own_server() {
    let secret = Secret::new("al:pw");
    for (login, header) in [
        (HttpLogin::Basic(&secret), "authorization: Basic YWw6cHc=\r\n"),
        (HttpLogin::Bearer(&secret), "authorization: Bearer al:pw\r\n"),
    ] {
        let (other, other_requests) = server(&[&[OK]]).await;
        let (url, requests) = server(&[&[&redirect("moved"), &redirect(&other)]]).await;
        assert_eq!(client(&url).with_login(login).unwrap().get("*/*").await.unwrap().body(), "ok");
        assert!(requests.await.unwrap().iter().all(|request| request.contains(header)));
        assert!(!other_requests.await.unwrap()[0].contains("authorization"));
    }
}

#[tokio::test]
async fn size_redirects_and_time_are_limited() {
    let large = "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nlarge";
    let (url, _) = server(&[&[large], &[&*redirect("/"); MAX_REDIRECTS + 1]]).await;
    assert!(matches!(client(&url).get("*/*").await, Err(HttpError::Body { .. })));
    assert!(matches!(client(&url).get("*/*").await, Err(HttpError::TooManyRedirects)));

    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", silent.local_addr().unwrap());
    let client =
        HttpClient::new(&url, None, HttpLimits { timeout: Duration::from_millis(1), ..LIMITS }).unwrap();
    assert!(matches!(client.post("text/plain", Bytes::new()).await, Err(HttpError::Timeout(_))));
}

#[test]
fn redirects_keep_https_and_messages_hide_secrets() {
    let from = Url::parse("https://al:secret@[::1]:1/x/keys?token=secret").unwrap();
    for (location, expected) in [
        ("https://b/keys", Some("https://b/keys")),
        ("//b/keys#first", Some("https://b/keys")),
        ("../y/./keys?token=secret", Some("https://[::1]:1/y/keys")),
        ("http://al:secret@b/keys?token=secret", None),
        ("file:///keys", None),
        ("https://", None),
    ] {
        let found = redirected(&from, location).map(|url| redacted(&url));
        assert!(!format!("{found:?}").contains("secret"), "{found:?}");
        assert_eq!(found.ok().as_deref(), expected, "{location}");
    }
}
