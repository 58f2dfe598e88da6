use super::*;
use config::Secret;
use config::security::{OAuthClient, PersonLogin, TokenFileLocation, TokenLogin, TokenSource};
use futures_util::future::join_all;
use serde_json::{Value, json};
use std::sync::Arc;
use storage::sync::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpSocket;

/// A provider that gives these responses in order. Returns its URL, and the requests that it has received.
fn provider(responses: Vec<(u16, Value)>) -> (String, Arc<Mutex<Vec<String>>>) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let listener = socket.listen(8).unwrap();
    let (url, requests) =
        (format!("http://{}", listener.local_addr().unwrap()), Arc::new(Mutex::new(vec![])));
    let (own_url, received) = (url.clone(), requests.clone());
    tokio::spawn(async move {
        for (status, body) in responses {
            let (mut stream, mut request) = (listener.accept().await.unwrap().0, vec![]);
            while !is_whole(&String::from_utf8_lossy(&request)) {
                assert!(stream.read_buf(&mut request).await.unwrap() > 0);
            }
            received.lock().push(String::from_utf8(request).unwrap());
            let body = body.to_string().replace("URL", &own_url);
            let response = format!("HTTP/1.1 {status} X\r\ncontent-length: {}\r\n\r\n{body}", body.len());
            stream.write_all(response.as_bytes()).await.unwrap();
        }
    });
    (url, requests)
}

fn is_whole(request: &str) -> bool {
    let Some((head, body)) = request.split_once("\r\n\r\n") else { return false };
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    body.len() >= length.unwrap_or(0)
}

fn issued(access: &str, refresh: &str) -> (u16, Value) {
    (200, json!({"access_token": access, "refresh_token": refresh, "expires_in": "600"}))
}

fn client_of(source: TokenSource) -> Arc<TokenClient> {
    TokenClient::shared(&TokenLogin { source, extensions: Default::default() })
}

fn service(endpoint: String) -> Arc<TokenClient> {
    let (secret, scope) = (Some(Secret::new("s+1")), Some("a b".into()));
    let client =
        OAuthClient { id: "shop".into(), secret, scope, sends_raw_secret: true, ..OAuthClient::default() };
    client_of(TokenSource::ClientCredentials { endpoint, client })
}

#[tokio::test]
async fn connections_share_a_token_that_outlasts_their_dialer_and_an_outage() {
    let (url, requests) = provider(vec![issued("first", ""), (503, json!({}))]);
    let client = service(url.clone());
    assert_eq!(join_all((0..5).map(|_| client.token())).await, vec![Ok("first".to_owned()); 5]);
    assert!((390..=400).contains(&client.time_to_renewal().as_secs()), "two thirds of ten minutes");
    client.note_refusal();
    drop(client);
    assert_eq!(service(url).token().await.as_deref(), Ok("first"));
    let requests = requests.lock();
    assert!(
        requests[0].contains("Basic c2hvcDpzKzE=") && requests[0].ends_with("client_credentials&scope=a+b")
    );
}

#[tokio::test]
async fn a_failed_request_says_what_to_change_and_quotes_no_token() {
    for (response, expected) in [
        (
            (401, json!({"error": "invalid_client", "error_description": "no\nsecret"})),
            "(no secret); check the client id",
        ),
        ((404, json!("private")), "status 404 Not Found: check that URL"),
        ((200, json!({"access_token": ["private"]})), "not sent the expected JSON"),
        ((503, json!({"error": "server_error"})), "is unavailable: status 503"),
    ] {
        let error = service(provider(vec![response]).0).token().await.unwrap_err().to_string();
        assert!(error.contains(expected) && !error.contains("private"), "{error}");
    }
}

#[tokio::test]
async fn a_token_file_is_read_for_each_login_as_editors_save_it() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let client = client_of(TokenSource::File(file.path().into()));
    for (content, expected) in [
        ("a.b.c\n", Some("a.b.c")),
        ("\u{feff}d.e.f\r\n", Some("d.e.f")),
        ("", None),
        (r#"{"access_token":"a"}"#, None),
    ] {
        std::fs::write(&file, content).unwrap();
        assert_eq!(client.token().await.ok().as_deref(), expected, "{content}");
    }
}

#[tokio::test]
async fn discovery_refuses_another_issuer_and_an_endpoint_without_tls() {
    for (metadata, expected) in [
        (json!({"issuer": "https://other", "token_endpoint": "URL"}), "calls itself"),
        (json!({"issuer": "URL", "token_endpoint": "http://login.example.com"}), "without https"),
    ] {
        let found =
            ProviderEndpoints::discover(&provider(vec![(200, metadata)]).0, &OAuthClient::default()).await;
        assert!(found.unwrap_err().to_string().contains(expected));
    }
}

#[tokio::test]
async fn parallel_commands_use_a_refresh_token_once_and_only_for_their_cluster() {
    let metadata = json!({"issuer": "URL", "token_endpoint": "URL", "revocation_endpoint": "URL"});
    let (issuer, requests) = provider(vec![(200, metadata), issued("second", "r2"), (200, json!({}))]);
    let folder = tempfile::tempdir().unwrap();
    let login = |cluster: &str| {
        let store = TokenFileLocation {
            path: folder.path().join("qa.tokens"),
            context: "qa".into(),
            cluster: cluster.into(),
        };
        PersonLogin { issuer: issuer.clone(), client: OAuthClient::default(), store: Some(store) }
    };
    let (own, other) = (login("a:1"), login("b:1"));
    let file = TokenFile::of(&own).unwrap();
    let expired = IssuedTokens {
        access: "first".into(),
        refresh: Some("r1".into()),
        id: None,
        renew_at: 0,
        expires_at: 0,
    };
    file.save(ProviderEndpoints::discover(&issuer, &own.client).await.unwrap(), expired).await.unwrap();
    assert!(matches!(TokenFile::of(&other).unwrap().renew().await, Err(TokenUnavailable::SignedOut { .. })));
    let renewed = join_all((0..5).map(|_| file.renew())).await;
    assert!(renewed.into_iter().all(|tokens| tokens.unwrap().access == "second"));
    assert_eq!((file.forget().await, file.forget().await), (Ok(true), Ok(false)));
    let requests = requests.lock();
    assert!(requests[1].contains("refresh_token=r1") && requests[2].contains("token=r2"), "{requests:?}");
}
