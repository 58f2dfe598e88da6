//! The check of records that are addressed to one group of a queue. They bypass its filter, and reach no other.

use crate::partition::replica::AppendRejected;
use bytes::Bytes;
use common::types::ErrorCode;
use storage::batch::{BatchCursor, CursorEntry};
use transport::wire::leases::{RECIPIENT, recipient};

/// The groups of a queue to which a producer may address records.
#[derive(Clone, Debug)]
pub struct AllowedRecipients {
    pub queue: String,
    pub groups: Vec<String>,
}

impl AllowedRecipients {
    /// Leaves an unreadable batch to the validation.
    pub fn check(&self, batch: &Bytes) -> Result<(), AppendRejected> {
        let mut refused = None;
        for entry in BatchCursor::new(batch, 0).flatten() {
            let CursorEntry::Records(batch) = entry else { continue };
            let _ = batch.visit_outlines(|record| {
                let group = recipient(&self.queue, record.headers);
                if group.is_some_and(|group| self.groups.iter().all(|it| it.as_bytes() != group)) {
                    refused.get_or_insert(record.offset as i32);
                }
            });
        }
        let Some(index) = refused else { return Ok(()) };
        let why = format!(
            "header {RECIPIENT} must name a group that queue {} lists, and on which you have the Describe permission",
            self.queue
        );
        let records = vec![(index, why.clone())];
        Err(AppendRejected { message: Some(why), records, ..ErrorCode::InvalidRecord.into() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use storage::batch::BatchBuilder;
    use storage::compress::Codec;

    #[test]
    fn a_record_names_an_allowed_group_or_none_of_this_queue() {
        let allowed = AllowedRecipients { queue: "videos".into(), groups: vec!["encoders".into()] };
        for (address, is_valid) in
            [("videos/encoders", true), ("photos/others", true), ("videos/others", false)]
        {
            for codec in [Codec::None, Codec::Zstd] {
                let mut batch = BatchBuilder::new(codec.into());
                batch.push(0, None, None, &[]);
                batch.push(0, None, None, &[(RECIPIENT.as_bytes(), Some(address.as_bytes()))]);
                let refused = allowed.check(&batch.finish().unwrap().to_bytes()).err();
                assert_eq!(refused.map(|it| it.records[0].0), (!is_valid).then_some(1), "{address}");
            }
        }
    }
}
