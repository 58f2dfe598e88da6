//! Reads zstd frames with the same rules as the Java client's `ZstdInputStream`, and writes them.

use std::io;

use zstd::zstd_safe::zstd_sys::ZSTD_EndDirective::{self, ZSTD_e_continue, ZSTD_e_end};
use zstd::zstd_safe::{
    CCtx, CParameter, DCtx, DParameter, ErrorCode, InBuffer, OutBuffer, ResetDirective, compress_bound,
    find_frame_compressed_size, get_error_name, get_frame_content_size,
};

use super::pool::{Pool, Reusable};
use super::{CHUNK_BYTES, invalid};

/// Limit for a frame's window. 2^27 bytes is the default of zstd and of the Java client.
const WINDOW_LOG_MAX: u32 = 27;
const MAGIC: [u8; 4] = 0xfd2f_b528_u32.to_le_bytes();
/// Bit in a frame's descriptor: the window is the whole content, whose size follows.
const SINGLE_SEGMENT: u8 = 0b0010_0000;
/// Bits in a frame's descriptor that announce the size of the content.
const CONTENT_SIZE: u8 = 0b1100_0000;
/// The input of a full block.
const BLOCK_BYTES: usize = 128 << 10;

static DECODERS: Pool<Decoder> = Pool::new();
static ENCODERS: Pool<CCtx<'static>> = Pool::new();

/// The history that a frame needs. A decoder keeps the buffer of earlier frames, and with a longer one it would accept
/// matches beyond the window, which a consumer's new decoder refuses. It is therefore reused only for the same history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum History {
    /// A ring buffer, with the frame's window descriptor.
    Window(u8),
    /// The whole content. The reader enforces its size, which the length of a new decoder's buffer does otherwise.
    Content,
}

impl History {
    /// `None` unless the input is a single frame of the usual kinds.
    fn of(input: &[u8]) -> Option<History> {
        let [descriptor, window] = *input.strip_prefix(&MAGIC)?.first_chunk()?;
        match descriptor {
            _ if find_frame_compressed_size(input) != Ok(input.len()) => None,
            _ if descriptor & SINGLE_SEGMENT != 0 => Some(History::Content),
            _ => (descriptor & CONTENT_SIZE == 0).then_some(History::Window(window)),
        }
    }
}

struct Decoder {
    context: DCtx<'static>,
    /// `None` if the decoder is not reused.
    history: Option<History>,
}

impl Reusable for Decoder {
    fn bytes(&self) -> usize {
        self.context.sizeof()
    }
}

impl Decoder {
    fn new(history: Option<History>) -> io::Result<Decoder> {
        let mut context = DCtx::try_create().ok_or(io::ErrorKind::OutOfMemory)?;
        context.set_parameter(DParameter::WindowLogMax(WINDOW_LOG_MAX)).map_err(error)?;
        Ok(Decoder { context, history })
    }
}

pub(super) struct ZstdReader<'a> {
    /// `None` at the end.
    decoder: Option<Decoder>,
    /// Input that the decoder has not consumed yet.
    chunk: &'a [u8],
    rest: &'a [u8],
    /// Whether the input may end here. The Java client does not detect truncation in a frame that begins in the same
    /// chunk in which another one ended. The input is therefore split into chunks of the client's size.
    may_end: bool,
    /// The output that may still follow, in bytes.
    content_left: u64,
}

impl<'a> ZstdReader<'a> {
    pub fn new(input: &'a [u8]) -> io::Result<Self> {
        let history = History::of(input);
        let decoder =
            DECODERS.take(|idle| idle.history == history).map_or_else(|| Decoder::new(history), Ok)?;
        let size = history.and_then(|_| get_frame_content_size(input).ok()?);
        let content_left = size.unwrap_or(u64::MAX);
        Ok(Self { decoder: Some(decoder), chunk: &[], rest: input, may_end: true, content_left })
    }

    /// Replaces the content of `out` by the next bytes. Leaves it empty at the end.
    pub fn next(&mut self, out: &mut Vec<u8>) -> io::Result<()> {
        out.clear();
        out.reserve(CHUNK_BYTES);
        while let Some(decoder) = &mut self.decoder {
            let mut input = InBuffer::around(self.chunk);
            let wanted =
                decoder.context.decompress_stream(&mut OutBuffer::around(out), &mut input).map_err(error)?;
            self.chunk = &self.chunk[input.pos()..];
            self.may_end |= wanted == 0;
            let left = self.content_left.checked_sub(out.len() as u64);
            self.content_left = left.ok_or_else(|| invalid("frame exceeds its content size"))?;
            if !out.is_empty() {
                break;
            }
            if self.chunk.is_empty() && !self.next_chunk()? {
                self.release();
            }
        }
        Ok(())
    }

    /// Returns whether there is another chunk.
    fn next_chunk(&mut self) -> io::Result<bool> {
        if self.rest.is_empty() {
            return if self.may_end { Ok(false) } else { Err(invalid("data ends within a frame")) };
        }
        (self.chunk, self.rest) = self.rest.split_at(self.rest.len().min(DCtx::in_size()));
        self.may_end = false;
        Ok(true)
    }

    fn release(&mut self) {
        if let Some(mut decoder) = self.decoder.take()
            && decoder.history.is_some()
            && decoder.context.reset(ResetDirective::SessionOnly).is_ok()
        {
            DECODERS.put(decoder);
        }
    }
}

impl Drop for ZstdReader<'_> {
    fn drop(&mut self) {
        self.release();
    }
}

impl Reusable for CCtx<'static> {
    fn bytes(&self) -> usize {
        self.sizeof()
    }
}

/// Writes one frame.
pub(super) struct ZstdWriter {
    context: CCtx<'static>,
    /// Input of less than a block. If that is all, the encoder learns its size, and prepares much smaller tables.
    pending: Vec<u8>,
    out: Vec<u8>,
}

impl ZstdWriter {
    pub fn new(level: Option<i32>) -> io::Result<ZstdWriter> {
        let mut context =
            ENCODERS.take(|_| true).or_else(CCtx::try_create).ok_or(io::ErrorKind::OutOfMemory)?;
        context.set_parameter(CParameter::CompressionLevel(level.unwrap_or(0))).map_err(error)?;
        Ok(ZstdWriter { context, pending: Vec::new(), out: Vec::new() })
    }

    pub fn written(&self) -> usize {
        self.out.len()
    }

    pub fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        if self.pending.len() + bytes.len() <= BLOCK_BYTES {
            self.pending.extend_from_slice(bytes);
            return Ok(());
        }
        let pending = std::mem::take(&mut self.pending);
        self.compress(&pending, ZSTD_e_continue)?;
        self.compress(bytes, ZSTD_e_continue)
    }

    pub fn finish(mut self) -> io::Result<Vec<u8>> {
        let pending = std::mem::take(&mut self.pending);
        self.compress(&pending, ZSTD_e_end)?;
        ENCODERS.put(self.context);
        Ok(self.out)
    }

    fn compress(&mut self, bytes: &[u8], directive: ZSTD_EndDirective) -> io::Result<()> {
        let mut input = InBuffer::around(bytes);
        loop {
            self.out.reserve(compress_bound(bytes.len().min(BLOCK_BYTES)));
            let written = self.out.len();
            let mut output = OutBuffer::around_pos(&mut self.out, written);
            let unwritten =
                self.context.compress_stream2(&mut output, &mut input, directive).map_err(error)?;
            if input.pos() == bytes.len() && unwritten == 0 {
                return Ok(());
            }
        }
    }
}

fn error(code: ErrorCode) -> io::Error {
    io::Error::other(get_error_name(code))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;

    fn read(mut reader: ZstdReader<'_>) -> Option<Vec<u8>> {
        let (mut all, mut chunk) = (vec![], vec![]);
        loop {
            reader.next(&mut chunk).ok()?;
            if chunk.is_empty() {
                return Some(all);
            }
            all.extend_from_slice(&chunk);
        }
    }

    /// A consumer has a new decoder for each batch.
    fn read_as_consumer(input: &[u8]) -> Option<Vec<u8>> {
        let decoder = Some(Decoder::new(None).unwrap());
        read(ZstdReader { decoder, chunk: &[], rest: input, may_end: true, content_left: u64::MAX })
    }

    /// A frame with `header` after its magic, `blocks` of 1,000 equal bytes, and then a match at `distance`, if any.
    fn frame(header: &[u8], blocks: usize, distance: Option<u32>) -> Vec<u8> {
        let block = |kind: u32, len: u32, content: &[u8]| {
            [&(len << 3 | kind << 1).to_le_bytes()[..3], content].concat()
        };
        let mut frame = [&MAGIC, header, &block(1, 1000, b"x").repeat(blocks)].concat();
        if let Some(offset) = distance.map(|distance| distance + 3) {
            // No literals and one sequence, whose three codes are given directly. The bits of the offset follow.
            let bits = &offset.to_le_bytes()[..=offset.ilog2() as usize / 8];
            let content = [&[0, 1, 0b0101_0100, 0, offset.ilog2() as u8, 0], bits].concat();
            frame.extend(block(2, content.len() as u32, &content));
        }
        // An empty last block, after which the decoder does not compare the content size.
        [&frame[..], &[1, 0, 0]].concat()
    }

    fn window(log: u8) -> Vec<u8> {
        vec![0, (log - 10) << 3]
    }

    fn content_size(size: u32) -> Vec<u8> {
        [&[SINGLE_SEGMENT | 0b1000_0000][..], &size.to_le_bytes()].concat()
    }

    #[test]
    fn a_long_frame_does_not_make_the_next_one_readable() {
        for (long, short, distance) in
            [(window(20), window(10), Some(90_000)), (content_size(100_000), content_size(70_000), None)]
        {
            assert!(read(ZstdReader::new(&frame(&long, 100, distance)).unwrap()).is_some());
            assert_eq!(read_as_consumer(&frame(&short, 100, distance)), None);
            assert_eq!(read(ZstdReader::new(&frame(&short, 100, distance)).unwrap()), None);
        }
    }

    fn any_frame() -> impl Strategy<Value = Vec<u8>> {
        let sized = |size: u32, log: u8| [&[0b1000_0000, (log - 10) << 3][..], &size.to_le_bytes()].concat();
        let header = prop_oneof![
            (10..14_u8).prop_map(window),
            (60..100_u32).prop_map(|size| content_size(size * 1000)),
            (60..100_u32, 10..20_u8).prop_map(move |(size, log)| sized(size * 1000, log)),
        ];
        (header, 60..100_usize, prop::option::of(1..20_000_u32))
            .prop_map(|(header, blocks, distance)| frame(&header, blocks, distance))
    }

    proptest! {
        #[test]
        fn a_reused_decoder_reads_exactly_what_a_new_one_does(
            batches in vec((vec(any_frame(), 1..3), prop::option::weighted(0.3, any::<(usize, u8)>())), 1..8),
        ) {
            for (frames, change) in batches {
                let mut input = frames.concat();
                if let Some((at, byte)) = change {
                    let at = at % input.len();
                    input[at] = byte;
                }
                prop_assert!(read(ZstdReader::new(&input).unwrap()) == read_as_consumer(&input));
            }
        }
    }

    #[test]
    fn only_a_short_frame_states_its_size() {
        for (len, size) in [(2000, Some(2000)), (3 * BLOCK_BYTES, None), (0, Some(0))] {
            let input = Vec::from_iter((0..len).map(|nth| (nth * nth / 7) as u8));
            let mut writer = ZstdWriter::new(None).unwrap();
            input.chunks(1500).for_each(|chunk| writer.write_all(chunk).unwrap());
            let frame = writer.finish().unwrap();
            assert_eq!(get_frame_content_size(&frame).unwrap(), size);
            assert!(read_as_consumer(&frame) == Some(input));
        }
    }
}
