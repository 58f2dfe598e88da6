//! A client of Kafka's protocol over a blocking socket, which adds next to nothing to the measured latency.

use super::tls;
use anyhow::{Context, Result, ensure};
use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::{RequestHeader, ResponseHeader, TopicName};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes};
use rustls::ClientConnection;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

/// Longer than any response takes.
const READ_TIMEOUT: Duration = Duration::from_secs(60);

pub struct Wire {
    pub socket: TcpStream,
    tls: Option<ClientConnection>,
    buffer: Vec<u8>,
}

impl Wire {
    pub fn connect(address: &str) -> Result<Wire> {
        Wire::with_timeout(address, READ_TIMEOUT)
    }

    pub fn with_timeout(address: &str, read_timeout: Duration) -> Result<Wire> {
        let (address, tls) = match address.strip_prefix(tls::SCHEME) {
            Some(address) => (address, Some(tls::client()?)),
            None => (address, None),
        };
        let socket = TcpStream::connect(address).with_context(|| format!("cannot connect to {address}"))?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(read_timeout))?;
        Ok(Wire { socket, tls, buffer: vec![] })
    }

    pub fn write(&mut self, frame: &[u8]) -> Result<()> {
        match &mut self.tls {
            None => self.socket.write_all(frame),
            Some(tls) => rustls::Stream::new(tls, &mut self.socket).write_all(frame),
        }
        .context("the broker reads no requests")
    }

    /// Reads the next frame, without its length.
    pub fn read(&mut self) -> Result<&[u8]> {
        let mut len = [0; 4];
        self.fill(&mut len).context("the broker does not respond")?;
        let len = u32::from_be_bytes(len) as usize;
        let mut buffer = std::mem::take(&mut self.buffer);
        // The buffer only grows: clearing bytes that are overwritten would cost more than reading them.
        if buffer.len() < len {
            buffer.resize(len, 0);
        }
        self.fill(&mut buffer[..len]).context("the connection closed within a response")?;
        self.buffer = buffer;
        Ok(&self.buffer[..len])
    }

    fn fill(&mut self, buffer: &mut [u8]) -> std::io::Result<()> {
        match &mut self.tls {
            None => self.socket.read_exact(buffer),
            Some(tls) => rustls::Stream::new(tls, &mut self.socket).read_exact(buffer),
        }
    }

    pub fn read_as<T: Decodable + HeaderVersion>(&mut self, version: i16) -> Result<T> {
        decode(self.read()?, version)
    }

    /// Sends a request and waits for the response.
    pub fn ask<R: Request>(&mut self, version: i16, request: &R) -> Result<R::Response>
    where
        R::Response: HeaderVersion,
    {
        self.write(&frame(version, request))?;
        self.read_as(version)
    }
}

pub fn decode<T: Decodable + HeaderVersion>(answer: &[u8], version: i16) -> Result<T> {
    let mut answer = Bytes::copy_from_slice(answer);
    ResponseHeader::decode(&mut answer, T::header_version(version))?;
    T::decode(&mut answer, version)
}

/// Encodes a request with its length prefix.
pub fn frame<R: Request>(version: i16, request: &R) -> Vec<u8> {
    let mut body = BytesMut::new();
    let header = RequestHeader::default().with_request_api_key(R::KEY).with_request_api_version(version);
    header.encode(&mut body, R::header_version(version)).expect("a header can be written");
    request.encode(&mut body, version).expect("the request suits its version");
    [&(body.len() as u32).to_be_bytes()[..], &body].concat()
}

pub fn name(topic: &str) -> TopicName {
    TopicName(StrBytes::from_string(topic.to_owned()))
}

/// Fails unless `code` is 0, Kafka's code for no error.
pub fn accepted(code: i16, what: &str) -> Result<()> {
    ensure!(code == 0, "{what} failed with error {code}");
    Ok(())
}
