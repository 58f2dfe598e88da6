//! The four codecs of record batches. All decoders limit the size of their output.
//!
//! | codec | format | level |
//! |---|---|---|
//! | gzip | gzip members | 1-9, -1 is the library's default (6) |
//! | snappy | reads raw blocks and the Java client's framing, writes the framing | none |
//! | lz4 | lz4 frame with independent blocks | 1-17; 9, the default, is the fast compressor as in Kafka |
//! | zstd | zstd frames | -131072 to 22; 0 is 3 |
//!
//! The decoders refuse data that Java consumers cannot read, because such a batch would block them at its offset
//! permanently. `tests/data/compressed-frames.txt` has an example for each rule.

mod gzip;
mod lz4;
mod pool;
mod snappy;
mod zstd;

use std::borrow::Cow;
use std::io::{self, Write};

use bytes::Bytes;
use thiserror::Error;

/// The codec of a batch's records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Codec {
    #[default]
    None,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

impl Codec {
    pub const ALL: [Self; 5] = [Self::None, Self::Gzip, Self::Snappy, Self::Lz4, Self::Zstd];

    /// The id in a batch's attributes.
    pub fn id(self) -> u8 {
        self as u8
    }

    pub fn from_id(id: u8) -> Option<Self> {
        Self::ALL.get(usize::from(id)).copied()
    }

    /// The name in `compression.type`.
    pub fn name(self) -> &'static str {
        ["uncompressed", "gzip", "snappy", "lz4", "zstd"][self as usize]
    }

    /// Parses a codec name. Clients also use `none` for `uncompressed`.
    pub fn from_name(name: &str) -> Option<Self> {
        if name == "none" {
            Some(Self::None)
        } else {
            Self::ALL.into_iter().find(|codec| codec.name() == name)
        }
    }
}

/// A codec and its level. `None` is the codec's default level.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Compression {
    pub codec: Codec,
    pub level: Option<i32>,
}

impl Compression {
    pub const NONE: Self = Self { codec: Codec::None, level: None };

    /// The approximate time to compress a byte of text, in nanoseconds.
    pub(crate) fn nanos_per_byte(self) -> u64 {
        match (self.codec, self.level) {
            (Codec::None, _) => 0,
            (Codec::Snappy, _) | (Codec::Lz4, None | Some(lz4::FAST_LEVEL)) => 3,
            (Codec::Zstd, None | Some(..=4)) => 8,
            (Codec::Zstd, Some(11..)) => 500,
            (Codec::Gzip | Codec::Lz4 | Codec::Zstd, _) => 30,
        }
    }
}

impl From<Codec> for Compression {
    fn from(codec: Codec) -> Self {
        Self { codec, level: None }
    }
}

/// Compression or decompression failed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum CompressError {
    #[error("records decompress to more than {limit} bytes")]
    TooLarge { limit: usize },
    #[error("{} data is corrupt: {why}", codec.name())]
    Corrupt { codec: Codec, why: String },
}

/// Size of a decompressed chunk, for formats without blocks of their own.
const CHUNK_BYTES: usize = 64 << 10;

/// Decompresses all of `input`, up to `limit` bytes. Returns uncompressed input unchanged.
pub fn decompress(codec: Codec, input: Bytes, limit: usize) -> Result<Bytes, CompressError> {
    if codec == Codec::None {
        return Ok(input);
    }
    let mut stream = Decompressor::new(codec, &input, limit)?;
    let mut out = Vec::new();
    loop {
        let chunk = stream.chunk()?;
        if chunk.is_empty() {
            return Ok(out.into());
        }
        out.extend_from_slice(chunk);
        let len = chunk.len();
        stream.consume(len);
    }
}

/// Compresses `input`.
pub fn compress(with: Compression, input: Bytes) -> Result<Bytes, CompressError> {
    if with.codec == Codec::None {
        return Ok(input);
    }
    let mut encoder = Compressor::new(with)?;
    encoder.write(&input)?;
    Ok(encoder.finish()?.into())
}

/// Decompresses in chunks, so that memory does not depend on the size of the output.
pub struct Decompressor<'a> {
    codec: Codec,
    decoder: Decoder<'a>,
    /// The current chunk. Uncompressed input is not copied.
    buf: Cow<'a, [u8]>,
    at: usize,
    limit: usize,
    left: usize,
}

enum Decoder<'a> {
    None(&'a [u8]),
    Gzip(gzip::GzipReader<'a>),
    Snappy(snappy::SnappyReader<'a>),
    Lz4(lz4::Lz4Reader<'a>),
    Zstd(zstd::ZstdReader<'a>),
}

impl<'a> Decompressor<'a> {
    pub fn new(codec: Codec, input: &'a [u8], limit: usize) -> Result<Self, CompressError> {
        let decoder = Decoder::new(codec, input).map_err(|e| corrupt(codec, &e))?;
        Ok(Self { codec, decoder, buf: Cow::default(), at: 0, limit, left: limit })
    }

    /// The decompressed bytes that are not consumed yet. Empty only at the end.
    pub fn chunk(&mut self) -> Result<&[u8], CompressError> {
        if self.at == self.buf.len() {
            self.fill()?;
        }
        Ok(self.buffered())
    }

    /// The rest of the current chunk.
    #[inline]
    pub(crate) fn buffered(&self) -> &[u8] {
        &self.buf[self.at..]
    }

    /// Consumes and returns the next bytes of a chunk that has at least `len`.
    #[inline]
    pub(crate) fn take(&mut self, len: usize) -> &[u8] {
        self.at += len;
        &self.buf[self.at - len..self.at]
    }

    #[inline]
    pub fn consume(&mut self, len: usize) {
        self.at = (self.at + len).min(self.buf.len());
    }

    fn fill(&mut self) -> Result<(), CompressError> {
        self.at = 0;
        self.decoder.next(&mut self.buf).map_err(|e| corrupt(self.codec, &e))?;
        let left = self.left.checked_sub(self.buf.len());
        self.left = left.ok_or(CompressError::TooLarge { limit: self.limit })?;
        Ok(())
    }
}

impl<'a> Decoder<'a> {
    fn new(codec: Codec, input: &'a [u8]) -> io::Result<Self> {
        Ok(match codec {
            Codec::None => Self::None(input),
            Codec::Gzip => Self::Gzip(gzip::GzipReader::new(input)?),
            Codec::Snappy => Self::Snappy(snappy::SnappyReader::new(input)?),
            Codec::Lz4 => Self::Lz4(lz4::Lz4Reader::new(input)?),
            Codec::Zstd => Self::Zstd(zstd::ZstdReader::new(input)?),
        })
    }

    /// Replaces the content of `out` by the next chunk. Leaves it empty at the end, also in repeated calls.
    fn next(&mut self, out: &mut Cow<'a, [u8]>) -> io::Result<()> {
        match self {
            Self::None(rest) => {
                let len = rest.len().min(CHUNK_BYTES);
                *out = Cow::Borrowed(take_slice(rest, len)?);
                Ok(())
            }
            Self::Gzip(reader) => reader.next(out.to_mut()),
            Self::Snappy(reader) => reader.next(out.to_mut()),
            Self::Lz4(reader) => reader.next(out.to_mut()),
            Self::Zstd(reader) => reader.next(out.to_mut()),
        }
    }
}

/// Removes and returns the first `N` bytes.
fn take<const N: usize>(rest: &mut &[u8]) -> io::Result<[u8; N]> {
    let (taken, after) = rest.split_first_chunk().ok_or_else(truncated)?;
    *rest = after;
    Ok(*taken)
}

/// Removes and returns the first `len` bytes.
fn take_slice<'a>(rest: &mut &'a [u8], len: usize) -> io::Result<&'a [u8]> {
    let (taken, after) = rest.split_at_checked(len).ok_or_else(truncated)?;
    *rest = after;
    Ok(taken)
}

fn truncated() -> io::Error {
    invalid("data is truncated")
}

fn invalid(why: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}

fn corrupt(codec: Codec, why: &dyn std::fmt::Display) -> CompressError {
    CompressError::Corrupt { codec, why: why.to_string() }
}

/// Compresses the bytes written to it.
pub struct Compressor {
    codec: Codec,
    inner: Encoder,
}

enum Encoder {
    None(Vec<u8>),
    Gzip(flate2::write::GzEncoder<Vec<u8>>),
    Snappy(Box<snappy::SnappyWriter>),
    Lz4(lz4::Lz4Writer),
    Zstd(zstd::ZstdWriter),
}

impl Compressor {
    pub fn new(with: Compression) -> Result<Self, CompressError> {
        let inner = match with.codec {
            Codec::None => Encoder::None(Vec::new()),
            Codec::Gzip => Encoder::Gzip(flate2::write::GzEncoder::new(Vec::new(), gzip_level(with.level))),
            Codec::Snappy => Encoder::Snappy(Box::default()),
            Codec::Lz4 => Encoder::Lz4(lz4::writer(with.level).map_err(|e| corrupt(with.codec, &e))?),
            Codec::Zstd => {
                Encoder::Zstd(zstd::ZstdWriter::new(with.level).map_err(|e| corrupt(with.codec, &e))?)
            }
        };
        Ok(Self { codec: with.codec, inner })
    }

    pub fn write(&mut self, bytes: &[u8]) -> Result<(), CompressError> {
        match &mut self.inner {
            Encoder::None(out) => out.write_all(bytes),
            Encoder::Gzip(out) => out.write_all(bytes),
            Encoder::Snappy(out) => out.write_all(bytes),
            Encoder::Lz4(out) => out.write_all(bytes),
            Encoder::Zstd(out) => out.write_all(bytes),
        }
        .map_err(|e| corrupt(self.codec, &e))
    }

    /// Size of the output so far.
    pub fn written(&self) -> usize {
        match &self.inner {
            Encoder::None(out) => out.len(),
            Encoder::Gzip(out) => out.get_ref().len(),
            Encoder::Snappy(out) => out.written(),
            Encoder::Lz4(out) => out.writer().len(),
            Encoder::Zstd(out) => out.written(),
        }
    }

    pub fn finish(self) -> Result<Vec<u8>, CompressError> {
        match self.inner {
            Encoder::None(out) => Ok(out),
            Encoder::Gzip(out) => out.finish().map_err(|e| corrupt(self.codec, &e)),
            Encoder::Snappy(out) => out.finish().map_err(|e| corrupt(self.codec, &e)),
            Encoder::Lz4(out) => {
                let (out, ended) = out.finish();
                ended.map(|()| out).map_err(|e| corrupt(self.codec, &e))
            }
            Encoder::Zstd(out) => out.finish().map_err(|e| corrupt(self.codec, &e)),
        }
    }
}

fn gzip_level(level: Option<i32>) -> flate2::Compression {
    match level.and_then(|level| u32::try_from(level).ok()) {
        Some(level) => flate2::Compression::new(level.min(9)),
        None => flate2::Compression::default(),
    }
}
