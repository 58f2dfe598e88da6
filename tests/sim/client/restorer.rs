//! An administrator who deletes a topic, as by mistake, and restores it. All its acknowledged records must be back.

use super::producer::{PRODUCE_VERSION, request};
use super::{Client, Phase, admin, consumer};
use crate::setup::REPLICAS;
use common::seam::Clock;
use kafka_protocol::ResponseError;
use std::io;
use storage::batch::BatchBuilder;
use storage::compress::Compression;

pub const TOPIC: &str = "restored";
/// Records written before each deletion.
const RECORDS: usize = 3;

pub async fn run(client: Client) {
    client.until_done(|| admin::try_create(&client, TOPIC, 1, REPLICAS as i16, &[])).await;
    let mut acknowledged = 0;
    while client.phase() == Phase::Work {
        for _ in 0..RECORDS {
            client.until_done(|| write(&client)).await;
            acknowledged += 1;
        }
        client.until_done(|| admin::try_delete(&client, TOPIC)).await;
        client.pause(4_000).await;
        let end = client.until_done(|| restored_end(&client)).await;
        if end < acknowledged {
            let fault =
                format!("{TOPIC}: {acknowledged} records were acknowledged, but the topic ends at {end}");
            client.history.violated(fault);
        }
    }
}

async fn write(client: &Client) -> io::Result<()> {
    // An earlier attempt to delete the topic may have arrived late.
    admin::try_restore(client, TOPIC).await?;
    let mut batch = BatchBuilder::new(Compression::NONE);
    batch.push(Clock::wall().unix_ms(), None, Some(b"value"), &[]);
    let records = batch.finish().expect("a batch").to_bytes();
    let (mut leader, _) = client.leader(TOPIC, 0).await?;
    let answer = leader.call(PRODUCE_VERSION, &request(TOPIC, 0, records)).await?;
    let code = answer.responses[0].partition_responses[0].error_code;
    ResponseError::try_from_code(code).map_or(Ok(()), |error| Err(io::Error::other(error)))
}

/// Restores the topic, and returns its end.
async fn restored_end(client: &Client) -> io::Result<i64> {
    admin::try_restore(client, TOPIC).await?;
    consumer::end(client, TOPIC, 0).await
}
