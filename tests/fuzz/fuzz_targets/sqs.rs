//! Parses arbitrary bytes as the headers, the signature, the receipt and the body of an SQS request.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| sqs::testing::parse_all(bytes));
