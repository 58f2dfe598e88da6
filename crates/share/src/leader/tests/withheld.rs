//! Records that members do not get, because of their headers.

use crate::OffsetRange;
use crate::leader::expiry::RecordExpiry;
use crate::leader::withheld::{RecordChecks, WithheldRecords};
use common::seam::DeletionHold;
use common::types::Wall;
use config::{BrokerConfig, ShareFilter};
use std::collections::BTreeMap;
use std::io::IoSlice;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use storage::batch::{BatchBuilder, HEADER_LEN, Header, RawBatch, records};
use storage::compress::{Codec, Compression};
use storage::disk::fault::FaultDisk;
use storage::disk::{Disk, File, FileSlice, Open};
use storage::log::{BatchRead, ReadBatch};

/// A read of one batch whose records were produced at 1000.
fn read(headers: &[&[Header<'_>]]) -> BatchRead {
    read_batches(&[headers])
}

fn read_batches(contents: &[&[&[Header<'_>]]]) -> BatchRead {
    let (mut bytes, mut batches, mut first) = (vec![], vec![], 0);
    for records in contents {
        let mut batch = BatchBuilder::new(Compression::from(Codec::Lz4));
        records.iter().for_each(|headers| batch.push(1_000, None, Some(b"value"), headers));
        let start = bytes.len();
        bytes.extend_from_slice(&batch.finish().unwrap().to_bytes());
        bytes[start..][..8].copy_from_slice(&i64::to_be_bytes(first));
        let last = first + records.len() as i64 - 1;
        batches.push(ReadBatch {
            first,
            last,
            end: bytes.len(),
            newest: 1_000,
            is_aborted: false,
            is_control: false,
        });
        first = last + 1;
    }
    let file: Arc<dyn File> = FaultDisk::new(1).open(Path::new("/log"), Open::Create).unwrap();
    file.write_at(&[IoSlice::new(&bytes)], 0).unwrap();
    BatchRead { slice: Some(FileSlice { file, at: 0, len: bytes.len() }), batches }
}

const fn range(first: i64, last: i64) -> OffsetRange {
    OffsetRange { first, last }
}

const EXPIRY: RecordExpiry = RecordExpiry {
    hold: DeletionHold::none(Wall::from_unix_ms(1_500)),
    time_to_live: None,
    reads_headers: true,
};

fn filter(text: &str) -> Option<Arc<ShareFilter>> {
    let own = BTreeMap::from([("drave.share.filter".to_owned(), text.to_owned())]);
    BrokerConfig::default().share_groups.of(Some(&own), config::ShareDefaults::Kafka).filter
}

#[tokio::test]
async fn a_record_that_is_too_old_only_by_a_doubted_clock_is_held() {
    let ttl = |text: &'static str| [(&b"drave.ttl.ms"[..], Some(text.as_bytes()))];
    let found = read(&[&ttl("100"), &ttl("500"), &ttl("501")]);
    let expiry =
        RecordExpiry { hold: DeletionHold { trusted: Wall::from_unix_ms(1_100), ..EXPIRY.hold }, ..EXPIRY };
    let withheld =
        RecordChecks { reader: None, finds_holes: false, expiry, filter: None }.withheld(&found).await;
    assert_eq!((withheld.expired, withheld.held), (vec![range(0, 0)], vec![range(1, 1)]));
    let after_jump =
        RecordExpiry { hold: DeletionHold { jumped_at: Wall::default(), ..expiry.hold }, ..expiry };
    let withheld = RecordChecks { reader: None, finds_holes: false, expiry: after_jump, filter: None }
        .withheld(&found)
        .await;
    assert_eq!((withheld.expired, withheld.held), (vec![range(0, 0)], vec![]));
}

#[tokio::test]
async fn a_record_can_set_its_own_time_to_live() {
    let ttl = |text: &'static str| [(&b"drave.ttl.ms"[..], Some(text.as_bytes()))];
    let found = read(&[&ttl("500"), &ttl("501"), &ttl("soon"), &[], &ttl(" 0 ")]);
    let expired = async |expiry| {
        RecordChecks { reader: None, finds_holes: false, expiry, filter: None }.withheld(&found).await.expired
    };
    assert_eq!(expired(EXPIRY).await, [range(0, 0), range(4, 4)]);
    assert!(expired(RecordExpiry { reads_headers: false, ..EXPIRY }).await.is_empty());
    let by_group = RecordExpiry { time_to_live: Some(Duration::from_millis(500)), ..EXPIRY };
    assert!(expired(by_group).await.contains(&range(0, 4)));
}

#[tokio::test]
async fn a_group_gets_only_the_records_that_it_wants() {
    let kind = |text: &'static str| [(&b"type"[..], Some(text.as_bytes()))];
    let ttl = [(&b"drave.ttl.ms"[..], Some(&b"0"[..])), kind("mail")[0]];
    let found = read(&[&kind("sms"), &[], &kind("mail"), &ttl, &kind("fax")]);
    let filter = filter("header.type=mail");
    let unwanted = vec![range(0, 1), range(4, 4)];
    let withheld = RecordChecks { reader: None, finds_holes: false, expiry: EXPIRY, filter: filter.clone() }
        .withheld(&found)
        .await;
    assert_eq!(
        withheld,
        WithheldRecords { expired: vec![range(3, 3)], unwanted: unwanted.clone(), ..Default::default() }
    );
    let expiry = RecordExpiry { reads_headers: false, ..EXPIRY };
    let withheld = RecordChecks { reader: None, finds_holes: false, expiry, filter }.withheld(&found).await;
    assert_eq!(withheld, WithheldRecords { expired: vec![], unwanted, ..Default::default() });
}

#[tokio::test]
async fn unwanted_records_are_listed_by_batch() {
    let sms = [(&b"type"[..], Some(&b"sms"[..]))];
    let found = read_batches(&[&[&sms, &sms], &[&sms, &sms, &sms]]);
    let checks =
        RecordChecks { reader: None, finds_holes: false, expiry: EXPIRY, filter: filter("header.type!=sms") };
    assert_eq!(checks.withheld(&found).await.unwanted, [range(0, 1), range(2, 4)]);
}

#[test]
fn the_time_to_live_of_a_group_applies_to_each_record() {
    let mut batch = BatchBuilder::new(Compression::NONE);
    [10, 10, 1_400, 10].into_iter().for_each(|timestamp| batch.push(timestamp, None, None, &[]));
    let expiry = RecordExpiry { time_to_live: Some(Duration::from_millis(500)), ..EXPIRY };
    let checks = RecordChecks { reader: None, expiry, filter: None, finds_holes: false };
    assert_eq!(checks.check_records(&batch.finish().unwrap().to_bytes()).expired, [range(0, 1), range(3, 3)]);
}

#[test]
fn markers_and_compacted_offsets_are_no_probes() {
    let checks = RecordChecks { reader: None, expiry: EXPIRY, filter: None, finds_holes: true };
    let mut marker = BatchBuilder::new(Compression::NONE).control();
    marker.push(1_000, None, None, &[]);
    assert_eq!(checks.check_records(&marker.finish().unwrap().to_bytes()).unwanted, [range(0, 0)]);

    let whole = RawBatch::first(&read(&[&[], &[], &[], &[]]).slice.unwrap().read().unwrap().into()).unwrap();
    let mut compacted = BatchBuilder::new(Compression::NONE);
    compacted.keep(&records(&whole, 1_000).unwrap().iter().nth(2).unwrap().unwrap(), 0);
    let compacted = compacted.finish_as(&whole.header).unwrap().to_bytes();
    assert_eq!(checks.check_records(&compacted).unwanted, [range(0, 1), range(3, 3)]);
}

#[test]
fn filters_and_expiry_apply_to_batches_of_any_size() {
    let mut batch = BatchBuilder::new(Codec::Zstd.into());
    batch.push(1_000, None, Some(&vec![0; 33 << 20]), &[(b"type", Some(b"sms"))]);
    batch.push(1_000, None, None, &[(b"drave.ttl.ms", Some(b"0"))]);
    batch.push(1_000, None, None, &[]);
    let checks =
        RecordChecks { reader: None, expiry: EXPIRY, filter: filter("header.type!=sms"), finds_holes: false };
    let withheld = checks.check_records(&batch.finish().unwrap().to_bytes());
    assert_eq!(
        withheld,
        WithheldRecords { expired: vec![range(1, 1)], unwanted: vec![range(0, 0)], ..Default::default() }
    );
}

#[test]
fn an_unreadable_batch_is_delivered_with_a_warning() {
    let mut bytes = read_batches(&[&[&[]], &[&[]]]).slice.unwrap().read().unwrap();
    bytes[HEADER_LEN] ^= 0xff;
    let checks =
        RecordChecks { reader: None, expiry: EXPIRY, filter: filter("header.type=sms"), finds_holes: false };
    let withheld = checks.check_records(&bytes.into());
    assert_eq!(withheld.unwanted, [range(1, 1)]);
    assert!(withheld.warning.is_some());
}
