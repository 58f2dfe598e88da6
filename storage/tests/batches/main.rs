//! Record batches: records, codecs and validation.

mod common;
mod compressed;
mod cursor;
mod frames;
mod records;
mod validate;
