//! Serves `load::spread`. A request takes one write for each partition, and one packet for each follower and consumer.
//! Nothing is decompressed or read from a file, and all consumers receive the same bytes.

use super::log::{Logs, has_sound_crc};
use super::serve::{FETCH, PRODUCE, frame_len, framed, varint_len};
use crate::load::spread::{SPREAD_FETCH_VERSION, SPREAD_PRODUCE_VERSION};
use anyhow::{Result, ensure};
use bytes::{Buf, BytesMut};
use std::collections::btree_map::{BTreeMap, Entry};
use std::fs::File;
use std::io::Write;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// A Fetch response up to its topics: no tags, no throttle time, no error, session 1.
const FETCH_HEAD: [u8; 11] = [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1];

struct Frames {
    socket: TcpStream,
    buffer: BytesMut,
}

impl Frames {
    /// The next frame with its length.
    async fn next(&mut self) -> Result<BytesMut> {
        loop {
            if let Some(len) = frame_len(&self.buffer) {
                return Ok(self.buffer.split_to(4 + len));
            }
            self.buffer.reserve(64 << 10);
            ensure!(self.socket.read_buf(&mut self.buffer).await? > 0, "the connection has closed");
        }
    }
}

pub fn is_request(mut frame: &[u8]) -> bool {
    matches!(
        (frame.get_i16(), frame.get_i16()),
        (PRODUCE, SPREAD_PRODUCE_VERSION) | (FETCH, SPREAD_FETCH_VERSION)
    )
}

/// Takes over a connection. `received` begins with its first request.
pub async fn serve(socket: TcpStream, logs: &Logs, received: &[u8]) -> Result<()> {
    let client = Frames { socket, buffer: received.into() };
    if (&received[4..]).get_i16() == FETCH {
        consumer(client, logs).await
    } else {
        producer(client, logs).await
    }
}

async fn consumer(mut client: Frames, logs: &Logs) -> Result<()> {
    let mut committed = logs.committed.subscribe();
    let first = client.next().await?;
    client.socket.write_all(&framed(&first[4..], &[&FETCH_HEAD[..], &[1, 0]].concat())).await?;
    loop {
        let request = client.next().await?;
        client.socket.write_all(&framed(&request[4..], &committed.recv().await?)).await?;
    }
}

/// A follower receives the requests of the producer unchanged.
async fn producer(mut client: Frames, logs: &Logs) -> Result<()> {
    let (mut followers, mut files) = (vec![], BTreeMap::<i32, File>::new());
    for address in &logs.options.follower {
        let socket = TcpStream::connect(address).await?;
        socket.set_nodelay(true)?;
        followers.push(Frames { socket, buffer: BytesMut::new() });
    }
    loop {
        let request = client.next().await?;
        let (topic, partitions) = parse(&request);
        let mut response = [&[0], topic].concat();
        for Part { index, records } in &partitions {
            let batch = &records[varint_len(records)..];
            ensure!(has_sound_crc(batch), "the batch is damaged");
            let file = match files.entry(*index) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => new.insert(tempfile::tempfile_in(&logs.options.dir)?),
            };
            file.write_all(batch)?;
            // No error, three offsets, no record errors, no message, no tags.
            response.extend(index.to_be_bytes().iter().chain(&[0; 2 + 3 * 8]).chain(&[1, 0, 0]));
        }
        response.extend([0; 1 + 4 + 1]);
        for follower in &mut followers {
            follower.socket.write_all(&request).await?;
        }
        for follower in &mut followers {
            follower.next().await?;
        }
        client.socket.write_all(&framed(&request[4..], &response)).await?;
        if logs.committed.receiver_count() > 0 {
            logs.committed.send(fetch_response(topic, &partitions).into())?;
        }
    }
}

struct Part<'a> {
    index: i32,
    /// With their length.
    records: &'a [u8],
}

/// Returns the bytes from the number of topics to the number of partitions, which both responses repeat.
fn parse(request: &[u8]) -> (&[u8], Vec<Part<'_>>) {
    const TOPICS: usize = 4 + 2 + 2 + 4 + 2 + 1 + 1 + 2 + 4;
    let (topic, mut rest) = request[TOPICS..].split_at(1 + 16 + 1);
    let part = |_| {
        let index = rest.get_i32();
        let batch_length = varint_len(rest) + 8;
        let records = &rest[..batch_length + 4 + (&rest[batch_length..]).get_u32() as usize];
        rest.advance(records.len() + 1);
        Part { index, records }
    };
    (topic, (1..topic[17]).map(part).collect())
}

fn fetch_response(topic: &[u8], partitions: &[Part<'_>]) -> Vec<u8> {
    let mut body = [&FETCH_HEAD, topic].concat();
    for Part { index, records } in partitions {
        // No error, three offsets, no aborted transactions, the preferred replica; after the records, no tags.
        for field in [&index.to_be_bytes()[..], &[0; 2 + 3 * 8 + 1 + 4], records, &[0]] {
            body.extend_from_slice(field);
        }
    }
    body.extend([0, 0]);
    body
}
