//! The hashes in the signatures of S3 requests. A signature covers the body, and hashing a part without a break would
//! keep a processor from the requests of clients for milliseconds.

use aws_lc_rs::{digest, hmac};
use common::seam::YIELD_BYTES;
use object_store::client::{
    CryptoProvider, DigestAlgorithm, DigestContext, HmacContext, Signer, SigningAlgorithm,
};
use object_store::{Error, Result};
use std::fmt::Debug;

/// Hashing is several times slower than copying.
const STEP_BYTES: usize = YIELD_BYTES / 2;

#[derive(Debug)]
pub(super) struct YieldingCrypto;

struct Sha256(digest::Context, Option<digest::Digest>);

struct HmacSha256(hmac::Context, Option<hmac::Tag>);

impl CryptoProvider for YieldingCrypto {
    fn digest(&self, algorithm: DigestAlgorithm) -> Result<Box<dyn DigestContext>> {
        if algorithm != DigestAlgorithm::Sha256 {
            return Err(unsupported(&algorithm));
        }
        Ok(Box::new(Sha256(digest::Context::new(&digest::SHA256), None)))
    }

    fn hmac(&self, algorithm: DigestAlgorithm, secret: &[u8]) -> Result<Box<dyn HmacContext>> {
        if algorithm != DigestAlgorithm::Sha256 {
            return Err(unsupported(&algorithm));
        }
        Ok(Box::new(HmacSha256(hmac::Context::with_key(&hmac::Key::new(hmac::HMAC_SHA256, secret)), None)))
    }

    /// Only GCS signs with a private key.
    fn sign(&self, algorithm: SigningAlgorithm, _pem: &[u8]) -> Result<Box<dyn Signer>> {
        Err(unsupported(&algorithm))
    }
}

impl DigestContext for Sha256 {
    fn update(&mut self, data: &[u8]) {
        for step in data.chunks(STEP_BYTES) {
            self.0.update(step);
            if step.len() == STEP_BYTES {
                std::thread::yield_now();
            }
        }
    }

    fn finish(&mut self) -> Result<&[u8]> {
        let hash: &digest::Digest = self.1.insert(self.0.clone().finish());
        Ok(hash.as_ref())
    }
}

impl HmacContext for HmacSha256 {
    fn update(&mut self, data: &[u8]) {
        self.0.update(data);
    }

    fn finish(&mut self) -> Result<&[u8]> {
        let tag: &hmac::Tag = self.1.insert(self.0.clone().sign());
        Ok(tag.as_ref())
    }
}

fn unsupported(algorithm: &dyn Debug) -> Error {
    Error::NotSupported { source: format!("S3 requests cannot be signed with {algorithm:?}").into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn breaks_do_not_change_the_hash() {
        let body = b"abc".repeat(STEP_BYTES + 1);
        let mut hash = YieldingCrypto.digest(DigestAlgorithm::Sha256).unwrap();
        hash.update(&body);
        assert_eq!(hash.finish().unwrap(), digest::digest(&digest::SHA256, &body).as_ref());
    }
}
