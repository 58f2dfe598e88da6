//! A connection. It understands just enough of Kafka's protocol to find the batch in a Produce and the offset
//! in a Fetch.

use super::log::{Log, Logs, has_sound_crc};
use super::replicate::{FOLLOW, FORGET, follow, send};
use super::{decompress, spread};
use anyhow::{Context, Result, ensure};
use common::types::Uuid;
use rustix::net::SendFlags;
use rustix::net::sockopt::set_tcp_cork;
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt, Interest};
use tokio::net::TcpStream;
use tokio::sync::mpsc;

pub const PRODUCE: i16 = 0;
pub const FETCH: i16 = 1;
pub const READ_SIZE: usize = 128 << 10;
/// Size of the response to any other request.
const OTHER_RESPONSE: usize = 128;
/// The empty tags of the partition, the topic and the response, which end a response to a Fetch.
pub const TAGS: [u8; 3] = [0; 3];

/// A response that waits until all followers have `log` up to `end`.
struct Waiting {
    answer: Vec<u8>,
    log: Arc<Log>,
    end: u64,
}

pub async fn serve(mut socket: TcpStream, logs: Arc<Logs>) -> Result<()> {
    let mut buffer = vec![0; READ_SIZE];
    let mut from = 0;
    let mut to = 0;
    let mut waiting: Option<mpsc::UnboundedSender<Waiting>> = None;
    // Responses to requests that arrived together are sent together.
    let mut answers = vec![];
    loop {
        while let Some(len) = frame_len(&buffer[from..to]) {
            let frame = from + 4..from + 4 + len;
            from = frame.end;
            let frame = &buffer[frame];
            match i16::from_be_bytes([frame[0], frame[1]]) {
                _ if spread::is_request(frame) => {
                    return spread::serve(socket, &logs, &buffer[from - len - 4..to]).await;
                }
                PRODUCE => {
                    let (answer, log, end) = produce(frame, &logs)?;
                    if log.kept.is_empty() {
                        answers.extend(answer);
                        continue;
                    }
                    if waiting.is_none() {
                        let (sender, receiver) = mpsc::unbounded_channel();
                        (socket, waiting) = (split_writer(socket, receiver)?, Some(sender));
                    }
                    if let Some(waiting) = &waiting {
                        waiting.send(Waiting { answer, log, end })?;
                    }
                }
                FETCH => fetch(frame, &logs, &socket).await?,
                FOLLOW => {
                    let log = logs.create(&frame[2..], &[])?;
                    return follow(socket, log, &buffer[from..to]).await;
                }
                FORGET => {
                    logs.forget();
                    socket.write_all(&framed(frame, &[])).await?;
                }
                _ => socket.write_all(&framed(frame, &[0; OTHER_RESPONSE])).await?,
            }
        }
        if !answers.is_empty() {
            socket.write_all(&answers).await?;
            answers.clear();
        }
        buffer.copy_within(from..to, 0);
        (from, to) = (0, to - from);
        if to == buffer.len() {
            buffer.resize(2 * to, 0);
        }
        // A large frame is received in place, so that no later byte has to be moved.
        let end = large_frame(&buffer[..to]).map_or(buffer.len(), |end| end.min(buffer.len()));
        match socket.read(&mut buffer[to..end]).await? {
            0 => return Ok(()),
            read => to += read,
        }
    }
}

/// Starts a task that writes the waiting responses in order. The returned stream is only read from.
fn split_writer(socket: TcpStream, mut waiting: mpsc::UnboundedReceiver<Waiting>) -> Result<TcpStream> {
    let socket = socket.into_std()?;
    let mut writer = TcpStream::from_std(socket.try_clone()?)?;
    tokio::spawn(async move {
        let mut answers = vec![];
        while let Some(Waiting { answer, log, end }) = waiting.recv().await {
            if !log.kept.iter().all(|kept| *kept.borrow() >= end) {
                writer.write_all(&answers).await?;
                answers.clear();
            }
            for kept in &log.kept {
                kept.subscribe().wait_for(|kept| *kept >= end).await?;
            }
            answers.extend(answer);
            if waiting.is_empty() {
                writer.write_all(&answers).await?;
                answers.clear();
            }
        }
        anyhow::Ok(())
    });
    Ok(TcpStream::from_std(socket)?)
}

/// Length of the first frame, if it is complete.
pub fn frame_len(bytes: &[u8]) -> Option<usize> {
    let len = u32::from_be_bytes(bytes.first_chunk().copied()?) as usize;
    (bytes.len() >= 4 + len).then_some(len)
}

/// End of the incomplete frame, if it is large.
fn large_frame(bytes: &[u8]) -> Option<usize> {
    const LARGE: usize = 64 << 10;
    let end = 4 + u32::from_be_bytes(bytes.first_chunk().copied()?) as usize;
    (end >= LARGE).then_some(end)
}

/// Appends the single batch of a Produce v9. Returns the response and the end of the batch in the log.
pub fn produce(frame: &[u8], logs: &Logs) -> Result<(Vec<u8>, Arc<Log>, u64)> {
    const NAME: usize = 2 + 2 + 4 + 2 + 1 + 1 + 2 + 4 + 1;
    let name_end = NAME + frame[NAME] as usize;
    let partition = name_end + 1..name_end + 5;
    let records = partition.end + varint_len(&frame[partition.end..]);
    // The request ends with three empty lists of tagged fields.
    let batch = &frame[records..frame.len() - 3];
    ensure!(has_sound_crc(batch), "the batch is damaged");
    decompress::records_of(batch)?;
    let key = &frame[NAME + 1..partition.end];
    let log = match logs.get(key) {
        Some(log) => log,
        None => logs.create(key, batch)?,
    };
    let end = log.append(batch)?;
    let name = &frame[NAME..name_end];
    // Offset, append time and log start are not checked by the load. No errors, no message, no tags.
    let body =
        [&[0, 2][..], name, &[2], &frame[partition], &[0; 2 + 8 + 8 + 8 + 1 + 1 + 1 + 1 + 4 + 1]].concat();
    Ok((framed(frame, &body), log, end))
}

pub fn varint_len(bytes: &[u8]) -> usize {
    1 + bytes.iter().take_while(|byte| **byte & 0x80 != 0).count()
}

/// The id of a topic in a Fetch: the start of its name, filled up with zeros.
pub fn topic_id(name: &str) -> Uuid {
    let mut id = [0; 16];
    id.iter_mut().zip(name.bytes()).for_each(|(to, from)| *to = from);
    Uuid::from_bytes(id)
}

/// A response to a Fetch: `head`, `len` bytes of the log, and [`TAGS`].
pub struct Fetched {
    pub head: Vec<u8>,
    pub log: Arc<Log>,
    pub from: u64,
    pub len: u64,
}

/// Finds whole batches from the offset requested by a Fetch v18.
pub fn locate(frame: &[u8], logs: &Logs) -> Result<Fetched> {
    const TOPIC: usize = 2 + 2 + 4 + 2 + 1 + 4 + 4 + 4 + 1 + 4 + 4 + 1;
    const PARTITION: usize = TOPIC + 16 + 1;
    let topic = &frame[TOPIC..TOPIC + 16];
    let partition = &frame[PARTITION..PARTITION + 4];
    let offset = u64::from_be_bytes(frame[PARTITION + 8..PARTITION + 16].try_into()?);
    let max_bytes = u64::from(u32::from_be_bytes(frame[PARTITION + 28..PARTITION + 32].try_into()?));
    // In the form that Produce uses: name, length of the partition list, index.
    let name = topic.split(|byte| *byte == 0).next().unwrap_or_default();
    let log = logs.get(&[name, &[2], partition].concat()).context("the log does not exist")?;
    let (bytes, records) = log.per_batch;
    let from = offset / records * bytes;
    let len = (max_bytes / bytes * bytes).min(log.end().saturating_sub(from));
    let body = [&[0; 1 + 4 + 2 + 4][..], &[2], topic, &[2], partition, &[0; 2 + 8 + 8 + 8 + 1 + 4]].concat();
    let mut head = framed(frame, &[&body[..], &varint(len as u32 + 1)].concat());
    let total = (head.len() - 4 + TAGS.len()) as u32 + len as u32;
    head[..4].copy_from_slice(&total.to_be_bytes());
    Ok(Fetched { head, log, from, len })
}

async fn fetch(frame: &[u8], logs: &Logs, socket: &TcpStream) -> Result<()> {
    let Fetched { head, log, from, len } = locate(frame, logs)?;
    // Corked, so that the bytes around those of the file take no packets of their own.
    set_tcp_cork(socket, true)?;
    send_bytes(socket, &head).await?;
    send(socket, &log, from, len).await?;
    send_bytes(socket, &TAGS).await?;
    Ok(set_tcp_cork(socket, false)?)
}

async fn send_bytes(socket: &TcpStream, bytes: &[u8]) -> Result<()> {
    let send = || Ok(rustix::net::send(socket, bytes, SendFlags::empty())?);
    let sent = socket.async_io(Interest::WRITABLE, send).await?;
    ensure!(sent == bytes.len(), "the socket buffer is full");
    Ok(())
}

/// A varint in its longest form.
fn varint(value: u32) -> [u8; 5] {
    [0, 7, 14, 21, 28].map(|shift| (value >> shift) as u8 & 0x7f | if shift < 28 { 0x80 } else { 0 })
}

/// A response to `frame`, with its correlation id.
pub fn framed(frame: &[u8], body: &[u8]) -> Vec<u8> {
    [&(4 + body.len() as u32).to_be_bytes()[..], &frame[4..8], body].concat()
}
