//! Merges, retention, cleaning, and the stored format.

use super::super::avro::own_value;
use super::super::cleaner::{GRACE, clean};
use super::super::contents::TableContents;
use super::super::names::{HINT, metadata_file};
use super::bucket::StepBucket;
use super::{HOUR, TableLog, Writer, definition, files_at};
use crate::error::TableError;
use common::types::Wall;
use metadata::change::TableDefinition;
use proptest::prelude::*;
use transport::wire::tables::GapCause;

async fn with_rounds(bucket: &StepBucket, rounds: usize, partitions: i32) -> Writer {
    let mut writer = Writer::load(bucket).await.unwrap();
    for _ in 0..rounds {
        writer.append(partitions, 0).await.unwrap();
    }
    writer
}

#[tokio::test(start_paused = true)]
async fn a_thousand_small_rounds_of_three_brokers_never_leave_a_hundred_files() {
    let writer = with_rounds(&StepBucket::default(), 0, 0).await;
    let (mut draft, mut most) = (writer.log.current.draft(0), 0);
    for offset in 0..1000 {
        for partition in 0..3 {
            draft.append(writer.write(vec![super::Span { partition, offsets: offset..offset + 1 }]).await);
        }
        draft.number += 1;
        most = most.max(draft.contents.totals().files);
        while let Some(merge) = draft.contents.next_merge() {
            let mut files = vec![];
            for span in merge.spans() {
                files.push(writer.write(vec![span]).await);
            }
            draft.replace(&merge, files);
            draft.number += 1;
        }
    }
    let totals = draft.contents.totals();
    assert_eq!((totals.rows, totals.files, most), (3000, 39, 66));
}

#[tokio::test(start_paused = true)]
async fn a_merge_with_other_rows_only_makes_the_old_files_final() {
    for spoil in [|it: &mut super::FileStats| it.rows -= 1, |it: &mut super::FileStats| it.undecoded += 1] {
        let mut writer = with_rounds(&StepBucket::default(), 8, 1).await;
        let (merge, mut files) = writer.convert_again().await.unwrap();
        spoil(&mut files[0].stats);
        writer.replace((merge, files), 0).await.unwrap();
        let contents = &writer.log.current.contents;
        assert_eq!((contents.totals().files, writer.rows(), contents.next_merge().is_none()), (8, 8, true));
    }
}

#[tokio::test(start_paused = true)]
async fn a_merge_is_discarded_if_its_log_has_diverged_meanwhile() {
    let mut writer = with_rounds(&StepBucket::default(), 8, 1).await;
    let (merged, mut draft) = (writer.convert_again().await.unwrap(), writer.log.current.draft(0));
    draft.contents.finish_with(|span| span.offsets.start == 7);
    writer.log.commit(draft).await.unwrap();
    writer.replace(merged, 0).await.unwrap();
    assert_eq!(writer.log.current.contents.totals().files, 8);
}

#[tokio::test(start_paused = true)]
async fn retention_and_a_move_of_the_store_reach_the_sealed_manifests() {
    let bucket = StepBucket::default();
    let mut writer = Writer::load(&bucket).await.unwrap();
    for hour in 1..=3 {
        let mut draft = writer.round(200, hour * HOUR).await;
        draft.contents.finish_with(|_| true);
        writer.log.commit(draft).await.unwrap();
    }
    assert_eq!((writer.log.current.contents.sealed.len(), writer.rows()), (2, 600));
    let mut draft = writer.log.current.draft(4 * HOUR);
    writer.log.expire(&mut draft, 2 * HOUR).await.unwrap();
    writer.log.commit(draft).await.unwrap();
    assert_eq!(Writer::load(&bucket).await.unwrap().rows(), 400);

    let mut moved = Writer::load_from(files_at("s3://new", &bucket)).await.unwrap();
    moved.log.commit(moved.log.current.draft(5 * HOUR)).await.unwrap();
    let objects = bucket.0.lock();
    let (json, files) = &objects.commits[&5];
    let texts = files.iter().map(|name| &objects.present[name].0).chain([json]);
    assert!(texts.map(|bytes| String::from_utf8_lossy(bytes)).all(|text| !text.contains("s3://b/")));
    assert_eq!(moved.rows(), 400);
}

#[tokio::test(start_paused = true)]
async fn a_quiet_table_ends_with_one_version_but_only_after_the_grace_period() {
    let bucket = StepBucket::default();
    let mut writer = with_rounds(&bucket, 8, 1).await;
    writer.replace(writer.convert_again().await.unwrap(), 0).await.unwrap();
    for (now, number) in [(HOUR / 2, 9), (2 * HOUR, 10), (4 * HOUR, 10)] {
        bucket.0.lock().now = now;
        writer.log.commit(writer.log.current.draft(now)).await.unwrap();
        assert_eq!(writer.log.current.number, number);
    }
    let grace = GRACE.as_millis() as i64;
    // The hint, and then the metadata, the manifest list, the manifest and the data file of each version.
    for (now, objects) in [(grace - 1, 2 + 4 * 9), (grace, 3 + 3 * 9), (grace + 2 * HOUR, 5)] {
        clean(&writer.files, &writer.log.current, Wall::from_unix_ms(now)).await.unwrap();
        assert_eq!(bucket.0.lock().present.len(), objects, "{now}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_table_without_its_metadata_is_not_taken_for_a_new_one() {
    let bucket = StepBucket::default();
    with_rounds(&bucket, 2, 1).await;
    bucket.0.lock().present.remove(HINT);
    assert_eq!(Writer::load(&bucket).await.unwrap().rows(), 2);
    bucket.0.lock().commits.clear();
    bucket.0.lock().present.remove(&metadata_file(2));
    assert_eq!(Writer::load(&bucket).await.err(), Some(TableError::Corrupt(metadata_file(2))));
}

#[tokio::test(start_paused = true)]
async fn a_table_waits_for_a_store_that_has_lost_its_files() {
    let bucket = StepBucket::default();
    let mut writer = with_rounds(&bucket, 2, 1).await;
    let original = std::mem::take(&mut *bucket.0.lock());
    assert_eq!(writer.append(1, 0).await, Err(TableError::Lost));
    let written = TableDefinition { is_written: true, ..definition() };
    assert_eq!(TableLog::load(writer.files.clone(), &written).await.err(), Some(TableError::Lost));
    *bucket.0.lock() = original;
    writer.log = TableLog::load(writer.files.clone(), &written).await.unwrap();
    writer.append(1, 0).await.unwrap();
    assert_eq!(writer.rows(), 3);
}

#[test]
fn a_growing_gap_stays_one_gap() {
    let mut progress = super::super::StoredProgress::default();
    for (partition, offsets) in [(0, 0..5), (1, 5..6), (0, 5..9), (0, 9..9), (0, 10..11)] {
        progress.add_gap(partition, offsets, GapCause::Expired, 0);
    }
    let gaps = Vec::from_iter(progress.gaps.into_iter().map(|gap| (gap.partition, gap.offsets)));
    assert_eq!(gaps, [(1, 5..6), (0, 0..9), (0, 10..11)]);
}

/// Later releases must read these values.
#[test]
fn the_stored_values_keep_their_form() {
    let progress = concat!(
        r#"{"kind":"text","positions":[[7,2]],"gaps":[{"partition":0,"offsets":{"start":1,"end":3},"cause":"expired","#,
        r#""at":5}],"complete_at":6,"offset_bytes":90}"#
    );
    let totals = r#"{"files":1,"rows":2,"undecoded":1,"bytes":9}"#;
    let manifest = format!(
        r#"{{"name":"m","length":3,"version":4,"totals":{totals},"added":{totals},"oldest_version":2,"oldest_commit":5}}"#
    );
    let stats = r#"{"rows":2,"undecoded":1,"bytes":9,"partitions":[0,1],"offsets":[2,3],"timestamps":null}"#;
    let file = format!(r#"{{"name":"d","stats":{stats},"version":4,"committed_at":5}}"#);
    let spans = r#"[{"partition":0,"offsets":{"start":2,"end":4}}]"#;
    let open = format!(
        r#"{{"file":{file},"generation":1,"first_committed_at":4,"input_bytes":80,"spans":{spans}}}"#
    );
    let contents = format!(
        r#"{{"floor":4,"sealed":[{manifest}],"head":{manifest},"finished":[{file}],"open":[{open}]}}"#
    );
    let read: super::super::StoredProgress = serde_json::from_str(progress).unwrap();
    assert_eq!(serde_json::to_string(&read).unwrap(), progress);
    assert_eq!(
        serde_json::to_string(&serde_json::from_str::<TableContents>(&contents).unwrap()).unwrap(),
        contents
    );
}

proptest! {
    #[test]
    fn a_damaged_header_is_refused_or_read_without_a_panic(at in 0..40_usize, byte: u8, len in 0..60_usize) {
        let records = super::super::avro::AvroRecords::default();
        let mut file = records.into_file(&"null".into(), &[], &[1, 2]).to_vec();
        prop_assert_eq!(own_value(&file), Some([1, 2]));
        file[at] = byte;
        let found = own_value::<[u8; 2]>(&file[..len]);
        prop_assert!(found.is_none() || len >= 17);
    }
}
