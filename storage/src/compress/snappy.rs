//! Snappy in the two forms that Kafka's clients write: one raw block (librdkafka, Go), or the Java library's framing.
//!
//! ```text
//! 82 'SNAPPY' 00 | version i32 = 1 | oldest reader i32 = 1 | (length i32, raw block) …
//! ```

use std::io::{self, Write};

use super::{invalid, take, take_slice};

const MAGIC: [u8; 8] = *b"\x82SNAPPY\0";
/// Bytes of the magic and two versions.
const HEADER_LEN: usize = 16;
/// Bytes of a block's length.
const LENGTH_LEN: usize = 4;
/// Uncompressed size of the Java library's blocks.
const BLOCK_LEN: usize = 32 << 10;
/// Upper bound of the compression ratio: a copy of 64 bytes takes 3.
const MAX_RATIO: usize = 22;

/// Decompresses block by block. A raw input is a single block.
pub(super) struct SnappyReader<'a> {
    rest: &'a [u8],
    framed: bool,
}

impl<'a> SnappyReader<'a> {
    pub(super) fn new(input: &'a [u8]) -> io::Result<Self> {
        if input.is_empty() {
            return Err(invalid("data has no block"));
        }
        let framed = input.len() >= HEADER_LEN && input.starts_with(&MAGIC);
        Ok(Self { rest: if framed { &input[HEADER_LEN..] } else { input }, framed })
    }

    /// Replaces the content of `out` by the next non-empty block. Leaves it empty at the end.
    pub(super) fn next(&mut self, out: &mut Vec<u8>) -> io::Result<()> {
        while let Some(block) = self.next_block()? {
            decompress_block(block, out)?;
            if !out.is_empty() {
                return Ok(());
            }
        }
        out.clear();
        Ok(())
    }

    fn next_block(&mut self) -> io::Result<Option<&'a [u8]>> {
        if !self.framed {
            return Ok(Some(std::mem::take(&mut self.rest)).filter(|block| !block.is_empty()));
        }
        // Another stream may follow. Its header takes the place of a block length.
        while self.rest.starts_with(&MAGIC[..LENGTH_LEN]) {
            let magic: [u8; 8] = take(&mut self.rest)?;
            let [version, _oldest_reader] = [take(&mut self.rest)?, take(&mut self.rest)?];
            if magic != MAGIC {
                self.rest = &[];
            } else if i32::from_be_bytes(version) < 1 {
                return Err(invalid("stream has an unknown version"));
            }
        }
        // The Java library ignores a partial length at the end.
        if self.rest.len() < LENGTH_LEN {
            self.rest = &[];
            return Ok(None);
        }
        let len = i32::from_be_bytes(take(&mut self.rest)?);
        let len = usize::try_from(len).map_err(|_| invalid("block has a negative length"))?;
        take_slice(&mut self.rest, len).map(Some)
    }
}

fn decompress_block(block: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
    if block.is_empty() {
        return Err(invalid("block length is missing"));
    }
    let len = snap::raw::decompress_len(block)?;
    // The claimed size is allocated, so it must be plausible for this input.
    if len > block.len().saturating_mul(MAX_RATIO) {
        return Err(invalid("block claims an impossible decompressed size"));
    }
    out.resize(len, 0);
    let written = snap::raw::Decoder::new().decompress(block, out)?;
    out.truncate(written);
    Ok(())
}

/// Writes the Java library's framing.
pub(super) struct SnappyWriter {
    out: Vec<u8>,
    pending: Vec<u8>,
    encoder: snap::raw::Encoder,
}

impl Default for SnappyWriter {
    fn default() -> Self {
        let mut out = Vec::new();
        out.extend_from_slice(&MAGIC);
        out.extend_from_slice(&1i32.to_be_bytes());
        out.extend_from_slice(&1i32.to_be_bytes());
        Self { out, pending: Vec::with_capacity(BLOCK_LEN), encoder: snap::raw::Encoder::new() }
    }
}

impl SnappyWriter {
    pub(super) fn written(&self) -> usize {
        self.out.len()
    }

    pub(super) fn finish(mut self) -> io::Result<Vec<u8>> {
        self.flush()?;
        Ok(self.out)
    }
}

impl Write for SnappyWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.pending.len() == BLOCK_LEN {
            self.flush()?;
        }
        let n = bytes.len().min(BLOCK_LEN - self.pending.len());
        self.pending.extend_from_slice(&bytes[..n]);
        Ok(n)
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.pending.is_empty() {
            return Ok(());
        }
        let block = self.encoder.compress_vec(&self.pending)?;
        self.out.extend_from_slice(&(block.len() as i32).to_be_bytes());
        self.out.extend_from_slice(&block);
        self.pending.clear();
        Ok(())
    }
}
