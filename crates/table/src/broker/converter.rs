//! Runs the conversions of all tables within one budget of threads and memory, and uploads their files.

use super::conversion::{Conversion, ConvertRequest, Converted, STEP_BYTES, StepEnd};
use super::{Schemas, TableServices};
use crate::columns::ValueKind;
use crate::error::{TableError, TableResult};
use crate::iceberg::data_file;
use common::seam;
use std::ops::ControlFlow::{Break, Continue};
use std::sync::Arc;
use tiered::TableUpload;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

/// The records of one file, decompressed. A query may have to wait for their conversion.
const MAX_INPUT_BYTES: u64 = 256 << 20;
/// Each takes up to about 64 MiB.
const LARGE_FILES: usize = 2;
const SMALL_FILES: usize = 8;
const MAX_THREADS: usize = 4;

/// A file of one step has a queue of its own, so that the query of a quiet table waits for no backfill.
pub(super) struct ConversionBudget {
    large_files: Semaphore,
    small_files: Semaphore,
    threads: Arc<Semaphore>,
}

impl ConversionBudget {
    pub fn new() -> ConversionBudget {
        ConversionBudget {
            large_files: Semaphore::new(LARGE_FILES),
            small_files: Semaphore::new(SMALL_FILES),
            threads: Semaphore::new(seam::transfer_threads().min(MAX_THREADS)).into(),
        }
    }

    async fn compute<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> TableResult<T> + Send + 'static,
    ) -> TableResult<T> {
        let turn = self.threads.clone().acquire_owned().await;
        let done = seam::background(move || (seam::catch_panic(work), turn).0).await;
        done.ok().flatten().unwrap_or_else(|| Err(TableError::Parquet("the conversion panicked".into())))
    }
}

pub(super) async fn convert(tables: &Arc<TableServices>, request: ConvertRequest) -> TableResult<Converted> {
    let (thread, tables) = (tables.thread.get().ok_or(TableError::NoCommitter)?, tables.clone());
    // The set cancels the task together with this future.
    let mut task = JoinSet::new();
    task.spawn_on(async move { convert_here(&tables, request).await }, thread);
    task.join_next().await.and_then(Result::ok).ok_or(TableError::NoCommitter)?
}

async fn convert_here(tables: &TableServices, request: ConvertRequest) -> TableResult<Converted> {
    let budget = &tables.budget;
    let is_small = request.expected_bytes <= STEP_BYTES / 2;
    let (queue, max_bytes) =
        if is_small { (&budget.small_files, STEP_BYTES) } else { (&budget.large_files, MAX_INPUT_BYTES) };
    let _turn = queue.acquire().await;
    tables.store()?.check_writable()?;
    let table = tables.broker.metadata.image().tables.get(&request.table).cloned();
    let table = table.filter(|table| !table.is_dropped).ok_or(TableError::NoCommitter)?;
    let mut schemas = Schemas::authorize(tables, &table.topic_name)?;
    if request.kind == ValueKind::Schema {
        schemas.catch_up(tables).await?;
    }
    let name = data_file(request.version);
    let mut upload = tables.files(&table)?.upload(&name);
    let conversion = Conversion::new(request, (&tables.broker.replicas, table.topic), schemas, max_bytes)?;
    let is_dropped = || tables.broker.metadata.peek().tables.get(&table.id).is_none_or(|it| it.is_dropped);
    let converted = write_file(tables, conversion, name, &mut upload, is_dropped).await;
    if converted.is_err() {
        upload.abort().await;
    }
    converted
}

async fn write_file(
    tables: &TableServices,
    mut conversion: Conversion,
    name: String,
    upload: &mut TableUpload,
    is_dropped: impl Fn() -> bool,
) -> TableResult<Converted> {
    loop {
        let mut downloads = tables.store()?.downloads();
        let name = name.clone();
        // A small file ends in its only step, so that it never waits for a thread with full buffers.
        let step = tables.budget.compute(move || match conversion.step()? {
            StepEnd::Done => conversion.finish(name).map(Break),
            end => Ok(Continue((conversion, end))),
        });
        let stepped = step.await?;
        if is_dropped() {
            return Err(TableError::NoCommitter);
        }
        match stepped {
            Break((converted, _)) if converted.file.is_none() => return Ok(converted),
            Break((converted, rest)) => {
                upload.write(rest).await?;
                upload.finish().await?;
                return Ok(converted);
            }
            Continue((unfinished, end)) => {
                conversion = unfinished;
                upload.write(conversion.take_output()).await?;
                if matches!(end, StepEnd::AwaitsDownload) {
                    downloads.progress().await;
                }
            }
        }
    }
}
