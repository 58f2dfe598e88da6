//! Connections on which a broker acts for a user of its console.
//!
//! The console runs in one broker, and needs data of others. These apply the rights of the user, as if the user had
//! connected to them.
//!
//! ```text
//!   BrokerConnector::dial_for ── ACT_FOR_USER ──► serve_console_user ──► ClientInfo::act_for
//!                             ── any request ───► served with the rights of the user
//! ```

use super::addressee::Addressee;
use super::message::{decode, encode};
use super::peer_client::{RESPONSE_HEADER, addressed_frame};
use super::service::reply;
use super::{ACT_FOR_USER, VERSION};
use bytes::Bytes;
use config::HostPort;
use metadata::principals::PresentUser;
use std::io;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use transport::tls::Stream;
use transport::wire::{ClientInfo, Outgoing, RequestFrame};

/// The correlation id of the first request.
const FIRST: i32 = 0;
/// An empty response to it.
const ACCEPTED: [u8; 4 + RESPONSE_HEADER] = [0, 0, 0, RESPONSE_HEADER as u8, 0, 0, 0, 0, 0];
/// Bytes of the longest response, which is the refusal of another node.
const MAX_RESPONSE: usize = 256;

/// Asks the broker at the other end to serve the next requests as those of the user.
pub(super) async fn introduce(
    stream: &mut Stream,
    user: &PresentUser,
    to: &Addressee,
    address: &HostPort,
) -> io::Result<()> {
    let request = addressed_frame(ACT_FOR_USER, VERSION, FIRST, to.identity().as_ref(), &encode(user));
    stream.write_all(&request).await?;
    stream.flush().await?;
    let mut response = vec![0; MAX_RESPONSE.min(stream.read_u32().await? as usize)];
    stream.read_exact(&mut response).await?;
    to.verify(address, &response)?;
    if response == ACCEPTED[4..] { Ok(()) } else { Err(io::ErrorKind::InvalidData.into()) }
}

/// Serves the request of a client that has the right to act as a broker.
pub fn serve_console_user(client: &ClientInfo, request: &RequestFrame) -> Outgoing {
    // 0.8.0 sends no groups. A zero is an empty list.
    let accepted = decode(&[&request.body[..], &[0]].concat())
        .filter(|_| request.header.version == VERSION)
        .is_some_and(|PresentUser { principal, groups, host }| client.act_for(&principal, groups, host));
    reply(request.header.correlation_id, accepted.then(Bytes::new))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer_client::tests::frame;
    use std::net::Ipv4Addr;
    use tokio::net::TcpListener;
    use tokio::time::Instant;
    use transport::wire::ResponseChunk;

    fn user(principal: &str) -> PresentUser {
        PresentUser {
            principal: principal.into(),
            host: "10.0.0.1".into(),
            groups: vec!["hr".to_owned()].into(),
        }
    }

    fn serve(client: &ClientInfo, user: &impl serde::Serialize) -> Option<Bytes> {
        let request = frame(ACT_FOR_USER, VERSION, FIRST, &encode(user)).slice(4..);
        match serve_console_user(client, &RequestFrame::read(request, Instant::now()).unwrap()) {
            Outgoing::Now(response) => match &response.0[..] {
                [ResponseChunk::Bytes(bytes)] => Some(bytes.clone()),
                _ => panic!("{response:?}"),
            },
            _ => None,
        }
    }

    #[test]
    fn a_connection_acts_for_one_user_only() {
        let client = ClientInfo::new(1, (Ipv4Addr::LOCALHOST, 1).into(), "BROKERS".into());
        assert_eq!(client.host(), "127.0.0.1");
        assert_eq!(serve(&client, &user("User:alice")).as_deref(), Some(&ACCEPTED[..]));
        assert_eq!((&*client.principal(), client.host()), ("User:alice", "10.0.0.1"));
        assert_eq!(serve(&client, &user("User:admin")), None);
        assert_eq!(client.user(), ("User:alice".into(), user("").groups));
    }

    #[test]
    fn a_user_of_the_previous_release_has_no_groups() {
        let client = ClientInfo::new(1, (Ipv4Addr::LOCALHOST, 1).into(), "BROKERS".into());
        assert!(serve(&client, &("User:alice", "10.0.0.1")).is_some() && client.user().1.is_empty());
    }

    #[tokio::test]
    async fn a_closed_connection_fails_the_introduction() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let (stream, accepted) = tokio::join!(common::seam::net::connect(address), listener.accept());
        drop(accepted);
        let at = HostPort { host: "127.0.0.1".into(), port: address.port() };
        let mut stream = Stream::Plain(stream.unwrap());
        assert!(introduce(&mut stream, &user("User:alice"), &Addressee::default(), &at).await.is_err());
    }
}
