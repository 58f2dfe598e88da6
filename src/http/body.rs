//! Reads the body of a request, up to a limit.

use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::body::{Bytes, Incoming};

const MAX_DISCARDED_BYTES: usize = 32 << 20;

pub enum HttpBodyError {
    /// With the limit in KiB.
    TooLarge(usize),
    Malformed,
}

pub async fn read_body(mut body: Incoming, limit: usize) -> Result<Bytes, HttpBodyError> {
    match Limited::new(&mut body, limit).collect().await {
        Ok(body) => Ok(body.to_bytes()),
        Err(error) if error.is::<LengthLimitError>() => {
            // A browser reads the response only after it has sent the whole request.
            let mut rest = Limited::new(body, MAX_DISCARDED_BYTES);
            while let Some(Ok(_)) = rest.frame().await {}
            Err(HttpBodyError::TooLarge(limit >> 10))
        }
        Err(_) => Err(HttpBodyError::Malformed),
    }
}
