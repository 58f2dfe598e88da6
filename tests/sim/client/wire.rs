//! A client connection.

use bytes::{Buf, Bytes, BytesMut};
use common::seam::net::{self, OwnedReadHalf, OwnedWriteHalf};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{
    RequestHeader, ResponseHeader, SaslAuthenticateRequest, SaslHandshakeRequest,
};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request};
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;
use transport::sasl::ClientExchange;
pub use transport::wire::text;

/// Timeout of a request.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(6);

/// Responses arrive in the order of the requests.
pub struct Wire {
    /// The address of the other end.
    pub to: SocketAddr,
    responses: ResponseReader,
    requests: RequestWriter,
}

pub struct RequestWriter {
    output: OwnedWriteHalf,
    sent: i32,
}

pub struct ResponseReader {
    input: OwnedReadHalf,
    answered: i32,
}

impl Wire {
    pub async fn connect(to: SocketAddr) -> io::Result<Wire> {
        let stream = with_timeout(net::connect(to)).await?;
        let (input, output) = stream.into_split();
        Ok(Wire {
            to,
            responses: ResponseReader { input, answered: 0 },
            requests: RequestWriter { output, sent: 0 },
        })
    }

    /// Logs in. Fails with `PermissionDenied` if the broker refuses the user or the password.
    pub async fn log_in(&mut self, exchange: &ClientExchange) -> io::Result<()> {
        let mechanism = text(exchange.mechanism().name());
        let chosen = self.call(1, &SaslHandshakeRequest::default().with_mechanism(mechanism)).await?;
        assert_eq!(chosen.error_code, 0, "{:?}", chosen.mechanisms);
        let mut login = exchange.begin();
        let mut received = Bytes::new();
        while let Some(token) = login.next(&received).map_err(io::Error::other)? {
            let request = SaslAuthenticateRequest::default().with_auth_bytes(token.into());
            let answer = self.call(2, &request).await?;
            if answer.error_code != 0 {
                return Err(io::ErrorKind::PermissionDenied.into());
            }
            received = answer.auth_bytes;
        }
        Ok(())
    }

    pub async fn send<R: Request>(&mut self, version: i16, request: &R) -> io::Result<()> {
        with_timeout(self.requests.send(version, request)).await
    }

    /// Reads the response to the oldest outstanding request.
    pub async fn receive<R: Request>(&mut self, version: i16) -> io::Result<R::Response> {
        with_timeout(self.responses.receive::<R>(version)).await
    }

    pub async fn call<R: Request>(&mut self, version: i16, request: &R) -> io::Result<R::Response> {
        self.send(version, request).await?;
        self.receive::<R>(version).await
    }

    /// Calls a private API of the nodes. Returns the body of the response.
    pub async fn call_private(&mut self, key: i16, version: i16, body: &[u8]) -> io::Result<Bytes> {
        let header = RequestHeader::default().with_request_api_key(key).with_request_api_version(version);
        let mut frame = BytesMut::new();
        header.encode(&mut frame, 2).map_err(io::Error::other)?;
        frame.extend_from_slice(body);
        self.requests.write_frame(&frame).await?;
        let mut response = with_timeout(read_frame(&mut self.responses.input)).await?;
        ResponseHeader::decode(&mut response, 1).map_err(io::Error::other)?;
        Ok(response)
    }

    /// The two directions, for concurrent use. They have no timeouts.
    pub fn split(self) -> (RequestWriter, ResponseReader) {
        (self.requests, self.responses)
    }
}

impl RequestWriter {
    pub async fn send<R: Request>(&mut self, version: i16, request: &R) -> io::Result<()> {
        self.sent += 1;
        let header = RequestHeader::default()
            .with_request_api_key(R::KEY)
            .with_request_api_version(version)
            .with_correlation_id(self.sent)
            .with_client_id(Some(text("simulated")));
        let mut frame = BytesMut::new();
        header.encode(&mut frame, R::header_version(version)).map_err(io::Error::other)?;
        request.encode(&mut frame, version).map_err(io::Error::other)?;
        self.write_frame(&frame).await
    }

    async fn write_frame(&mut self, frame: &[u8]) -> io::Result<()> {
        let bytes = [&(frame.len() as u32).to_be_bytes(), frame].concat();
        self.output.write_all(&bytes).await
    }
}

impl ResponseReader {
    pub async fn receive<R: Request>(&mut self, version: i16) -> io::Result<R::Response> {
        let mut frame = read_frame(&mut self.input).await?;
        self.answered += 1;
        let header = ResponseHeader::decode(&mut frame, R::Response::header_version(version));
        assert_eq!(
            header.expect("a header").correlation_id,
            self.answered,
            "responses must arrive in the order of requests"
        );
        let response = R::Response::decode(&mut frame, version).expect("a valid response");
        assert!(!frame.has_remaining(), "the response of API {} v{version} has trailing bytes", R::KEY);
        Ok(response)
    }
}

async fn read_frame(input: &mut OwnedReadHalf) -> io::Result<Bytes> {
    let mut frame = vec![0; input.read_u32().await? as usize];
    input.read_exact(&mut frame).await?;
    Ok(frame.into())
}

async fn with_timeout<T>(work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    timeout(REQUEST_TIMEOUT, work).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

/// Turns the error code of a response into an error.
pub fn checked(code: i16) -> io::Result<()> {
    ResponseError::try_from_code(code).map_or(Ok(()), |error| Err(io::Error::other(error)))
}
