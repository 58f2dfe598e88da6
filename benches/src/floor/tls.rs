//! A connection with TLS 1.3. rustls only performs the handshake. The cipher then works directly between the buffers of
//! the socket and of the file, so that TLS adds nothing but the encryption and the lack of sendfile.

use super::log::Logs;
use super::serve::{FETCH, Fetched, READ_SIZE, TAGS, frame_len, locate, produce};
use anyhow::{Result, bail, ensure};
use aws_lc_rs::aead::{AES_128_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use rustls::crypto::aws_lc_rs::{cipher_suite, default_provider};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ConnectionTrafficSecrets, ServerConfig, ServerConnection};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// The sizes in a record: its header, the most plaintext, and the content type with the authentication tag.
const HEADER: usize = 5;
const MAX_PLAINTEXT: usize = 16 << 10;
const TRAILER: usize = 1 + TAG;
const TAG: usize = 16;
const APPLICATION_DATA: u8 = 23;

/// With the cipher suite of the brokers.
pub fn config(key_store: &Path) -> Result<Arc<ServerConfig>> {
    let mut provider = default_provider();
    provider.cipher_suites = vec![cipher_suite::TLS13_AES_128_GCM_SHA256];
    let (chain, key) =
        (vec![CertificateDer::from_pem_file(key_store)?], PrivateKeyDer::from_pem_file(key_store)?);
    let builder = ServerConfig::builder_with_provider(provider.into());
    let builder = builder.with_protocol_versions(&[&rustls::version::TLS13])?;
    let mut config = builder.with_no_client_auth().with_single_cert(chain, key)?;
    config.enable_secret_extraction = true;
    Ok(config.into())
}

/// Serves Produce and Fetch, without replication.
pub async fn serve(mut socket: TcpStream, logs: Arc<Logs>, config: Arc<ServerConfig>) -> Result<()> {
    let (mut input, mut output) = handshake(&mut socket, config).await?;
    let (mut frames, mut answers, mut part) = (Buffer::default(), vec![], Buffer::default());
    let (mut received, mut sent) = (Buffer::default(), Buffer::default());
    loop {
        match socket.read(received.room(READ_SIZE)).await? {
            0 => return Ok(()),
            read => received.to += read,
        }
        while let Some(record) = received.take(record_len) {
            input.open(record, &mut frames)?;
            while let Some(frame) = frames.take(|bytes| Some(4 + frame_len(bytes)?)) {
                let frame = &frame[4..];
                if frame[..2] == FETCH.to_be_bytes() {
                    send_records(&mut socket, &mut output, locate(frame, &logs)?, &mut part, &mut sent)
                        .await?;
                } else {
                    answers.extend(produce(frame, &logs)?.0);
                }
            }
        }
        output.seal(&answers, &mut sent)?;
        answers.clear();
        socket.write_all(sent.take_all()).await?;
    }
}

async fn send_records(
    socket: &mut TcpStream,
    output: &mut Cipher,
    Fetched { head, log, from, len }: Fetched,
    part: &mut Buffer,
    sent: &mut Buffer,
) -> Result<()> {
    output.seal(&head, sent)?;
    for at in (from..from + len).step_by(READ_SIZE) {
        let part = part.room(READ_SIZE.min((from + len - at) as usize));
        log.file.read_exact_at(part, at)?;
        output.seal(part, sent)?;
        // The last part is sent with the tags.
        if at + (part.len() as u64) < from + len {
            socket.write_all(sent.take_all()).await?;
        }
    }
    output.seal(&TAGS, sent)
}

/// Returns the ciphers for receiving and for sending. Reads no byte beyond the handshake.
async fn handshake(socket: &mut TcpStream, config: Arc<ServerConfig>) -> Result<(Cipher, Cipher)> {
    let mut session = ServerConnection::new(config)?;
    while session.is_handshaking() {
        let mut record = vec![0; HEADER];
        socket.read_exact(&mut record).await?;
        record.resize(claimed_len(&record), 0);
        socket.read_exact(&mut record[HEADER..]).await?;
        let (mut rest, mut response) = (&record[..], vec![]);
        while !rest.is_empty() && session.read_tls(&mut rest)? > 0 {
            session.process_new_packets()?;
        }
        while session.wants_write() {
            session.write_tls(&mut response)?;
        }
        socket.write_all(&response).await?;
    }
    let secrets = session.dangerous_extract_secrets()?;
    Ok((Cipher::new(secrets.rx)?, Cipher::new(secrets.tx)?))
}

fn claimed_len(header: &[u8]) -> usize {
    HEADER + usize::from(u16::from_be_bytes([header[3], header[4]]))
}

/// Length of the first record, if it is complete.
fn record_len(bytes: &[u8]) -> Option<usize> {
    Some(claimed_len(bytes.get(..HEADER)?)).filter(|len| *len <= bytes.len())
}

/// One direction of a connection.
struct Cipher {
    key: LessSafeKey,
    iv: u128,
    sequence: u64,
}

impl Cipher {
    fn new((sequence, secrets): (u64, ConnectionTrafficSecrets)) -> Result<Cipher> {
        let ConnectionTrafficSecrets::Aes128Gcm { key, iv } = secrets else { bail!("another cipher suite") };
        let iv = iv.as_ref().iter().fold(0, |number, byte| number << 8 | u128::from(*byte));
        Ok(Cipher { key: LessSafeKey::new(UnboundKey::new(&AES_128_GCM, key.as_ref())?), iv, sequence })
    }

    fn next_nonce(&mut self) -> Result<Nonce> {
        let nonce = (self.iv ^ u128::from(self.sequence)).to_be_bytes();
        self.sequence += 1;
        Ok(Nonce::try_assume_unique_for_key(&nonce[4..])?)
    }

    fn open(&mut self, record: &[u8], into: &mut Buffer) -> Result<()> {
        let (header, body) = record.split_at(HEADER);
        let (ciphertext, tag) = body.split_at(body.len() - TAG);
        let (nonce, plaintext) = (self.next_nonce()?, into.room(ciphertext.len()));
        self.key.open_separate_gather(nonce, Aad::from(header), ciphertext, tag, plaintext)?;
        ensure!(plaintext.last() == Some(&APPLICATION_DATA), "the session has ended");
        into.to += ciphertext.len() - 1;
        Ok(())
    }

    fn seal(&mut self, plaintext: &[u8], into: &mut Buffer) -> Result<()> {
        for part in plaintext.chunks(MAX_PLAINTEXT) {
            let [high, low] = ((part.len() + TRAILER) as u16).to_be_bytes();
            let (header, body) = into.room(HEADER + part.len() + TRAILER).split_at_mut(HEADER);
            header.copy_from_slice(&[APPLICATION_DATA, 3, 3, high, low]);
            let (ciphertext, trailer) = body.split_at_mut(part.len());
            let (nonce, aad) = (self.next_nonce()?, Aad::from(&*header));
            self.key.seal_out_of_place_scatter(nonce, aad, part, ciphertext, &[APPLICATION_DATA], trailer)?;
            into.to += HEADER + part.len() + TRAILER;
        }
        Ok(())
    }
}

/// The bytes `from..to` of memory that is cleared only when it grows.
#[derive(Default)]
struct Buffer {
    memory: Vec<u8>,
    from: usize,
    to: usize,
}

impl Buffer {
    /// So many bytes after the content.
    fn room(&mut self, len: usize) -> &mut [u8] {
        if self.from > 0 {
            self.memory.copy_within(self.from..self.to, 0);
            (self.from, self.to) = (0, self.to - self.from);
        }
        self.memory.resize(self.memory.len().max(self.to + len), 0);
        &mut self.memory[self.to..self.to + len]
    }

    /// Removes as many bytes from the front as `len_of` finds in the content.
    fn take(&mut self, len_of: impl Fn(&[u8]) -> Option<usize>) -> Option<&[u8]> {
        let start = self.from;
        self.from += len_of(&self.memory[start..self.to])?;
        Some(&self.memory[start..self.from])
    }

    fn take_all(&mut self) -> &[u8] {
        self.take(|content| Some(content.len())).unwrap_or_default()
    }
}
